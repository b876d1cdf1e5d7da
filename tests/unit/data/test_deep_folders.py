"""Deep folders, overlong paths and loops of links get a result or a message."""

from __future__ import annotations

import os
import shutil
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus.bus.process import folder_listing
from fedbus.bus.process.folder_listing import MAX_DEPTH, TangledLinksError
from fedbus.cli.main import app
from fedbus.data.errors import ArchiveError, PreparationError
from fedbus.data.file_access import files_below
from fedbus.data.formats.archives import unpack
from fedbus.sites.records.file_versions import stamp_of
from tests.unit.data.pictures import picture, save


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "source").mkdir()
    yield tmp_path / "source"
    shutil.rmtree(tmp_path / "source")


def bury(folder: Path, names: list[str], file: str, content: bytes = b"x") -> None:
    """Write a file below these nested folders, whose path may be too long for the system."""
    handle = os.open(folder, os.O_RDONLY)
    for name in names:
        os.mkdir(name, dir_fd=handle)
        handle, outer = os.open(name, os.O_RDONLY, dir_fd=handle), handle
        os.close(outer)
    with open(os.open(file, os.O_WRONLY | os.O_CREAT, dir_fd=handle), "wb") as stream:
        stream.write(content)
    os.close(handle)


def add_obstacles(folder: Path, file: Path) -> None:
    bury(folder, ["d"] * 1100, file.name, file.read_bytes())
    bury(folder, ["e" * 250] * 20, file.name, file.read_bytes())
    for name in ("up", "up-again"):
        (folder / name).symlink_to("..")


def test_the_deepest_listed_file(folder: Path) -> None:
    bury(folder, ["a"] * MAX_DEPTH, "listed")
    bury(folder, ["b"] * (MAX_DEPTH + 1), "too deep")
    assert [(path.name, bool(problem)) for path, problem in files_below(folder)] == [("listed", False), ("b", True)]


@pytest.mark.parametrize("ending", ["png", "txt"])
def test_the_other_files_are_prepared(folder: Path, ending: str) -> None:
    for number in range(12):
        file = folder / ("neg", "pos")[number % 2] / f"{number}.{ending}"
        file.parent.mkdir(exist_ok=True)
        if ending == "png":
            save(picture(number), file)
        else:
            file.write_text(f"a text about {file.parent.name}, number {number}")
    add_obstacles(file.parent, file)
    result = CliRunner().invoke(app, ["data", "prepare", str(folder), "-o", str(folder.with_name("out"))])
    assert result.exit_code == 0, (result.output, result.exception)
    assert "2 classes: neg, pos" in result.output
    for problem in ("100 folders deep", "skipped pos/eeee", "a link to one of its parent"):
        assert problem in result.output

    # A site watches the same files.
    before = stamp_of([folder])
    file.unlink()
    assert stamp_of([folder]) != before


def test_a_folder_with_only_a_deep_photo_is_refused_with_the_reason(folder: Path) -> None:
    bury(folder, ["d"] * 1100, "1.png")
    error = CliRunner().invoke(app, ["data", "prepare", str(folder), "-o", str(folder.with_name("out"))]).exception
    assert isinstance(error, PreparationError)
    assert "100 folders deep" in error.message


def test_links_that_multiply_a_folder_are_refused(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(folder_listing, "MAX_REPEATS", 100)
    for level in range(30):
        (folder / str(level)).mkdir()
        for name in "ab":
            (folder / str(level) / name).symlink_to(f"../{level + 1}")
    with pytest.raises(TangledLinksError):
        list(files_below(folder))


def test_the_deepest_file_of_an_archive(folder: Path) -> None:
    archive = folder / "photos.zip"
    with zipfile.ZipFile(archive, "w") as packed:
        packed.writestr("d/" * MAX_DEPTH + "1.png", "x")
    assert unpack(archive, folder / "first").content.name == "1.png"
    with zipfile.ZipFile(archive, "a") as packed:
        packed.writestr("d/" * (MAX_DEPTH + 1) + "1.png", "x")
    with pytest.raises(ArchiveError, match="100 folders deep"):
        unpack(archive, folder / "second")


def test_a_deep_output_folder_is_refused(tmp_path: Path) -> None:
    result = CliRunner().invoke(app, ["data", "sample", "text", "-o", str(tmp_path.joinpath(*["a"] * 1100))])
    assert (result.exit_code, os.listdir(tmp_path)) == (2, [])
    assert {str(MAX_DEPTH), "deep"} <= set(result.output.split())
