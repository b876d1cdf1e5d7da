"""The folder of a lesson's model can be copied, and errors about it say what to do."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.errors import ExportError, ManifestError
from fedbus.artifacts.manifest import STEP, load_manifest
from fedbus.artifacts.options import FEW_PHOTOS_MODEL
from fedbus.lesson.model_folder import ensure_lesson_artifacts, prepare
from tests.conftest import BuiltOnce
from tests.support.hub import hub_model
from tests.support.lesson_model import lesson_model, only_for


def error_of_prepare(folder: Path, *, first: str = "pass", **variables: str) -> str:
    """Return the error of a new process that runs the statement `first`, and then prepares the folder."""
    program = f"""
import sys, pathlib
{first}
from fedbus.lesson.model_folder import ExportError, prepare
try:
    prepare(pathlib.Path(sys.argv[1]), report=str)
except ExportError as error:
    print(error.message, error.hint)
"""
    command = [sys.executable, "-c", program, str(folder)]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=True).stdout


def test_without_torch_the_error_says_to_copy_a_folder(tmp_path: Path) -> None:
    error = error_of_prepare(tmp_path, first="sys.modules['torch'] = None")
    assert "needs the package torch" in error
    assert "copy the folder" in error


@pytest.mark.large
@pytest.mark.usefixtures("programs_with_torch")
def test_without_internet_the_error_says_to_copy_a_folder(tmp_path: Path) -> None:
    error = error_of_prepare(tmp_path / "model", HF_HUB_OFFLINE="1", HF_HUB_CACHE=str(tmp_path / "hub"))
    assert "cannot be downloaded" in error
    assert "HF_HUB_OFFLINE" in error
    assert "copy the folder" in error


@pytest.mark.parametrize("name", [".", "letter.txt"])
def test_other_content_is_not_overwritten(name: str, tmp_path: Path) -> None:
    (tmp_path / "letter.txt").touch()
    with pytest.raises(ExportError, match="something else"):
        prepare(tmp_path / name, report=print)


def test_the_artifacts_of_another_model_are_refused(tmp_path: Path) -> None:
    (tmp_path / "2-things").symlink_to(DEFAULT_ARTIFACTS)
    with pytest.raises(ManifestError, match="another model"):
        ensure_lesson_artifacts(tmp_path, 2)


def damaged_stick(built_once: BuiltOnce, folder: Path, *prepared: int) -> Path:
    """Copy a prepared folder, and give it damaged artifacts for five things."""
    stick = shutil.copytree(lesson_model(built_once, *prepared), folder / "stick", symlinks=True)
    damaged = shutil.copytree(stick / "3-things", stick / "5-things", dirs_exist_ok=True)
    (damaged / "prefix.onnx").write_bytes(b"cut off")
    return stick


def assert_usable(stick: Path, things: int) -> None:
    folder = ensure_lesson_artifacts(stick, things)
    manifest = load_manifest(folder)
    assert [tensor.shape for tensor in manifest.trainable] == [(things, 1024)]
    assert not np.fromfile(folder / "trainable.f32", np.float32).any()
    assert sum(file.size for file in manifest.files_of(STEP).values()) < 12_000_000


@pytest.mark.large
@pytest.mark.timeout(600)
@pytest.mark.parametrize("prepared", [(3,), (2, 3, 4, 5)], ids=["three things", "all numbers of things"])
@pytest.mark.full
def test_a_prepared_folder_can_be_copied_and_repaired(
    built_once: BuiltOnce, tmp_path: Path, prepared: tuple[int, ...]
) -> None:
    stick = damaged_stick(built_once, tmp_path, *prepared)
    with pytest.raises(ManifestError, match=r"no complete model.*prefix\.onnx"):
        ensure_lesson_artifacts(stick, 5)
    needed = {*prepared, 5}
    lines: list[str] = []
    with hub_model(FEW_PHOTOS_MODEL), only_for(*needed):
        prepare(stick, report=lines.append)
        assert lines[1:] == ["building the model for 5 things"]
        prepare(stick, report=pytest.fail)
    for things in needed:
        assert_usable(stick, things)
