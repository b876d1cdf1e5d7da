"""Which files of a published dataset train, which ones test, and how their rows are joined."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest

from fedbus.data.errors import PreparationError, TableError
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE, group_by_part, part_name
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.preparing.joined_tables import join_tables, read_tables
from fedbus.data.preparing.json_parts import read_json_parts
from fedbus.data.preparing.named_users import with_users_of_cells
from fedbus.data.preparing.npy_folders import read_npy_classes
from fedbus.data.preparing.options import SourceOptions, options_of
from fedbus.data.preparing.parts import choose_parts, merge_parts
from fedbus.data.tables.table import Table

SOURCE = Path("source")
OPTIONS = SourceOptions()


def table(columns: dict[str, str], **facts: object) -> Table:
    """Return a table with one character in each cell."""
    return Table("rows", {name: np.array([*cells], object) for name, cells in columns.items()}, **facts)


def cells_of(found: Table) -> dict[str, list[str | None]]:
    return {name: found.texts(name, "--column") for name in found.columns}


def photos(*names: str) -> list[ImageSource]:
    return [ImageSource(name, Path(name).parent.name, Path) for name in names]


@pytest.mark.parametrize(
    ("name", "part", "rest"),
    [
        ("train/X_train", TRAIN, "x"),
        ("XTest", TEST, "x"),
        ("ytrain", TRAIN, "y"),
        ("trainLabels", TRAIN, "labels"),
        ("cats_val_set_2", VALIDATION, "cats_2"),
        ("digits.tes", TEST, "digits"),
        ("held-out/train.csv", TEST, "train.csv"),
        ("train_test", TEST, "train"),
        *((name, WHOLE, name) for name in ("latest", "testament", "restrain", "values", "ultra")),
    ],
)
def test_a_name_mentions_a_part_only_as_a_word_of_its_own(name: str, part: str, rest: str) -> None:
    assert part_name(name) == (part, rest)


def test_parts_need_names_that_agree_in_their_other_words() -> None:
    assert group_by_part(["train delays", "blood test"]) == group_by_part(["x_train", "y_train"]) == {}
    groups = group_by_part(["adult.data", "adult.test", "notes"])
    assert groups == {TRAIN: ["adult.data"], TEST: ["adult.test"], WHOLE: ["notes"]}
    groups = group_by_part(["x_train_1", "x_train_2", "x_dev", "x"])
    assert groups == {TRAIN: ["x_train_1", "x_train_2"], VALIDATION: ["x_dev"], WHOLE: ["x"]}


@pytest.mark.parametrize(
    ("labels", "can_test"),
    [
        (["a", "b"], True),
        (["c", "c"], True),
        (["-1", "-1"], True),
        (["-9", "-9"], False),
        (["?", "?"], False),
        ([None, None], False),
        (None, False),
    ],
)
def test_a_test_part_without_labels_neither_tests_nor_is_merged(labels: list | None, can_test: bool) -> None:
    def part(labels: list | None) -> Table:
        columns = {"age": np.arange(2), "dose": np.arange(2)} | ({"label": np.array(labels, object)} if labels else {})
        return Table("rows", columns)

    parts = {TRAIN: part(["a", "-1"]), VALIDATION: part(["b", "a"]), TEST: part(labels)}
    training, held_out = choose_parts(SOURCE, parts, OPTIONS, [].append)
    assert training is parts[TRAIN]
    assert held_out is parts[TEST if can_test else VALIDATION]
    assert len(merge_parts(SOURCE, parts, OPTIONS)) == (6 if can_test else 4)


def test_photos_without_the_classes_test_only_with_a_labeller_and_merge_in_the_order_of_a_listing() -> None:
    parts = {TRAIN: photos("train/cat/1", "train/cat-2/1"), TEST: photos("test/unknown/1")}
    assert choose_parts(SOURCE, parts, OPTIONS, [].append) == [parts[TRAIN]]
    assert choose_parts(SOURCE, parts, SourceOptions(known_classes=("cat",)), [].append) == [*parts.values()]
    assert merge_parts(SOURCE, parts, OPTIONS) == parts[TEST] + parts[TRAIN]
    texts = merge_parts(SOURCE, {TRAIN: {"train/a": "one"}, TEST: {"test/a": "two"}}, OPTIONS)
    assert [*texts.items()] == [("test/a", "two"), ("train/a", "one")]


def test_stacked_rows_keep_their_columns_and_only_what_all_files_agree_on() -> None:
    first = table({"a": "pq", "b": "rs", "c": "tu"}, label="c", user="a", notes=("a note",))
    second = table({"b": "v", "a": "w", "d": "x"}, user="b")
    joined = join_tables("both", {"one.csv": first, "two.csv": second}, OPTIONS)
    assert cells_of(joined) == {"a": [*"pqw"], "b": [*"rsv"]}
    assert ([*joined.files], joined.label, joined.user) == (["one.csv", "one.csv", "two.csv"], None, None)
    assert [*joined.row_numbers] == [*first.row_numbers, *second.row_numbers]
    assert (joined.notes[0], len(joined.notes)) == ("one.csv: a note", 2)
    for names in ("a", "abde"):
        with pytest.raises(TableError, match="different columns"):
            join_tables("both", {"one.csv": first, "two.csv": table(dict.fromkeys(names, "v"))}, OPTIONS)


@pytest.mark.parametrize(
    ("names", "header", "users"),
    [
        (["ann_train.csv", "bob_train.csv"], "age", {"file": ["ann", "bob", "bob"]}),
        (["ann.v1.csv", "bob.v1.csv"], "file", {"file name": ["ann.v1", "bob.v1", "bob.v1"]}),
        (["train-0-of-2.csv", "train-1-of-2.csv"], "age", {}),
        (["ann.csv"], "age", {}),
    ],
)
def test_each_file_is_a_user_unless_it_is_alone_or_a_shard(tmp_path: Path, names, header, users) -> None:
    for rows, name in enumerate(names, 1):
        (tmp_path / name).write_text(f"{header},label\n" + "41,ill\n" * rows)
    found = read_tables(tmp_path, [tmp_path / name for name in names], OPTIONS, is_part=True)
    assert {name: cells for name, cells in cells_of(found).items() if name not in (header, "label")} == users
    assert found.user == next(iter(users), None)


def test_further_lists_of_json_join_their_part_only_if_both_sides_have_them(tmp_path: Path) -> None:
    def parts_of(*keys: str, **others: object) -> dict[str, list]:
        (tmp_path / "all.json").write_text(json.dumps({key: [["greeting", f"of {key}"]] for key in keys} | others))
        tables = read_json_parts(tmp_path / "all.json", OPTIONS, [].append)
        return {part: cells_of(found)["text"] for part, found in tables.items()}

    plain = {TRAIN: ["of train"], TEST: ["of test"]}
    assert parts_of("train", "test", "oos_train", "oos_test") == {
        part: [f"of {part}", f"of oos_{part}"] for part in plain
    }
    assert parts_of("train", "test", "oos_train", "extra_val", "notes") == plain
    assert parts_of("train", "test", oos_train=[[1, 2, 3]], oos_test=[[1, 2, 3]]) == plain
    assert parts_of("train", "test", train_labels=[1]) == parts_of("oos_train", "oos_test") == {}


def test_each_npy_file_can_be_a_class_unless_its_name_or_shape_says_otherwise(tmp_path: Path) -> None:
    def read(**arrays: np.ndarray) -> Table:
        for name, array in arrays.items():
            np.save(tmp_path / name, array)
        return read_npy_classes(tmp_path, [tmp_path / f"{name}.npy" for name in arrays], OPTIONS)

    rows = np.arange(15).reshape(5, 3)
    found = read(cat=rows[:2], dog=rows[2:])
    assert (found.columns["x"].tolist(), found.user) == (rows.tolist(), None)
    assert found.columns["label"].tolist() == ["cat"] * 2 + ["dog"] * 3
    assert ([*found.numbers], found.files[2]) == ([1, 2, 1, 2, 3], "dog.npy")
    for other in ({"train": rows}, {"labels": rows}, {"x1": rows}, {"dog": rows.T}, {}):
        with pytest.raises(TableError, match="not clear"):
            read(cat=rows, **other)


def test_a_pattern_names_the_user_and_an_id_without_a_match_stays_its_own() -> None:
    ids = Table("rows", {"id": np.array(["S10_3", "S10_4", "S2_1", "other", "xS2_1"], object)})
    assert cells_of(with_users_of_cells(ids, "id", r"S(\d+)_"))["id"] == ["10", "10", "2", "other", "xS2_1"]
    assert cells_of(with_users_of_cells(ids, "id", r"S\d+"))["id"] == ["S10", "S10", "S2", "other", "xS2_1"]
    with pytest.raises(PreparationError, match="matches no name"):
        with_users_of_cells(ids, "id", r"P\d+")


def test_a_source_refuses_each_option_that_it_would_ignore() -> None:
    refused = set()
    for name, option in options_of(SourceOptions).items():
        options = SourceOptions(**{name: "set"})
        options.reject_except([name], "a source")
        try:
            options.reject_except([], "a source")
        except PreparationError as error:
            refused |= {name} if option.flag in error.message else set()
    assert options_of(SourceOptions).keys() - refused == {"split", "latest", "read_as"}
