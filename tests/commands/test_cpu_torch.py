"""``make`` takes torch's build for the CPU where it can. The real pip asks indexes on loopback."""

from __future__ import annotations

import importlib.util
import os
import socket
import threading
import zipfile
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from types import ModuleType

import pytest

from tests.commands.conftest import ROOT

VERSION = "0.1"


@pytest.fixture
def index(tmp_path: Path) -> Iterator[str]:
    """Serve an index with an empty torch, whose dependency it lacks."""
    name = f"torch-{VERSION}+cpu"
    (tmp_path / "torch").mkdir()
    metadata = f"Metadata-Version: 2.1\nName: torch\nVersion: {VERSION}+cpu\nRequires-Dist: absent\n"
    with zipfile.ZipFile(tmp_path / "torch" / f"{name}-py3-none-any.whl", "w") as wheel:
        wheel.writestr(f"{name}.dist-info/METADATA", metadata)
        wheel.writestr(f"{name}.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        wheel.writestr(f"{name}.dist-info/RECORD", "")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


@pytest.fixture
def script(index: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """Load the script for a Linux without a GPU, whose pip has no sources of its own and installs into ``target``."""
    for name in [name for name in os.environ if name.startswith(("PIP_", "TORCH_INDEX"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PIP_CONFIG_FILE", os.devnull)
    monkeypatch.setenv("PIP_TARGET", str(tmp_path / "target"))
    spec = importlib.util.spec_from_file_location("cpu_torch", ROOT / ".ci" / "cpu_torch.py")
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    assert module.pinned_version()
    module.CPU_INDEX = index
    module.REPLY_S = 60
    module.pinned_version = lambda: VERSION
    module.has_nvidia_gpu = lambda: False
    return module


def test_the_cpu_build_is_installed_without_a_gpu(script: ModuleType, tmp_path: Path) -> None:
    script.main()
    assert os.listdir(tmp_path / "target") == [f"torch-{VERSION}+cpu.dist-info"]


@pytest.mark.parametrize("fault", ["silent", "broken download"])
@pytest.mark.in_ci("silent")
def test_a_failing_index_leaves_torch_to_pip(
    script: ModuleType, tmp_path: Path, capsys: pytest.CaptureFixture[str], fault: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        if fault == "silent":
            script.CPU_INDEX = f"http://127.0.0.1:{silent.getsockname()[1]}"
            script.REPLY_S = 1
        else:
            next(tmp_path.glob("torch/*.whl")).write_text("<html>Blocked</html>")
        script.main()
    assert "takes its usual build" in capsys.readouterr().out
    assert not (tmp_path / "target").exists()


def test_a_users_own_index_is_respected(script: ModuleType, index: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PIP_INDEX_URL", f"{index}/mirror")
    assert script.choose_index() == ""
    monkeypatch.setenv("TORCH_INDEX", f"{index}/cpu")
    assert script.choose_index() == f"{index}/cpu"


def test_a_gpu_keeps_the_usual_build(script: ModuleType) -> None:
    script.has_nvidia_gpu = lambda: True
    assert script.choose_index() == ""


def test_an_empty_variable_keeps_the_usual_build(script: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TORCH_INDEX", "")
    assert script.choose_index() == ""
