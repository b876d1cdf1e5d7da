"""The rules that count the persons behind a sum, on both sides of the minimum."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.learning.small_cells import Spread, are_classes_shown, has_few_unusual, is_nearly_constant
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.likelihoods.row_support import EXTREME_PREDICTOR, Support, fewest_rows
from fedbus.statistics.fits.shared_minimum.total_counts import TotalCounts, counts_length
from fedbus.statistics.studies import subsets
from fedbus.statistics.studies.standing_out import Apart, all_and_unusual, differing, minority, standing_out
from fedbus.statistics.studies.subsets import ClosePair, SiteSubsets, Subset

MINIMUM = 4
WARD = Variable(name="ward", levels=("north", "south", "other"))
DOSE = Variable(name="dose", centre=5)
ILL = Variable(name="ill", levels=("no", "yes"))


def persons_of(letters: str) -> Persons:
    """Return the persons of rows that have a letter each."""
    return Persons(np.array([*map(ord, letters)]), most_rows=max(map(letters.count, letters)))


def mask_of(marks: str) -> np.ndarray:
    return np.array([mark == "x" for mark in marks])


@pytest.mark.parametrize(
    ("usual", "unusual", "is_few"), [(9, 0, False), (9, 3, True), (9, 4, False), (3, 3, True), (2, 3, False)]
)
def test_a_number_is_nearly_constant_if_at_most_half_of_its_rows_differ(usual: int, unusual: int, is_few: bool) -> None:
    numbers = np.array([7.0] * usual + [*range(unusual)])
    assert has_few_unusual(numbers, MINIMUM) == is_nearly_constant(len(numbers), unusual, MINIMUM) == is_few


def test_hidden_classes_together_have_the_minimum_of_persons() -> None:
    labels = np.repeat([0, 1, 2, 3], [2, 2, 5, 4])
    assert are_classes_shown(labels, 5, MINIMUM).tolist() == [False, False, True, True, True]
    same_in_both = persons_of("ababcdefghijk")
    assert are_classes_shown(labels, 5, MINIMUM, same_in_both).tolist() == [False, False, True, False, True]


@pytest.mark.parametrize("letters", [None, "abacb"])
def test_the_support_of_a_step_is_that_of_its_weakest_output_over_all_blocks(letters: str | None) -> None:
    weights = np.array([[1, 2, 2, 3, 1], [8, 1, 4, 1, 2.0]])
    predictors = np.array([[EXTREME_PREDICTOR + 0.1, -EXTREME_PREDICTOR, 0, 0, 0], [0, 0, -31, np.nan, 0]])
    persons = persons_of(letters) if letters else EACH_ROW
    support = Support()
    for block in (slice(2), slice(2, None)):
        support.add(weights[:, block], predictors[:, block], persons[block])
    by_person = np.array([12, 3, 1]) if letters else weights[1]
    assert support.effective_rows == pytest.approx(16**2 / (by_person @ by_person))
    assert support.extreme_rows == (2 if letters else 3)


def test_a_fit_needs_twice_the_minimum_and_three_rows_for_each_parameter() -> None:
    assert [fewest_rows(parameters, 5) for parameters in (3, 4)] == [10, 12]


def test_a_total_counts_each_person_once_for_each_level_and_on_one_side_of_a_number() -> None:
    formula = Formula(inputs=(WARD, DOSE), label=ILL)
    columns = np.array([[0, 0, 1, 1, 1, np.nan, 2, 1], [9, 1, 5, 1, 5, np.nan, 2, 5], [0, 1, 1, 1, 1, 1, 0, 1]])
    packed = TotalCounts.of(Rows(formula, columns, persons_of("aabbcdef")), unlisted=7).packed()
    counts = TotalCounts.unpacked(packed, formula)
    assert (len(packed), counts.rows, counts.unlisted) == (counts_length(formula), 6, 7)
    dose = Spread(below=2, at_centre=2, above=1, unusual=3)
    assert [each.tolist() for each in counts.of_variables] == [[1, 3, 1], [*dose], [2, 5]]


@pytest.mark.parametrize(
    ("variable", "counts", "is_small"),
    [
        (WARD, (4, 4, 4), False),
        (WARD, (4, 4, 0), False),
        (WARD, (4, 4, 3), True),
        (WARD, (4, 3, 4), True),
        # An empty category is refused like a rare one, or it would tell that a guess is wrong.
        (WARD, (0, 4, 4), True),
        (DOSE, Spread(1, 20, 3, unusual=0), False),
        (DOSE, Spread(20, 1, 2, unusual=3), True),
        (DOSE, Spread(0, 0, 20, unusual=4), False),
        (DOSE, Spread(0, 20, 0, unusual=0), True),
    ],
)
def test_each_input_of_a_total_needs_the_minimum(variable: Variable, counts: tuple, is_small: bool) -> None:
    total = TotalCounts(Formula(inputs=(variable,), label=ILL), 24, 0, (np.array(counts), np.array([4, 20])))
    assert [variable.name in clause for clause in total.small_inputs(MINIMUM)] == [True] * is_small
    assert [*total.small_outcomes(MINIMUM), *total.nearly_constant_label(MINIMUM)] == []


def test_the_outcomes_of_a_total_need_the_minimum_and_a_right_guess_changes_no_clause() -> None:
    def clauses(formula: Formula, *counts: tuple, unlisted: int = 0) -> list[str]:
        total = TotalCounts(formula, 24, unlisted, tuple(map(np.array, counts)))
        return [*total.small_outcomes(MINIMUM), *total.nearly_constant_label(MINIMUM)]

    classes = Formula(inputs=(), label=ILL)
    assert len(clauses(classes, (20, 4), unlisted=1)) == 1
    assert clauses(classes, (21, 3)) == clauses(classes, (21, 0), unlisted=3) != []
    survival = Formula(inputs=(), label=DOSE, event=Variable(name="died", is_yes_no=True))
    assert clauses(survival, Spread(0, 20, 4, 4), Spread(0, 20, 4, 4)) == []
    events, times = clauses(survival, Spread(0, 21, 3, 3), Spread(0, 21, 3, 4))
    assert ("died" in events, "dose" in times) == (True, True)


@pytest.mark.parametrize(
    ("marks", "letters", "apart", "counts"),
    [
        ("xx......", "abcdefgh", 2, (8, 2)),
        ("xxxx....", "abcdefgh", 4, (8, 4)),
        ("xxxxx...", "abcdefgh", 8, (8, 5)),
        ("xxx.....", "aabcdefg", 2, (7, 2)),
        # One person has all the usual rows.
        ("xxx.....", "abcddddd", 1, (4, 1)),
        # Most persons have an unusual row, although most rows are usual.
        ("xxx.....", "abcabcab", 3, (6, 3)),
    ],
)
def test_the_rows_decide_what_is_usual_and_the_persons_are_counted(marks, letters, apart, counts) -> None:
    persons = persons_of(letters)
    assert minority(mask_of(marks), persons) == apart
    assert all_and_unusual(mask_of(marks), persons.count) == counts


@pytest.mark.parametrize("rows", [60, 4_100])
@np.errstate(all="ignore")
def test_two_numbers_differ_in_the_persons_whom_no_factor_and_shift_explain(rows: int) -> None:
    others, noise = np.random.default_rng(0).normal(50, 10, (2, rows))
    three = np.isin(np.arange(rows), [3, 12, 21])
    assert differing(others * 2.2 - 32, others, EACH_ROW) == Apart(0)
    assert differing(others * 2.2 - 32 + three, others, EACH_ROW) == Apart(3)
    assert differing(others + three + noise / 1e5, others, EACH_ROW) == Apart(3, dominate=True)
    assert differing(noise, others, EACH_ROW) == differing(noise, np.ones(rows), EACH_ROW) == Apart(rows)
    assert differing(np.ones(rows), others, EACH_ROW) == Apart(0)
    assert [standing_out(others + far * three, EACH_ROW) for far in (0, 1e6)] == [rows, 3]


@pytest.mark.parametrize(("far", "dominate"), [(5, True), (6, False)])
def test_rows_dominate_a_difference_only_beside_ten_times_as_many_others(far: int, dominate: bool) -> None:
    others, noise = np.random.default_rng(0).normal(50, 10, (2, 60))
    is_far = np.arange(60) < far
    assert differing(others + is_far + noise / 1e5, others, EACH_ROW) == (Apart(far, True) if dominate else Apart(60))
    # Rows that dominate the numbers themselves tell nothing new in their difference.
    skewed = others + 1e4 * is_far
    assert not differing(skewed + is_far + noise / 1e5, skewed, EACH_ROW).dominate


@pytest.mark.parametrize(
    ("marks", "column", "letters", "persons"),
    [
        # The first set is "xxxx?.......". A question mark is an undecided row that the set does not have.
        ("xxxx........", "y", None, 0),
        ("xxx.........", "y", None, 1),
        ("xxx..xx.....", "y", None, 3),
        ("xx...xx.....", "y", None, 4),
        ("xxxx.xxx....", "y", None, 3),
        ("xxxx.xxxx...", "y", None, 4),
        ("xxx.........", "z", None, 4),
        ("xxxxx.......", "y", None, 0),
        ("xxx?........", "y", None, 0),
        ("xxxxxx......", "y", None, 2),
        ("xxxx.xxxxxx.", "y", "abcdeffgghhi", 3),
        ("xxxx.xxxxxxx", "y", "abcdeffgghhi", 4),
        (".....xxxxxxx", "y", "aaaabccccccc", 2),
    ],
)
def test_sets_with_a_common_column_are_close_if_they_differ_in_a_few_persons(marks, column, letters, persons) -> None:
    def rows_of(marks: str) -> subsets.Rows:
        return subsets.Rows(mask_of(marks), np.array([mark == "?" for mark in marks]))

    first, second = Subset(0, "", frozenset("xy")), Subset(1, "", frozenset(column))
    masks = {first: rows_of("xxxx?......."), second: rows_of(marks)}
    sets = SiteSubsets(masks, MINIMUM, persons_of(letters) if letters else EACH_ROW)
    assert [sets.differences(position).tolist() for position in (0, 1)] == [[0, persons], [persons, 0]]
    assert sets.close_pair(1, [0]) == (ClosePair(second, first, persons) if 0 < persons < MINIMUM else None)
    assert sets.close_pair(1, []) is None
