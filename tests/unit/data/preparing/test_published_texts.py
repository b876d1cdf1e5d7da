"""Texts keep their classes in the layouts in which they are published: folders, parallel files and JSON with parts."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fedbus.data.errors import TableError
from fedbus.data.preparing.conversion import examples_of
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_sources
from fedbus.data.tokens import BYTES


def written(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return folder


def folders(*names, count=20, ending=".txt"):
    return {f"{name}/{n}{ending}": f"Some words on {name}, for the {n}th time." for name in names for n in range(count)}


def read(source, *, own_parts=True, **options):
    notes = []
    return read_sources(source, None, SourceOptions(**options), own_parts=own_parts, note=notes.append), "\n".join(
        notes
    )


def pairs(part):
    return list(zip(part.texts, part.labels, strict=True))


def test_folders_in_parts_are_classes_and_other_files_are_skipped(tmp_path: Path) -> None:
    files = folders("train/neg", "train/pos", "train/unsup", "test/neg", "test/pos", count=2)
    others = {"README": "About", "imdb.vocab": "a\nb", "train/urls_pos.txt": "an address", "test/pos/9.txt": b"\0\0"}
    (train, test), notes = read(written(tmp_path, {**files, **others}))
    assert dict(pairs(train)) == {text: name[6:9] for name, text in files.items() if name[:9] in "train/neg train/pos"}
    assert test.labels == ("neg", "neg", "pos", "pos")
    assert "skipped 5 files" in notes
    assert "--read-as text" in notes
    (merged,), _ = read(tmp_path, own_parts=False)
    assert sorted(pairs(merged)) == sorted(pairs(train) + pairs(test))


def test_mails_without_an_ending_in_old_encodings_are_classified(tmp_path: Path) -> None:
    files = {**folders("sci.med", "rec.autos", "misc", ending=""), "sci.med/77": b"K\xe4se \x81", "sci.med/78": b""}
    (texts,), notes = read(written(tmp_path, files), without=["misc"])
    assert ("Käse \x81", "sci.med") in pairs(texts)
    assert "sci.med/77 is not UTF-8, so it was read as ISO8859-1" in notes
    (examples,) = examples_of(texts, SourceOptions())
    assert (len(examples), examples.classes) == (41, ("rec.autos", "sci.med"))


@pytest.mark.parametrize(
    "files", [folders("anna", "ben", count=19), folders("2023", "2024"), folders("cli", "core", ending=".py")]
)
def test_other_folders_stay_texts_to_continue_unless_their_level_is_given(tmp_path: Path, files) -> None:
    (texts,), notes = read(written(tmp_path, files))
    assert texts == files
    assert "--classes-from 1" in notes
    (texts,), _ = read(tmp_path, classes_from=1)
    assert dict(pairs(texts)) == {text: name.split("/")[0] for name, text in files.items()}


def test_folders_of_classes_give_windows_on_request_and_for_a_language_model(tmp_path: Path) -> None:
    files = folders("neg", "pos", count=2)
    for options in ({"read_as": "text"}, {"stride": 4}, {"speaker": ""}):
        assert read(written(tmp_path, files), **options)[0] == [files]
    (texts,), _ = read(tmp_path)
    (found,), (expected,) = (examples_of(each, SourceOptions(tokens=8), classes=BYTES) for each in (texts, files))
    assert found.entries == expected.entries


def test_lines_of_texts_get_the_labels_on_the_same_lines(tmp_path: Path) -> None:
    files = {
        "mapping.txt": "0\tanger\n1\tjoy",
        "train_text.txt": '"a, b\n\nc\u2028d, e\n',
        "train_labels.txt": "1\n1\n0\n",
    }
    files |= {"test_text.txt": "f, g\r\nh, i\r\n", "test_labels.txt": "0\r\n1\r\n"}
    (train, test), _ = read(written(tmp_path, files))
    assert pairs(train) == [('"a, b', "joy"), ("c\u2028d, e", "anger")]
    assert pairs(test) == [("f, g", "anger"), ("h, i", "joy")]
    assert read(tmp_path / "test_text.txt")[0] == [test]
    assert read(tmp_path / "test_text.txt", read_as="text")[0] == [{"test_text.txt": "f, g\nh, i\n"}]
    with pytest.raises(TableError, match="have 2 and 1 rows"):
        read(written(tmp_path, {"test_labels.txt": "0\n"}))


def test_a_text_with_any_name_gets_labels_only_if_they_fit_its_lines(tmp_path: Path) -> None:
    lines = ["It was good.", "Bad", "I liked it very much indeed.", "Not for me"]
    (texts,), _ = read(written(tmp_path, {"reviews.txt": "\n".join(lines), "labels.txt": "up\ndown\n" * 2}))
    assert pairs(texts) == list(zip(lines, ["up", "down"] * 2, strict=True))
    (texts,), _ = read(written(tmp_path, {"labels.txt": "A poem\nabout the labels\nof\nbottles"}))
    assert set(texts) == {"labels.txt", "reviews.txt"}


@pytest.mark.parametrize("row", [lambda t, c: [t, c], lambda t, c: [c, t], lambda t, c: {"text": t, "label": c}])
def test_the_lists_of_a_json_file_are_its_parts(tmp_path: Path, row) -> None:
    rows = {"oos_train": [("who won", "oos")], "val": [("a b", "time")] * 5, "train": [("what time", "time")]}
    rows |= {"test": [("how late", "time")], "oos_test": [("who lost", "oos")], "test_hard": [("c d", "time")]}
    content = {key: [row(*pair) for pair in found] for key, found in rows.items()}
    (train, test), notes = read(written(tmp_path, {"a.json": json.dumps({"version": 1, **content})}) / "a.json")
    assert (pairs(train), pairs(test)) == (rows["train"] + rows["oos_train"], rows["test"] + rows["oos_test"])
    assert "not used: test_hard" in notes
