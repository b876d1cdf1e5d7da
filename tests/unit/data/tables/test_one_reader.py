"""`fedbus data prepare` reads cells with the rules of plans, and imputes what is missing."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date, timedelta
from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.data.dataset import MANIFEST_NAME, read_manifest
from fedbus.data.errors import QuestionError, TableError
from fedbus.data.examples import standardise
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_rows import vectors_like
from fedbus.data.preparing.table_vectors import encode
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.imputed_values import IMPUTED_TOLERANCE, flagged_values, with_gaps
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.schema import CategoryColumn, ClassLabel, DateColumn, NumberColumn, Scaling, TableSchema
from fedbus.data.tables.table import Table
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.preparing.statistics.fit_start import formula_and_base
from tests.unit.data.tables.prepared import Prepared, prepared

THIS_YEAR = date.today().year


def with_column(cells: Sequence[object], folder: Path, **options: object) -> Prepared:
    """Prepare a table whose first column has these cells."""
    rows = [f"{cell},{row * 37 % 101}.5,{'ab'[row % 2]}\n" for row, cell in enumerate(cells)]
    return prepared("x,size,label\n" + "".join(rows), folder, **options)


def first_column(found: Prepared):
    assert found.users.table is not None
    return found.users.table.columns[0]


def short_dates(first: int, last: int) -> list[str]:
    return [f"15/03/{year % 100:02}" for year in range(first, last + 1)] * 3


@pytest.mark.parametrize(
    ("cells", "categories"),
    [
        (["+", "-", "-"], ("+", "-")),
        (["+", "-", "++", ""], ("+", "++", "-")),
        (["AA", "Aa", "aa"], ("AA", "Aa", "aa")),
        (["Co", "CO", "Fe"], ("CO", "Co", "Fe")),
        (["EU", "NA", "APAC"], ("APAC", "EU", "NA")),
        (["Oslo", "Oslo", "OSLO", "Bern", "NA"], ("Bern", "Oslo")),
        (["New Ulm", "New Ulm", "NEW Ulm", "Bern"], ("Bern", "New Ulm")),
        (["May 24-29", "June 3-10"], ("June 3-10", "May 24-29")),
        (["M", "M", "m", "F", "-"], ("F", "M")),
        (["1", "1", "1.0", "many"], ("1", "many")),
    ],
    ids=str,
)
def test_categories_keep_the_differences_that_may_matter(cells, categories, tmp_path):
    found = with_column(cells * 20, tmp_path)
    assert first_column(found).categories == categories
    for position, category in enumerate(categories):
        assert found.users.values[cells.index(category), position] == 1


def test_genotypes_stay_apart_as_classes(tmp_path):
    rows = "".join(f"{row * row % 17},{['AA', 'Aa', 'aa'][row % 3]}\n" for row in range(30))
    assert prepared(f"x,label\n{rows}", tmp_path).users.classes == ("AA", "Aa", "aa")


@pytest.mark.parametrize(("first", "last"), [(1940, 1999), (1940, 2005), (2010, 2015), (1965, 1975)])
def test_two_digit_years_get_the_century_that_their_column_shows(first, last, tmp_path):
    found = with_column(short_dates(first, last), tmp_path)
    assert first_column(found).first == f"{first}-03-15"
    assert found.users.values[:, 0].max() == (date(last, 3, 15) - date(first, 3, 15)).days


@pytest.mark.parametrize("century", [0, -100])
def test_two_digit_years_that_may_be_past_or_future_are_a_question(century, tmp_path):
    cells = short_dates(THIS_YEAR + 3, THIS_YEAR + 12)
    with pytest.raises(QuestionError) as asked:
        with_column(cells, tmp_path)
    assert asked.value.option == "last_year"
    past, future = map(int, asked.value.choices)
    found = with_column(cells, tmp_path, last_year=past if century else future)
    assert first_column(found).first == f"{THIS_YEAR + 3 + century}-03-15"


def test_new_rows_with_two_digit_years_get_the_century_of_the_training(tmp_path):
    column = first_column(with_column([f"{year}-03-15" for year in range(1930, 1960)] * 2, tmp_path))
    table = Table("rows", {"x": object_column(["15/03/40", "1940-03-15"])})
    short, long = encode(table, [column], Notation(day_first=True), known=False).values
    assert short == long


def test_dates_in_two_orders_and_placeholders_are_refused_but_a_long_series_is_not(tmp_path):
    days = [date(2020, 1, 1) + timedelta(days=3 * step) for step in range(100)]
    with pytest.raises(TableError, match="mixes notations"):
        with_column([f"{day:%d/%m/%Y}" for day in days] + [f"{day:%m/%d/%Y}" for day in days[:40]], tmp_path)
    with pytest.raises(TableError, match="1899-12-30"):
        with_column([*days, "1899-12-30"], tmp_path)
    series = [date(1899, 12, 1) + timedelta(days=step) for step in range(60)] * 2
    assert len(with_column(series, tmp_path).users) == 120


def test_a_stored_schema_encodes_its_rows_as_in_the_training():
    columns = (
        CategoryColumn(name="gene", categories=("AA",)),
        CategoryColumn(name="test", categories=("+",)),
        CategoryColumn(name="range", categories=("1-2", "1–2")),
        DateColumn(name="born", first="2040-03-15"),
        NumberColumn(name="age", low=0, high=90),
    )
    cells = {"gene": "aa", "test": "-", "range": "1–2", "born": "15/03/40", "age": "30"}
    table = Table(
        "rows", {name: object_column([cell] * 5 + ["65-" if name == "age" else cell]) for name, cell in cells.items()}
    )
    values = encode(table, columns, Notation(day_first=True), known=False).values
    assert values[0].tolist() == [1, 0, 0, 0, 0, 1, 0, 0, 30]
    assert np.isnan(values[-1, -1])


def test_every_incomplete_row_is_kept_and_flagged_with_means_of_the_training_rows(tmp_path):
    random = np.random.default_rng(0)
    numbers = random.normal(size=(1_200, 15)).round(3)
    numbers[random.random(numbers.shape) < 0.15] = np.nan
    rows = [",".join([*map(str, row), "ab"[index % 2]]) for index, row in enumerate(numbers.tolist())]
    found = prepared("\n".join([",".join([*"abcdefghijklmno", "label"]), *rows]), tmp_path, held_out=0.2)
    assert len(found.users) + len(found.held_out) == 1_200

    users, held_out = standardise([found.users, found.held_out])
    gaps = np.array([*flagged_values(users.table, users.scaling).values()], np.float32)
    for part in (users, held_out):
        assert np.array_equal(np.abs(part.values - gaps) < IMPUTED_TOLERANCE, np.isnan(numbers[part.origin.rows]))
    means = np.nanmean(numbers[users.origin.rows], axis=0)
    assert [column.gap for column in users.table.columns] == pytest.approx(means, abs=1e-3)


@pytest.mark.parametrize(
    "cells", [["1", "2", "3", ""], ["1", "1", ""], ["0", "0", ""], ["5", "7", "-", "-", "-"]], ids=str
)
def test_the_flag_tells_a_missing_value_from_a_real_one_that_equals_the_mean(cells, tmp_path):
    (users,) = standardise([with_column(cells * 30, tmp_path).users])
    # The complete column gets no flag, which a network could not learn.
    ((position, gap),) = flagged_values(users.table, users.scaling).items()
    is_flagged = np.abs(users.values[:, position] - np.float32(gap)) < IMPUTED_TOLERANCE
    assert is_flagged.tolist() == [not cell.isdigit() for cell in cells] * 30


def test_a_stored_schema_that_skipped_incomplete_rows_imputes_the_mean_of_its_training():
    stored = TableSchema(
        columns=(NumberColumn(name="x", low=0, high=90), NumberColumn(name="z", low=0, high=9)),
        label=ClassLabel(name="label", classes=("a", "b")),
    )
    schema = with_gaps(stored, Scaling(mean=(31.5, 2), deviation=(9, 1)))
    table = Table("rows", {"x": object_column([""]), "z": object_column(["3"]), "label": object_column(["a"])})
    assert vectors_like(table, schema, SourceOptions(), skip_unknown=False, note=print).values.tolist() == [[31.5, 3]]
    assert not flagged_values(schema, None)


@pytest.mark.parametrize(("code", "codes"), [(999, (999,)), (-9, (-9,)), (-1, ()), (0, ())])
def test_a_customary_code_far_from_all_values_is_a_missing_value(code, codes, tmp_path):
    found = with_column([code if row % 16 == 0 else 100 + row % 60 for row in range(200)], tmp_path)
    assert first_column(found).gap_codes == codes
    assert (code in found.users.values[:, 0]) == (not codes)


@pytest.mark.parametrize("unit", ["", " mg/L"])
@pytest.mark.parametrize("repeats", [2, 60])
def test_a_bound_counts_as_its_limit_except_under_a_stored_schema(repeats, unit, tmp_path):
    cells = [f"{cell}{unit}" for cell in ["<0.5", ">999"] * repeats + [f"{row % 20}.7" for row in range(60)]]
    found = with_column(cells, tmp_path)
    column = first_column(found)
    assert found.users.values[:2, 0].tolist() == [0.5, 999]
    assert (column.low, column.high, column.flag, column.has_bounds) == (0.5, 999, False, True)

    table = Table("rows", {"x": object_column([f"<= 0.25{unit}", *cells[-9:]])})
    stored = NumberColumn(name="x", low=0, high=20, unit=column.unit)
    assert encode(table, [column], Notation(), known=False).values[0, 0] == 0.25
    assert np.isnan(encode(table, [stored], Notation(), known=False).values[0, 0])


def test_a_target_below_its_limit_keeps_its_row(tmp_path):
    rows = "".join(f"{row * row % 17},{'<0.5' if row % 3 == 0 else row + 0.25}\n" for row in range(90))
    users = prepared(f"x,crp\n{rows}", tmp_path, label="crp").users
    assert [entry.label for entry in users.entries[::3]] == ["0.5"] * 30
    assert users.table.bounded == ["crp"]


def test_a_linear_model_refuses_a_table_that_had_bounds(tmp_path):
    rows = "".join(f"{'<0.5' if row == 7 else row % 23 + 0.25},{'ab'[row % 2]}\n" for row in range(60))
    (tmp_path / "rows.csv").write_text(f"crp,label\n{rows}")
    fedbus.prepare(tmp_path / "rows.csv", tmp_path / "data", label="label")
    manifest = read_manifest(next(tmp_path.rglob(MANIFEST_NAME)))
    formula_and_base("additive", manifest)
    with pytest.raises(DataMismatchError, match="cells such as <5 in crp"):
        formula_and_base("linear", manifest)


@pytest.mark.parametrize("open_rows", [30, 400])
def test_a_date_for_no_end_is_a_missing_value_with_a_flag(open_rows, tmp_path):
    days = [date(2020, 1, 1) + timedelta(days=3 * step) for step in range(50)]
    found = with_column([*days, *["9999-12-31"] * open_rows], tmp_path)
    column = first_column(found)
    assert (column.type, column.flag) == ("date", True)
    assert found.users.values[49:51, 0] == pytest.approx([147, 73.5], abs=0.1)


def test_a_mostly_empty_column_is_imputed_and_named_like_a_missing_category(tmp_path):
    rows = "".join(f"{row + 0.5 if row % 10 == 0 else ''},{'fm '[row % 3]},{row % 7},{row % 2}\n" for row in range(120))
    found = prepared(f"lab,sex,day,label\n{rows}", tmp_path)
    assert first_column(found).flag
    assert "imputed missing values in lab (108), sex (40)" in found.notes


@pytest.mark.parametrize(
    ("labels", "marks", "classes"),
    [
        ("no yes unknown", None, ("no", "yes")),
        ("0 1 Unknown", None, ("0", "1")),
        ("no yes unknown", "class", ("no", "unknown", "yes")),
        ("cat dog unknown", None, ("cat", "dog", "unknown")),
    ],
)
def test_unknown_beside_yes_and_no_is_a_missing_label(labels, marks, classes, tmp_path):
    rows = "".join(f"{row * row % 17},{label}\n" for row, label in enumerate(labels.split() * 10))
    assert prepared(f"x,label\n{rows}", tmp_path, label_marks=marks).users.classes == classes


def test_a_row_of_units_is_no_example(tmp_path):
    rows = "".join(f"{row},{20 + row * 7 % 50},{row * 11 % 90}.5,{row % 2}\n" for row in range(2, 40))
    found = prepared(f"visit,age,sugar,label\n1,years,mg/dl,0/1\n{rows}", tmp_path)
    assert found.users.classes == ("0", "1")
