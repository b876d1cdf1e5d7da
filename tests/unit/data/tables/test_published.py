"""Tables as UCI, Weka, LIBSVM, R and numpy publish them are read as tables, and prose stays prose."""

from __future__ import annotations

import bz2
import gzip
import json
import lzma
from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.data.errors import QuestionError, TableError
from fedbus.data.formats import table_files as text_tables
from fedbus.data.formats.table_files import read_table
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source
from fedbus.data.tables.size_limits import MAX_SPARSE_COLUMNS
from fedbus.data.tables.table import Table
from tests.unit.data.tables.prepared import prepared

CENSUS = (
    "39, Private, Bachelors, Divorced, Sales, Male, <=50K\n"
    "50, Private, HS-grad, Divorced, Sales, Male, >50K\n"
    "38, State, HS-grad, Married, Sales, Female, <=50K\n"
    "53, Private, 11th, Divorced, Crafts, Male, >50K\n"
)
CARS = "high,2,small,bad\nhigh,5more,big,good\nlow,2,big,good\nlow,5more,small,bad\nlow,2,big,bad\n"
ARFF = r"""% A comment, with 'one quote
@RELATION 'some people'
@attribute 'age in years' NUMERIC
@attribute ward {1, 2,
   3}
@attribute town {Oslo,'New York, NY', "it\'s 5%"}  % more
@attribute region{EU,NA}

@data
30,1,'New York, NY',NA
% between rows
41.5, 3 , "it\'s 5%",EU, {2}
{0 7, 1 2, 3 NA}
{}
9,1,Oslo,?
"""


def written(folder: Path, name: str, content: str | bytes) -> Path:
    (folder / name).write_bytes(content if isinstance(content, bytes) else content.encode())
    return folder / name


def cells(table: Table) -> dict[str, list[object]]:
    return {name: column.tolist() for name, column in table.columns.items()}


@pytest.mark.parametrize(
    ("content", "rows", "first"),
    [
        (CENSUS, 4, "column 1"),
        ("|1x3 Cross validator\n" + CENSUS.replace("K\n", "K.\n") + "\n", 4, "column 1"),
        (CARS, 5, "column 1"),
        (CARS.replace(",", " "), 5, "column 1"),
        ("# made, by hand\n" * 300 + CARS, 5, "column 1"),
        ("# a b\n1.0e+00 2.0e+00\n3.0e+00 5.0e+00\n1.0e+00 7.0e+00\n", 3, "a"),
        ("#ff0000,1,a\n#00ff00,2,b\nblue,3,a\n#0000ff,5,b\n", 4, "column 1"),
        ('"a" "b"\n"1" "x y" "u"\n"2" "z" "v"\n"3" "z" "u"\n"4" "x y" "u"\n"5" "z" "v"\n', 5, "column 1"),
        ('{"a": 1, "b": "x"}\n{"a": 2, "b": "y"}\n', 2, "a"),
        ("__label__spam Win a prize\n__label__ham See you\n", 2, "label"),
    ],
)
def test_a_table_without_a_usual_ending_has_all_its_rows(content: str, rows: int, first: str, tmp_path: Path) -> None:
    table = read_source(written(tmp_path, "a.data", content), SourceOptions())
    assert isinstance(table, Table)
    assert (len(table), next(iter(table.columns))) == (rows, first)


@pytest.mark.parametrize(
    "content",
    [
        "To be, or not to be\nThat is, the question\nWhether tis, nobler\n",
        "1 5 9\n2 7\n3 4 8 11 12\n6\n",
        "".join(f"{('ham', 'spam')[at % 2]},Call{', now' * at}\n" for at in range(8)),
    ],
)
def test_what_may_be_a_table_or_prose_is_a_question(content: str, tmp_path: Path) -> None:
    path = written(tmp_path, "a.txt", content)
    for source in (path, tmp_path):
        with pytest.raises(QuestionError, match=r"may (be a table|have tables)") as asked:
            read_source(source, SourceOptions())
        assert (asked.value.option, asked.value.choices) == ("read_as", ("table", "text"))
        assert read_source(source, SourceOptions(read_as="text")) == {"a.txt": content}
        assert read_source(source, SourceOptions(tokens=8)) == {"a.txt": content}


def test_the_caller_decides_between_table_and_text(tmp_path: Path) -> None:
    path = written(tmp_path, "a.txt", "See you,ham\nWin now,spam\nAll is well,ham\nFree money,spam\n")
    for options in (SourceOptions(read_as="table"), SourceOptions(label="column 2")):
        assert isinstance(read_source(path, options), Table)
    table = written(tmp_path, "a.csv", CARS * 20)
    assert read_source(table, SourceOptions(read_as="text")) == {"a.csv": CARS * 20}
    fedbus.prepare(table, tmp_path / "out", read_as="text")
    assert json.loads((tmp_path / "out" / "users" / "manifest.json").read_text()).get("table") is None


def test_test_rows_that_end_with_a_full_stop_have_the_classes_of_the_training_rows(tmp_path: Path) -> None:
    train = written(tmp_path, "adult.data", CENSUS)
    test = written(tmp_path, "adult.test", "|1x3 Cross validator\n" + CENSUS.replace("K\n", "K.\n"))
    found = prepared(train, tmp_path, held_out=test, label="column 7")
    assert found.held_out is not None
    assert [entry.label for entry in found.held_out.entries] == found.labels == ["<=50K", ">50K"] * 2
    assert found.held_out.entries[0].id == "row 2"
    assert "skipped 1 comment line: '|1x3 Cross validator'" in found.notes
    assert prepared(test, tmp_path, label="column 7").users.classes == ("<=50K", ">50K")


def test_a_file_of_names_beside_the_table_names_its_columns(tmp_path: Path) -> None:
    path = written(tmp_path, "car.data", CARS)
    names = written(
        tmp_path, "car.names", "| Cars\ngood, bad.\n\nprice: high,\n low.\ndoors: 2, 5more.\nboot: small, big."
    )
    found = prepared(path, tmp_path)
    assert found.labels == ["bad", "good", "good", "bad", "bad"]
    assert found.users.columns[:5] == ("price=high", "price=low", "price=other", "doors=2", "doors=5more")
    assert prepared(path, tmp_path, label="column 3").users.classes == ("big", "small")
    names.write_text("1. Title: cars\n2. Source: a person\n")
    assert next(iter(read_table(path).columns)) == "column 1"


def test_arff_has_names_nominal_values_quotes_and_sparse_rows(tmp_path: Path) -> None:
    path = written(tmp_path, "people.dat", ARFF)
    assert cells(read_table(path)) == {
        "age in years": ["30", "41.5", "7", "0", "9"],
        "ward": ["1", "3", "2", "1", "1"],
        "town": ["New York, NY", "it's 5%", "Oslo", "Oslo", "Oslo"],
        "region": ["NA", "EU", "NA", "EU", ""],
    }
    found = prepared(path, tmp_path)
    assert found.labels == ["NA", "EU", "NA", "EU"]
    assert found.users.columns[:4] == ("age in years", "ward=1", "ward=2", "ward=3")
    assert [entry.source for entry in found.users.skipped] == ["row 15"]


def test_blanks_separate_the_nominal_values_of_arff_if_there_are_no_commas(tmp_path: Path) -> None:
    content = "@relation a\n@attribute a {x 'y z'}\n@attribute b {p q, r}\n@data\n{1 r}\n'y z',p q\n"
    assert cells(read_table(written(tmp_path, "a.arff", content))) == {"a": ["x", "y z"], "b": ["r", "p q"]}


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (ARFF + "1,2\n", r"row 16: 2 values.* 4 attributes"),
        (ARFF + "{4 1}\n", r"row 16: '4 1'.*below 4"),
        (ARFF + "1,2,Olso,EU\n", r"row 16: town.*'Olso'.*Oslo, New York"),
        (ARFF + "{1 4}\n", r"row 16: ward.*'4'.*1, 2, 3"),
        (ARFF.replace("NUMERIC", "relational"), "row 3: cannot read"),
        (ARFF.partition("@data")[0], "has no rows"),
        ("@relation a\n@data\n1\n", "has no @attribute"),
        ("1 1:1 2:1\n" * 20 + "1,2 1:1\n", r"row 21: '1,2 1:1'.*one label"),
        (f"1 1:1 {MAX_SPARSE_COLUMNS + 1}:1\n", "the maximum is 100,000 columns"),
        (f"1 1:1 {MAX_SPARSE_COLUMNS}:1\n" * 2_001, "200,000,000 cells"),
    ],
    ids=range(10),
)
def test_a_malformed_or_huge_table_is_rejected_with_a_reason(content: str, reason: str, tmp_path: Path) -> None:
    with pytest.raises(TableError, match=reason):
        read_table(written(tmp_path, "a", content))


def test_libsvm_has_zeros_where_it_has_no_index(tmp_path: Path) -> None:
    train = written(tmp_path, "a1a", "+1 1:0.5 3:2 \n-1 2:1e-1 # second\n")
    found = prepared(train, tmp_path, held_out=written(tmp_path, "a1a.t", "-1 1:4 2:5\n"))
    assert found.labels == ["1", "-1"]
    assert np.allclose(found.users.values, [[0.5, 0, 2], [0, 0.1, 0]])
    assert found.held_out is not None
    assert found.held_out.values.tolist() == [[4, 5, 0]]


def test_a_compressed_table_is_read_up_to_the_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    content = (CARS * 50).encode()
    plain = cells(read_table(written(tmp_path, "a.csv", content)))
    monkeypatch.setattr(text_tables, "MAX_BYTES", len(content))
    for name, library in {"a.data.gz": gzip, "a.csv.bz2": bz2, "a.xz": lzma}.items():
        table = read_source(written(tmp_path, name, library.compress(content)), SourceOptions())
        assert isinstance(table, Table)
        assert cells(table) == plain
        with pytest.raises(TableError, match="has more than"):
            read_table(written(tmp_path, name, library.compress(content + b"\n")))
        with pytest.raises(TableError, match="cannot read"):
            read_table(written(tmp_path, name, library.compress(content)[:-20]))


def lines_behind(folder: Path, words: tuple[str, str]) -> tuple[Path, list[str]]:
    texts = [f"Who is {'so ' * (at % 7)}{'x' * at}{', then' * (at % 3)} ?" for at in range(20)]
    return written(folder, "a.label", "".join(f"{words[at % 2]} {text}\n" for at, text in enumerate(texts))), texts


@pytest.mark.parametrize("labels", [("DESC:manner", "LOC:city"), ("ham", "spam"), ("-1", "1")])
def test_lines_that_begin_with_a_label_and_a_blank_can_be_a_table(labels: tuple[str, str], tmp_path: Path) -> None:
    path, texts = lines_behind(tmp_path, labels)
    with pytest.raises(QuestionError, match="may be a table"):
        read_source(path, SourceOptions())
    assert cells(read_source(path, SourceOptions(read_as="table"))) == {"label": [*labels] * 10, "text": texts}


@pytest.mark.parametrize("names", [("ROMEO:", "JULIET:"), ("ada:", "bo:"), ("HAM.", "OPH."), ("ADA", "BO")])
def test_lines_that_begin_with_a_speaker_are_prose(names: tuple[str, str], tmp_path: Path) -> None:
    path, _ = lines_behind(tmp_path, names)
    assert read_source(path, SourceOptions()) == {"a.label": path.read_text()}
