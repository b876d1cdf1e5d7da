"""The installed wheel works like a checkout, also beside modules that have the names of its former packages."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
from collections.abc import Sequence
from importlib.metadata import Distribution
from pathlib import Path

import httpx2
import pytest

from tests.conftest import SMALL_RUN, wait_for
from tests.installed.conftest import ROOT, environ, run, site_packages

USES_FEDBUS = f"import fedbus; assert fedbus.replay({str(SMALL_RUN)!r}).differences == []"
USES_CLIENT = """
import { Model } from 'fedbus-client';
import 'fedbus-client/element';
const model: Model = await Model.load('cnn/');
// @ts-expect-error: this shows that the types are more than `any`.
model.fit();
"""
ENGINE = ROOT / "browser_client" / "dist" / "ort-wasm-simd-threaded.wasm"
"""The wheel has only a compressed copy of this file."""
SMALL = ("--users", "3", "--examples", "2", "--rounds", "1")


def fedbus(programs: Path, folder: Path, *words: str) -> str:
    return run(programs, folder, programs / "fedbus", *words)


def test_a_program_uses_the_installed_package(environment: Path, folder: Path) -> None:
    code = "import fedbus, sys; print(fedbus.__file__, fedbus.__version__, fedbus.replay(sys.argv[1]).differences)"
    recording = ROOT / "tests" / "replay" / "small_run.jsonl.gz"
    said = subprocess.run(
        [environment / "python", "-P", "-c", code, recording],
        cwd=folder,
        env=environ(environment),
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
    ).stdout.split()
    assert said[0].startswith(str(environment.parent))
    assert said[1] > "0.3"
    assert said[2] == "[]"


@pytest.mark.large
@pytest.mark.full
def test_an_installed_demo_trains_reports_and_replays(environment: Path, folder: Path) -> None:
    fedbus(environment, folder, "demo", "--clients", "native:2", *SMALL, "--out", "out")
    report = json.loads((folder / "out" / "report.json").read_text())
    assert report["status"] == "completed"
    models = ("--model", "out/inference.onnx", "--model", "out/inference.onnx")
    sample = site_packages(environment) / "fedbus" / "data" / "fashion_mnist" / "held_out"
    assert "2000 examples" in fedbus(environment, folder, "evaluate", *models, "--data", str(sample))
    assert "identical to the recorded one" in fedbus(environment, folder, "replay", "out/recording.jsonl.gz")


async def test_an_installed_fedbus_serves_the_dashboard(environment: Path, folder: Path) -> None:
    up = await asyncio.create_subprocess_exec(
        environment / "fedbus",
        *("up", "--port", "0", "--nats-port", "0"),
        cwd=folder,
        env=environ(environment),
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.DEVNULL,
    )
    try:
        said = folder / ".fedbus" / "gateway.url"
        url = await wait_for(lambda: said.exists() and said.read_text().strip(), within_s=60)
        async with httpx2.AsyncClient(timeout=10) as client:
            page, script = await client.get(f"{url}/"), await client.get(f"{url}/client.js")
            for encoding in ("gzip", "identity"):
                binary = await client.get(f"{url}/{ENGINE.name}", headers={"Accept-Encoding": encoding})
                assert binary.content == ENGINE.read_bytes()
        assert (script.status_code, script.headers["access-control-allow-origin"]) == (200, "*")
        assert page.status_code == 200
        assert '<script type="module"' in page.text
    finally:
        up.send_signal(signal.SIGTERM)
        assert await asyncio.wait_for(up.wait(), 30) == 0


def use_client_package(programs: Path, folder: Path) -> None:
    """Import the package ``fedbus-client`` in Node, and check a program against its types."""
    names = "import('fedbus-client').then((all) => console.log(...Object.keys(all)))"
    assert {"Client", "Model", "join"} <= set(run(programs, folder, "node", "-e", names).split())
    (folder / "page.mts").write_text(USES_CLIENT)
    tsc = ROOT / "browser_client" / "node_modules" / ".bin" / "tsc"
    for module, resolution in (("esnext", "bundler"), ("node16", "node16")):
        options = f"--strict --noEmit --skipDefaultLibCheck --target es2022 --module {module}"
        run(programs, folder, tsc, *options.split(), "--moduleResolution", resolution, "page.mts")


def test_the_wheel_contains_the_client_package(environment: Path, tmp_path: Path) -> None:
    package = tmp_path / fedbus(environment, tmp_path, "client-package", "--unpacked", "-o", "node_modules").strip()
    assert {"LICENSE", "README.md", "THIRD_PARTY_LICENSES.md"} < {path.name for path in package.iterdir()}
    assert (package / ENGINE.name).read_bytes() == ENGINE.read_bytes()
    use_client_package(environment, tmp_path)


@pytest.mark.large
@pytest.mark.full
def test_npm_installs_the_client_package(environment: Path, tmp_path: Path) -> None:
    tarball = fedbus(environment, tmp_path, "client-package").strip()
    (tmp_path / "package.json").write_text("{}")
    run(environment, tmp_path, "npm", "install", "--offline", "--no-audit", "--cache", "cache", f"./{tarball}")
    use_client_package(environment, tmp_path)


def distribution(programs: Path) -> Distribution:
    (found,) = Distribution.discover(name="fedbus", path=[str(site_packages(programs))])
    return found


def test_the_wheel_installs_one_package(environment: Path) -> None:
    files = distribution(environment).files or []
    top_level = {path.parts[0] for path in files if path.parts[0] != ".." and ".dist-info" not in path.parts[0]}
    assert top_level == {"fedbus"}


@pytest.mark.parametrize(
    "files",
    [
        ("data.py", "agents/__init__.py", "artifacts/own.py", "bus.py"),
        ("data/loader.py", "agents/own.py", "artifacts.py", "bus/own.py"),
    ],
)
def test_a_program_imports_its_own_modules_and_fedbus(environment: Path, tmp_path: Path, files: Sequence[str]) -> None:
    lines = [USES_FEDBUS]
    for name in files:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text("SIZE = 3\n")
        module = name.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        lines.append(f"from {module} import SIZE; assert SIZE == 3")
    (tmp_path / "program.py").write_text("\n".join(lines))
    assert run(environment, tmp_path, environment / "python", "program.py") == ""
