"""fedbus finds builds of onnxruntime that overwrite each other, and names the command that leaves one."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from fedbus.artifacts import engines
from fedbus.artifacts.engines import TRAINING_BUILD, why_no_training_build
from fedbus.tools.cli.server.doctor import _several_builds
from tests.installed.conftest import ROOT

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


def install_build(site: Path, name: str) -> None:
    training = ["onnxruntime/training/__init__.py"] if name == TRAINING_BUILD else []
    install(site, name, "1.19.2" if training else "1.32.0", "onnxruntime/__init__.py", MODULE, *training)


@pytest.mark.parametrize(
    ("first", "kept"), [("onnxruntime-gpu", "onnxruntime-gpu==1.32.0"), (TRAINING_BUILD, "onnxruntime==1.32.0")]
)
def test_doctor_finds_two_builds_and_keeps_the_one_that_the_user_chose(site: Path, first: str, kept: str) -> None:
    install_build(site, first)
    install(site, "onnxruntime-genai", "0.9", "onnxruntime_genai/__init__.py")
    assert list(_several_builds()) == []
    install_build(site, "onnxruntime")
    (finding,) = _several_builds()
    assert (finding.good, finding.needed) == (False, True)
    assert f"onnxruntime 1.32.0 and {first} " in finding.result
    assert finding.advice == f"{PIP} uninstall -y onnxruntime {first} && {PIP} install {kept}"


@pytest.mark.parametrize(
    ("builds", "problem"),
    [
        ([TRAINING_BUILD], None),
        (["onnxruntime", TRAINING_BUILD], None),
        ([TRAINING_BUILD, "onnxruntime"], "overwritten by another build"),
        (["onnxruntime"], "not installed"),
    ],
)
def test_the_training_build_counts_only_if_it_was_installed_last(
    site: Path, builds: list[str], problem: str | None
) -> None:
    for name in builds:
        install_build(site, name)
    reason = why_no_training_build()
    assert (reason and reason.partition(";")[0]) == (problem and f"{TRAINING_BUILD} is {problem}")


@pytest.mark.parametrize(
    ("builds", "wrong"), [([], []), (["onnxruntime-gpu"], ["onnxruntime-gpu"]), (["onnxruntime", TRAINING_BUILD],) * 2]
)
def test_make_removes_all_builds_unless_only_its_own_is_there(site: Path, builds: list[str], wrong: list[str]) -> None:
    for name in builds:
        install_build(site, name)
    (site / "pip").symlink_to(next(Path(folder) / "pip" for folder in sys.path if (Path(folder) / "pip").is_dir()))
    command = [sys.executable, "-S", ROOT / ".ci" / "requirements.py", "--wrong-builds"]
    assert subprocess.check_output(command, env={**os.environ, "PYTHONPATH": str(site)}, text=True).split() == wrong
