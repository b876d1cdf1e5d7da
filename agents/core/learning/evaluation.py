"""Convert the scores of models to the event ``model.evaluated``, and back.

The event has the means over the classes. The results by class are in a stored object, the details, to which it refers.
Every evaluation of a run contains the scores of the base model again.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from fedbus.agents.core.learning.class_measures import ClassMeasures
from fedbus.agents.core.learning.ranges import ranges_of
from fedbus.agents.core.learning.rivals import Ranked
from fedbus.agents.core.learning.scores import ClassScores, GoodnessOfFit, ModelScores, Tally, scores_of_counts
from fedbus.agents.core.schemas.criterion import DEFAULT_CRITERION, Criterion
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.core.schemas.results import Halves, Score, UnseenCounts
from fedbus.bus.schemas.values import Frozen, Ref, optional


class ReportCounts(Frozen):
    """The confusion matrices on the test split, so that a result and its baselines rest on the same examples."""

    base: ClassScores
    updated: ClassScores


class EvaluationDetails(Frozen):
    """The details object of ``model.evaluated``: the results by class of the base model and of the updated model.

    If the model estimates a number, ``classes`` are ranges of the target (``ranges_of``).

    ``report_half`` and ``report_counts`` are missing for a regression, without halves, above ``MAX_DENSE_CLASSES``, and
    from earlier versions.
    """

    classes: tuple[str, ...]
    base: ClassScores
    updated: ClassScores
    report_half: ClassMeasures | None = optional(None, "the updated model's measures of each class on the test split")
    report_counts: ReportCounts | None = optional(None, "both models' confusion matrices on the test split")
    ranked: tuple[Ranked, ...] = optional(
        (), "only in round 0 of a run with a labeller: the classes that the base model prefers to each example's label"
    )


def details_of(
    classes: tuple[str, ...], base: ModelScores, updated: ModelScores, *, is_round_0: bool = False
) -> EvaluationDetails:
    """Return the details object, with the results by class of both models. ``classes`` are those of the model."""
    names = result_classes(classes, base)
    report_counts = None
    if base.report_counts and updated.report_counts:
        report_counts = ReportCounts(base=base.report_counts, updated=updated.report_counts)
    return EvaluationDetails(
        classes=names,
        base=base.by_class,
        updated=updated.by_class,
        report_half=updated.report_half,
        report_counts=report_counts,
        ranked=base.ranked if is_round_0 else (),
    )


def result_classes(classes: tuple[str, ...], scores: ModelScores) -> tuple[str, ...]:
    """Return the names of the classes in ``scores``: the model's classes, or ranges of the target it estimates."""
    return classes if scores.fit is None else ranges_of(classes)


def evaluation_of(
    run: str,
    number: int,
    model: str,
    base: ModelScores,
    updated: ModelScores,
    details: Ref,
    *,
    best_by: str = DEFAULT_CRITERION,
    classes: Sequence[str] = (),
) -> ModelEvaluated:
    """Return the event with the scores of the model of round ``number``.

    Args:
        model: the SHA-256 of this model.
        details: the reference to the stored result of ``details_of``.
        best_by: the criterion that selects the run's best round, such as ``accuracy`` or ``recall:fraud``.
        classes: the names of the model's classes, one of which the criterion can name.
    """
    criterion = Criterion.parse(best_by)
    base_score, base_halves = base.for_criterion(criterion, classes)
    score, halves = updated.for_criterion(criterion, classes)
    unseen = None
    if base.unseen and updated.unseen:
        unseen = UnseenCounts(images=base.unseen.examples, base=base.unseen.agreeing, updated=updated.unseen.agreeing)
    return ModelEvaluated(
        calibration=updated.calibration,
        run=run,
        round=number,
        model=model,
        images=updated.examples,
        base=base_score,
        updated=score,
        base_halves=base_halves,
        updated_halves=halves,
        unseen=unseen,
        details=details,
        best_by=best_by,
        runtime=updated.runtime,
    )


def scores_in(evaluated: ModelEvaluated, details: EvaluationDetails) -> tuple[ModelScores, ModelScores]:
    """Return the scores of the base model and of the updated model in an evaluation.

    The accuracy and the means over the classes are computed from the details. The others are those of the event.

    Raises:
        ValueError: a confusion matrix is not square or has no examples.
    """
    base = _restored(details.base, evaluated.base, evaluated.base_halves)
    updated = _restored(details.updated, evaluated.updated, evaluated.updated_halves)
    if evaluated.evaluator:
        base = replace(base, metrics=evaluated.base.metrics)
        updated = replace(updated, metrics=evaluated.updated.metrics)
    if unseen := evaluated.unseen:
        base = replace(base, unseen=Tally(unseen.images, unseen.base))
        updated = replace(updated, unseen=Tally(unseen.images, unseen.updated))
    if counts := details.report_counts:
        base = replace(base, report_counts=counts.base)
        updated = replace(updated, report_counts=counts.updated)
    base = replace(base, ranked=details.ranked, runtime=evaluated.runtime)
    return base, replace(updated, ranked=details.ranked, report_half=details.report_half, runtime=evaluated.runtime)


def _restored(by_class: ClassScores, score: Score, halves: Halves | None) -> ModelScores:
    """Return one model's scores from its stored details and its scores in the event. Raise ValueError if invalid."""
    confusion = by_class.confusion
    if any(len(row) != len(confusion) for row in confusion) or not any(map(any, confusion)):
        raise ValueError("a confusion matrix must be square and count at least one image")
    if len(by_class.auc) not in (0, len(confusion)):
        raise ValueError("the details must have one AUC for each class")
    if score.value is None or score.loss is None:
        raise ValueError("a score with details must have an accuracy and a loss")
    # Only a regression target has a mean absolute error. ``score.value`` is then R² instead of the accuracy.
    error = score.mean_absolute_error
    fit = None if error is None else GoodnessOfFit(score.value, error)
    restored = scores_of_counts(confusion, score.loss, fit, auc=by_class.auc).with_predictions(by_class.predicted)
    return replace(restored, backdoor=score.backdoor, halves=halves)
