"""The notes and hints that the preparation writes are recognised by those who look for them."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.dashboard.forms.advice import for_form
from fedbus.data.phrases import (
    PREPARE_IT,
    PREPARE_ONE,
    WRITE_FILE,
    ColumnsNote,
    HiddenFilesNote,
    SplitNote,
    before_advised_file,
)
from fedbus.data.preparing.options import Preparation
from fedbus.data.splits import Split
from fedbus.preparing.datasets.from_files import prepare_data
from tests.unit.data.pictures import picture, save


@pytest.fixture
def notes(tmp_path: Path) -> tuple[str, ...]:
    rows = [f"{row * 37 % 61},same,{'ab'[row % 2]}" for row in range(100)]
    (tmp_path / "rows.csv").write_text("\n".join(("age,constant,label", *rows)))
    return prepare_data(Preparation(tmp_path / "rows.csv", tmp_path / "out", label="label")).notes


def test_the_notes_on_the_label_the_inputs_and_the_other_columns_are_recognised(notes: tuple[str, ...]) -> None:
    label, left_out, inputs = (note for note in notes if isinstance(note, ColumnsNote))
    assert "2 classes" in label
    assert "constant" in left_out
    assert inputs.endswith("age")


def test_the_form_replaces_the_advice_on_columns(notes: tuple[str, ...]) -> None:
    shown = [for_form(note, has_columns=True) for note in notes]
    assert any(note.endswith("tick them under “Columns” to use them") for note in shown)


def test_the_form_drops_the_advice_on_the_column_of_users(tmp_path: Path) -> None:
    rows = [f"u{row % 7},this is the message number {row},{'ab'[row % 2]}" for row in range(100)]
    (tmp_path / "texts.csv").write_text("\n".join(("user,text,label", *rows)))
    data = prepare_data(Preparation(tmp_path / "texts.csv", tmp_path / "out", text="text", label="label"))
    assert "the column user has the users" in [for_form(note, has_columns=True) for note in data.notes]


@pytest.mark.parametrize("advice", [f"{PREPARE_IT} a.csv", f"{PREPARE_ONE} a", WRITE_FILE.format(file="a.csv")])
def test_advice_that_names_a_file_is_cut_off(advice: str) -> None:
    assert before_advised_file(f"to go on, {advice}") == "to go on, "


def test_other_advice_is_kept() -> None:
    assert before_advised_file("prepare one of them alone") is None


@pytest.mark.parametrize(("users", "split"), [(3, None), (10, None), (10, "within-users")])
def test_the_note_on_the_split_keeps_its_type(tmp_path: Path, users: int, split: Split | None) -> None:
    rows = [f"u{row // 2 % users},{row * 37 % 61},{'ab'[row % 2]}" for row in range(100)]
    source = tmp_path / "rows.csv"
    source.write_text("\n".join(("user,age,label", *rows)))
    data = prepare_data(Preparation(source, tmp_path / "out", label="label", user="user", held_out=0.2, split=split))
    (on_split,) = (note for note in data.notes if isinstance(note, SplitNote))
    assert "--split" in on_split


def test_the_note_on_hidden_files_keeps_its_type(tmp_path: Path) -> None:
    for number, name in enumerate(("a/0.png", "a/1.png", "b/0.png", "b/1.png", "b/.2.png")):
        save(picture(number), tmp_path / "photos" / name)
    data = prepare_data(Preparation(tmp_path / "photos", tmp_path / "out"))
    (hidden,) = (note for note in data.notes if isinstance(note, HiddenFilesNote))
    assert hidden.endswith("1 (.2.png)")
