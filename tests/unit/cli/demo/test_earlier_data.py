"""A demo without results puts back exactly the files that its preparation has replaced."""

from __future__ import annotations

import shutil
from pathlib import Path

import numpy as np

from fedbus.cli.demo.earlier_data import EarlierData
from fedbus.data.dataset import HELD_OUT, USERS, DatasetManifest, ExampleEntry, write_dataset


def prepare(folder: Path, rows: int) -> None:
    header = DatasetManifest(name="x", licence="x", notice="", classes=("a", "b"), values=1)
    entries = [ExampleEntry(id=str(row), source="", label="a") for row in range(rows)]
    write_dataset(folder, header, entries, np.full((rows, 1), rows, np.float32))


def content_of(folder: Path) -> dict[Path, bytes | bool]:
    return {path: path.is_dir() or path.read_bytes() for path in folder.rglob("*")}


def test_the_earlier_dataset_returns_a_new_one_goes_and_own_files_stay(tmp_path: Path) -> None:
    data = tmp_path / "data"
    earlier = EarlierData(data, tmp_path / "copy")
    prepare(data / USERS, 3)
    before = content_of(tmp_path)
    earlier.keep()
    prepare(data / USERS, 5)
    prepare(data / HELD_OUT, 2)
    notes = data / USERS / "notes.txt"
    notes.write_text("mine")
    for _ in range(2):
        earlier.restore()
        assert content_of(tmp_path) == before | {notes: b"mine"}


def test_a_copy_that_was_interrupted_or_is_outdated_replaces_nothing(tmp_path: Path) -> None:
    data, copy = tmp_path / "data", tmp_path / "copy"
    earlier = EarlierData(data, copy)
    prepare(data / HELD_OUT, 2)
    earlier.keep()
    shutil.rmtree(data)
    prepare(data / USERS, 3)
    before = content_of(data)
    earlier.keep()
    earlier.restore()
    assert content_of(data) == before
    (copy / USERS).mkdir(parents=True)
    earlier.restore()
    assert (content_of(data), copy.exists()) == (before, False)
