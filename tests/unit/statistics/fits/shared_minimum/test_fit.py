"""With a shared minimum, a fit stops at the small cells of the total, or merges them so that its result shows none."""

import numpy as np
import pytest

from fedbus.data.person_counts import Persons
from fedbus.statistics.fits.formula import MISSING, Formula, Rows, Variable
from fedbus.statistics.fits.interface import FitFailedError
from fedbus.statistics.fits.linear import LinearFit
from fedbus.statistics.fits.shared_minimum.fit import SharedMinimumFit
from fedbus.statistics.fits.shared_minimum.merging_additive import LevelMerge, MergingAdditiveFit

MINIMUM = 10
WARD = Variable(name="ward", levels=("north", "south", "east", "other"))
FORMULA = Formula(inputs=(Variable(name="age", centre=50, spread=15), WARD), label=Variable(name="cost"))
NA = np.nan


def patients(wards=(30, 40, 30, 0, 0), ages=None, costs=None):
    """Return rows with this many of each ward, and then without one."""
    count = sum(wards)
    random = np.random.default_rng(0)
    ages = random.integers(30, 70, count) if ages is None else ages
    costs = random.normal(size=count) if costs is None else costs
    return Rows(FORMULA, np.array([ages, np.repeat([0, 1, 2, 3, NA], wards), costs], float))


def result_of(exact, rows, later=None, absent=(), **options):
    """Fit ``rows``. From the third round on, the site has the ``later`` ones, and others are ``absent``."""
    fit = SharedMinimumFit(exact, MINIMUM, **options)
    solved = fit.start(rows.formula)
    for number in range(1, 9):
        own = exact.contributor_of(later if later and number > 2 else rows)
        solved = fit.solve(fit.sums(own, solved.model), solved.model, absent if number > 2 else ())
        if solved.result:
            return solved.result
    raise AssertionError("the fit does not end")


def merged(rows, column, **options):
    """Return the lines on a column in the description of an additive fit, and the levels of its effects."""
    result = result_of(MergingAdditiveFit(MINIMUM), rows, **options)
    lines = [line for line in result.description.lines if line.column == column]
    return lines, [effect.level for effect in result.effects if effect.column == column]


@pytest.mark.parametrize(
    ("rows", "options", "cause"),
    [
        (patients((10, 10, 10, 0, 0)), {}, None),
        (patients((10, 10, 9, 0, 0)), {}, "ward"),
        (patients((10, 10, 0, 0, 0)), {}, "ward"),
        (patients((7, 6, 6, 0, 0)), {}, "the 20 "),
        (patients(costs=np.arange(100) < 9), {"guards_label": True}, "cost"),
        (patients(costs=np.arange(100) < 9), {}, None),
    ],
)
def test_a_linear_fit_stops_before_any_sum_if_the_total_has_a_small_cell(rows, options, cause):
    if cause is None:
        assert result_of(LinearFit(), rows, **options).description.rows == len(rows)
        return
    with pytest.raises(FitFailedError, match=f"before its first step.*{cause}"):
        result_of(LinearFit(), rows, **options)


@pytest.mark.parametrize("change", [{"later": patients()[1:]}, {"absent": ["lyon"]}])
def test_no_second_total_may_show_what_has_changed(change):
    with pytest.raises(FitFailedError, match="no second attempt"):
        result_of(LinearFit(), patients(), **change)


@pytest.mark.parametrize(
    ("wards", "shown"),
    [
        ((50, 40, 10, 0, 10), {"north": 50, "south": 40, "east": 10, MISSING: 10}),
        ((50, 40, 9, 0, 0), {"north": 50, "south": 49}),
        ((50, 40, 6, 4, 0), {"north": 50, "south": 40, "other": 10}),
        ((50, 40, 6, 0, 3), {"north": 50, "south": 49}),
        ((50, 40, 6, 0, 4), {"north": 50, "south": 40, "other": 10}),
        ((50, 40, 3, 20, 0), {"north": 50, "south": 40, "other": 23}),
    ],
)
def test_rare_levels_join_other_if_that_is_enough_and_otherwise_the_smallest_frequent_one(wards, shown):
    lines, levels = merged(patients(wards), "ward")
    assert {line.level: line.rows for line in lines} == shown
    assert len(levels) == len({*levels} & {*shown}) == len(shown) - 1


@pytest.mark.parametrize(
    ("in_east", "shown"), [(9, {"north": 100, "south": 100}), (10, {"north": 100, "south": 80, "east": 20})]
)
def test_a_level_with_many_rows_of_few_persons_is_rare(in_east, shown):
    rows = patients((100, 80, 20, 0, 0))
    persons = Persons(np.append(np.arange(180) // 2, 90 + np.arange(20) % in_east), most_rows=3)
    lines, _ = merged(Rows(FORMULA, rows.columns, persons), "ward", counts_persons=True)
    assert {line.level: line.rows for line in lines} == shown


@pytest.mark.parametrize("column", ["age", "ward"])
@pytest.mark.parametrize(("missing", "is_shown"), [(19, False), (20, True)])
def test_missing_values_need_as_many_rows_as_the_fewest_persons_have_on_average(column, missing, is_shown):
    ages = np.where(np.arange(200) < missing, NA, 30 + np.arange(200) % 40)
    rows = patients((100, 100 - missing, 0, 0, missing), ages)
    lines, _ = merged(
        Rows(FORMULA, rows.columns, Persons(np.arange(200) // 2, most_rows=2)), column, counts_persons=True
    )
    assert (MISSING in {line.level for line in lines}, sum(line.rows for line in lines)) == (is_shown, 200)


@pytest.mark.parametrize(
    ("missing", "shown"),
    [(9, {"": 100}), (10, {"": 90, MISSING: 10}), (90, {"": 10, MISSING: 90}), (91, {MISSING: 100})],
)
def test_neither_few_missing_nor_few_filled_numbers_are_counted(missing, shown):
    ages = np.where(np.arange(100) < missing, NA, 30 + np.arange(100) % 40)
    lines, _ = merged(patients(ages=ages), "age")
    assert {line.level: line.rows for line in lines} == shown
    if missing < 90:
        assert lines[0].mean == pytest.approx(np.nanmean(ages))
        assert lines[0].deviation == pytest.approx(np.nanstd(ages, ddof=1), rel=1e-3)


@pytest.mark.parametrize(("others", "mean", "knots"), [(9, 60, []), (10, 62, ["60", "80"])])
def test_a_few_unusual_numbers_show_neither_in_the_mean_nor_as_a_knot(others, mean, knots):
    (line,), levels = merged(patients(ages=np.where(np.arange(100) < others, 80, 60)), "age")
    assert (line.mean, levels) == (pytest.approx(mean), knots)
    assert bool(line.deviation) == bool(knots)


@pytest.mark.parametrize(
    ("counts", "may_move"),
    [
        ((50, 40, 20, 0), False),
        ((50, 0, 20, 0), True),
        ((50, 3, 20, 0), True),
        ((50, 40, 20, 3), True),
        ((50, 40, 3, 0), True),
    ],
)
def test_the_warning_of_merged_rows_is_the_same_for_a_rare_word_and_for_a_wrong_guess(counts, may_move):
    counts = np.array(counts, float)
    assert LevelMerge.of(counts, MINIMUM).may_move_rows(counts) == may_move
