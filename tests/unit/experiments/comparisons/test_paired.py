"""Comparisons of two methods: the interval covers the true difference, and the sentence explains it."""

from __future__ import annotations

import math

import numpy as np
import pytest
from scipy import stats

from fedbus.agents.core.schemas.measures import ACCURACY, R2
from fedbus.experiments.comparisons.paired import PairedDifference, detectable, paired_difference, pairs_to_detect
from fedbus.experiments.comparisons.paired_text import column_texts, interval_text, verdict_text
from fedbus.experiments.scores.measures import FINAL, LOSS, PLAIN, POINTS


@pytest.mark.parametrize("seeds", [3, 4, 10, 1_000, 1_500_000])
def test_the_detectable_difference_has_a_power_of_80_percent(seeds: int):
    shift = detectable(0.02, seeds) / 0.02 * math.sqrt(seeds)
    assert stats.nct.sf(stats.t.ppf(0.975, seeds - 1), seeds - 1, shift) == pytest.approx(0.8, abs=1e-5)


@pytest.mark.parametrize("seeds", [3, 5, 10])
def test_the_interval_covers_the_true_difference_in_95_percent_of_comparisons(seeds: int):
    draw = np.random.Generator(np.random.PCG64(7))
    truth, count = 0.012, 1_000
    # The seed's own effect is ten times as large as the difference, and pairing removes it.
    shared = draw.normal(0.7, 0.1, (count, seeds))
    first, second = (shared + draw.normal(mean, 0.02, (count, seeds)) for mean in (0, truth))
    found = [paired_difference(a, b) for a, b in zip(first.tolist(), second.tolist(), strict=True)]
    covered = np.mean([each.low <= truth <= each.high for each in found if each.low is not None and each.high])
    # Three standard errors of a share of 95 % in 1,000 comparisons are 2 points.
    assert covered == pytest.approx(0.95, abs=0.02)


def test_the_interval_is_that_of_a_paired_t_test():
    first, second = [0.70, 0.72, 0.69, 0.75], [0.72, 0.73, 0.72, 0.76]
    difference = paired_difference(first, second)
    interval = stats.ttest_rel(second, first).confidence_interval(0.95)
    assert (difference.low, difference.high) == pytest.approx((interval.low, interval.high))


@pytest.mark.parametrize("deviation", [0.01, 0.02, 0.05])
def test_the_named_number_of_seeds_detects_the_difference_with_a_power_of_80_percent(deviation: float):
    seeds = pairs_to_detect(0.01, deviation)
    assert seeds is not None
    assert detectable(deviation, seeds) <= 0.01 < detectable(deviation, seeds - 1)
    critical = stats.t.ppf(0.975, seeds - 1)
    power = 1 - stats.nct.cdf(critical, seeds - 1, 0.01 / deviation * math.sqrt(seeds))
    assert power == pytest.approx(0.8, abs=0.01)


def test_a_clear_difference_is_stated_with_its_interval():
    difference = paired_difference([0.70, 0.71, 0.72], [0.712, 0.723, 0.731])
    assert verdict_text(difference, FINAL, ACCURACY) == "B is better by 1.2 points (1.0 to 1.4)"
    assert interval_text(difference, POINTS) == "+1.2 points (95% interval +1.0 to +1.4)"
    swapped = paired_difference([0.712, 0.723, 0.731], [0.70, 0.71, 0.72])
    assert verdict_text(swapped, FINAL, ACCURACY) == "A is better by 1.2 points (1.0 to 1.4)"


def test_rounding_errors_are_no_difference():
    difference = paired_difference([0.1, 0.3, 0.5], [0.3, 0.1, 0.5 + 1e-16])
    assert interval_text(difference, POINTS).startswith("0.0 points (95%")
    two = paired_difference([0.1, 0.3], [0.3, 0.1])
    assert verdict_text(two, FINAL, ACCURACY).startswith("the mean difference is 0, but no interval")


def test_a_column_has_one_precision():
    assert column_texts([0.0123, -0.00004, 0.0], PLAIN) == ["+0.012", "-0.000", "0.000"]
    assert column_texts([0.00004, -0.0000123], PLAIN) == ["+0.00004", "-0.00001"]
    assert column_texts([0.012, -0.1], POINTS) == ["+1.2", "-10.0"]
    assert column_texts([0.0, 0.0], POINTS) == ["0.0", "0.0"]


def test_a_lower_loss_is_better():
    difference = paired_difference([0.50, 0.51, 0.52], [0.40, 0.41, 0.43])
    assert verdict_text(difference, LOSS, ACCURACY).startswith("B is better by 0.097 (")


def test_without_a_difference_the_sentence_says_how_many_seeds_would_show_one():
    difference = paired_difference([0.70, 0.71, 0.72, 0.70], [0.71, 0.70, 0.73, 0.69])
    seeds = pairs_to_detect(0.005, difference.deviation)
    assert (
        verdict_text(difference, FINAL, ACCURACY) == f"no difference shown; about {seeds} seeds would detect 0.5 points"
    )
    assert verdict_text(difference, FINAL, R2).endswith("would detect 0.010")
    assert verdict_text(
        difference, FINAL, ACCURACY, detect=0.5
    ) == "no difference shown; 4 seeds detect differences from " + (
        f"{100 * detectable(difference.deviation, 4):.1f} points"
    )


def test_fewer_than_three_seeds_give_no_interval():
    difference = paired_difference([0.7, 0.7], [0.8, 0.7])
    assert difference.low is None
    assert "no interval is possible with fewer than 3 seeds" in verdict_text(difference, FINAL, ACCURACY)


def test_equal_results_differ_by_exactly_zero():
    same = [0.7, 0.8, 0.9]
    assert "exactly 0" in verdict_text(paired_difference(same, same), FINAL, ACCURACY)


def test_a_difference_below_a_tenth_of_a_point_is_not_shown_as_zero():
    difference = paired_difference([0.7, 0.7, 0.7], [0.70004, 0.70004, 0.70005])
    assert verdict_text(difference, FINAL, ACCURACY).startswith("B is better by 0.004 points")


@pytest.mark.parametrize("rounding", [0, 1e-8])
def test_seeds_that_change_nothing_give_no_interval_and_no_winner(rounding: float):
    difference = paired_difference([0.9] * 3, [0.91, 0.91, 0.91 + rounding])
    assert interval_text(difference, POINTS) == "+1.0 points"
    assert verdict_text(difference, FINAL, ACCURACY).startswith("B - A is +1.0 points with all 3 seeds")


def test_one_seed_gives_a_difference_and_the_unit_does_not_decide_whether_seeds_differ():
    assert paired_difference([0.5], [0.75]) == PairedDifference(pairs=1, mean=0.25, deviation=0)
    assert paired_difference([1e-8] * 3, [2e-8, 2.1e-8, 2.2e-8]).is_shown
    assert not paired_difference([1e3] * 3, [1001, 1001, 1001.00001]).is_shown


def test_the_number_of_seeds_to_suggest_has_both_limits():
    assert [pairs_to_detect(difference, deviation=1) for difference in (100, 1e-4)] == [3, None]


def test_an_interval_keeps_its_signs_and_a_column_the_digits_of_its_largest_value():
    difference = paired_difference([0.5] * 3, [0.478, 0.488, 0.498])
    assert interval_text(difference, POINTS) == "-1.2 points (95% interval -3.7 to +1.3)"
    assert column_texts([0.004, 0.00001], PLAIN) == ["+0.004", "+0.000"]
    assert "all" not in verdict_text(paired_difference([0.5], [0.75]), FINAL, ACCURACY).split()
