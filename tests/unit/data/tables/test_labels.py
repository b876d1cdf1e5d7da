"""The label of a table: which column it is, how its classes are written, and when it is a regression target."""

from __future__ import annotations

import json
import random
from pathlib import Path

import pytest

from fedbus.data.errors import PreparationError, QuestionError, TableError
from fedbus.data.tables.schema import ClassLabel, ContinuousLabel
from tests.unit.data.tables.prepared import prepared

DRAW = random.Random(1)
MOVES = "x,y,z,activity\n" + "".join(
    f"{DRAW.gauss(0, 1):.3f},{DRAW.gauss(0, 1):.3f},{DRAW.gauss(10, 1):.3f},{at % 2}\n" for at in range(300)
)
HOUSES = "rooms,area,price\n" + "".join(
    f"{DRAW.randrange(1, 9)},{DRAW.randrange(30, 300)},{DRAW.randrange(10**5, 10**6)}\n" for _ in range(1_100)
)


@pytest.mark.parametrize(
    ("table", "label"),
    [
        ("a,Class\n1,x\n2,y\n", "Class"),
        ("x,y\n1,2\n3,4\n", "y"),
        (MOVES, "activity"),
        ("kind,size\n" + "a,1.5\nb,2.5\n" * 4, "kind"),
    ],
)
def test_the_label_is_found_and_named(table: str, label: str, tmp_path: Path) -> None:
    found = prepared(table, tmp_path)
    assert found.users.table is not None
    assert found.users.table.label.name == label
    assert f"the label is {label}, with 2 classes" in found.notes


def test_an_unclear_label_is_a_question(tmp_path: Path) -> None:
    with pytest.raises(QuestionError, match=r"labels.*rooms, area, price") as asked:
        prepared(HOUSES, tmp_path)
    assert (asked.value.option, asked.value.choices) == ("label", ("price", "area", "rooms"))
    assert "--label 'price'" in asked.value.hint


def test_dates_and_names_are_no_classes(tmp_path: Path) -> None:
    days = [f"{1 + at % 28}.{1 + at % 11}.2020" for at in range(30)]
    rows = "".join(f"{at % 7},{at % 3},p{at},{day}\n" for at, day in enumerate(days))
    content = f"dose,stage,name,operated\n{rows}"
    with pytest.raises(QuestionError, match=r"no column.*labels") as asked:
        prepared(content, tmp_path)
    assert asked.value.choices == ("stage", "dose")
    for label, example in (("operated", "1.1.2020"), ("name", "p0")):
        with pytest.raises(QuestionError, match=f"{label}.* 30 classes.* 30 rows.*'{example}'"):
            prepared(content, tmp_path, label=label)
    assert len(prepared(content, tmp_path, label="name", predict="classes").users.classes or ()) == 30


def test_spellings_of_a_class_are_merged(tmp_path: Path) -> None:
    found = prepared("a,label\n1,ill\n2,Ill \n3,well\n4, ill\n5,we ll\n6,well\n", tmp_path)
    assert found.labels == ["ill", "ill", "well", "ill", "well", "well"]
    assert found.users.classes == ("ill", "well")
    assert "the class 'ill' is also written 'Ill'" in found.notes
    assert prepared("a,label\n1,1.0\n2,0\n3,1\n4,10\n", tmp_path).users.classes == ("0", "1", "10")
    assert prepared("a,label\n1,ill\n2,ill.\n3,ill\n4,b\n", tmp_path).users.classes == ("b", "ill")
    assert prepared("a,label\n1,a\n2,A\n3,b\n", tmp_path).users.classes == ("A", "a", "b")
    assert prepared("a,label\n1,+\n2,-\n3,?\n", tmp_path).users.classes == ("+", "-")
    assert prepared("a,label\n1,None\n2,flu\n3,None\n", tmp_path).users.classes == ("None", "flu")


def test_rows_without_a_label_are_skipped_and_counted(tmp_path: Path) -> None:
    found = prepared("age,num\n63,0\n67,?\n67,NA\n41,1\n41,\n", tmp_path, label="num")
    assert found.labels == ["0", "1"]
    assert found.users.classes == ("0", "1")
    assert "skipped 3 rows without a label, such as row 3" in found.notes
    assert [entry.source for entry in found.users.skipped] == ["row 3", "row 4", "row 6"]
    with pytest.raises(TableError, match=r"no row.*label.* num"):
        prepared("age,num\n63,\n", tmp_path, label="num")


@pytest.mark.parametrize("mark", ["NA", "-", "?", "null"])
def test_a_mark_that_recurs_like_the_classes_is_a_question(mark: str, tmp_path: Path) -> None:
    table = "a,label\n" + f"1,EU\n2,{mark}\n3,AS\n" * 3 + "4,\n"
    with pytest.raises(QuestionError, match=r"3 of 9 rows.*'EU'") as asked:
        prepared(table, tmp_path)
    assert (asked.value.option, asked.value.choices) == ("label_marks", ("class", "gap"))
    assert prepared(table, tmp_path, label_marks="gap").labels == ["EU", "AS"] * 3
    assert prepared(table, tmp_path, label_marks="class").labels == ["EU", mark, "AS"] * 3
    assert prepared(table, tmp_path, classes=("AS", "EU", mark)).labels == ["EU", mark, "AS"] * 3
    assert prepared(table, tmp_path, classes=("AS", "EU")).labels == ["EU", "AS"] * 3


def test_every_character_can_be_the_next_one_of_a_text(tmp_path: Path) -> None:
    line = "Is the day so young? But new struck nine - ay me. Sad hours seem long, was that my father"
    data = {"x": [line[at - 40 : at] for at in range(40, len(line))], "y": [*line[40:]]}
    path = tmp_path / "all_data.json"
    path.write_text(json.dumps({"users": ["romeo"], "user_data": {"romeo": data}}))
    assert prepared(path, tmp_path).labels == data["y"]


def test_labels_are_matched_literally_with_the_classes_of_a_model_first(tmp_path: Path) -> None:
    floats = ("0.0", "1.0", "2.0")
    assert prepared("a,label\n1,1.0\n2,0.0\n3,2\n", tmp_path, classes=floats).labels == ["1.0", "0.0", "2.0"]
    assert prepared("a,label\n1,1.0\n2,0.0\n", tmp_path, classes=("0", "1")).labels == ["1", "0"]
    words = ("Yes", "no", "yes")
    assert prepared("a,label\n1,yes\n2,Yes\n3,yes\n4,NO\n", tmp_path, classes=words).labels == [
        "yes",
        "Yes",
        "yes",
        "no",
    ]


def test_labelled_texts_have_the_users_of_a_column_with_this_name(tmp_path: Path) -> None:
    found = prepared("text,label,user\n" + "".join(f"hi {at},{at % 2},u{at % 3}\n" for at in range(6)), tmp_path)
    assert str(found.users.form) == "texts of up to 16 bytes"
    assert [entry.user for entry in found.users.entries] == ["u0", "u1", "u2"] * 2


def test_a_held_out_class_that_no_user_has_is_refused(tmp_path: Path) -> None:
    users = "age,income\n30,<=50K\n60,>50K\n"
    with pytest.raises(PreparationError, match=r"high, low.*no user.*<=50K, >50K"):
        prepared(users, tmp_path, label="income", held_out="age,income\n30,low\n60,high\n")
    found = prepared(users, tmp_path, label="income", held_out="age,income\n30, <= 50k\n")
    assert found.held_out is not None
    assert [entry.label for entry in found.held_out.entries] == ["<=50K"]


def test_classes_of_a_model_are_kept_in_their_order(tmp_path: Path) -> None:
    table = "a,label\n1,b\n2,A\n"
    found = prepared(table, tmp_path, classes=("b", "c", "a"))
    assert (found.users.classes, found.labels) == (("b", "c", "a"), ["b", "a"])
    with pytest.raises(PreparationError, match=r"not classes: b;.* a\b"):
        prepared(table, tmp_path, classes=("a",))
    with pytest.raises(PreparationError, match=r"not classes: x{39}…;.* a\b") as caught:
        prepared(f"a,label\n1,{'x' * 1_700}\n2,a\n", tmp_path, classes=("a",))
    assert len(caught.value.message) < 200


def test_numbers_with_nearly_as_many_values_as_rows_are_a_regression_target(tmp_path: Path) -> None:
    found = prepared(HOUSES, tmp_path, label="price")
    assert found.users.table is not None
    label = found.users.table.label
    assert isinstance(label, ContinuousLabel)
    assert len(label.levels) == len(found.users.classes or ()) == 1_000
    assert list(label.levels) == sorted(label.levels)
    assert found.users.classes == tuple(f"{level:.9g}" for level in label.levels)
    prices = [int(line.split(",")[2]) for line in HOUSES.splitlines()[1:]]
    assert (label.low, label.high) == (min(prices), max(prices))
    assert all(abs(float(name or 0) - price) < 3_000 for name, price in zip(found.labels, prices, strict=True))
    assert any("the label is price, a number from" in note and "--predict classes" in note for note in found.notes)


def test_the_caller_may_decide_between_classes_and_a_regression_target(tmp_path: Path) -> None:
    table = "a,stars\n" + "".join(f"{at % 7}.5,{at % 5}\n" for at in range(50))
    found = prepared(table, tmp_path, label="stars").users.table
    assert found is not None
    assert found.label == ClassLabel(name="stars", classes=("0", "1", "2", "3", "4"))
    found = prepared(table, tmp_path, label="stars", predict="quantity").users.table
    assert found is not None
    assert found.label == ContinuousLabel(name="stars", low=0, high=4, levels=(0, 1, 2, 3, 4), bounds=True)
    houses = "\n".join(HOUSES.splitlines()[:100])
    classes = prepared(houses, tmp_path, label="price", predict="classes").users.table
    assert classes is not None
    assert isinstance(classes.label, ClassLabel)


def test_more_than_ten_thousand_classes_are_rejected(tmp_path: Path) -> None:
    rows = "".join(f"1,{at},n{at}\n" for at in range(10_001))
    with pytest.raises(PreparationError, match="10,001 classes; the maximum is 10,000"):
        prepared(f"a,b,label\n{rows}", tmp_path, column=["a"], predict="classes")
