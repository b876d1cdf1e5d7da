"""The evidence for which a site asks about a column, and the similar cells that it reads without a question."""

import csv
import runpy
from datetime import date, timedelta

import numpy as np
import pandas
import pyreadstat
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.artifacts.exported.table_program import table_usage
from fedbus.data.preparing.table_vectors import encode
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.days import days_in, in_century_until
from fedbus.data.tables.few_bits import as_typed
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, DateColumn, NumberColumn, TableSchema
from fedbus.data.tables.single_cells import read_column
from fedbus.data.tables.table import Table
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.sites.learners.opening import first_summary
from fedbus.statistics.plans.reading import checked_plan
from tests.support.planned_site import SITES, PlannedSite
from tests.support.table_files import write_xlsx

DAYS = [date(2020, 1, 1) + timedelta(days=17 * step) for step in range(60)]
DATE = 'type = "date"'
NUMBER = 'type = "number"'


def plan_without_summaries(folder, declared, further=""):
    path = folder / "plan.toml"
    path.write_text(f"[variables]\nx = {{ {declared} }}\n{further}\n[baseline]\ncolumns = ['is.na(x)']", "utf-8")
    return checked_plan(path, {}, SITES, is_masked=False, note=lambda sentence: None).plan


def site_with(folder, cells, declared, header=("x", "y"), **decision):
    with (folder / "rows.csv").open("w", encoding="utf-8", newline="") as file:
        csv.writer(file).writerows([header, *([cell, row % 7] for row, cell in enumerate(cells))])
    setup = SiteSetup(folder / "rows.csv", allowed=("x",))
    return PlannedSite(setup, plan_without_summaries(folder, declared), **decision)


def question_of(site):
    return next((remark.question for remark in site.site.joined.fit.remarks if remark.question), None)


@pytest.mark.parametrize(
    ("cells", "declared", "question"),
    [
        (["Dd"] * 30 + ["dd"] * 2 + ["weak"] * 20, 'categories = ["Dd", "weak"]', "spellings"),
        (["dd", "weak"] * 20, 'categories = ["Dd", "weak"]', "spellings"),
        (["dd", "Dd", "weak"] * 20, 'categories = ["Dd", "weak"], spellings = "merge"', None),
        (["Co"] * 30 + ["CO"] + ["Ni"] * 20, 'categories = ["Co", "Ni"]', "spellings"),
        (["M"] * 30 + ["m"] * 2 + ["F"] * 20, 'categories = ["F", "M"]', None),
        (["a", "b", "ii"] * 20, 'categories = ["A", "B", "II"]', None),
        (["Yes", "yes", "no", "maybe"] * 20, 'categories = ["yes", "no", "maybe"]', None),
        (["250.0", "250.00", "250.1"] * 20, 'categories = ["250.0", "250.1"]', "spellings"),
        (["250.0", "250.00", "250.1"] * 20, 'categories = ["250.0", "250.00", "250.1"]', None),
        (["1", "1.0", "2"] * 20, "categories = [1, 2]", None),
        (["m\ufffdde", "wach"] * 20, 'categories = ["m\ufffdde", "wach"]', "damaged"),
        (["pos", "-"] * 20, 'categories = ["pos", "neg"]', "dashes"),
        (["pos", "neg", "-"] * 20, 'categories = ["pos", "neg"]', None),
        (["F", "M", "-"] * 20, 'categories = ["F", "M"]', None),
        (["yes", "-"] * 20, 'type = "yes-no"', "dashes"),
        (["yes", "no", "none"] * 20, 'type = "yes-no"', "none"),
        (["AA", "AG", "GG", "NA"] * 20, 'categories = ["AA", "AG", "GG"]', None),
        (["II", "IV", "NA"] * 20, 'categories = ["II", "IV"]', None),
        (["Nat", "Syn"] * 20, 'categories = ["Syn"]', "NA"),
        (["1", "2", "-"] * 20, "range = [1, 2]", None),
        (["1", "2", "nil"] * 20, f'{NUMBER}, misfits = "missing"', None),
        (["1,018", "1,025"] * 20, NUMBER, "thousands"),
        (["1,018", "1,025"] * 20, "range = [500, 9000]", None),
        (["1,018", "950"] * 20, NUMBER, None),
        (["1,018", "1,025,000"] * 20, NUMBER, None),
        (["(5)", "7", "8"] * 20, NUMBER, "minus"),
        (["(5)", "7", "8"] * 20, "range = [-10, 10]", None),
        (["$5", "€7"] * 20, NUMBER, "mixed"),
        (["5%", "70%", "12"] * 20, NUMBER, None),
        ([f"{day:%m/%d/%y}" for day in DAYS], DATE, "years"),
        ([f"{day:%d%b%Y}".lower() for day in DAYS], DATE, None),
        ([f"{day:%Y%m%d}" for day in DAYS], DATE, "dates"),
        ([f"{day:%d/%m/%Y}" for day in DAYS] + ["12/25/2020"], f'{DATE}, misfits = "missing"', "mixed"),
        ([f"{day:%Y-%d-%m}" if day.day <= 12 else f"{day:%d/%m/%Y}" for day in DAYS], DATE, "mixed"),
        ([f"{day}" for day in DAYS] + ["2020-05"], DATE, "mixed"),
        ([f"{day:%d.%m.%Y}" for day in DAYS] + ["30.12.1899"], DATE, "placeholders"),
        ([f"{day}" for day in DAYS] + ["0019-03-04"], 'range = [2020-01-01, 2024-01-01], misfits = "missing"', None),
        ([f"{day}T00:00:00+01:00" for day in DAYS], DATE, "zones"),
        ([f"{day}T{day.month + 8:02}:00:00+01:00" for day in DAYS], DATE, None),
    ],
)
def test_a_site_asks_only_where_the_cells_may_mean_something_else(tmp_path, cells, declared, question):
    site = site_with(tmp_path, cells, declared, has_approved_small_cells=True)
    assert question_of(site) == question
    assert bool(site.answered()) == (question is None)


def test_a_long_file_keeps_the_dashes_among_its_numbers(tmp_path):
    cells = [*(row % 97 + 1 for row in range(3_000)), *["-"] * 20]
    assert question_of(site_with(tmp_path, cells, NUMBER, has_approved_small_cells=True)) == "dashes"


def test_the_refusal_of_a_derived_variable_names_the_column_that_does_not_fit(tmp_path):
    site = site_with(tmp_path, [1, 2] * 20 + [7], "range = [0, 5]")
    assert {column for kind, column, _ in site.remarks if kind == "unfit"} == {"is.na(x)", "x"}


def test_a_number_of_32_bits_comes_back_from_eight_printed_digits():
    restored = as_typed(np.array([5.0999999, 0.100000001, 5.0999998, 1.2345678]))
    assert restored.tolist() == [5.1, 0.1, 5.0999998, 1.2345678]


def test_new_rows_get_the_century_of_the_schema_or_a_note():
    table = Table("rows", {"x": object_column(["15.03.55", "15.03.2055"])})
    column = DateColumn(name="x", first="1955-03-15")

    def encoded(**fields):
        return encode(table, [column.model_copy(update=fields)], Notation(), known=True)

    assert "two-digit years" in encoded().notes[0]
    assert encoded(last="2020-01-01").values.tolist() == [[0], [36_525]]
    assert not encoded(last="2020-01-01").notes


def test_the_program_of_an_export_reads_a_century_and_a_listed_dash_as_the_site_did(tmp_path, monkeypatch):
    columns = DateColumn(name="x", first="1955-03-15", last="2020-01-01"), CategoryColumn(name="er", categories=("-",))
    schema = TableSchema(columns=columns, label=ClassLabel(name="y", classes=("a", "b")))
    monkeypatch.chdir(tmp_path)
    (tmp_path / "schema.json").write_text(schema.model_dump_json())
    (tmp_path / "rows.csv").write_text("x,er\n15.03.55,-\n15.03.2055,NA\n")
    (tmp_path / "program.py").write_text(table_usage(schema, "").partition("```python")[2].removesuffix("```"))

    assert runpy.run_path("program.py")["examples"].tolist() == [[0, 1, 0], [36_525, 0, 0]]


def test_a_header_that_a_file_has_twice_is_not_read(tmp_path):
    assert question_of(site_with(tmp_path, range(40), NUMBER, header=("x", "x"))) == "header"


def test_only_the_operator_sees_the_cells_and_a_question_confirms_no_guess(tmp_path):
    cells = ["left"] * 30 + ["right"] * 30 + ["kk"]
    right, wrong = (site_with(tmp_path, cells, f'categories = ["left", "right", "{guess}"]') for guess in ("Kk", "Qq"))
    assert right.site.joined == wrong.site.joined

    right.restart(has_approved_small_cells=True)
    assert question_of(right) == "spellings"
    assert "kk" in " ".join(right.site.own_cells.invalid_values)
    assert "kk" not in right.site.joined.model_dump_json().lower()


@pytest.mark.parametrize(("share_min_count", "labels"), [(None, 2), (10, 0)])
def test_no_rare_value_label_leaves_and_none_shows_a_small_cell_under_a_shared_minimum(
    tmp_path, share_min_count, labels
):
    frame = pandas.DataFrame({"x": [1, 2] * 20 + [3]})
    pyreadstat.write_sav(frame, tmp_path / "a.sav", variable_value_labels={"x": {1: "A", 2: "B", 3: "rare"}})
    setup = SiteSetup(tmp_path / "a.sav", shares_min_count=True)
    site = PlannedSite(setup, plan_without_summaries(tmp_path, "categories = [1, 2, 3]"), share_min_count)
    assert sum(len(column.values) for column in site.site.joined.fit.labels) == labels


PATIENTS = [["partial" if row % 2 else "none", 50 + row % 30, 20 + row % 11] for row in range(40)]
HEADER = ["surgery", "age", "bmi"]


@pytest.mark.parametrize(
    ("sheets", "refusal"),
    [
        ({"rows": [HEADER, *PATIENTS, ["total", 61, 25]]}, "may sum up the others, or have the category 'total'"),
        ({"rows": [HEADER, *PATIENTS, [None, sum(row[1] for row in PATIENTS), None]]}, "seems to sum up"),
        ({"rows": [HEADER, *PATIENTS, [None, "Mean", 25]]}, "seems to sum up"),
        ({"2019": [HEADER, *PATIENTS], "2020": [HEADER, *PATIENTS[:9]]}, "have the same columns"),
    ],
)
def test_a_site_loses_no_patient_to_a_guess_about_its_file(tmp_path, sheets, refusal):
    with pytest.raises(SiteProblemError, match=refusal):
        first_summary(SiteSetup(write_xlsx(tmp_path / "rows.xlsx", sheets)))


@pytest.mark.parametrize(
    ("rows", "count"),
    [([*PATIENTS, ["Total", sum(row[1] for row in PATIENTS), None]], 40), ([["none", ">89", "<18"], *PATIENTS], 41)],
)
def test_a_true_total_is_skipped_and_limits_are_no_units(tmp_path, rows, count):
    setup = SiteSetup(write_xlsx(tmp_path / "rows.xlsx", {"rows": [["x", "age", "bmi"], *rows]}))
    site = PlannedSite(setup, plan_without_summaries(tmp_path, 'categories = ["none", "partial"]'))
    assert site.admission.read.frame.rows == count


CELLS = ["AA", "Aa", "aa", "-", "--", "NA", "Na", "none", "15.03.55", "12jun19", "2020-01-01", "5.7", "2-", "1,234", ""]


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.lists(st.sampled_from(CELLS), min_size=2, max_size=12), st.lists(st.sampled_from(CELLS[:8]), unique=True))
def test_no_row_changes_how_another_is_read(cells, categories):
    def read(column, some):
        return read_column(column, Table("rows", {"x": object_column(some)}), Notation()).values

    for column in (
        CategoryColumn(name="x", categories=tuple(categories)),
        DateColumn(name="x", first="1970-01-01", last="2020-06-30"),
        NumberColumn(name="x", low=0, high=1),
    ):
        np.testing.assert_array_equal(read(column, cells), np.concatenate([read(column, [cell]) for cell in cells]))


@settings(max_examples=100, derandomize=True, deadline=None)
@given(st.dates(date(1950, 1, 1), date(2100, 1, 1)), st.integers(0, 36_523))
def test_a_two_digit_year_comes_back_from_the_100_years_before_the_last_day(last, days_before):
    day = last - timedelta(days=days_before)
    found = in_century_until(days_in([f"{day:%d.%m.%y} 23:30"], day_first=True), str(last))
    assert found.tolist() == pytest.approx([(day - date(1970, 1, 1)).days + 23.5 / 24])


@settings(max_examples=200, derandomize=True, deadline=None)
@given(st.integers(-999_999, 999_999), st.integers(0, 12))
def test_six_digits_come_back_from_32_bits(digits, decimals):
    typed = float(f"{digits}e-{decimals}")
    narrow = np.array([typed], np.float32)
    assert as_typed(narrow).tolist() == as_typed(narrow.astype(np.float64)).tolist() == [typed]
    assert as_typed(np.array([typed + 1e-3 / 7])).tolist() == [typed + 1e-3 / 7]
