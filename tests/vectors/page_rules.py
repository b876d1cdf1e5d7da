"""Cases of small rules that the dashboard repeats: texts of numbers, measures by class, and what clients train on."""

from __future__ import annotations

from itertools import product
from typing import Any

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import ACCURACY, LOSS, MEAN_ERROR, R2, Measure
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.chance import shown_change, verdict_on, whole_points_text
from fedbus.agents.core.views.metric import metric_of
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE, REGRESSION
from fedbus.runs.views.classes import rare_classes
from fedbus.runs.views.doubts import unbeaten_guess
from fedbus.runs.views.pace import about
from tests.support.builders import config

KINDS = (DEFAULT_TASK_TYPE, "vectors", REGRESSION)
CHANGES = (
    (0.9, 53 / 60, 60),
    (0.95, 0.955, 2_000),
    (0.6985, 0.8175, 2_000),
    (0.8, 0.82, 2_000),
    (0.8, 0.821, 2_000),
    (0.8125, 0.4, 80),
    (1, 1, 60),
    (1, 56 / 60, 60),
    (1, 55 / 60, 60),
    (0, 1, 4),
    (0, 1, 5),
    (0.2, 0.9, 0),
)
"""Scores before and after, and the number of their examples."""
NEGATIVE_R2 = ((-0.067, 0.967, 90), (-3.6, -0.2, 2_000), (0.5, -1.5, 2_000))
WHOLE_POINTS = ((0.855, 0.645), (0.846, 0.634), (0.125, 0.375), (0.044, 0.636), (0.504, 0.5), (0.5, 0.5), (0, 1))
"""Accuracies of a class before and after."""
GUESSES: tuple[tuple[dict[str, float], list[list[int]] | None], ...] = (
    ({}, [[95, 0], [5, 0]]),
    ({"auc": 0.8125}, [[95, 0], [5, 0]]),
    ({}, [[85, 10], [1, 4]]),
    ({"auc": 0.45}, [[85, 10], [1, 4]]),
    ({}, [[26, 24], [25, 25]]),
    ({}, [[30, 20], [24, 26]]),
    ({}, [[9, 0], [0, 0]]),
    ({"auc": 0.3125}, None),
    ({"accuracy": 0, "negative_r2": -3.6, "mean_absolute_error": 1}, None),
    ({"accuracy": 0.2, "mean_absolute_error": 1}, [[9, 0], [1, 0]]),
)
"""Scores and confusion matrices of models that may be no better than a guess."""


def page_rule_cases() -> dict[str, list[Any]]:
    """Return the cases of each rule."""
    return {
        "about": [[seconds, about(seconds)] for seconds in (0, 34, 80, 81, 530, 3_540, 3_590, 4_300)],
        "changes": [
            *(_change(measure, *case) for measure in (ACCURACY, R2, LOSS) for case in CHANGES),
            *(_change(R2, *case) for case in NEGATIVE_R2),
        ],
        "whole_points": [[before, after, whole_points_text(before, after)] for before, after in WHOLE_POINTS],
        "guesses": [_guess(*case) for case in GUESSES],
        "classes": [
            _classes([[70, 0], [10, 0]], [0.75, 0.75]),
            _classes([[68, 2], [4, 7]], []),
            _classes([[90, 3, 1, 2], [2, 3, 0, 0], [0, 0, 0, 0], [1, 0, 0, 1]], [0.5, 0.875, None, 1.0]),
        ],
        "criteria": [
            [text, Criterion.parse(text).metric().named(0.742)] for text in ("loss", "f1", "auc", "recall:a:b")
        ],
        "errors": [[error, MEAN_ERROR.text(error)] for error in (0, 0.012345, 12_345)],
        "metrics": [
            [kind, value, [metric_of(kind).name, metric_of(kind).text(value), noun_for_examples(kind)]]
            for kind, value in product(KINDS, (0.742, 0.5, 1, 0.8125, 0, -0.067))
        ],
        "steps": [_steps(kind, select) for kind, select in product(KINDS[:2], (None, "mismatched", "all"))],
    }


def _change(measure: Measure, before: float, after: float, examples: int) -> list[Any]:
    shown = round(shown_change(measure, before, after), 6)
    return [measure.key, before, after, examples, verdict_on(measure, before, after, examples), shown]


def _guess(score: dict[str, float], confusion: list[list[int]] | None) -> dict[str, Any]:
    details = None
    if confusion:
        recalls = [row[index] / sum(row) if any(row) else None for index, row in enumerate(confusion)]
        scores = {"per_class": recalls, "confusion": confusion}
        details = {"classes": ["a", "b"], "base": scores, "updated": scores}
    parsed = EvaluationDetails.model_validate(details) if details else None
    return {"score": score, "details": details, "text": unbeaten_guess(Score.model_validate(score), parsed, "accuracy")}


def _classes(confusion: list[list[int]], auc: list[float | None]) -> dict[str, Any]:
    """Return a model's results by class, with the measures of the classes that occur, their means and the rare ones."""
    recorded = {"per_class": [None] * len(confusion), "confusion": confusion, "auc": auc}
    scores = ClassScores.model_validate(recorded)
    measures, occurring = scores.measures, [at for at, count in enumerate(scores.examples) if count]
    values = [{name: measures.of(name, at) for name in measures._fields} for at in occurring]
    return {"scores": recorded, "values": values, "means": measures.means(), "rare": rare_classes(scores.examples)}


def _steps(kind: str, select: str | None) -> dict[str, Any]:
    """Return settings, with the examples that clients train on and the number of augmented copies of each."""
    plain = config()
    changed = plain.model_copy(update={"kind": kind, "training": plain.training.model_copy(update={"select": select})})
    settings = changed.model_dump(include={"kind": True, "training": {"select", "epochs", "augmentations"}})
    return {"config": settings, "select": changed.steps.select, "copies": changed.steps.augmentations}
