"""``make`` installs with uv, obeys pip's settings, and falls back to pip. Both ask an index on loopback."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import threading
import venv
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import urlsplit

import pip
import pytest

from tests.commands.conftest import ROOT

UV = Path(sys.executable).with_name("uv")
UNREACHABLE = "http://127.0.0.1:1"


def write_wheel(index: Path, version: str) -> None:
    """Add a version of the empty package ``sample`` to the folder of an index."""
    (index / "sample").mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(index / "sample" / f"sample-{version}-py3-none-any.whl", "w") as wheel:
        info = f"sample-{version}.dist-info"
        wheel.writestr(f"{info}/METADATA", f"Metadata-Version: 2.1\nName: sample\nVersion: {version}\n")
        wheel.writestr(f"{info}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr(f"{info}/RECORD", "")


class IndexOrProxy(SimpleHTTPRequestHandler):
    def translate_path(self, path: str) -> str:
        # A proxy gets whole addresses.
        return super().translate_path(urlsplit(path).path)


@pytest.fixture
def index(tmp_path: Path) -> Iterator[str]:
    write_wheel(tmp_path / "index", "1.0")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(IndexOrProxy, directory=tmp_path / "index")) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@dataclass
class Environment:
    """A new environment with this one's pip and uv."""

    folder: Path

    def install(self, pip_conf: str = "", *, code: int = 0, **variables: str) -> str:
        (self.folder / "pip.conf").write_text(pip_conf)
        # The file in an environment's folder overrides the machine's own.
        isolated = {"HOME": str(self.folder), "XDG_CONFIG_DIRS": str(self.folder), "PATH": os.environ["PATH"]}
        done = subprocess.run(
            [self.folder / "bin" / "python", ROOT / ".ci" / "install.py", "sample"],
            env=isolated | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert done.returncode == code, done.stdout
        return done.stdout

    @property
    def installed(self) -> tuple[str, str]:
        """The version of ``sample``, and the program that has installed it."""
        (info,) = self.folder.glob("lib/*/site-packages/sample-*.dist-info")
        return info.stem.removeprefix("sample-"), (info / "INSTALLER").read_text().strip()


@pytest.fixture
def environment(tmp_path: Path) -> Environment:
    folder = tmp_path / "venv"
    venv.create(folder, symlinks=True)
    (next(folder.glob("lib/*/site-packages")) / "pip").symlink_to(Path(pip.__file__).parent)
    (folder / "bin" / "uv").symlink_to(UV if UV.exists() else shutil.which("uv") or pytest.skip("uv is missing"))
    return Environment(folder)


def test_uv_asks_the_index_that_pip_would_ask(environment: Environment, index: str) -> None:
    pip_conf = f"[global]\nindex-url = {UNREACHABLE}\n[install]\nindex-url = {index}\n"
    assert "note" not in environment.install(pip_conf, UV_DEFAULT_INDEX=UNREACHABLE)
    assert environment.installed == ("1.0", "uv")


def test_uv_prefers_a_local_build_among_pips_links(environment: Environment, index: str, tmp_path: Path) -> None:
    write_wheel(tmp_path / "wheels", "1.0+cpu")
    environment.install(PIP_INDEX_URL=index, PIP_FIND_LINKS=f"{tmp_path / 'index'} {tmp_path / 'wheels' / 'sample'}")
    assert environment.installed == ("1.0+cpu", "uv")


def test_uv_takes_pips_proxy(environment: Environment, index: str) -> None:
    environment.install(f"[global]\nproxy = {index}\n", PIP_INDEX_URL=UNREACHABLE, no_proxy="127.0.0.1")
    assert environment.installed == ("1.0", "uv")


def test_uv_keeps_to_pips_constraints(environment: Environment, index: str, tmp_path: Path) -> None:
    write_wheel(tmp_path / "index", "2.0")
    (tmp_path / "own.txt").write_text("sample<2")
    environment.install(PIP_INDEX_URL=index, PIP_CONSTRAINT=str(tmp_path / "own.txt"), PIP_TIMEOUT="60.5")
    assert environment.installed == ("1.0", "uv")


def test_broken_settings_of_pip_end_without_a_traceback(environment: Environment) -> None:
    assert "Traceback" not in environment.install("[glob", code=1)


def test_pip_installs_if_uv_lacks_one_of_its_settings(environment: Environment, index: str) -> None:
    assert "only-binary" in environment.install(PIP_INDEX_URL=index, PIP_ONLY_BINARY=":all:")
    assert environment.installed == ("1.0", "pip")


def test_pip_installs_if_uv_fails(environment: Environment, index: str) -> None:
    uv = environment.folder / "bin" / "uv"
    uv.unlink()
    uv.symlink_to(shutil.which("false"))
    environment.install(PIP_INDEX_URL=index)
    assert environment.installed == ("1.0", "pip")


def test_a_package_that_neither_finds_is_a_failure(environment: Environment, index: str) -> None:
    assert "sample" in environment.install(PIP_INDEX_URL=f"{index}/empty", code=1)


@pytest.mark.parametrize(("code", "shown"), [(0, ["note: wanted"]), (3, ["WARNING", "note: wanted"])])
def test_a_step_shows_its_warnings_only_after_a_failure(code: int, shown: list[str]) -> None:
    work = f"echo WARNING >&2; echo note: wanted; exit {code}"
    command = ["sh", ROOT / ".ci" / "step.sh", "Working", "sh", "-c", work]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    first, *output, last = done.stdout.splitlines()
    assert (done.returncode, output) == (code, shown)
    assert first.startswith("Working")
    assert last.startswith("Working")
