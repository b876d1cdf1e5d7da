"""Pool the sites' evaluations of a model into one.

Each site scores the model on its own held-out examples and sends sums, such as a confusion matrix. Their total gives
the scores of all examples together. A site that trains with its own code sends only means, such as its loss.
A site without approved small cells may withhold its matrix, and the evaluation then has no results by class.

Each evaluation has the scores of two models: the base model, and the round's own model, which is called *updated*.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.learning.calibration import pooled_calibration
from fedbus.agents.core.learning.evaluation import details_of, evaluation_of
from fedbus.agents.core.learning.ranges import MAX_RANGES
from fedbus.agents.core.learning.score_sums import PooledSums, with_training
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, RunStarted, UserEvaluated
from fedbus.agents.core.schemas.events.evaluation import Lack
from fedbus.agents.core.schemas.measures import LOSS
from fedbus.agents.core.schemas.real_users import PROBLEMS, UserSums
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.side_by_side import pooled_side_by_side
from fedbus.bus.interface import Objects, put_document


def score_of_sums(config: RunConfig, classes: tuple[str, ...], sums: UserSums) -> Score:
    """Return the score that follows from the sums of one user."""
    pool = PooledSums(scored_classes(config.kind, classes), [sums])
    return pool.score(config.criterion, classes).model_copy(update={"left_out": sums.left_out})


async def pooled_evaluation(
    objects: Objects,
    started: RunStarted,
    classes: tuple[str, ...],
    of_base: Sequence[UserEvaluated],
    evaluations: Sequence[UserEvaluated],
) -> ModelEvaluated | EvaluationFailed:
    """Return the evaluation of a round, and store its details. The order of the events does not matter.

    Args:
        classes: those of the run's dataset.
        of_base, evaluations: the evaluation of each site of the run, for the base model and for this round's model.

    Raises:
        ObjectMissingError, ObjectCorruptError: a user's sums are lost.
    """
    if started.config.teaches_sites:
        return _of_taught_sites(evaluations)
    run = started.run
    config = started.config
    number = evaluations[0].round
    model = evaluations[0].model
    updated = await _pool(objects, scored_classes(config.kind, classes), evaluations)
    if not updated.examples:
        return _failure(evaluations[0], "scores", evaluations)
    base = await _pool(objects, scored_classes(config.kind, classes), of_base)
    if not base.examples and not _has_only_later_scores(of_base):
        return _failure(evaluations[0], "base_scores", of_base)

    users = tuple(sorted(event.user for event in evaluations if event.sums))
    # The details compare both models by class. If either has only means, the whole evaluation uses means.
    base_by_class = base.scores()
    updated_by_class = updated.scores() if base_by_class else None
    if base_by_class and updated_by_class:
        details = await put_document(objects, details_of(classes, base_by_class, updated_by_class))
        event = evaluation_of(
            run, number, model, base_by_class, updated_by_class, details, best_by=config.best_by, classes=classes
        )
        event = event.model_copy(update={"users": users, "updated": with_training(event.updated, updated.training)})
    else:
        event = evaluation_of_means(started, number, model, base, updated, users)
    if base.is_guarded or updated.is_guarded:
        event = _under_minimum(event, config, classes, base, updated)
    # In a fit, the sites also compare predicted and observed outcomes.
    return event.model_copy(update={"calibration": pooled_calibration(updated.calibration)}) if config.fit else event


def _of_taught_sites(evaluations: Sequence[UserEvaluated]) -> ModelEvaluated | EvaluationFailed:
    """Return the evaluation from the sites' counts for three models. It has no score that mixes their measures."""
    first = evaluations[0]
    by_site = {event.user: event.side_by_side for event in evaluations if event.side_by_side}
    if not by_site:
        return _failure(first, "scores", evaluations)
    return ModelEvaluated(
        run=first.run,
        round=first.round,
        model=first.model,
        images=sum(counts.photos for counts in by_site.values()),
        base=Score(),
        updated=Score(),
        users=tuple(sorted(by_site)),
        side_by_side=pooled_side_by_side(by_site),
    )


def _under_minimum(
    event: ModelEvaluated, config: RunConfig, classes: tuple[str, ...], base: PooledSums, updated: PooledSums
) -> ModelEvaluated:
    """Return the evaluation with all that follows from the tables that the sites have not withheld."""
    criterion = config.criterion
    score = updated.score(criterion, classes)
    halves = updated.halves(criterion, classes)
    base_score = base.score(criterion, classes)
    base_halves = base.halves(criterion, classes)
    is_by_loss = _lacks(criterion, score, halves)
    if config.stop_after is not None:
        # This rule needs one measure in all rounds, and skips those without it. Most rounds can lack the matrix.
        is_from_matrix = criterion.base_measure.class_formula is not None
        is_by_loss = is_from_matrix or _lacks(criterion, base_score, base_halves)
    completed = {
        "base": base_score,
        "updated": score,
        "base_halves": base_halves,
        "updated_halves": halves,
        # The number of a target refers to the original measure.
        "best_by": LOSS.key if is_by_loss and config.stop_at is None else config.best_by,
    }
    return event.model_copy(update=completed)


def _lacks(criterion: Criterion, score: Score, halves: Halves | None) -> bool:
    scores = (score, halves.selection, halves.report) if halves else (score,)
    return None in map(criterion.value, scores)


def _by_user(events: Sequence[UserEvaluated]) -> list[UserEvaluated]:
    """Sort the events, so that no sum or text depends on the order of their arrival."""
    return sorted(events, key=lambda event: event.user)


async def _pool(objects: Objects, classes: int, events: Sequence[UserEvaluated]) -> PooledSums:
    pool = PooledSums(classes)
    for event in _by_user(events):
        if event.sums:
            pool.add(UserSums.model_validate_json(await objects.get(event.sums)))
    return pool


def _failure(evaluation: UserEvaluated, lack: Lack, events: Sequence[UserEvaluated]) -> EvaluationFailed:
    """Return the failure of the evaluation that ``evaluation`` belongs to, with the problem of each of these events."""
    why = "; ".join(f"{event.user}: {PROBLEMS[event.problem]}" for event in _by_user(events) if event.problem)
    return EvaluationFailed.for_lack(lack, evaluation, why)


def _has_only_later_scores(of_base: Sequence[UserEvaluated]) -> bool:
    """Return whether a site lacks its base score for a reason that does not fail the evaluation.

    The site's code may fail on an untrained model or have no ``evaluate``. Or the site may score only the last model,
    to save its privacy budget. The evaluation then has an empty base score.
    """
    return any(event.problem in ("code_failed", "no_evaluate", "last_only") for event in of_base)


def evaluation_of_means(
    started: RunStarted, number: int, model: str, base: PooledSums, updated: PooledSums, users: tuple[str, ...] = ()
) -> ModelEvaluated:
    """Return the evaluation of round ``number`` from the means that own code has reported.

    ``model`` is the model's digest. ``users`` are the sites that have scored it. A simulation passes none, and its
    event is marked ``by_code`` instead.
    """
    base_score = base.score()
    score = updated.score()
    return ModelEvaluated(
        run=started.run,
        round=number,
        model=model,
        images=updated.examples,
        base=base_score,
        updated=score,
        best_by=str(_criterion_for(started.config, base_score, score)),
        users=users,
        by_code=not users,
    )


def _criterion_for(config: RunConfig, base: Score, score: Score) -> Criterion:
    """Return the measure that selects the best round: that of the settings, or the closest that own code reports."""
    criterion = config.criterion
    # An explicit choice such as ``min:rmse`` or ``recall:fraud`` is never replaced.
    if criterion.direction or criterion.class_name:
        return criterion
    # A score's field for the accuracy takes only 0 to 1. If own code reports percent, the value goes into the free-form
    # ``metrics`` instead. A criterion with a direction, such as ``max:accuracy``, looks there too.
    if criterion.is_at_most_one and (criterion.measure in base.metrics or criterion.measure in score.metrics):
        return Criterion(criterion.measure, direction="max")
    # Some code, such as that of a language model, reports only a loss, which then decides. That is not possible with a
    # target (``stop_at``), whose number refers to the original measure.
    by_loss = Criterion("loss")
    if criterion.value(score) is None and by_loss.value(score) is not None and config.stop_at is None:
        return by_loss
    return criterion


def scored_classes(kind: str, classes: Sequence[str]) -> int:
    """Return the size of the confusion matrix for the task type ``kind``.

    The "classes" of a regression target are its many levels, so they are grouped into a few ranges.
    """
    return min(MAX_RANGES, len(classes)) if traits_of(kind).regression else len(classes)
