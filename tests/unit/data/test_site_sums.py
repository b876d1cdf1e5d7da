"""What the coordinator concludes from the sites' summaries of one column, on both sides of each limit."""

from __future__ import annotations

from collections import Counter

import numpy as np
import pytest

from fedbus.data.sites.codings import other_codings, report_reversed
from fedbus.data.sites.column_types import guessed_type, with_common_type
from fedbus.data.sites.magnitudes import DIGITS, POINTS, clear_counts, magnitudes_of
from fedbus.data.sites.noisy_merging import with_estimates
from fedbus.data.sites.region_columns import names_regions
from fedbus.data.sites.summary import Sums
from fedbus.data.sites.sums import SiteColumn, difference, moments, sites_by_value
from fedbus.data.sites.units import in_other_units, report_constants, without_other_units


def sums_of(values: list[float]) -> Sums:
    return Sums(summed=len(values), sum=sum(values), sum_of_squares=sum(value**2 for value in values))


def words(counts: dict[str, int], kind: str = "words", **fields: object) -> SiteColumn:
    return SiteColumn(**{"name": "x", "type": kind, "count": sum(counts.values()), "frequent": counts} | fields)


def codes(counts: dict[float, int], hidden: tuple[float, ...] = ()) -> SiteColumn:
    """Return a column of numbers whose summary names all values but the ``hidden`` ones."""
    values = [*Counter(counts).elements()]
    shown = {f"{value:g}": count for value, count in counts.items() if value not in hidden}
    return words(shown, "number", count=len(values), sums=(sums_of(values),))


def measured(mean: float, deviation: float, count: int = 100, **fields: object) -> SiteColumn:
    sums = sums_of([mean - deviation, mean + deviation] * (count // 2))
    return SiteColumn(**{"name": "x", "type": "number", "count": count, "sums": (sums,)} | fields)


def noisy(values: list[float], noise: float) -> SiteColumn:
    return SiteColumn(name="x", type="number", noise=noise, magnitudes=magnitudes_of(np.array(values, float)).tolist())


def at_sites(*columns: SiteColumn) -> dict[str, SiteColumn]:
    return dict(zip(("bern", "lyon", "oslo", "rome"), columns, strict=False))


def test_moments_are_those_of_all_numbers_and_rounding_is_no_variance() -> None:
    assert moments([sums_of([1, 2, 9]), sums_of([-4.5])]) == pytest.approx((1.875, np.std([1, 2, 9, -4.5])))
    assert moments([sums_of([1234.1] * 7), sums_of([1234.1] * 3)])[1] == 0
    assert moments([]) == (0, 0)


@pytest.mark.parametrize(("hidden", "has_others"), [(2, False), (3, False), (5, False), (6, True), (1, True)])
def test_sums_can_prove_a_hidden_number_outside_of_the_named_ones(hidden: int, has_others: bool) -> None:
    column = codes(Counter({2: 20, 3: 40, 5: 10}) + Counter({hidden: 1}), hidden=(1, 6))
    assert column.has_others_than([2, 3, 5]) == has_others
    assert codes(Counter({2: 20, 5: 10}) + Counter({hidden: 1})).has_others_than([2, 5]) == (hidden not in (2, 5))


def test_values_are_ranked_by_all_their_spellings_and_get_the_most_frequent_one() -> None:
    columns = at_sites(words({"Male": 30, "other": 50}), words({"male": 20}), words({"male": 15, "none": 60}))
    ranked = [("male", {"bern", "lyon", "oslo"}), ("none", {"oslo"}), ("other", {"bern"})]
    assert [*sites_by_value(columns, str.lower).items()] == ranked


@pytest.mark.parametrize(
    ("first", "second", "differing"),
    [
        (measured(70, 9, unit="kg"), measured(70, 9), ""),
        (measured(70, 9, unit="kg"), measured(70, 9, unit="lb"), "kg at bern; lb at lyon"),
        (measured(70, 9), measured(70, 9, sums=(sums_of([1]),) * 3), "number at bern; 3 numbers at lyon"),
        (words({"Yes": 20}, "yes-no"), codes({0: 20, 1: 20}), ""),
        (words({"Yes": 20}, "yes-no"), codes({1: 20, 2: 20}), "yes-no at bern; number at lyon"),
        (words({"no": 20}), codes({0: 20}), "words at bern; number at lyon"),
    ],
)
def test_types_and_units_differ_only_if_both_sites_show_that(first, second, differing) -> None:
    assert difference(at_sites(first, second)).partition("(")[2].removesuffix(")") == differing


@pytest.mark.parametrize(
    ("first", "second", "types"),
    [
        (words({"<5": 30, "7": 20}), measured(7, 1), {"number"}),
        (words({"<5": 30, "high": 20}), measured(7, 1), {"number", "words"}),
        (words({"4a": 30, "3": 20}), measured(7, 1), {"number", "words"}),
        (words({"4a": 30, "3": 20}), codes({2: 20, 3: 20}), {"words"}),
        (words({"low": 30, "high": 20}), codes({2: 20, 3: 20}), {"number", "words"}),
        (words({"No": 30, "1": 20}), codes({2: 20, 3: 20}), {"number", "words"}),
        (words({"No": 30, "unknown": 20}), words({"no": 20}, "yes-no"), {"words"}),
        (words({"No": 30}), words({"no": 20}, "yes-no"), {"words", "yes-no"}),
        (words({"low": 30, "high": 20}), words({"no": 20}, "yes-no"), {"words", "yes-no"}),
    ],
)
def test_sites_get_one_type_only_if_all_that_they_show_fits_it(first, second, types) -> None:
    assert {column.type for column in with_common_type(at_sites(first, second)).values()} == types


def test_a_new_type_moves_cells_between_valid_and_invalid_ones() -> None:
    bounded = with_common_type(at_sites(words({"<5": 30, "7": 20}, count=54), measured(7, 1)))["bern"]
    assert (bounded.count, bounded.invalid, bounded.shows_values) == (20, 34, False)
    staged = codes({2: 20, 3: 25}).model_copy(update={"invalid": 9})
    staged = with_common_type(at_sites(staged, words({"4a": 30, "3": 20})))["bern"]
    assert (staged.count, staged.invalid, staged.hidden, staged.sums) == (54, 0, 9, ())


def test_tiny_sites_vote_on_the_type_with_their_cells() -> None:
    def guessed(*votes: tuple[str, int]) -> str:
        return guessed_type(at_sites(*(words({}, kind, count=count) for kind, count in votes)))

    assert guessed(("words", 4), ("words", 3), ("number", 6)) == "words"
    assert guessed(("yes-no", 2), ("words", 3), ("number", 4)) == "yes-no"
    assert guessed(("number", 0)) == ""


@pytest.mark.parametrize(
    ("others", "are_other_codes"),
    [
        ([codes({1: 90, 2: 10})], True),
        # The rare exposure of the codes 1 and 2 is hidden, and the sums show it.
        ([codes({1: 17, 2: 3}, hidden=(2,))], True),
        ([codes({1: 7, 2: 3}, hidden=(1, 2))], True),
        ([codes({1: 6, 2: 3}, hidden=(1, 2))], False),
        ([codes({1: 15, 2: 3, 3: 2}, hidden=(2, 3))], False),
        ([codes({0: 90, 9: 10})], True),
        ([codes({0: 91, 9: 9})], False),
        ([codes({0: 50, 10: 50})], False),
        ([codes({0: 50, 1.5: 50})], False),
        ([codes({1: 50, 2: 30, 3: 20})], False),
        ([codes({1: 90, 2: 10}), codes({0: 30, 1: 30, 2: 30})], False),
        ([codes({1: 90, 2: 10}), measured(1, 0.3)], False),
    ],
)
def test_other_codes_than_0_and_1(others: list[SiteColumn], are_other_codes: bool) -> None:
    assert bool(other_codings(at_sites(codes({0: 60, 1: 40}), *others))) == are_other_codes


@pytest.mark.parametrize(
    ("others", "is_reported"),
    [
        ([{0: 25, 1: 75}], True),
        ([{0: 26, 1: 74}], False),
        ([{0: 3, 1: 27}], True),
        ([{0: 3, 1: 26}], False),
        ([{1: 100}], False),
        ([{0: 20, 1: 79, 2: 1}], False),
        ([{0: 10, 1: 90}, {0: 74, 1: 26}], False),
        ([{0: 10, 1: 90}, {0: 90, 1: 10}], True),
        ([{0: 10, 1: 90}, {0: 90, 1: 10}, {0: 10, 1: 90}], False),
    ],
)
def test_a_single_site_with_the_opposite_majority_may_have_reversed_codes(others, is_reported) -> None:
    conflicts = []
    report_reversed("smoker", at_sites(*map(codes, [{0: 75, 1: 25}, *others])), conflicts.append)
    assert len(conflicts) == is_reported


@pytest.mark.parametrize(
    ("other", "is_reported", "stops_fit", "spoils_scaling"),
    [
        (measured(220, 22), True, True, True),
        (measured(45, 4.5), True, True, True),
        (measured(220, 22, count=20), True, True, True),
        (measured(161, 16.1), True, True, False),
        (measured(161, 16.1, count=20), False, False, False),
        (measured(149, 14.9), False, False, False),
        (measured(161, 10), False, False, False),
        (measured(220, 35), True, False, True),
        (measured(220, 10), True, False, False),
        (measured(220, 10, count=20), False, False, False),
        (measured(1000, 170), True, True, True),
        (measured(1000, 210), True, False, False),
        (measured(-220, 22), False, False, False),
    ],
)
def test_another_unit_changes_mean_and_deviation_alike(other, is_reported, stops_fit, spoils_scaling) -> None:
    columns = at_sites(other, measured(100, 10, count=200))
    conflicts = []
    kept = without_other_units("weight", columns, conflicts.append)
    assert (len(conflicts), in_other_units(columns)) == (is_reported, ["bern"] * stops_fit)
    assert columns.keys() - kept.keys() == ({"bern"} if spoils_scaling else set())


def test_the_usual_unit_is_that_of_most_sites_however_small() -> None:
    columns = at_sites(measured(100, 10), measured(220, 22, count=5000), measured(101, 10))
    assert (in_other_units(columns), [*without_other_units("weight", columns, [].append)]) == (
        ["lyon"],
        ["bern", "oslo"],
    )


@pytest.mark.parametrize(
    ("value", "summed", "reported"), [(0, 80, [0]), (0, 78, []), (192, 100, [192]), (193, 100, []), (208, 100, [208])]
)
def test_one_value_in_nearly_all_rows_is_reported_if_other_sites_seldom_have_it(value, summed, reported) -> None:
    constant = measured(value, 0, count=summed).model_copy(update={"count": 100})
    assert report_constants("chol", at_sites(constant, measured(200, 10)), [].append) == reported
    assert report_constants("chol", at_sites(constant, measured(200, 0)), [].append) == []


@pytest.mark.parametrize(
    ("name", "values", "are_regions"),
    [
        ("Hospital Code", ["ab", "ab"], True),
        ("hospital days", ["ab", "cd"], False),
        ("x", ["a", "b"], True),
        ("x", ["a", ""], False),
        ("x", ["ab", "cde", "fg"], True),
        ("x", ["ab", "cde"], False),
        ("x", ["ab", "cd", "ef"], False),
        ("x", ["ab", "cde", "fa"], False),
    ],
)
def test_regions_have_their_name_or_belong_to_one_site_each(name: str, values: list[str], are_regions: bool) -> None:
    assert names_regions(name, at_sites(*(words(dict.fromkeys(own, 20)) for own in values))) == are_regions


def test_each_number_adds_one_to_a_histogram_that_keeps_their_mean() -> None:
    values = np.array([0, 3, 3, 9, 10, 2.5, -1, -70.25, 1e-7, 5e9])
    counts = magnitudes_of(np.append(values, np.nan))
    assert (counts.sum(), counts @ POINTS) == pytest.approx((len(values), values.sum()), abs=1e-4)
    assert counts[:DIGITS].tolist() == [1, 0, 0, 2, 0, 0, 0, 0, 0, 1]
    assert magnitudes_of(np.array([1e30, -np.inf])).sum() == 2


@pytest.mark.parametrize(
    ("counts", "kept"),
    [
        ({20: 100, 30: 45, 40: 44}, {20, 30}),
        ({20: 33, 30: 32}, {20}),
        ({20: 32}, set()),
        ({19: 25, 20: 100, 21: 26, 22: 26, 24: 26}, {20, 21, 22}),
        ({8: 26, 9: 100, 10: 26}, {8, 9}),
        ({0: 553, 1: 341, 2: 44}, {0, 1}),
        ({0: 553, 1: 341, 2: 45}, {0, 1, 2}),
        ({0: 553, 1: 341, 2: 26, 3: 26}, {0, 1, 2, 3}),
    ],
)
def test_a_count_must_stand_out_from_the_noise_or_adjoin_one_that_does(counts: dict[int, int], kept: set[int]) -> None:
    histogram = np.zeros(len(POINTS))
    histogram[[*counts]] = [*counts.values()]
    assert clear_counts(histogram, 10).tolist() == [counts[at] if at in kept else 0 for at in range(len(POINTS))]


def test_noisy_sites_share_one_estimate_from_their_added_counts() -> None:
    # Together, the noise is 5, so a count needs 22.5.
    columns = at_sites(noisy([2] * 40 + [5] * 10 + [8] * 11, 3), noisy([2] * 20 + [5] * 13 + [8] * 11, 4))
    for column in with_estimates(columns).values():
        assert (column.count, column.frequent) == (83, {"2": 60, "5": 23})
        assert moments(column.sums) == pytest.approx(moments([sums_of([2] * 60 + [5] * 23)]))
    exact = measured(3, 1)
    beside_exact = with_estimates(columns | {"oslo": exact})
    assert (beside_exact["bern"].sums, beside_exact["oslo"]) == ((), exact)


@pytest.mark.parametrize(
    ("value", "frequent", "deviation"), [(0, {"0": 50, "1": 0}, 0.25), (8, {"8": 50}, 2), (64, None, 16)]
)
def test_a_single_noisy_value_has_a_spread_and_may_have_an_opposite(value, frequent, deviation) -> None:
    column = with_estimates(at_sites(noisy([value] * 50, 1)))["bern"]
    assert (column.frequent, moments(column.sums)) == (frequent, (value, deviation))


def test_noisy_words_are_yes_and_no_only_if_no_site_has_others() -> None:
    def pooled(*counts: dict[str, int]) -> tuple:
        column = with_estimates(at_sites(*(words(own, "yes-no", noise=1) for own in counts)))["bern"]
        return column.type, column.frequent, moments(column.sums)[0]

    assert pooled({"no": 30}, {"no": 40}) == ("yes-no", {"no": 70, "yes": 0}, 0.5)
    assert pooled({"no": 30}, {"maybe": 40}) == ("words", {"no": 30, "maybe": 40}, 0)
