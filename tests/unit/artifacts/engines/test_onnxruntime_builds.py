"""fedbus finds builds of onnxruntime that overwrite each other, and names the command that leaves one."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from fedbus.artifacts import engines
from fedbus.cli.server.doctor import _several_builds

PIP = f"{sys.executable} -m pip"
MODULE = "onnxruntime/capi/onnxruntime_pybind11_state.so"


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(engines, "_folders", lambda: [tmp_path / "onnxruntime"])
    return tmp_path


def install(site: Path, name: str, version: str, *files: str) -> None:
    """Write a package's files and their list as pip does. The content of each file is the name of the package."""
    for file in files:
        (site / file).parent.mkdir(parents=True, exist_ok=True)
        (site / file).write_text(name)
    info = site / f"{name.replace('-', '_')}-{version}.dist-info"
    info.mkdir()
    (info / "METADATA").write_text(f"Name: {name}\nVersion: {version}\n")
    (info / "RECORD").write_text("".join(f"{file},,{len(name)}\n" for file in files))


def test_doctor_finds_two_builds_and_keeps_the_one_that_the_user_chose(site: Path) -> None:
    install(site, "onnxruntime-gpu", "1.32.0", "onnxruntime/__init__.py", MODULE)
    install(site, "onnxruntime-genai", "0.9", "onnxruntime_genai/__init__.py")
    assert list(_several_builds()) == []
    install(site, "onnxruntime", "1.32.0", "onnxruntime/__init__.py", MODULE)
    (finding,) = _several_builds()
    assert (finding.good, finding.needed) == (False, True)
    assert "onnxruntime 1.32.0 and onnxruntime-gpu " in finding.result
    assert finding.advice == f"{PIP} uninstall -y onnxruntime onnxruntime-gpu && {PIP} install onnxruntime-gpu==1.32.0"
