"""Models that estimate a number: their outputs, errors, scores and ranges."""

from __future__ import annotations

import math

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.learning.evaluation import details_of, evaluation_of, scores_in
from fedbus.agents.core.learning.ranges import range_indices, ranges_of
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.artifacts.model_specs import TargetScale, VectorSpec
from fedbus.artifacts.regression_targets import standardised_levels
from fedbus.data.errors import UserDatasetError
from fedbus.reports.build import build_report
from fedbus.runs.views.run import RunView
from tests.support.builders import ANY_REF, RUN, config, run_started
from tests.unit.agents.core.learning.models import TABLE
from tests.vectors.view_case import Case

LEVELS = tuple(str(100 + 10 * at) for at in range(31))
PRICES = VectorSpec(
    architecture="Linear",
    values=2,
    classes=LEVELS,
    parameters_total=1,
    licence="MIT",
    quantity=TargetScale(mean=250, deviation=50),
)
KIND = open_task_type("regression", PRICES)


def outputs_for(estimates: list[float]) -> NDArray[np.float32]:
    """Return a model's outputs for estimates in the target's unit."""
    levels = standardised_levels(LEVELS, TargetScale(mean=250, deviation=50))
    standardised = (np.array(estimates, np.float32) - 250) / 50
    return -((standardised[:, None] - levels) ** 2)


def test_the_scores_of_a_regression_target_are_those_of_the_estimates_in_its_unit() -> None:
    true, estimates = np.array([100.0, 200, 300, 400]), [90, 206, 300, 440]
    outputs, labels = outputs_for(estimates), np.array([LEVELS.index(f"{value:g}") for value in true])
    errors = np.array(estimates) - true
    # An estimate outside the levels has the outermost one as its class, but its whole error counts.
    assert KIND.predictions(outputs).tolist() == [0, 11, 20, 30] == outputs.argmax(axis=1).tolist()
    for given in (outputs, KIND.output_slice(outputs)):
        assert KIND.scores(given, labels).loss == pytest.approx(((errors / 50) ** 2).mean(), rel=1e-4)
        score = KIND.scores(given, labels).score
        assert score.accuracy == pytest.approx(1 - (errors**2).sum() / ((true - true.mean()) ** 2).sum(), rel=1e-4)
        assert score.mean_absolute_error == pytest.approx(np.abs(errors).mean(), rel=1e-4)


def test_a_diverged_or_useless_model_has_finite_scores() -> None:
    labels = np.array([0, 10, 30])
    diverged = KIND.scores(np.array([[np.nan] * 31, [-np.inf] * 31, [-1e38] * 31], np.float32), labels).score
    constant = KIND.scores(outputs_for([400] * 3), labels).score
    for score in (diverged, constant):
        assert score.accuracy == 0
        assert math.isfinite(score.loss)
        assert math.isfinite(score.mean_absolute_error or math.inf)


def test_a_negative_r2_keeps_its_value_in_events_and_reports() -> None:
    scores = KIND.scores(outputs_for([400, 100]), np.array([0, 30]))
    assert (scores.score.accuracy, scores.score.value) == (0, pytest.approx(-3, rel=1e-4))
    evaluated = evaluation_of(RUN, 0, run_started(config()).base_model.sha256, scores, scores, ANY_REF)
    assert scores_in(evaluated, details_of(LEVELS, scores, scores)) == (scores, scores)
    case = Case(RunView(RUN))
    case.add(run_started(config()))
    case.add(evaluated)
    report = build_report(case.view, None)
    assert report.final.accuracy == report.best.accuracy == report.held_out_by_round[0] == scores.score.value


def test_an_evaluation_has_a_small_table_of_true_and_estimated_ranges() -> None:
    scores = KIND.scores(outputs_for([105, 250, 390]), np.array([0, 15, 0]))
    details = details_of(LEVELS, scores, scores)
    assert details.classes == ranges_of(LEVELS)
    assert (details.classes[0], len(details.classes), len(details.base.confusion)) == ("100 to 130", 10, 10)
    assert details.base.confusion[0][0] == details.base.confusion[0][9] == 1
    evaluated = evaluation_of("r", 1, "0" * 64, scores, scores, ANY_REF)
    assert scores_in(evaluated, details) == (scores, scores)


@pytest.mark.parametrize(
    ("levels", "names"),
    [
        (("1", "2.5", "4"), ("1", "2.5", "4")),
        (tuple(str(1_234_560 + at) for at in range(20)), ("1234560 to 1234561", "1234562 to 1234563")),
    ],
)
def test_ranges_have_short_names_that_differ(levels: tuple[str, ...], names: tuple[str, ...]) -> None:
    assert ranges_of(levels)[: len(names)] == names
    assert max(range_indices(levels)) == len(ranges_of(levels)) - 1


def test_a_classifier_is_no_model_of_a_regression_target() -> None:
    with pytest.raises(UserDatasetError, match="predict a number"):
        open_task_type("regression", TABLE)
    with pytest.raises(ValueError, match="ascending"):
        VectorSpec.model_validate(PRICES.model_dump() | {"classes": ("3", "2")})
