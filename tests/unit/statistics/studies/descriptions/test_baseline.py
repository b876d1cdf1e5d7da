import statistics
from dataclasses import replace
from itertools import product

import numpy as np
import pandas as pd
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.extra.numpy import arrays

from fedbus.data.person_counts import UNKNOWN, Persons
from fedbus.statistics.studies.analysis import until_first_selected
from fedbus.statistics.studies.descriptions.baseline import BaselineAnalysis
from fedbus.statistics.studies.descriptions.baseline_cells import BaselineCells
from fedbus.statistics.studies.descriptions.moments import Moments
from fedbus.statistics.studies.plan import BaselineEntry, StudyPlan
from fedbus.statistics.studies.plan_checks import size_problem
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


def test_a_site_finds_each_small_count_of_a_group_on_both_sides_of_the_minimum():
    rows = patients()
    in_a = rows.index[rows.arm == 0]

    def subjects(count):
        changes = [
            rows.assign(arm=rows.arm.mask(rows.index < count, 2), sex=0),
            rows.assign(sex=(rows.arm == 1) | rows.index.isin(in_a[:count])),
            rows.assign(age=rows.age.mask(rows.index.isin(in_a[count:]))),
            rows.assign(age=rows.age.mask(rows.index.isin(in_a[count:]), 0)),
            rows[:count].assign(arm=0, sex=0),
        ]
        return [[*small_cells(changed)] for changed in changes]

    assert subjects(9) == [["arm", "age", "sex"], ["sex"], ["age"], ["age"], [""]]
    assert subjects(10) == [[]] * 5
    assert [*small_cells(rows[:10].assign(arm=0, sex=0, age=[1] + [0] * 9))] == ["age"]


@pytest.mark.parametrize(("far", "subjects"), [(0, []), (9, ["age"]), (10, [])])
def test_a_few_values_far_beyond_the_others_of_their_group_are_a_small_cell(far, subjects):
    rows = patients()
    rows.loc[rows.index[rows.arm == 1][:far], "age"] = 1e6
    part = BaselineAnalysis(ENTRY, StudyPlan.model_construct()).part_of(*frames_of([rows]))
    assert [cell.subject for cell in part.outliers(10)] == subjects


def test_each_mean_and_each_group_is_a_set_of_rows_with_what_it_sums():
    rows = pd.DataFrame({"arm": [0, 0, 1, 1, np.nan], "age": [50, np.nan, 60, 70, 80], "sex": 1})
    age, sex = ENTRY.variables
    entry = BaselineEntry(name="baseline", by=variable("arm", "a", "b"), variables=(age, sex, age))
    part = BaselineAnalysis(entry, StudyPlan.model_construct()).part_of(*frames_of([rows]))
    sets = [(np.flatnonzero(mask).tolist(), *part.summed_over(phrase)) for phrase, mask in part.subsets().items()]
    assert sets == [([0, 1, 2, 3], sex), ([0, 1], sex), ([2, 3], sex), *[([0], age), ([2, 3], age)] * 2]
    assert [np.flatnonzero(mask).tolist() for mask in part.cells_of(age).values()] == [[0], [2, 3]] * 2


@pytest.mark.parametrize(
    ("by", "considered"), [(None, [0, 1, 2, 3, 6, 7, 8]), (variable("arm", "a", "b"), [0, 1, 2, 3, 4, 6, 7, 8])]
)
def test_a_person_counts_with_the_first_selected_row_and_rows_without_an_id_all_count(by, considered):
    rows = pd.DataFrame({"seen": [0, 1, 0, 1, 1, 1, 1, 1, 0], "arm": [0, 0, 0, 0, 1, 0, 0, 0, 0]})
    persons = Persons(np.array([0, 1, 2, 0, 0, 1, UNKNOWN, UNKNOWN, 2]), most_rows=3)
    frame = replace(frames_of([rows])[0], persons=persons)
    assert np.flatnonzero(until_first_selected([variable("seen")], frame, by)).tolist() == considered


@pytest.mark.parametrize(
    ("chosen", "rows", "persons"), [("first", [3, 1, 1, 1], [3, 1, 1, 1]), ("all", [6, 1, 4, 1], [3, 1, 2, 1])]
)
def test_a_table_of_visits_sends_rows_but_judges_persons(chosen, rows, persons):
    entry = BaselineEntry(name="baseline", variables=(variable("ward", "a", "b", "c"),), rows=chosen)
    (frame,) = frames_of([pd.DataFrame({"ward": [0, 1, 1, 1, 1, 2]})])
    analysis = BaselineAnalysis(entry, StudyPlan.model_construct())
    part = analysis.part_of(replace(frame, persons=Persons(np.array([0, 0, 0, 1, 1, 2]), most_rows=3)))
    assert (part.sums(analysis.state_type(), print)[1:].tolist(), part.counts().tolist()) == (rows, persons)


def test_the_notes_name_no_small_count_and_only_what_the_table_hides():
    def notes(rows):
        return " ".join(table_of(rows)[1])

    rows = patients()
    few, enough = (notes(rows.assign(arm=rows.arm.mask(rows.index < count))) for count in (9, 10))
    assert ("9" in few, "fewer than 10 rows" in few, "out 10 rows" in enough) == (False, True, True)
    small_count, disguised = notes(rows.assign(sex=rows.index < 3)), notes(rows.assign(age=rows.index == 0))
    assert [("hides counts" in text, "mean" in text) for text in (small_count, disguised)] == [
        (True, False),
        (False, True),
    ]
    assert not notes(rows)


def moments_of(*numbers):
    return Moments(len(numbers), np.mean(numbers), np.var(numbers, ddof=1))


USUAL = moments_of(*range(40))


@pytest.mark.parametrize(
    ("groups", "unusual", "missing", "shown"),
    [
        ([moments_of(*range(10)), USUAL], [9, 39], [0, 0], "xxx"),
        ([moments_of(*range(10))], [9], [0], "xx"),
        ([moments_of(*range(9)), USUAL], [8, 39], [30, 0], ".x."),
        # Here a reader must think it possible that the group has only nine values.
        ([moments_of(*range(10)), USUAL], [9, 39], [1, 0], ".x."),
        # The overall mean gives that of the hidden groups together.
        ([moments_of(*range(5)), moments_of(*range(6)), USUAL], [4, 5, 39], [30, 30, 0], "..xx"),
        ([moments_of(*range(5)), moments_of(*range(4)), USUAL], [4, 3, 39], [30, 30, 0], "..x."),
        ([moments_of(*[0] * 30, 7), moments_of(*[0] * 30, 5), USUAL], [1, 1, 39], [0, 0, 0], "..x."),
        # No site has an unusual value, but the mean and the deviation count the ones.
        ([moments_of(*[0] * 30, *[1] * 9), USUAL], [0, 39], [0, 0], ".x."),
        ([moments_of(*[1] * 30, *[0] * 9), USUAL], [0, 39], [0, 0], ".x."),
        ([moments_of(*[1] * 30, *[0] * 10), USUAL], [0, 39], [0, 0], "xxx"),
    ],
)
def test_a_mean_is_shown_only_if_it_describes_no_few_rows_also_by_subtraction(groups, unusual, missing, shown):
    sizes = np.array([group.rows for group in groups]) + missing
    means, _ = BaselineCells(sizes, 10).of_number(groups, np.array(unusual))
    assert "".join("." if cell.mean is None else "x" for cell in means) == shown


def test_a_small_count_has_no_percentage_even_if_that_rounds_to_nothing():
    rare, _, _ = BaselineCells(np.array([50_000]), 10).of_factor(np.array([[3], [49_997], [0]]))
    assert [(cell.rows, cell.percent) for cell in rare] == [(None, None)] * 2


@pytest.mark.parametrize(
    ("small", "total"), [((4, 5), None), ((4, 6), 50), ((9, 8), 57), ((9, 9), None), ((1,) * 10, None)]
)
def test_small_groups_have_a_total_only_if_they_are_enough_and_their_sizes_do_not_follow(small, total):
    assert BaselineCells(np.array([40, *small]), 10).of_sizes()[-1].rows == total


def test_the_overall_mean_includes_the_small_groups():
    groups = [USUAL, moments_of(*range(100, 107)), moments_of(*range(200, 206))]
    means, _ = BaselineCells(np.array([40, 7, 6]), 10).of_number(groups, unusual=np.array([39, 6, 5]))
    assert [cell.mean for cell in means] == [19.5, None, None, pytest.approx((40 * 19.5 + 7 * 103 + 6 * 202.5) / 53)]
