"""Compare the outputs of two models for the same labelled examples: the metrics of each, and where they differ."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.scores import ClassScores, result_classes
from fedbus.agents.core.learning.task_type import TaskType
from fedbus.agents.core.schemas.results import Score
from fedbus.bus.schemas.values import Frozen


class ModelResult(Frozen):
    """Metrics of one model."""

    name: str
    score: Score
    by_class: ClassScores


class Comparison(Frozen):
    """Comparison of two models on the same examples. ``images`` and the last five fields are numbers of examples."""

    classes: tuple[str, ...]
    images: int
    a: ModelResult
    b: ModelResult
    both_right: int
    only_a_right: int
    only_b_right: int
    both_wrong: int
    same_prediction: int


def compare(
    names: tuple[str, str],
    kind: TaskType,
    outputs: tuple[NDArray[np.float32], NDArray[np.float32]],
    labels: NDArray[np.int64],
    classes: Sequence[str],
) -> Comparison:
    """Compare two models by their outputs [n, ...] for n >= 1 examples with class indices `labels` [n]."""
    first, second = (kind.predictions(output) for output in outputs)
    a, b = first == labels, second == labels
    scores = [kind.scores(output, labels) for output in outputs]
    results = [
        ModelResult(name=name, score=score.score, by_class=score.by_class)
        for name, score in zip(names, scores, strict=True)
    ]
    return Comparison(
        classes=result_classes(tuple(classes), scores[0]),
        images=len(labels),
        a=results[0],
        b=results[1],
        both_right=int(np.sum(a & b)),
        only_a_right=int(np.sum(a & ~b)),
        only_b_right=int(np.sum(~a & b)),
        both_wrong=int(np.sum(~a & ~b)),
        same_prediction=int(np.sum(first == second)),
    )
