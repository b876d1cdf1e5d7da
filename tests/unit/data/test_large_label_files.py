"""The work on a large file of classes or labels is bounded. ``benchmarks/bench_label_files.py`` measures its time."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fedbus.agents.core.labels import label_file
from fedbus.agents.core.labels.errors import LabelsFileError
from fedbus.agents.core.labels.label_file import match_raw_labels
from fedbus.agents.core.labels.matching import MAX_RAW_LABEL, LabelMatcher, Matched, Rejected
from fedbus.agents.labeller.label_file import MAX_DIFFERENT, read_raw_labels
from fedbus.data.class_descriptions import read_classes
from fedbus.data.class_name_files import MAX_LINES
from fedbus.data.errors import ClassNamesError, TableError
from fedbus.labels import csv_file
from fedbus.labels.errors import LabelListError
from tests.unit.data.test_named_images import images, named


def test_only_filled_lines_of_a_file_of_classes_count(tmp_path: Path) -> None:
    path = tmp_path / "classes.txt"
    path.write_text("cat\n" + " \n" * MAX_LINES + "dog")
    assert read_classes(path).names == ("cat", "dog")
    for lines, reason in ((MAX_LINES, f"{MAX_LINES:,} classes"), (MAX_LINES + 1, f"{MAX_LINES:,} lines")):
        path.write_text("cat\n" * lines)
        with pytest.raises(ClassNamesError, match=reason):
            read_classes(path)


def test_the_most_different_answers(tmp_path: Path) -> None:
    path = tmp_path / "answers.json"
    answers = {str(number): str(number % MAX_DIFFERENT) for number in range(MAX_DIFFERENT + 1)}
    path.write_text(json.dumps(answers))
    assert read_raw_labels(path) == answers
    path.write_text(json.dumps(answers | {"last": "another"}))
    with pytest.raises(LabelsFileError, match=f"{MAX_DIFFERENT + 1:,} different"):
        read_raw_labels(path)


def test_equal_answers_are_matched_once_and_only_the_first_get_candidates(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(label_file, "MOST_SUGGESTED", 2)
    answers = ["red cat", "red cat", "cat", "blue cat", "green cat", "red cat"]
    file = match_raw_labels({str(id_): answer for id_, answer in enumerate(answers)}, ("cat", "dog"), threshold=88)
    assert [aside.candidates for aside in file.rejected.values()] == [["cat"], ["cat"], ["cat"], [], ["cat"]]


def test_the_longest_answer_that_is_compared() -> None:
    matcher = LabelMatcher(("cat", "dog"))
    assert isinstance(matcher.match("cat".ljust(MAX_RAW_LABEL, "!")), Matched)
    assert matcher.match("cat".ljust(MAX_RAW_LABEL + 1, "!")) == Rejected("not_a_class")


@pytest.mark.parametrize(("row", "most"), [("1.png,cat\n", 6), (",\n", 11)])
def test_the_most_rows_of_a_label_list(row: str, most: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_file, "MAX_FURTHER_ROWS", 5)
    monkeypatch.setattr(csv_file, "MAX_EMPTY_ROWS", 10)
    content = "file,label\n" + row * most
    assert csv_file.read_sheet(Path("list.csv"), content.encode(), photos=2).names == ["file", "label"]
    with pytest.raises(LabelListError, match="2 photos"):
        csv_file.read_sheet(Path("list.csv"), (content + row).encode(), photos=2)


def test_a_table_is_refused_once_most_of_its_images_must_be_missing(tmp_path: Path) -> None:
    with pytest.raises(TableError, match="at least 10001 of them"):
        named(images(tmp_path, "0.png"), [f"{number}.png" for number in range(11_000)])
