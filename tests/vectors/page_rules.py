"""Cases of small rules that the dashboard repeats: texts of numbers, spreads over seeds, and what clients train on."""

from __future__ import annotations

from itertools import product
from typing import Any

from fedbus.agents.core.schemas.run_config import noun_for_examples
from fedbus.agents.core.views.metric import error_text, metric_of
from fedbus.agents.core.views.pace import about
from fedbus.agents.tools.experiments.scores import spread_of
from fedbus.artifacts.task_type_names import DEFAULT_KIND, REGRESSION
from tests.builders import config

KINDS = (DEFAULT_KIND, "vectors", REGRESSION)


def page_rule_cases() -> dict[str, list[Any]]:
    """Return the cases of each rule."""
    return {
        "about": [[seconds, about(seconds)] for seconds in (0, 34, 80, 81, 530, 3_540, 3_590, 4_300)],
        "errors": [[error, error_text(error)] for error in (0, 0.012345, 12_345)],
        "metrics": [
            [kind, value, [metric_of(kind).name, metric_of(kind).text(value), noun_for_examples(kind)]]
            for kind, value in product(KINDS, (0.742, 0.5, 1))
        ],
        "spreads": [[values, spread_of(values)] for values in ([], [0.5], [0.25, 0.5, 0.75])],
        "steps": [_steps(kind, select) for kind, select in product(KINDS[:2], (None, "mismatched", "all"))],
    }


def _steps(kind: str, select: str | None) -> dict[str, Any]:
    """Return settings, with the examples that clients train on and the number of augmented copies of each."""
    plain = config()
    changed = plain.model_copy(update={"kind": kind, "training": plain.training.model_copy(update={"select": select})})
    settings = changed.model_dump(include={"kind": True, "training": {"select", "epochs", "augmentations"}})
    return {"config": settings, "select": changed.steps.select, "copies": changed.steps.augmentations}
