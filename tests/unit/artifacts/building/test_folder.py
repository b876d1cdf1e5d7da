"""A build replaces only the files of an earlier build."""

from __future__ import annotations

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Barrier

import pytest

from fedbus.artifacts.building.folder import staging
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.manifest import MANIFEST_NAME, load_manifest
from fedbus.bus.process.digests import sha256_of
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.bus.process.receipts import RECEIPT
from tests.support.folders import content_of, files_in, names_in

USER_CONTENT = "a user's file without a copy"
SHIPPED = {file.path for file in load_manifest(DEFAULT_DIRECTORY, verify=False).files.values()}


def build(directory: Path) -> None:
    """Write the shipped artifacts into a folder in the same way as a build."""
    with staging(directory) as folder:
        for name in (*SHIPPED, MANIFEST_NAME):
            shutil.copy(DEFAULT_DIRECTORY / name, folder)


@pytest.mark.parametrize("name", ["weights.safetensors", "checkpoint", "optimizer_model.onnx", MANIFEST_NAME])
def test_a_users_file_with_the_name_of_an_artifact_stops_a_build(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text(USER_CONTENT)
    with pytest.raises(OutputTakenError, match=f"{name} exists"):
        build(tmp_path)
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {name: USER_CONTENT}


def test_a_new_build_replaces_the_earlier_one_and_keeps_other_files(tmp_path: Path) -> None:
    build(tmp_path)
    (tmp_path / "notes.txt").write_text(USER_CONTENT)
    build(tmp_path)
    assert load_manifest(tmp_path)
    assert set(names_in(tmp_path)) == {*SHIPPED, MANIFEST_NAME, "notes.txt"}


@pytest.mark.parametrize("name", ["step.onnx", MANIFEST_NAME])
def test_an_edited_file_stops_a_build(tmp_path: Path, name: str) -> None:
    build(tmp_path)
    with (tmp_path / name).open("ab") as file:
        file.write(b" ")
    before = content_of(tmp_path)
    with pytest.raises(OutputTakenError, match=f"{name} has been changed"):
        build(tmp_path)
    assert content_of(tmp_path) == before


def failing_build(directory: Path, *names: str) -> None:
    """Start a build that fails after the user has added files with these names to the folder."""
    with staging(directory):
        for name in names:
            directory.mkdir(exist_ok=True)
            (directory / name).write_text(USER_CONTENT)
        raise ZeroDivisionError


def test_a_failed_build_keeps_files_that_the_user_added_to_the_new_folder(tmp_path: Path) -> None:
    new = tmp_path / "new"
    with pytest.raises(ZeroDivisionError):
        failing_build(new)
    assert not new.exists()
    with pytest.raises(ZeroDivisionError):
        failing_build(new, "notes.txt")
    assert [path.name for path in new.iterdir()] == ["notes.txt"]


def test_a_build_replaces_artifacts_that_were_copied_without_their_receipt(tmp_path: Path) -> None:
    build(tmp_path)
    (tmp_path / RECEIPT).unlink()
    with staging(tmp_path) as folder:
        shutil.copy(DEFAULT_DIRECTORY / MANIFEST_NAME, folder)
        (folder / "step.onnx").write_text("another graph")
        (folder / "scratch").write_text("only for the build")
    assert names_in(tmp_path) == [MANIFEST_NAME, "step.onnx"]


def test_builds_that_end_at_the_same_moment_leave_one_whole_build(tmp_path: Path) -> None:
    ending = Barrier(4, timeout=30)

    def build_with_others(number: int) -> None:
        with staging(tmp_path) as folder:
            (folder / "step.onnx").write_text(str(number))
            # Only some builds have this file.
            names = ["step.onnx", *(["prefix.onnx"] if number % 2 else [])]
            (folder / names[-1]).write_text(str(number))
            files = {name: {"path": name, "sha256": sha256_of(folder / name)} for name in names}
            (folder / MANIFEST_NAME).write_text(
                json.dumps({"version": 1, "name": str(number), "kind": "", "files": files})
            )
            ending.wait()

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(build_with_others, range(4)))
    manifest = json.loads((tmp_path / MANIFEST_NAME).read_text())
    left = {path.name: path.read_text() for path in files_in(tmp_path) if path.name != MANIFEST_NAME}
    assert left == dict.fromkeys(manifest["files"], manifest["name"])
