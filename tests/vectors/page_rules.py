"""Cases of small rules that the dashboard repeats: texts of numbers, measures by class, and what clients train on."""

from __future__ import annotations

from itertools import product
from typing import Any

from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.measures import ACCURACY, LOSS, MEAN_ERROR, R2, Measure
from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.chance import shown_change, verdict_on
from fedbus.agents.core.views.metric import metric_of
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE, REGRESSION
from fedbus.tools.views.classes import rare_classes
from fedbus.tools.views.pace import about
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


def page_rule_cases() -> dict[str, list[Any]]:
    """Return the cases of each rule."""
    return {
        "about": [[seconds, about(seconds)] for seconds in (0, 34, 80, 81, 530, 3_540, 3_590, 4_300)],
        "changes": [_change(measure, *case) for measure in (ACCURACY, R2, LOSS) for case in CHANGES],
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
            for kind, value in product(KINDS, (0.742, 0.5, 1, 0.8125))
        ],
        "steps": [_steps(kind, select) for kind, select in product(KINDS[:2], (None, "mismatched", "all"))],
    }


def _change(measure: Measure, before: float, after: float, examples: int) -> list[Any]:
    shown = round(shown_change(measure, before, after), 6)
    return [measure.key, before, after, examples, verdict_on(measure, before, after, examples), shown]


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
