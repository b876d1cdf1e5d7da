import statistics
from itertools import product

import numpy as np
import pandas as pd
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.extra.numpy import arrays

from fedbus.statistics.studies.descriptions.baseline import BaselineAnalysis
from fedbus.statistics.studies.descriptions.baseline_cells import BaselineCells
from fedbus.statistics.studies.descriptions.moments import Moments
from fedbus.statistics.studies.descriptions.sizes import size_problem
from fedbus.statistics.studies.plan import BaselineEntry, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, frames_of, variable

ENTRY = BaselineEntry(
    name="baseline", by=variable("arm", "a", "b", "c", "d"), variables=(variable("age"), variable("sex", "F", "M"))
)


def patients(count=600):
    random = np.random.default_rng(0)
    columns = {"age": random.integers(40, 90, count), "sex": random.random(count) < 0.6, "arm": np.arange(count) % 2}
    return pd.DataFrame(columns, dtype=float)


def table_of(rows, entry=ENTRY):
    result = analysed(BaselineAnalysis, entry, [rows[:1], rows[:0], rows[1:200], rows[200:]], minimum=10)
    return {(line.variable, line.level or line.kind): line.cells for line in result.lines}, result.notes


def small_cells(rows):
    analysis = BaselineAnalysis(ENTRY, StudyPlan.model_construct())
    return dict(analysis.small_cells(analysis.part_of(*frames_of([rows])).counts(), 10))


@pytest.mark.parametrize(("offset", "unit"), [(0, 1), (1e11, 0.1), (0, 1e-22), (0, -1e25), (0.1, 0)])
def test_table_equals_that_of_the_pooled_rows_at_any_scale(offset, unit):
    rows = patients()
    rows["age"] = offset + unit * rows.age
    rows.loc[:29, "age"] = rows.loc[20:59, "sex"] = rows.loc[588:, "arm"] = np.nan
    table, notes = table_of(rows)
    assert notes == ("The table leaves out 12 rows without a value of arm.",)
    for column, group in {0: rows[rows.arm == 0], 1: rows[rows.arm == 1], -1: rows[:588]}.items():
        age, men = table["age", "number"][column], table["sex", "M"][column]
        assert table["", "rows"][column].rows == len(group)
        assert age.mean == pytest.approx(statistics.mean(group.age.dropna()), rel=1e-14, abs=0)
        assert age.deviation == pytest.approx(statistics.stdev(group.age.dropna()), rel=1e-6, abs=0)
        assert (men.rows, men.percent) == pytest.approx((group.sex.sum(), 100 * group.sex.mean()))
        assert table["age", "missing"][column].rows == group.age.isna().sum()


def test_table_without_groups_or_numbers_has_one_column():
    table, _ = table_of(patients(), BaselineEntry(name="baseline", variables=ENTRY.variables[1:]))
    assert [len(cells) for cells in table.values()] == [1, 1, 1]


def test_two_missing_values_cost_neither_the_mean_nor_the_factor():
    rows = patients()
    rows.loc[[0, 2], ["age", "sex"]] = np.nan
    table, _ = table_of(rows)
    assert not small_cells(rows)
    assert [cell.rows for cell in table["age", "number"]] == [None, 300, 0, 0, None]
    assert [cell.is_small for cell in table["age", "missing"]] == [True, False, False, False, True]
    assert table["age", "number"][-1].mean == round(rows.age.mean(), 1)
    assert table["sex", "M"][-1].rows == rows.sex.sum()
    assert table["sex", "F"][-1].percent == pytest.approx(100 - 100 * rows.sex.mean(), abs=0.5)


@pytest.mark.parametrize(("arms", "total"), [([2] * 3, None), ([2, 3] * 6, 600), ([2, 3] * 9, None)])
def test_total_stays_only_if_it_reveals_no_small_group(arms, total):
    rows = patients()
    rows.loc[: len(arms) - 1, "arm"] = arms
    table, _ = table_of(rows)
    assert table["", "rows"][-1].rows == total
    assert [cell.mean is not None for cell in table["age", "number"]] == [True, True, False, False, bool(total)]
    assert "rows in the group 'c'" in small_cells(rows)["arm"]


@pytest.mark.parametrize(("row", "value"), [(0, 1), (2, 7.5)], ids=["alone at its site", "among others"])
def test_mean_that_is_a_small_count_in_disguise_is_hidden(row, value):
    rows = patients()
    rows.loc[rows.arm == 0, "age"] = 0
    rows.loc[row, "age"] = value
    table, _ = table_of(rows)
    assert [cell.mean is not None for cell in table["age", "number"]] == [False, True, False, False, False]
    assert [*small_cells(rows)] == ["age"]


@pytest.mark.parametrize(
    ("change", "kind"), [({"age": 1e300}, "too_large"), ({"sex": 2}, "unfit"), ({"arm": np.nan}, "no_rows")]
)
def test_impossible_rows_are_refused(change, kind):
    with pytest.raises(AnalysisRefusedError, match=kind):
        table_of(patients().assign(**change))


def test_limits_of_the_table():
    def problem(groups, *levels):
        by, *variables = (variable("x", *map(str, range(count))) for count in (groups, *levels))
        return size_problem(BaselineEntry(name="baseline", by=by, variables=variables))

    assert not problem(50, 50, *[0] * 10)
    assert all([problem(51, 2), problem(50, 51), problem(50, *[0] * 11)])


def nearby_tables(counts, minimum):
    """Return tables [table, line, group] that a reader could guess, with the total as the last group."""
    changes = np.array([*product((0, -1, 1), repeat=len(counts))])
    # The size of a group is printed unless it is small.
    options = [changes if 0 < size < minimum else changes[changes.sum(axis=1) == 0] for size in counts.sum(axis=0)]
    tables = counts + np.array([*product(*options)]).transpose(0, 2, 1)
    tables = tables[(tables >= 0).all(axis=(1, 2))]
    return np.dstack([tables, tables.sum(axis=2)])


def agree(cell, minimum, rows, **figures):
    """Return which guesses agree with all that a cell shows."""
    agrees = rows < minimum if cell.is_small else np.ones(len(rows), bool)
    if cell.rows is not None:
        assert not 0 < cell.rows < minimum
        agrees &= rows == cell.rows
    reach = 0 if cell.decimals is None else 0.5 * 10.0**-cell.decimals
    for name, guesses in figures.items():
        if getattr(cell, name) is not None:
            agrees &= np.abs(guesses - getattr(cell, name)) <= reach + 1e-9
    return agrees


def assert_nothing_follows(lines, tables, minimum, figures_of):
    is_possible = np.ones(len(tables), bool)
    for line, group in np.ndindex(tables[0].shape):
        cell, rows = lines[line][group], tables[:, line, group]
        is_possible &= agree(cell, minimum, rows, **figures_of(line, group))
        # Readers know that zeros are printed.
        if cell.is_small and tables[0, :, group].sum() >= minimum:
            is_possible &= rows > 0
    assert is_possible[0], "the table is not true"
    is_small = (tables[0] > 0) & (tables[0] < minimum)
    assert np.ptp(tables[is_possible], axis=0)[is_small].all()


def tables_of_counts(*shapes):
    return arrays(
        np.int64, st.sampled_from(shapes), elements=st.integers(0, 12) | st.integers(0, 500), fill=st.nothing()
    )


@settings(max_examples=60, deadline=None, derandomize=True)
@given(tables_of_counts((2, 3), (3, 1), (3, 3), (4, 2)), st.sampled_from([2, 3, 10]))
def test_no_small_count_follows_from_counts_and_percentages(counts, minimum):
    lines = BaselineCells(counts.sum(axis=0), minimum).of_factor(counts)
    tables = nearby_tables(counts, minimum)
    percents = 100 * tables / np.maximum(tables[:, :-1].sum(axis=1, keepdims=True), 1)
    assert_nothing_follows(lines, tables, minimum, lambda line, group: {"percent": percents[:, line, group]})


@settings(max_examples=60, deadline=None, derandomize=True)
@given(tables_of_counts((2, 3)), arrays(np.float64, 3, elements=st.floats(2, 99), unique=True))
def test_no_small_count_follows_from_the_weights_of_the_means(counts, means):
    groups = [Moments(int(rows), mean, 9.0) for rows, mean in zip(counts[0], means, strict=True)]
    lines = BaselineCells(counts.sum(axis=0), 10).of_number(groups, unusual=counts[0])
    tables = nearby_tables(counts, 10)
    overall = tables[:, 0, :-1] @ means / np.maximum(tables[:, 0, -1], 1)
    # A hidden mean can make up for any weights.
    has_hidden_mean = any(cell.mean is None and cell.rows != 0 for cell in lines[0])
    guesses = [*means, overall[0] if has_hidden_mean else overall]
    assert_nothing_follows(lines, tables, 10, lambda line, group: {"mean": guesses[group]})


def test_pooled_moments_are_those_of_all_numbers_also_with_an_empty_group_and_a_single_number():
    groups = [np.array([1.0, 4, 9, 30]), np.array([-7.0]), np.array([2.0, 3])]
    moments = [Moments(len(group), group.mean(), group.var(ddof=1) if len(group) > 1 else 0) for group in groups]
    joined = np.concatenate(groups)
    empty = Moments(0, 0, 0)
    assert Moments.pooled([*moments, empty]) == pytest.approx((7, joined.mean(), joined.var(ddof=1)))
    assert Moments.pooled([moments[1], empty]) == (1, -7, 0)
    assert Moments.pooled([empty]) == empty
