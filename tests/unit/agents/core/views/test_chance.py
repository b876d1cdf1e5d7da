"""A difference within chance is no clear change, in either direction."""

from __future__ import annotations

from itertools import product
from math import comb

import pytest

from fedbus.agents.core.schemas.measures import ACCURACY, AGREEMENT, LOSS, R2, Measure, named_measure
from fedbus.agents.core.views.chance import change_text, least_span, verdict_on
from fedbus.tools.cli.shared.terminal_text import LEVELS, sparkline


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
