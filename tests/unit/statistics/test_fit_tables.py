"""The estimates of a fit in its file and in the terminal."""

import math

import pytest

from fedbus.agents.core.schemas.fits import WARNING, Effect, FitResult, RowsDescription
from fedbus.statistics.fit_tables import coefficients_table, effects_table, result_in_words

SLOPE = Effect(
    kind="slope",
    outcome="yes",
    column="age",
    level="",
    reference="",
    unit="years",
    usual_step=10,
    estimate=0.03,
    standard_error=0.005,
    low=0.02,
    high=0.05,
    p_value=0.004,
)
INTERCEPT = SLOPE.model_copy(update={"kind": "intercept", "column": ""})
LEVEL = SLOPE.model_copy(update={"column": "ward", "level": "east", "reference": "north", "usual_step": 1, "high": 7})
KNOT = SLOPE.model_copy(update={"kind": "knot", "p_value": None})
RESULT = FitResult.model_construct(
    title="A model",
    method="Its method.",
    classes=("no", "yes"),
    ratio="odds ratio",
    description=RowsDescription(rows=1200, incomplete=3, lines=()),
    effects=(INTERCEPT, SLOPE, KNOT, LEVEL),
    notes=("A note.", f"{WARNING}Rows repeat."),
)


def test_the_file_has_each_effect_for_one_unit_with_its_ratio_and_the_warnings():
    table = coefficients_table(RESULT)
    row = dict(zip(table.columns, table.rows[1], strict=True))
    names = {
        "outcome": "yes",
        "column": "age",
        "level": "",
        "reference": "",
        "unit": "years",
        "warning": "Rows repeat.",
    }
    numbers = {"estimate": 0.03, "standard_error": 0.005, "ci_low": 0.02, "ci_high": 0.05, "p_value": 0.004}
    ratios = {"odds_ratio": math.exp(0.03), "odds_ratio_low": math.exp(0.02), "odds_ratio_high": math.exp(0.05)}
    assert row == pytest.approx(names | numbers | ratios)
    plain = coefficients_table(RESULT.model_copy(update={"ratio": "", "notes": ()}))
    assert ([*plain.columns][-1], len(plain.rows[0]), len(plain.rows)) == ("p_value", 10, 4)


@pytest.mark.parametrize(
    ("changes", "lines"),
    [
        ({}, ["age, per 10 years, 1.35, 1.22 to 1.65, 0.004", "ward, east vs north, 1.03, 1.02 to 1,097, 0.004"]),
        ({"ratio": "", "effects": [SLOPE]}, ["age, per 10 years, 0.300, 0.200 to 0.500, 0.004"]),
        ({"classes": "xyz", "effects": [SLOPE]}, ["yes: age, per 10 years, 1.35, 1.22 to 1.65, 0.004"]),
    ],
)
def test_the_terminal_has_the_tested_effects_for_their_usual_steps(changes, lines):
    table = effects_table(RESULT.model_copy(update=changes))
    assert ([", ".join(row) for row in table.rows], table.caption) == (lines, "")


def test_warnings_come_before_all_else_and_effects_without_room_are_counted():
    assert [*result_in_words(RESULT)] == [
        f"{WARNING}Rows repeat.",
        "A model, from 1,200 rows",
        "A note.",
        "Its method.",
    ]
    assert "2 more" in effects_table(RESULT.model_copy(update={"effects": [INTERCEPT, *[SLOPE] * 62]})).caption
