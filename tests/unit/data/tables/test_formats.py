"""Tables in other formats than CSV: JSON, LEAF, spreadsheets, Parquet, NPZ, folders of tables, and lists in cells."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import numpy as np
import polars
import pytest

from fedbus.data.errors import SourceMissingError, TableError
from fedbus.data.examples import Examples, write_examples
from fedbus.data.formats.arrays import read_arrays
from fedbus.data.formats.child_process import one_child
from fedbus.data.formats.table_files import read_table
from tests.support.table_files import write_xlsx
from tests.unit.data.packages import hide_package
from tests.unit.data.tables.prepared import prepared

RECORDS = [{"age": 30, "town": "Ulm", "label": 0}, {"age": 41.5, "town": "Bern", "label": 1}]
COLUMNS = {name: [record[name] for record in RECORDS] for name in RECORDS[0]}
ROWS = [list(record.values()) for record in RECORDS]
LAYOUTS: dict[str, Any] = {
    "records": RECORDS,
    "lists": COLUMNS,
    "columns": {name: dict(enumerate(cells)) for name, cells in COLUMNS.items()},
    "index": dict(enumerate(RECORDS)),
    "split": {"columns": list(COLUMNS), "index": [0, 1], "data": ROWS},
    "table": {"schema": {"fields": []}, "data": RECORDS},
    "values": [list(COLUMNS), *ROWS],
    "nested": [{"person": {"age": row["age"]}, "town": row["town"], "label": row["label"]} for row in RECORDS],
}


@pytest.mark.parametrize("layout", [*LAYOUTS, "lines"])
def test_json_is_read_in_any_layout(layout: str, tmp_path: Path) -> None:
    path = tmp_path / "table.json"
    path.write_text("\n".join(map(json.dumps, RECORDS)) if layout == "lines" else json.dumps(LAYOUTS[layout]))
    table = read_table(path)
    assert [column.tolist() for column in table.columns.values()] == [[30, 41.5], ["Ulm", "Bern"], [0, 1]]
    assert list(table.columns)[1:] == ["town", "label"]


def test_json_without_a_table_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "table.json"
    for content, reason in {
        "[1, 2]": "has no table",
        '[{"a": 1}, 2]': "has values that are not records",
        '"a"': "has no table",
        "{": "is not JSON",
        "[]": "has no table",
        '{"a": 1}\n{"a": 2}\n{"a": \n': "line 3 is not JSON",
        '{"users": ["a"], "user_data": {}}': "the user 'a' has no lists x and y of equal length",
    }.items():
        path.write_text(content)
        with pytest.raises(TableError, match=reason):
            read_table(path)


def test_users_of_leaf_own_their_examples(tmp_path: Path) -> None:
    path = tmp_path / "all_data_0.json"
    data = {"ada": {"x": [[0.1, 0.2], [0.3, 0.4]], "y": [7, 8]}, "bo": {"x": [[0.5, 0.6]], "y": [7]}}
    path.write_text(json.dumps({"users": list(data), "num_samples": [2, 1], "user_data": data}))
    found = prepared(path, tmp_path).users
    assert np.allclose(found.values, [[0.1, 0.2], [0.3, 0.4], [0.5, 0.6]])
    assert [(entry.label, entry.user) for entry in found.entries] == [("7", "ada"), ("8", "ada"), ("7", "bo")]


def test_a_folder_of_tables_has_the_rows_of_each_user(tmp_path: Path) -> None:
    folder = tmp_path / "clinics"
    folder.mkdir()
    (folder / "lyon.csv").write_text("age;bmi;label\n30;24,5;a\n40;25;b\n")
    (folder / "oslo.csv").write_text("bmi,age,label,note\n22.5,50,a,x\n")
    (folder / "README.md").write_text("Two clinics")
    found = prepared(folder, tmp_path)
    assert sorted((entry.id, entry.user) for entry in found.users.entries) == [
        ("lyon.csv row 2", "lyon"),
        ("lyon.csv row 3", "lyon"),
        ("oslo.csv row 2", "oslo"),
    ]
    assert sorted(found.users.values.tolist()) == [[30, 24.5], [40, 25], [50, 22.5]]
    assert any("the columns note, so they are left out" in note for note in found.notes)
    (folder / "other.csv").write_text("a,b,c,d\n1,2,3,4\n")
    with pytest.raises(TableError, match=r"different columns.*lyon\.csv, oslo\.csv, other\.csv"):
        prepared(folder, tmp_path)


@pytest.mark.parametrize(
    ("french", "american", "in_oslo"),
    [
        ("1.234|2,5|(3,5)|4|5,25", "1,234|2.5|(3.5)|4|5.25", "1.234|7.5|8|9"),
        ("1,5|2,5|3,5|4,5|<0,5", "1.5|2.5|3.5|4.5|<0.5", "6.5|7.5|8.5"),
        ("1,5|2,5|3,5|4,5|k.A.|5..5", "1.5|2.5|3.5|4.5|k.A.|5..5", "6.5|7.5|8.5"),
        ("1,5 kg|2,5 kg|3,5 kg", "1.5 kg|2.5 kg|3.5 kg", "1.250 kg|7.5 kg|8.5 kg"),
        ("1,5 kg|2,5 kg|3,5 kg", "1.5 kg|2.5 kg|3.5 kg", "1250 g|7500 g|8500 g"),
        ("13/05/45|01/02/55|03.04.72|05/06/81 14:30", "05/13/45|02/01/55|03.04.72|06/05/81 14:30", "05/14/46|01/02/98"),
    ],
    ids=["numbers", "a bound", "a typo", "one unit", "two units", "two-digit years"],
)
def test_a_folder_has_the_same_values_and_notes_if_its_files_have_different_notations(
    french: str, american: str, in_oslo: str, tmp_path: Path
) -> None:
    def write(name: str, cells: str, sign: str) -> None:
        rows = (f"{cell};2{row}{sign}5;{'ab'[row % 2]}\n" for row, cell in enumerate(cells.split("|")))
        (tmp_path / name).write_text("x;bmi;label\n" + "".join(rows))

    write("oslo.csv", in_oslo, ".")
    results = []
    for cells, sign in ((french, ","), (american, ".")):
        write("lyon.csv", cells, sign)
        found = prepared(tmp_path, tmp_path)
        results.append((found.users.values.tolist(), found.notes))
    assert results[0] == results[1]


def test_files_for_training_and_evaluation_are_no_users(tmp_path: Path) -> None:
    for name in ("train", "test"):
        (tmp_path / f"{name}.csv").write_text("a,label\n1,x\n2,y\n")
    found = prepared(tmp_path, tmp_path)
    assert found.held_out is not None
    assert [entry.user for entry in (*found.users.entries, *found.held_out.entries)] == [None] * 4


def test_a_spreadsheet_is_read_with_its_types(tmp_path: Path) -> None:
    book = write_xlsx(
        tmp_path / "people.xlsx",
        {
            "About": [["Survey"]],
            "Data": [["Survey 2024"], [], ["zip", "age", "label"], ["01234", 30, "a"], ["05678", 41.5, "b"]],
        },
    )
    table = read_table(book)
    assert {name: column.tolist() for name, column in table.columns.items()} == {
        "zip": ["01234", "05678"],
        "age": [30, 41.5],
        "label": ["a", "b"],
    }
    assert table.row(0) == "row 4"
    assert table.notes[0].startswith("people.xlsx has 2 sheets, and the longest was read: 'Data'")
    assert (
        read_table(book.rename(tmp_path / "people.csv")).notes[1] == "row 1 is a title and was skipped: 'Survey 2024'"
    )
    with pytest.raises(TableError, match=r"sheet 'data'.*About, Data"):
        read_table(tmp_path / "people.csv", sheet="data")


def test_parquet_files_are_read_with_polars(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "a.parquet"
    polars.DataFrame(
        {"age": [30, None, 41], "town": ["Ulm", None, "Bern"], "label": [True, False, True]}
    ).write_parquet(path)
    table = read_table(path)
    assert np.array_equal(table.columns["age"], [30, np.nan, 41], equal_nan=True)
    assert table.columns["town"].tolist() == ["Ulm", None, "Bern"]
    hide_package("polars", tmp_path, monkeypatch)
    with pytest.raises(SourceMissingError) as caught:
        read_table(path)
    assert "polars" in caught.value.message
    assert "pip install" in caught.value.hint


def test_lists_of_numbers_in_cells_are_images_or_vectors(tmp_path: Path) -> None:
    pixels = np.random.default_rng(0).integers(0, 256, (4, 64))
    rows = "".join(f"{at % 2},{' '.join(map(str, row))},Training\n" for at, row in enumerate(pixels.tolist()))
    found = prepared(f"emotion,pixels,Usage\n{rows}", tmp_path, label="emotion")
    assert np.array_equal(found.users.values, pixels.reshape(4, 8, 8, 1))
    assert found.labels == ["0", "1", "0", "1"]
    waves = "".join(
        f'{at % 2},"[{", ".join(f"{value / 7:.2f}" for value in row[:9])}]"\n' for at, row in enumerate(pixels)
    )
    assert prepared(f"label,wave\n{waves}", tmp_path).users.values.shape == (4, 9)


@one_child()
def test_arrays_of_an_npz_file_become_vectors_or_images(tmp_path: Path) -> None:
    path = tmp_path / "x.npz"
    x = np.arange(24).reshape(4, 2, 3)
    np.savez(path, x=x, y=np.array([[10], [9], [10], [9]]), version=np.array(1))
    found = prepared(path, tmp_path).users
    assert np.array_equal(found.values, x.reshape(4, 6))
    assert found.classes == ("9", "10")
    assert found.columns == ("x[0]", "x[1]", "x[2]", "x[3]", "x[4]", "x[5]")
    assert found.entries[0].source == "row 1"

    images = np.random.default_rng(0).integers(0, 256, (3, 32, 32, 3), dtype=np.uint8)
    np.savez(path, x=images, y=np.array([1.0, 0.0, np.nan]))
    pictures = prepared(path, tmp_path)
    assert pictures.labels == ["1", "0", None]
    assert str(write_examples(tmp_path / "out", pictures.users, name="n", licence="l").form) == "images of 32x32x3"
    np.savez(path, x=images[..., 0], y=np.zeros(3))
    assert prepared(path, tmp_path).users.values.shape == (3, 32, 32, 1)
    np.savez(path, x=images[:, :5], y=np.zeros(3))
    assert prepared(path, tmp_path).users.values.shape == (3, 5, 32, 3)
    np.savez(path, x=images[..., :2], y=np.zeros(3))
    with pytest.raises(TableError, match="grey or RGB"):
        prepared(path, tmp_path)


@one_child()
def test_malformed_npz_files_are_rejected(tmp_path: Path) -> None:
    path = tmp_path / "x.npz"
    np.savez(path, x=np.zeros((3, 2)), y=np.zeros(2))
    with pytest.raises(TableError, match="x has 3 rows, y has 2"):
        prepared(path, tmp_path)
    np.savez(path, x=np.zeros((3, 2)), y=np.zeros((3, 2)))
    with pytest.raises(TableError, match="y has 2 values"):
        prepared(path, tmp_path)
    np.savez(path, x=np.array([{}], object), y=np.zeros(1))
    with pytest.raises(TableError, match="cannot read"):
        read_arrays(path)
    np.save(tmp_path / "y.npy", np.zeros(3))
    for content in (b"PK\x03\x04 broken", b"", (tmp_path / "y.npy").read_bytes()):
        path.write_bytes(content)
        with pytest.raises(TableError, match="cannot read"):
            read_arrays(path)


def test_the_parts_of_a_sample_have_equal_forms(tmp_path: Path) -> None:
    assert isinstance(prepared("a,label\n1,x\n2,y\n", tmp_path).users, Examples)
