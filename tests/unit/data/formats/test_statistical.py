"""Files of SPSS, Stata and SAS: their value labels, missing codes, dates and encodings, and damaged ones."""

import pickle
import shutil
import struct
from math import nan
from pathlib import Path
from typing import Any

import numpy as np
import pandas
import pyreadstat
import pytest
from numpy.testing import assert_array_equal

from fedbus.data.errors import NoPlainTableError, TableError
from fedbus.data.formats.fixed.finding import find_format
from fedbus.data.formats.statistical.loading import MAX_CELLS
from fedbus.data.formats.table_files import detect_format, read_table
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.sources import read_source
from fedbus.data.preparing.table_vectors import encode
from fedbus.data.sites.mapping import mapped
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.versions import version_keys
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.recoding import without_codes
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, NumberColumn, YesNoColumn
from fedbus.data.tables.single_cells import are_among, read_column
from fedbus.data.tables.table import Table

pytestmark = pytest.mark.usefixtures("shared_reader")
WRITERS = {".sav": "write_sav", ".zsav": "write_sav", ".por": "write_por", ".dta": "write_dta", ".xpt": "write_xport"}
SEX = {1: "Male", 2: "Female"}
NUMBER = NumberColumn(name="X", low=0, high=1)
YES_NO = YesNoColumn(name="X")


def written(path: Path, cells: list[Any], **options: Any) -> Path:
    """Write a file whose column X has these cells."""
    if path.suffix == ".zsav":
        options["compress"] = True
    frame = pandas.DataFrame({"X": cells, "Y": 0.5})
    getattr(pyreadstat, WRITERS[path.suffix])(frame, path, **options)
    return path


def labelled(folder: Path, labels: dict[Any, str], *unlabelled: Any) -> Table:
    """Return a table with a row for each code."""
    return read_table(written(folder / "a.sav", [*labels, *unlabelled], variable_value_labels={"X": labels}))


def categories(*names: str) -> CategoryColumn:
    return CategoryColumn(name="X", categories=names)


@pytest.mark.parametrize("ending", WRITERS)
def test_each_format_is_read_by_its_content_and_refused_if_cut_off(tmp_path: Path, ending: str) -> None:
    numbers = [36.6, nan, -0.07, 0, 1234.567] * 20
    path = written(tmp_path / f"a{ending}", numbers).rename(tmp_path / "Łódź.data")
    assert_array_equal(read_table(path).columns["X"], numbers)
    content = path.read_bytes()
    for length in (70, len(content) // 2, len(content) - 93):
        path.write_bytes(content[: length | 1])
        with pytest.raises(TableError, match="Łódź"):
            read_table(path)


def test_other_files_with_these_endings_are_read_as_what_they_are(tmp_path: Path) -> None:
    (tmp_path / "a.sav").write_bytes(pickle.dumps(np.ones(3)))
    (tmp_path / "a.dta").write_text("x,y\n1,2\n")
    assert [detect_format(tmp_path / name) for name in ("a.sav", "a.dta")] == ["arrays", "text"]


def test_declared_and_tagged_missing_values_are_recognised(tmp_path: Path) -> None:
    spss = written(tmp_path / "a.sav", [5, -1, 97, 99], missing_ranges={"X": [-1, {"lo": 97, "hi": 99}]})
    stata = written(tmp_path / "a.dta", [5, "a", "z", nan], missing_user_values={"X": ["a", "z"]})
    for path in (spss, stata):
        assert_array_equal(read_table(path).columns["X"], [5, nan, nan, nan])


def test_sas_takes_its_labels_from_the_catalog_beside_it(tmp_path: Path) -> None:
    # pyreadstat cannot write these files. ReadStat wrote them, with the made-up values 1, 2 and .A.
    shutil.unpack_archive(Path(__file__).with_name("sas_trial.zip"), tmp_path)
    path = tmp_path / "trial.sas7bdat"
    assert read_source(tmp_path, SourceOptions()).columns["sex"].tolist() == ["Male", "Female", ""]
    catalog = (tmp_path / "trial.sas7bcat").rename(tmp_path / "other.sas7bcat")
    assert "call it trial.sas7bcat" in read_table(path).notes[0]
    (tmp_path / "FORMATS.sas7bcat").write_bytes(catalog.read_bytes()[:2000])
    with pytest.raises(TableError, match="FORMATS"):
        read_table(path)


@pytest.mark.parametrize(
    ("ending", "display", "number", "expected"),
    [
        (".sav", "EDATE10", 13_744_944_000, "2018-05-06"),
        (".dta", "%tdDD/NN/CCYY", -1, "1959-12-31"),
        (".dta", "%tc", 90_000_000, "1960-01-02T01"),
        (".dta", "%tw", 53, "1961-01-08"),
        (".dta", "%tq", -1, "1959-10-01"),
        (".xpt", "YYMMDD10.", 366, "1961-01-01"),
        (".xpt", "DTDATE9.", 86_400, "1960-01-02"),
    ],
)
def test_dates_are_dates(tmp_path: Path, ending: str, display: str, number: int, expected: str) -> None:
    table = read_table(written(tmp_path / f"a{ending}", [number, nan, 1e30], variable_format={"X": display}))
    assert table.columns["X"][0] == np.datetime64(expected)
    content = Contents(table, Notation())["X"]
    assert (content.kind, content.filled, content.unreadable) == ("date", 1, 1)


def test_short_floats_equal_what_people_typed(tmp_path: Path) -> None:
    typed = [36.6, 0.1, 12345.67, 2**30, nan]
    pandas.DataFrame({"X": np.float32(typed)}).to_stata(tmp_path / "a.dta")
    assert_array_equal(read_table(tmp_path / "a.dta").columns["X"], typed)


def test_numbers_that_sas_has_cut_to_four_bytes_equal_what_people_typed(tmp_path: Path) -> None:
    path = tmp_path / "a.xpt"
    pyreadstat.write_xport(pandas.DataFrame({"X": [36.6]}), path, file_format_version=5)
    # A column is described by its type, a zero, its length and its position. The last 80 bytes have the row.
    content = path.read_bytes().replace(struct.pack(">4h", 1, 0, 8, 1), struct.pack(">4h", 1, 0, 4, 1))
    path.write_bytes(content[:-76].ljust(len(content)))
    assert read_table(path).columns["X"].tolist() == [36.6]


@pytest.mark.parametrize(("ending", "options"), [(".xpt", {}), (".dta", {"version": 12})])
@pytest.mark.parametrize(("word", "encoding"), [("Łódź", "utf-8"), ("café", "cp1252"), ("Łódź", "cp1250")])
def test_files_without_an_encoding_are_decoded_like_texts(
    tmp_path: Path, ending: str, options: dict[str, int], word: str, encoding: str
) -> None:
    path = written(tmp_path / f"a{ending}", ["########"], **options)
    path.write_bytes(path.read_bytes().replace(b"########", word.encode(encoding).ljust(8)))
    table = read_table(path, encoding=encoding if encoding == "cp1250" else None)
    assert table.cells("X").values == [word]
    assert len(table.notes) == (encoding == "cp1252")


def test_a_letter_that_sas_has_cut_in_two_is_dropped(tmp_path: Path) -> None:
    path = written(tmp_path / "a.xpt", ["männlich", "männlich", "########"])
    path.write_bytes(path.read_bytes().replace(b"######## ", "Kreuzlinä".encode()[:9]))
    assert read_table(path).cells("X").values == ["männlich", "Kreuzlin"]


def test_each_code_is_a_category_of_its_own(tmp_path: Path) -> None:
    table = labelled(tmp_path, {0: "None", 1: "10 mg", 2: "N/A", 3: "Other", 4: "other", 9: "Unknown"}, 5)
    words = Contents(table, Notation())["X"].cells.values
    assert words == ["None", "10 mg", "N/A (2)", "Other (3)", "other (4)", "Unknown", 5]


def test_the_notes_of_a_measurement_name_only_codes_that_occur(tmp_path: Path) -> None:
    labels = {"X": {90: "90 or older", 998: "not asked", 999: "refused"}}
    (note,) = read_table(written(tmp_path / "a.sav", [20, 30.5, 40, 999], variable_value_labels=labels)).notes
    assert "999" in note
    assert "998" not in note


def test_a_measurement_stays_numbers_and_its_doubtful_codes_are_invalid_values(tmp_path: Path) -> None:
    table = labelled(tmp_path, {0: "None", 90: "90 or older", 88: "nil", 999: "refused", -1: "odmowa"}, 20, 30.5, 40)
    contents = Contents(table, Notation())
    assert (contents["X"].kind, contents["X"].unreadable) == ("number", 3)
    assert "90 or older (90)" in table.notes[0]
    assert "refused (999)" in table.notes[1]
    read = read_column(NUMBER.model_copy(update={"gap_codes": (999,)}), table, Notation())
    assert_array_equal(read.values, [0, 90, nan, nan, nan, 20, 30.5, 40])
    assert np.flatnonzero(read.is_invalid).tolist() == [2, 4]
    assert np.flatnonzero(are_among(table, "X", [88.0, "Refused", 20.0], Notation())).tolist() == [2, 3, 5]
    assert Contents(without_codes(contents, {"X": (88, 999, -1)}), Notation())["X"].unreadable == 0


@pytest.mark.parametrize(
    ("labels", "declared", "expected"),
    [
        (SEX, categories("female", "male"), [1, 0]),
        (SEX, categories("2", "1.0"), [1, 0]),
        (SEX, categories("1", "Male"), [1, 2]),
        (SEX, ClassLabel(name="X", classes=("2", "1", "NA")), [1, 0]),
        ({"m": "Male", "f": "Female"}, categories("F", "M"), [1, 0]),
        ({1: "Other", 2: "Other"}, categories("Other", "2"), [2, 1]),
        ({1: "0", 2: "1", 3: "2"}, categories("1", "2", "3"), [3, 0, 1]),
        ({1: "0", 2: "1", 3: "None"}, NUMBER, [0, 1, nan]),
        ({0: "None", 1: "Mild", 2: "Unknown"}, NUMBER, [0, 1, nan]),
        ({1: "10 mg", 2: "20 mg"}, NUMBER.model_copy(update={"unit": "mg"}), [10, 20]),
        ({1: "Yes", 2: "No", 0: "Perhaps"}, YES_NO, [1, 0, nan]),
        ({0: "Yes", 1: "No"}, YES_NO, [1, 0]),
        ({0: "M", 1: "F"}, YES_NO, [0, 1]),
        ({1: "Alive", 2: "Dead"}, YES_NO, [nan, nan]),
        ({0: "Present", 1: "No"}, YES_NO, [nan, nan]),
    ],
)
def test_a_declaration_matches_labels_or_codes(
    tmp_path: Path, labels: dict[Any, str], declared: Any, expected: list[float]
) -> None:
    read = read_column(declared, labelled(tmp_path, labels), Notation())
    assert_array_equal(read.values, expected)
    assert_array_equal(read.is_invalid, np.isnan(expected))


def test_no_list_of_categories_changes_which_rows_share_a_word(tmp_path: Path) -> None:
    table = labelled(tmp_path, {"m": "Male", "x": "Other", "y": "Other"}, "M", "male", "z")
    for names in (["m", "Male"], ["M"], ["Other"], ["x", "Other (y)"], ["z"]):
        assert read_column(categories(*names), table, Notation()).words.tolist() == [0, 1, 2, 0, 0, 3]


def test_a_row_that_turns_categories_into_numbers_is_a_change_of_one_row(tmp_path: Path) -> None:
    sources = [SiteSource(labelled(tmp_path, {0: "None", 5: "Worst"}, *others)) for others in ([2], [2, 3])]
    assert [source.contents["X"].kind for source in sources] == ["words", "number"]
    before, after = ({*version_keys(source, ["X"])[0]} for source in sources)
    assert len(before ^ after) == 1


def test_a_model_that_knows_codes_gets_them_from_a_labelled_file(tmp_path: Path) -> None:
    table = labelled(tmp_path, SEX)
    assert encode(table, [NUMBER], Notation(), known=False).values.tolist() == [[1], [2]]


def test_mapped_values_count_as_they_are_written(tmp_path: Path) -> None:
    source = SiteSource(labelled(tmp_path, SEX))
    assert mapped(source, ["X:Male=2", "X:Female=1"], ["X"]).contents["X"].numbers.tolist() == [2, 1]
    renamed = mapped(source, ["X=Sex"], ["Sex"]).data.naming(["sex"])
    assert are_among(renamed, "sex", [2.0], Notation()).tolist() == [False, True]


def test_a_folder_never_mixes_labels_with_codes_or_a_file_with_its_export(tmp_path: Path) -> None:
    labelled(tmp_path, SEX)
    written(tmp_path / "b.dta", [2], variable_value_labels={"X": SEX})
    assert read_column(NUMBER, read_source(tmp_path, SourceOptions()), Notation()).values.tolist() == [1, 2, 2]
    written(tmp_path / "c.xpt", [2])
    with pytest.raises(TableError, match=r"labels in a\.sav.*numbers in c\.xpt"):
        read_source(tmp_path, SourceOptions())
    (tmp_path / "a.csv").write_text("X,Y\n1,0.5\n2,0.5\n")
    assert len(read_source(tmp_path, SourceOptions())) == 2


def test_these_files_have_no_fixed_format_for_differential_privacy(tmp_path: Path) -> None:
    with pytest.raises(NoPlainTableError) as refusal:
        find_format(written(tmp_path / "a.sav", [1]), ())
    assert "export it as CSV" in refusal.value.hint


@pytest.mark.parametrize(("rows", "message"), [(MAX_CELLS // 2, "number of rows"), (MAX_CELLS // 2 + 1, "maximum")])
def test_a_huge_table_is_refused_by_its_header(tmp_path: Path, rows: int, message: str) -> None:
    path = written(tmp_path / "a.sav", [1.0] * 777)
    path.write_bytes(path.read_bytes().replace(struct.pack("<i", 777), struct.pack("<i", rows)))
    with pytest.raises(TableError, match=message):
        read_table(path)


def test_transport_files_with_several_tables_or_from_cport_are_refused(tmp_path: Path) -> None:
    path = written(tmp_path / "a.xpt", [1], file_format_version=5)
    library_header_bytes = 240
    twice = path.read_bytes() + path.read_bytes()[library_header_bytes:]
    for content, message in ((twice, "several tables"), (b"**COMPRESSED** " * 9, "CPORT")):
        path.write_bytes(content)
        with pytest.raises(TableError, match=message):
            read_table(path)
