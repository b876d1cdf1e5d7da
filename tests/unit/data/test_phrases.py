"""The notes and hints that the preparation writes are recognised by those who look for them."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.dashboard.forms.advice import for_form
from fedbus.data.phrases import PREPARE_IT, PREPARE_ONE, WRITE_FILE, before_advised_file, is_on_columns
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data


@pytest.fixture
def notes(tmp_path: Path) -> tuple[str, ...]:
    rows = [f"{row * 37 % 61},same,{'ab'[row % 2]}" for row in range(100)]
    (tmp_path / "rows.csv").write_text("\n".join(("age,constant,label", *rows)))
    return prepare_data(Preparation(tmp_path / "rows.csv", tmp_path / "out", label="label")).notes


def test_the_notes_on_the_label_the_inputs_and_the_other_columns_are_recognised(notes: tuple[str, ...]) -> None:
    label, left_out, inputs = filter(is_on_columns, notes)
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
