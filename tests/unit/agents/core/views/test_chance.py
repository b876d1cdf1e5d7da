"""A difference within chance is no clear change, in either direction."""

from __future__ import annotations

from itertools import product
from math import comb, hypot

import pytest
from scipy.stats import binomtest

from fedbus.agents.core.schemas.measures import ACCURACY, AGREEMENT, LOSS, R2, Measure, named_measure
from fedbus.agents.core.views.chance import chance_margin, change_text, least_span, verdict_on, whole_points_text
from fedbus.cli.shared.terminal_text import LEVELS, sparkline


@pytest.mark.parametrize(
    ("measure", "before", "after", "examples", "text"),
    [
        (ACCURACY, 54 / 60, 53 / 60, 60, "no clear change"),
        (AGREEMENT, 0.95, 0.955, 2_000, "no clear change"),
        (ACCURACY, 0.6984, 0.8166, 2_000, "+11.9 points"),
        (ACCURACY, 2 / 6, 5 / 6, 6, "no clear change"),
        (ACCURACY, 1, 0, 4, "no clear change"),
        (ACCURACY, 1, 0, 5, "-100.0 points"),
        (R2, 0.5, 0.52, 100, "no clear change"),
        (LOSS, 1, 0.5, 100, "-0.500"),
        (named_measure("rmse"), 1, 1.001, 100, "+0.001"),
    ],
)
def test_only_a_change_beyond_chance_has_a_figure(
    measure: Measure, before: float, after: float, examples: int, text: str
) -> None:
    assert change_text(measure, before, after, examples) == text


@pytest.mark.parametrize(("examples", "share"), list(product((5, 20, 60), (0.5, 0.8, 0.95))))
def test_equally_good_models_rarely_show_a_gain_even_with_independent_mistakes(examples: int, share: float) -> None:
    chances = {
        right / examples: comb(examples, right) * share**right * (1 - share) ** (examples - right)
        for right in range(examples + 1)
    }
    gains = [pair for pair in product(chances, repeat=2) if verdict_on(ACCURACY, *pair, examples) == "gain"]
    # Whole numbers of examples keep the rate from being exactly 5 %.
    assert sum(chances[before] * chances[after] for before, after in gains) < 0.07


def test_one_example_does_not_fill_a_chart_of_the_terminal() -> None:
    values = [54 / 60, 53 / 60]
    assert sparkline(values, 10, plain=False, span=least_span(ACCURACY, values[-1], 60)) == 2 * LEVELS[0]


@pytest.mark.parametrize(("low", "high", "examples"), [(0.55, 0.8, 40), (0.9, 0.97, 300)])
def test_the_margins_follow_newcombe_for_shares_and_the_relative_error_for_losses(
    low: float, high: float, examples: int
) -> None:
    above_low, below_high = (
        binomtest(round(share * examples), examples).proportion_ci(0.9, method="wilson") for share in (low, high)
    )
    relative = 1.645 * (2 / examples) ** 0.5
    margins = {
        ACCURACY: hypot(above_low.high - low, high - below_high.low),
        LOSS: relative * hypot(low, high),
        R2: relative * hypot(1 - low, 1 - high),
    }
    for measure, margin in margins.items():
        assert chance_margin(measure, high, low, examples) == pytest.approx(margin, rel=1e-3)


@pytest.mark.parametrize(
    ("measure", "before", "after", "examples", "verdict"),
    [
        (LOSS, 1, 0.5, 100, "gain"),
        (LOSS, 0.5, 1, 100, "loss"),
        (LOSS, 1, 0, 4, "unclear"),
        (LOSS, 1, 0, 6, "gain"),
        (LOSS, -1, -5, 100, None),
        (ACCURACY, 0, 1, 0, None),
        (ACCURACY, 0, 4 / 1_000, 1_000, "unclear"),
        (ACCURACY, 0, 5 / 1_000, 1_000, "gain"),
        (R2, -9, 0.01, 100, "unclear"),
        (R2, 0.01, -9, 100, "unclear"),
        (R2, -9, 0.5, 100, "gain"),
    ],
)
def test_a_verdict_has_the_direction_of_its_measure_and_gives_no_credit_for_a_negative_r2(
    measure: Measure, before: float, after: float, examples: int, verdict: str | None
) -> None:
    assert verdict_on(measure, before, after, examples) == verdict


@pytest.mark.parametrize(("after", "text"), [(0.28, "-22"), (0.506, "+1"), (0.498, "-0.4"), (0.502, "0")])
def test_a_change_of_whole_points_has_a_decimal_only_where_it_would_be_zero(after: float, text: str) -> None:
    assert whole_points_text(0.502, after) == text
