"""Rows of tables become vectors: which columns they have, their missing values, and how they are standardised."""

from __future__ import annotations

import random
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.data.errors import PreparationError, TableError
from fedbus.data.examples import Examples, standardise, write_examples
from fedbus.data.tables.schema import CategoryColumn, DateColumn, NumberColumn, YesNoColumn
from tests.unit.data.tables.prepared import prepared

PEOPLE = "age;height;town;label\n30;1.5;Ulm;yes\n40;1.75;Bern;no\n50;2;Ulm;yes\n"


def test_rows_are_vectors_with_labels_and_users(tmp_path: Path) -> None:
    found = prepared(PEOPLE, tmp_path, user="town")
    assert found.users.values.dtype == np.float32
    assert found.users.values.tolist() == [[30, 1.5], [40, 1.75], [50, 2]]
    assert found.labels == ["yes", "no", "yes"]
    assert [(entry.id, entry.user) for entry in found.users.entries] == [
        ("row 2", "Ulm"),
        ("row 3", "Bern"),
        ("row 4", "Ulm"),
    ]
    assert prepared(PEOPLE, tmp_path, label="town", column=["height"]).users.values.tolist() == [[1.5], [1.75], [2]]
    assert prepared(PEOPLE, tmp_path, without=["town", "age"]).users.columns == ("height",)


def test_words_dates_and_yes_or_no_become_numbers(tmp_path: Path) -> None:
    rows = "2024-05-03,nurse,yes,a\n2024-05-01 12:00,cook,no,b\n2024-05-13,Nurse,no,a\n2024-05-02,,yes,b\n"
    found = prepared("day,job,smoker,label\n" + rows, tmp_path)
    assert found.users.columns == ("day", "job=cook", "job=nurse", "job=other", "smoker")
    assert found.users.values.tolist() == [[2, 0, 1, 0, 1], [0.5, 1, 0, 0, 0], [12, 0, 1, 0, 0], [1, 0, 0, 0, 1]]
    assert found.users.table is not None
    assert found.users.table.columns[:2] == (
        DateColumn(name="day", first="2024-05-01", last="2074-05-07", gap=3.875, flag=False),
        CategoryColumn(name="job", categories=("cook", "nurse")),
    )
    assert isinstance(found.users.table.columns[2], YesNoColumn)


def test_values_have_different_names_if_a_category_is_called_other(tmp_path: Path) -> None:
    found = prepared("way,label\nblood,a\nother,b\nblood,a\nother,b\n", tmp_path)
    assert found.users.columns == ("way=blood", "way=other", "way=any other")
    assert found.users.values.tolist() == [[1, 0, 0], [0, 1, 0]] * 2


def test_a_column_that_may_count_people_is_noted(tmp_path: Path) -> None:
    rows = "1st,yes,a,35\ncrew,no,b,0\n1st,no,b,17\ncrew,yes,a,118\n"
    counted = "Freq may be the number of people or things in each row, but is used as an input; if it is, write a row "
    notes = prepared(f"class,adult,label,Freq\n{rows}", tmp_path).notes
    assert [note for note in notes if note.startswith(counted)]
    for header in ("class,adult,label,fare", "n,adult,label,Freq"):
        found = prepared(f"{header}\n{rows.replace('1st', '1').replace('crew', '2')}", tmp_path)
        assert not [note for note in found.notes if "number of people" in note]


def test_only_the_most_frequent_words_are_categories(tmp_path: Path) -> None:
    words = [f"w{number}" for number in range(60) for _ in range(5 if number < 50 else 4)]
    found = prepared("word,label\n" + "".join(f"{word},{at % 2}\n" for at, word in enumerate(words)), tmp_path)
    assert found.users.values.shape == (290, 51)
    assert found.users.values[:, -1].sum() == 40


def test_columns_that_tell_a_model_nothing_are_left_out(tmp_path: Path) -> None:
    draw = random.Random(0)
    names = ["nr", "patientId", "name", "notes", "same", "rare", "empty", "zip", "size", ""]
    rows = [
        [
            str(at + 7),
            str(draw.randrange(9**9)),
            f"p{draw.randrange(9**9)}",
            f"seen on day {at}, and sent home with a letter",
            "x",
            "5" if at < 9 else "",
            "",
            f"0{at % 5}34",
            f"{draw.random():.3f}",
            "7",
            "ab"[at % 2],
        ]
        for at in range(30)
    ]
    table = "\n".join(",".join(f'"{cell}"' for cell in row) for row in [[*names, "label"], *rows])
    found = prepared(table, tmp_path)
    assert found.users.table is not None
    assert {column.name: column.reason for column in found.users.table.left_out} == {
        "nr": "it numbers the rows",
        "patientId": "an id",
        "name": "nearly every row has another word",
        "notes": "free text",
        "same": "the same value in all rows",
        "rare": "only 9 of its cells are filled",
        "empty": "empty",
        "column 10": "it has no name",
    }
    assert [column.name for column in found.users.table.columns] == ["zip", "size"]
    assert any("nr (it numbers the rows), patientId (an id)" in note for note in found.notes)


@pytest.mark.parametrize(
    ("values", "columns"), [(None, "age"), (1, "age"), (2, "same age"), (3, "id same age"), (9, "age")]
)
def test_a_model_built_for_ids_and_constants_still_gets_them(values: int | None, columns: str, tmp_path: Path) -> None:
    table = "id,same,age,label\n7,1,30,a\n9,1,40,b\n4,1,50,a\n"
    assert " ".join(prepared(table, tmp_path, values=values).users.columns) == columns


@pytest.mark.parametrize("name", ["pixel{}", "{}x1", "{}"])
def test_pixels_are_kept_together(name: str, tmp_path: Path) -> None:
    """Constant pixels at the border stay, and all pixels have one scale."""
    pixels = np.random.default_rng(0).integers(0, 256, (50, 40))
    pixels[:, :3] = 0
    header = ["label", *(name.format(at) for at in range(40))]
    table = "\n".join(
        [",".join(header), *(",".join(map(str, [at % 3, *row])) for at, row in enumerate(pixels.tolist()))]
    )
    (users,) = standardise([prepared(table, tmp_path).users])
    assert users.values.shape == (50, 40)
    assert users.scaling is not None
    assert len(set(users.scaling.mean)) == len(set(users.scaling.deviation)) == 1
    assert np.allclose(users.scaling.mean[0], pixels.mean())


def test_missing_values_are_imputed_and_only_rows_without_any_value_are_skipped(tmp_path: Path) -> None:
    table = "age,height,label\n30,1.5,a\n40,,b\n,,b\n50,2,a\n"
    found = prepared(table, tmp_path)
    assert found.users.values.tolist() == [[30, 1.5], [40, 1.75], [50, 2]]
    assert [(row.source, row.reason) for row in found.users.skipped] == [("row 4", "no value in any column")]
    assert "imputed missing values in height (1)" in found.notes
    manifests = [
        write_examples(tmp_path / str(at), part, name="n", licence="l")
        for at, part in enumerate(split for split in prepared(table, tmp_path, held_out=0.5)[:2] if split is not None)
    ]
    assert [len(manifest.skipped) for manifest in manifests] == [1, 0]
    with pytest.raises(TableError, match="no row"):
        prepared("a,b,label\n,1,x\n,2,y\n", tmp_path, column=["a"])


@pytest.mark.parametrize("value", ["x", "inf", "1e300"])
def test_a_cell_that_is_no_number_is_named(value: str, tmp_path: Path) -> None:
    with pytest.raises(TableError, match=f"row 3, column height: '{value}'.*finite"):
        prepared(PEOPLE.replace("1.75", value), tmp_path)
    rows = "".join(f"{at}.5,{at % 2}\n" for at in range(20))
    found = prepared(f"height,label\n{rows}{value},0\n", tmp_path)
    assert len(found.users) == 20
    assert f"height: '{value}' in row 22 is not a finite number and counts as empty" in found.notes


def test_the_error_for_an_unknown_column_lists_all_columns(tmp_path: Path) -> None:
    for arguments in ({"label": "weight"}, {"user": "weight"}, {"column": ["weight"]}, {"without": ["weight"]}):
        with pytest.raises(TableError, match=r"'weight'.*age, height, town, label"):
            prepared(PEOPLE, tmp_path, **arguments)
    with pytest.raises(TableError, match="no columns except labels"):
        prepared("label\n1\n2\n", tmp_path)


def test_a_misspelt_column_is_recognised(tmp_path: Path) -> None:
    hints: dict[str, dict[str, Any]] = {
        "did you mean --label 'label'?": {"label": "Lable"},
        "did you mean --user 'town'?": {"user": "twon"},
        "did you mean --without 'height'?": {"without": ["heigth"]},
        "correct --user": {"user": "clinic"},
    }
    for hint, arguments in hints.items():
        with pytest.raises(TableError) as refused:
            prepared(PEOPLE, tmp_path, **arguments)
        assert refused.value.hint == hint


def test_held_out_rows_are_standardised_with_the_parameters_of_the_users_rows(tmp_path: Path) -> None:
    rows = "".join(f"{at * at},{'xy'[at % 3 > 1]},{at % 2}\n" for at in range(100))
    found = prepared(f"a,b,label\n{rows}", tmp_path, held_out=0.2)
    assert found.held_out is not None
    users, held_out = standardise([found.users, found.held_out])
    assert (len(users), len(held_out)) == (80, 20)
    assert np.allclose(users.values[:, 0].mean(), 0, atol=1e-6)
    assert np.allclose(users.values[:, 0].std(), 1, atol=1e-6)
    assert np.array_equal(users.values[:, 1:], found.users.values[:, 1:])
    assert users.scaling is not None
    assert users.scaling.columns == ("a", "b=x", "b=y", "b=other")
    back = held_out.values * users.scaling.deviation + users.scaling.mean
    assert np.allclose(back, found.held_out.values, rtol=1e-5, atol=1e-2)
    images = Examples(np.zeros((1, 2, 2, 1), np.uint8), found.users.entries[:1])
    with pytest.raises(PreparationError, match="only vectors"):
        standardise([images])


def test_a_held_out_table_is_read_with_the_schema_of_the_users(tmp_path: Path) -> None:
    users = "wide,job,day,label\n1.5,cook,05/13/2024,a\n3,nurse,05/14/2024,b\n"
    other = "label,day,extra,job,wide\nB,06/01/2024,7,pilot,20\n"
    found = prepared(users, tmp_path, held_out=other)
    assert found.held_out is not None
    assert found.held_out.columns == found.users.columns == ("wide", "job=cook", "job=nurse", "job=other", "day")
    assert found.held_out.values.tolist() == [[20, 0, 0, 1, 19]]
    assert [entry.label for entry in found.held_out.entries] == ["b"]
    assert "job: 1 word not in the schema, such as 'pilot'" in found.notes
    assert "wide: 1 value outside 1.5 to 3" in found.notes
    with pytest.raises(TableError, match=r"other\.csv.*no column wide.*wid, job, day, label"):
        prepared(users, tmp_path, held_out=users.replace("wide", "wid"))


def test_the_index_of_a_data_frame_is_left_out(tmp_path: Path) -> None:
    assert prepared("Unnamed: 0,a,label\n4,2,x\n1,4,y\n", tmp_path).users.columns == ("a",)


def test_a_number_column_has_its_range(tmp_path: Path) -> None:
    schema = prepared(PEOPLE, tmp_path).users.table
    assert schema is not None
    about = partial(pytest.approx, rel=1e-4)
    assert schema.columns[:2] == (
        NumberColumn(name="age", low=30, high=50, flag=False, bounds=True).model_copy(update={"gap": about(40)}),
        NumberColumn(name="height", low=1.5, high=2, flag=False, bounds=True).model_copy(update={"gap": about(1.75)}),
    )


def test_numbers_may_have_a_unit_if_it_is_the_same_in_the_whole_column(tmp_path: Path) -> None:
    rows = [
        ("0,5 kg", "CA$ 7", "80 MB", "5 m/s", "2. OG", "a"),
        ("12 kg", "CA$ 1.200", "2 GB", "unknown", "1. OG", "b"),
        ("1.250 kg", "CA$ 5,50", "4 GB", "7,5 m/s", "2. OG", "a"),
        ("3kg", "CA$ 8", "80 MB", "6 m/s", "3. OG", "b"),
    ]
    content = "\n".join(";".join(row) for row in [("weight", "price", "disk", "wind", "floor", "label"), *rows])
    found = prepared(content, tmp_path, column=["weight", "price", "disk", "wind"])
    assert found.users.values[:, :2].tolist() == [[0.5, 7], [12, 1200], [1250, 5.5], [3, 8]]
    assert found.users.values[:, 2:].tolist() == [
        [0, 0, 1, 0, 5],
        [1, 0, 0, 0, np.float32(18.5 / 3)],
        [0, 1, 0, 0, 7.5],
        [0, 0, 1, 0, 6],
    ]
    assert "read as numbers with a unit: weight (kg), price (CA$), wind (m/s)" in found.notes
    assert "disk has numbers in GB, MB, so they are read as words; to use them, write one unit" in found.notes


def test_another_table_has_numbers_in_the_same_unit_or_without_one(tmp_path: Path) -> None:
    content = "size,price,label\n80 MB,5 SEK,a\n120 MB,7 SEK,b\n"
    held_out = "size,price,label\n90,4 SEK,b\n100 MB,5,a\n"
    found = prepared(content, tmp_path, held_out=held_out).held_out
    assert found is not None
    assert found.values.tolist() == [[90, 4], [100, 5]]
    with pytest.raises(TableError, match=r"row 2, column size: '1 GB'.* MB"):
        prepared(content, tmp_path, held_out="size,price,label\n1 GB,4 SEK,b\n2 GB,5 SEK,a\n")


def test_a_full_stop_makes_no_other_category(tmp_path: Path) -> None:
    found = prepared("town,label\nOslo,a\nOslo.,b\nOslo,a\nUlm,b\n", tmp_path).users
    assert found.columns == ("town=Oslo", "town=Ulm", "town=other")
    assert found.values[:, 0].tolist() == [1, 1, 1, 0]


def test_amounts_are_read_as_accountants_write_them(tmp_path: Path) -> None:
    found = prepared('sum,label\n"1,250",a\n(12.50),b\n3.5-,a\n"($1,000)",b\n2-,a\n', tmp_path).users
    assert found.values[:, 0].tolist() == [1250, -12.5, -3.5, -1000, -2]


def test_many_notes_of_one_kind_become_one(tmp_path: Path) -> None:
    header = "a,b,c,d,label\n"
    found = prepared(f"{header}1,1,1,1,x\n2,2,2,2,y\n", tmp_path, held_out=f"{header}3,3,3,3,x\n")
    assert [note for note in found.notes if "outside" in note] == [
        "4 columns have values outside the range in the schema; for example, a: 1 value outside 1 to 2"
    ]


def test_numbers_among_many_different_words_are_left_out_as_ids(tmp_path: Path) -> None:
    rows = "".join(f"{'' if at % 4 else 'PC '}{17_000 + at * at},{at % 7},{at % 2}\n" for at in range(48))
    found = prepared(f"ticket,age,label\n{rows}", tmp_path)
    assert (found.users.columns, len(found.users)) == (("age",), 48)


def test_whole_labels_lose_their_exponent(tmp_path: Path) -> None:
    labels = ["1.0000000e+00", "-1.0000000e+00", "1.2000000e+01", "2.5000000e+00"]
    table = "size,label\n" + "".join(f"{at},{label}\n" for at, label in enumerate(labels))
    assert prepared(table, tmp_path).labels == ["1", "-1", "12", "2.5000000e+00"]
