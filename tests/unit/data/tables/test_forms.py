"""One table, saved in the ways in which people, spreadsheets and notebooks save it, always gives the same values."""

from __future__ import annotations

import codecs
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pytest

from fedbus.data.errors import QuestionError, TableError
from fedbus.data.formats.table_files import has_table, read_table
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import find_notation
from fedbus.data.tables.table import Table

NAMES = ["day", "amount", "member", "town", "score", "label"]
WAVES = [f"{400.5 + 2 * step}" for step in range(11)]
DAYS = [19844, 19856, 19881]
"""1 May, 13 May and 7 June 2024, as days since 1970."""
ROWS = [
    ["2024-05-01", "1234.5", "yes", "Köln", "3.5", "ill"],
    ["2024-05-13", "987.25", "no", "Oslo", "", "well"],
    ["2024-06-07", "2500", "yes", "Köln", "7", "ill"],
]
GERMAN = [
    ["01.05.2024", "1.234,50", "ja", "Köln", "3,5", "ill"],
    ["13.05.2024", "987,25", "nein", "Oslo", "", "well"],
    ["07.06.2024", "2.500,00", "ja", "Köln", "7", "ill"],
]
AMERICAN = [
    ["5/1/2024", '"$1,234.50"', "TRUE", "Köln", "3.5", "ill"],
    ["5/13/2024", "$987.25", "FALSE", "Oslo", "N/A", "well"],
    ["6/7/2024", '"$2,500.00"', "TRUE", "Köln", "7.0", "ill"],
]


def text(rows: Sequence[Sequence[str]], separator: str = ",", names: Sequence[str] = NAMES) -> str:
    return "".join(separator.join(row) + "\n" for row in ([names, *rows] if names else rows))


FORMS: dict[str, str | bytes] = {
    "commas": text(ROWS),
    "semicolons": text(ROWS, ";"),
    "tabs": text(ROWS, "\t"),
    "bars": text(ROWS, "|"),
    "byte-order mark": "\ufeff" + text(ROWS),
    "UTF-16": codecs.BOM_UTF16_LE + text(ROWS, "\t").encode("utf-16-le"),
    "UTF-16, big": codecs.BOM_UTF16_BE + text(ROWS).encode("utf-16-be"),
    "UTF-16 without a mark": text(ROWS).encode("utf-16-le"),
    "CP1252": text(ROWS).encode("cp1252"),
    "Windows line ends": text(ROWS).replace("\n", "\r\n"),
    "old Mac line ends": text(ROWS).replace("\n", "\r"),
    "German": text(GERMAN, ";").encode("cp1252"),
    "German with tabs": text(GERMAN, "\t"),
    "American": text(AMERICAN),
    "French": text(GERMAN, ";").replace("1.234", "1\u202f234").replace("2.500", "2\u202f500").replace("ja", "oui"),
    "Swiss": text(ROWS, ";").replace("1234.5", "1'234.50"),
    "percent": text(ROWS).replace("3.5,", "3.5 %,"),
    "separator line": "sep=;\n" + text(ROWS, ";"),
    "title": "Survey 2024\n\n" + text(ROWS),
    "title with commas": "Survey 2024,,,,,\n,,,,,\n" + text(ROWS),
    "units": text([["", "EUR", "", "", "points", ""], *ROWS]),
    "total": text([*ROWS, ["Total", "4721.75", "", "", "10.5", ""]]),
    "empty rows": text([[""] * 6, *ROWS, [" "] * 6]),
    "repeated header": text([*ROWS[:2], NAMES, *ROWS[2:]]),
    "comma at the end": text([[*row, ""] for row in ROWS]),
    "comma at the end of the header": text(ROWS, names=[*NAMES, ""]),
    "blanks": text([[f" {cell} " for cell in row] for row in ROWS]),
    "quotes": text([[f'"{cell}"' for cell in row] for row in ROWS]),
    "gap ?": text(ROWS).replace(",,", ",?,"),
    "gap NA": text(ROWS).replace(",,", ",NA,"),
    "gap -": text(ROWS).replace(",,", ",-,"),
    "gap None": text(ROWS).replace(",,", ",None,"),
    "gap #DIV/0!": text(ROWS).replace(",,", ",#DIV/0!,"),
}


def read(content: str | bytes, path: Path) -> Table:
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return read_table(path)


@pytest.mark.parametrize("form", FORMS)
def test_a_table_has_the_same_values_however_it_is_saved(form: str, tmp_path: Path) -> None:
    table = read(FORMS[form], tmp_path / "table.csv")
    contents = Contents(table, find_notation(table, NAMES))
    assert list(table.columns)[:6] == NAMES
    assert [contents[name].kind for name in NAMES] == ["date", "number", "yes-no", "words", "number", "words"]
    expected = {"day": DAYS, "amount": [1234.5, 987.25, 2500], "member": [1, 0, 1], "score": [3.5, np.nan, 7]}
    for name, values in expected.items():
        assert np.array_equal(contents[name].numbers, values, equal_nan=True), name
    for name, words in {"town": ["Köln", "Oslo", "Köln"], "label": ["ill", "well", "ill"]}.items():
        cells = contents[name].cells
        assert cells is not None
        assert [cells.values[code] for code in cells.codes.tolist()] == words


def test_what_was_skipped_or_guessed_is_noted(tmp_path: Path) -> None:
    for form, note in {
        "CP1252": "table.csv is not UTF-8, so it was read as CP1252, for example 'Köln'",
        "separator line": "row 1 names the separator ';'",
        "title": "row 1 is a title and was skipped: 'Survey 2024'",
        "units": "row 2 has the units of the columns and was skipped: 'EUR points'",
        "total": "row 5 sums up the others and was skipped: 'Total'",
        "repeated header": "skipped 1 repeated header",
    }.items():
        assert any(found.startswith(note) for found in read(FORMS[form], tmp_path / "table.csv").notes), form


def test_rows_have_their_numbers_in_the_file(tmp_path: Path) -> None:
    table = read('Survey\n\na;b;label\n1;2;"x\ny"\n\n;;\n3;4;y\n \n', tmp_path / "a.csv")
    assert [table.row(index) for index in range(len(table))] == ["row 4", "row 7"]
    assert table.texts("label", "") == ["x\ny", "y"]


@pytest.mark.parametrize(
    ("content", "names"),
    [
        ("5.1,3.5,setosa\n4.9,3.0,setosa\n6.3,3.3,virginica\n", ["column 1", "column 2", "column 3"]),
        ("1,0,7\n0,1,7\n1,1,9\n", ["column 1", "column 2", "column 3"]),
        ("country,2019,2020\nFR,1.5,2.5\nDE,3.5,4.5\n", ["country", "2019", "2020"]),
        ("0,1,2\n5,3,8\n4,9,8\n", ["0", "1", "2"]),
        ("a,a,label\n1,2,x\n3,4,y\n", ["a", "a (2)", "label"]),
        ("Unnamed: 0,a,label\n0,2,x\n1,4,y\n", ["Unnamed: 0", "a", "label"]),
        ('"age" "label"\n"1" 30 0\n"2" 40 1\n', ["column 1", "age", "label"]),
        ("age,label\nAda,30,0\nBo,40,1\n", ["column 1", "age", "label"]),
        ("  18.0   8   307.0\n  15.0   8   350.5\n  16.0   6   304.0\n", ["column 1", "column 2", "column 3"]),
        ('"dose (mg; daily; oral)",label\n1,a\n2,b\n', ["dose (mg; daily; oral)", "label"]),
        ('"City, country";label\n1;a\n2;b\n', ["City, country", "label"]),
        ("age\n30\n40\n", ["age"]),
        ("-512,301\n-498,322\n-530,290\n", ["column 1", "column 2"]),
        ("1e+00,2e-01\n3e+00,4e-01\n", ["column 1", "column 2"]),
        ("2024-01-05,17\n2024-01-06,12\n", ["column 1", "column 2"]),
        ("2024-01-05T10:00:00Z,a\n2024-01-06T11:00:00Z,b\n", ["column 1", "column 2"]),
        ("80 MB,3 kg\n120 MB,5 kg\n", ["column 1", "column 2"]),
        ("Ada,30\nBo,41\n", ["column 1", "column 2"]),
        ("1,2,a\n5,3,a\n", ["column 1", "column 2", "column 3"]),
        ("5more,1\n2,1\n3,0\n4,0\n5more,0\n", ["column 1", "column 2"]),
        ("5 min,10 min\n1,2\n3,4\n", ["5 min", "10 min"]),
        ("town,2024-01,2024-02\nUlm,1,2\nBern,3,4\n", ["town", "2024-01", "2024-02"]),
        ("town,1990,2000\nUlm,1,2\nBern,3,4\n", ["town", "1990", "2000"]),
        ("#,label\n1,a\n2,b\n", ["#", "label"]),
        ("# of rooms,label\n1,a\n2,b\n", ["# of rooms", "label"]),
        (",".join(WAVES) + "\n" + "1,3," * 5 + "1\n", WAVES),
    ],
)
def test_the_names_of_columns_are_found(content: str, names: list[str], tmp_path: Path) -> None:
    assert list(read(content, tmp_path / "a.csv").columns) == names


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        ("", "has no rows"),
        ("a,label\n", "no rows below"),
        ("a,label\n1,2\n1,2,3,4\n", r"row 3: 4 fields.* 2;.*'4'"),
        ("a,label\n3,5,x\n2,0,y\n", r"row 2: 3 fields.* 2;.*'x'"),
        ('a,label\n1,2\n"1,2\n3,"4"\n', r"row 3: .*quote.*not closed"),
        (b"a,label\n\x81\xff,2\n", "cannot read"),
        (b"a,label\n\0\0\0,2\n", "it looks like a binary file"),
        ("<html><table>", "is a web page"),
        (b"PK\x03\x04 broken", "cannot read"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1 broken", "cannot read"),
    ],
)
def test_a_malformed_file_is_rejected_with_a_reason(content: str | bytes, reason: str, tmp_path: Path) -> None:
    with pytest.raises(TableError, match=reason) as caught:
        read(content, tmp_path / "a.csv")
    assert len(caught.value.message) < 300


@pytest.mark.parametrize("separator", ",;\t")
def test_two_stray_quotes_that_join_rows_get_a_warning(separator: str, tmp_path: Path) -> None:
    rows = 'age,clinic,label\n30,A,ill\n31,"B,ill\n32,A,well\n33,B",ill\n34,A,well\n'
    table = read(rows.replace(",", separator), tmp_path / "a.csv")
    assert len(table) == 3
    assert "warning: lines 3 to 5 look like rows" in table.notes[-1]


def test_texts_of_several_lines_get_no_warning(tmp_path: Path) -> None:
    rows = 'label,text\nham,"Hello\nBye, Ada"\nspam,"Win, win, win\ncars, boats, gold\nnow, today"\nham,Ok\n'
    assert read(rows, tmp_path / "a.csv").notes == ()


def test_stray_quotes_that_no_parser_resolves_are_refused(tmp_path: Path) -> None:
    path = tmp_path / "rows.txt"
    path.write_text('# "a"b\t"\tname\t#x\n5 kg\ta b c da\t2020-01-16\t1\n"a"b\t"\tname\t#x\n')
    with pytest.raises(TableError, match=r"quotes.*unclear"):
        read_table(path)


def test_quotes_are_ordinary_signs_where_tabs_separate_texts(tmp_path: Path) -> None:
    rows = 'ham\t"Where are you?\nspam\tWin 5" screens\nham\tOk\n'
    assert read(rows, tmp_path / "a.tsv").texts("column 2", "") == ['"Where are you?', 'Win 5" screens', "Ok"]


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("age,bmi,label\n30,24.5,0\n41,25.5,1\n", True),
        ("63.0,1.0,?,0\n67.0,1.0,3.0,2\n41.0,0.0,3.0,0\n", True),
        ("ham\tSee you at nine, or later\nspam\tYou have won\nham\tOk, fine\n", True),
        ("To be, or not to be\nThat is, the question\nWhether tis, nobler\n", False),
        ("[01/05/2024, 1:02] Ada: we went\n[01/05/2024, 1:03] Bo: to the market\n[01/05/2024, 1:04] Ada: ok\n", False),
        ("ROMEO:\nIs the day so young?\nJULIET:\nIt is the lark.\n", False),
        ("", False),
    ],
)
def test_a_text_file_is_a_table_only_if_it_clearly_is_one(content: str, expected: bool, tmp_path: Path) -> None:
    path = tmp_path / "a.txt"
    path.write_text(content)
    assert has_table(path) is expected


def notation(content: str, path: Path) -> tuple[str, bool]:
    table = read(content, path)
    return tuple(find_notation(table, table.columns))


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("Umsatz;Quote\n1.234;0,5\n987;0,3\n", (",", True)),
        ("size\n1.234\n9.871\n", (".", False)),
        ('size\n"1,250"\n987\n', (".", False)),
        ("size;a\n(1,5);x\n2;y\n", (",", True)),
        ("size\n0.234\n9\n", (".", False)),
        ("version;rate\n1.2.3;0,5\n1.10.2;0,7\n", (",", True)),
        ("day\n05/01/2024\n13/01/2024\n", (".", True)),
        ("day\n05/01/2024\n05/13/2024\n", (".", False)),
        ("day;size\n05/01/2024;1,5\n06/01/2024;2,5\n", (",", True)),
    ],
)
def test_a_table_has_one_notation(content: str, expected: tuple[str, bool], tmp_path: Path) -> None:
    assert notation(content, tmp_path / "a.csv") == expected


@pytest.mark.parametrize(
    ("content", "question", "option", "choices"),
    [
        ("Umsatz;Art\n1.234;a\n987;b\n", "Umsatz has '1.234' beside '987': is the point", "decimal", (".", ",")),
        ("size;a\n1,234;x\n9,871;y\n", "size has '1,234': is the comma a decimal sign?", "decimal", (".", ",")),
        ('parts,rate\n"1,2",0.5\n"3,14",0.7\n', "parts has '1,2', but rate has '0.5'", "decimal", (".", ",")),
        ("day,a\n05/01/2024,1\n06/01/2024,2\n", "day has '05/01/2024'", "dates", ("day-first", "month-first")),
    ],
)
def test_an_ambiguous_notation_is_a_question(
    content: str, question: str, option: str, choices: tuple[str, ...], tmp_path: Path
) -> None:
    with pytest.raises(QuestionError) as caught:
        notation(content, tmp_path / "a.csv")
    assert caught.value.message.startswith(question)
    assert f"--{option}" in caught.value.hint
    assert (caught.value.option, caught.value.choices) == (option, choices)


def test_an_empty_list_is_a_missing_value_and_keeps_its_row(tmp_path: Path) -> None:
    path = tmp_path / "rows.csv"
    rest = ", 1" * 19
    rows = [f'"[{row}.5{rest}]","[{row}.5{rest}]",{row % 2}' for row in range(6)]
    rows[2] = f',"[2.5{rest}]",0'
    path.write_text("\n".join(["left,right,label", *rows]))
    columns = read_table(path).columns
    assert np.isnan(columns["left"]).all(axis=1).tolist() == [False, False, True, False, False, False]
    assert columns["right"][:, 0].tolist() == [0.5, 1.5, 2.5, 3.5, 4.5, 5.5]


def visits(count: int) -> list[str]:
    return [f"p{row},{('hip', 'knee')[row % 2]},{row % 4 + 1}" for row in range(count)]


@pytest.mark.parametrize(
    ("rows", "skipped", "has_doubt"),
    [
        ([*visits(8), "Total:,,20"], [8], False),
        ([*visits(8), "Total,,99", *visits(2)], [8], False),
        ([*visits(8), "Total,,20", *visits(3)], [], False),
        ([*visits(2), "Total,,3"], [2], False),
        ([*visits(1), "Total,,1"], [], False),
        ([*visits(8), "p8,total,20"], [8], False),
        ([*visits(8), "p8,total,21"], [8], True),
        (["p0,total,1", *visits(8), "p8,total,21"], [], False),
        ([*visits(8), "p8,total hip,2"], [], False),
        ([*visits(19), ",,46"], [], True),
        ([*visits(19), ",,47"], [], False),
        ([*visits(18), ",,43"], [], False),
        ([*visits(19), "Mean:,,2"], [], True),
        ([*visits(19), "p19,median,2"], [], False),
        ([*(f"p{row},hip,{int(row < 2)}" for row in range(19)), "p19,hip,2"], [], False),
        ([*visits(3), "who,kind,days", ",,", "who,kind,3", ",,3", "p7,,"], [3, 4], False),
    ],
)
def test_only_totals_headers_and_empty_rows_are_skipped(
    rows: list[str], skipped: list[int], has_doubt: bool, tmp_path: Path
) -> None:
    table = read("\n".join(["who,kind,days", *rows]), tmp_path / "a.csv")
    assert list(table.row_numbers) == [row + 2 for row in range(len(rows)) if row not in skipped]
    assert bool(table.doubts) is has_doubt


@pytest.mark.parametrize(
    ("length", "first", "shape"),
    [
        (64, 0, (8, 8)),
        (64, 255, (8, 8)),
        (64, 256, (64,)),
        (64, -1, (64,)),
        (64, 0.5, (64,)),
        (49, 0, (49,)),
        (65, 0, (65,)),
    ],
)
def test_a_list_becomes_an_image_only_if_no_number_changes(
    length: int, first: float, shape: tuple[int, ...], tmp_path: Path
) -> None:
    lists = [[first, *range(row + 1, row + length)] for row in range(3)]
    rows = [[" ".join(map(str, numbers)), "x"] for numbers in lists]
    found = read(text(rows, names=["values", "label"]), tmp_path / "a.csv").columns["values"]
    assert (found.shape[1:], found.reshape(3, -1).tolist()) == (shape, lists)
