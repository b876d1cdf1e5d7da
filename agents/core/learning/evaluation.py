"""Convert scores to the event ``model.evaluated`` and back.

The event has only the scores of all examples. The results by class are in a stored object, the details, to which it
refers.

An evaluation compares a round's model with the run's base model. The base model is evaluated as round 0. The later
evaluations of the run contain its scores again.
"""

from __future__ import annotations

from dataclasses import replace

from fedbus.agents.core.learning.ranges import ranges_of
from fedbus.agents.core.learning.scores import EvaluationDetails, Fit, ModelScores, scores_of_counts
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.bus.schemas.values import Ref


def details_of(classes: tuple[str, ...], base: ModelScores, updated: ModelScores) -> EvaluationDetails:
    """Return the details object, with the results by class of both models. ``classes`` are those of the model."""
    return EvaluationDetails(classes=result_classes(classes, base), base=base.by_class, updated=updated.by_class)


def result_classes(classes: tuple[str, ...], scores: ModelScores) -> tuple[str, ...]:
    """Return the names of the classes in ``scores``: the model's classes, or ranges of the quantity it estimates."""
    return classes if scores.fit is None else ranges_of(classes)


def evaluation_of(
    run: str, number: int, model: str, base: ModelScores, updated: ModelScores, details: Ref
) -> ModelEvaluated:
    """Return the event with the scores of the model of round ``number``. ``model`` is the SHA-256 of this model."""
    return ModelEvaluated(
        run=run,
        round=number,
        model=model,
        images=updated.images,
        base=base.score,
        updated=updated.score,
        base_halves=base.halves,
        updated_halves=updated.halves,
        details=details,
    )


def scores_in(evaluated: ModelEvaluated, details: EvaluationDetails) -> tuple[ModelScores, ModelScores]:
    """Return the scores of the base model and of the updated model in an evaluation.

    The accuracy is computed from the confusion matrix. The other scores are those of the event.

    Raises:
        ValueError: a confusion matrix is not square or has no examples.
    """
    both = []
    for classes, score, halves in (
        (details.base, evaluated.base, evaluated.base_halves),
        (details.updated, evaluated.updated, evaluated.updated_halves),
    ):
        confusion = classes.confusion
        if any(len(row) != len(confusion) for row in confusion) or not any(map(any, confusion)):
            raise ValueError("a confusion matrix must be square and count at least one image")
        error = score.mean_absolute_error
        fit = None if error is None else Fit(score.value, error)
        both.append(replace(scores_of_counts(confusion, score.loss, fit), backdoor=score.backdoor, halves=halves))
    return both[0], both[1]
