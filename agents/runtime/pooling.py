"""Pool the sites' evaluations of a model into one, for the evaluator, for simulations and for replays.

Each site scores the model on its own held-out examples and sends sums, such as a confusion matrix. Their total gives
the scores of all examples together. A site that trains with its own code sends only means, such as its loss.
"""

from __future__ import annotations

from collections.abc import Sequence

from fedbus.agents.core.fits.calibration import pooled_calibration
from fedbus.agents.core.learning.evaluation import details_of, evaluation_of
from fedbus.agents.core.learning.ranges import MAX_RANGES
from fedbus.agents.core.learning.score_sums import PooledSums, with_training
from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated, RunStarted, UserEvaluated
from fedbus.agents.core.schemas.real_users import PROBLEMS, UserSums
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.interface import Objects, put_document
from fedbus.bus.schemas.values import MAX_SHORT_TEXT


def score_of_sums(config: RunConfig, classes: tuple[str, ...], sums: UserSums) -> Score:
    """Return the score that follows from the sums of one user."""
    pool = PooledSums(scored_classes(config.kind, classes), [sums])
    if scores := pool.scores():
        return with_training(scores.for_criterion(config.criterion, classes)[0], pool.training)
    return pool.score()


async def pooled_evaluation(
    objects: Objects,
    started: RunStarted,
    classes: tuple[str, ...],
    of_base: Sequence[UserEvaluated],
    answers: Sequence[UserEvaluated],
) -> ModelEvaluated | EvaluationFailed:
    """Return the evaluation of a round, and store its details. The order of the answers does not matter.

    Args:
        classes: those of the run's dataset.
        of_base, answers: the event of each real user of the run, for round 0 and for this round.

    Raises:
        ObjectMissingError, ObjectCorruptError: a user's sums are lost.
    """
    run = started.run
    config = started.config
    number = answers[0].round
    model = answers[0].model
    updated = await _pool(objects, scored_classes(config.kind, classes), answers)
    if not updated.examples:
        return _failure(answers[0], "no scores", answers)
    base = await _pool(objects, scored_classes(config.kind, classes), of_base)
    if not base.examples and not _has_only_later_scores(of_base):
        return _failure(answers[0], "no scores of the base model", of_base)

    users = tuple(sorted(event.user for event in answers if event.sums))
    before = base.scores()
    after = updated.scores() if before else None
    if before and after:
        details = await put_document(objects, details_of(classes, before, after))
        event = evaluation_of(run, number, model, before, after, details, best_by=config.best_by, classes=classes)
        event = event.model_copy(update={"users": users, "updated": with_training(event.updated, updated.training)})
    else:
        event = evaluation_of_means(started, number, model, base, updated, users)
    return event.model_copy(update={"calibration": pooled_calibration(updated.calibration)}) if config.fit else event


def _by_user(events: Sequence[UserEvaluated]) -> list[UserEvaluated]:
    """Sort the events, so that no sum or text depends on the order of their arrival."""
    return sorted(events, key=lambda event: event.user)


async def _pool(objects: Objects, classes: int, events: Sequence[UserEvaluated]) -> PooledSums:
    pool = PooledSums(classes)
    for event in _by_user(events):
        if event.sums:
            pool.add(UserSums.model_validate_json(await objects.get(event.sums)))
    return pool


def _failure(answer: UserEvaluated, lack: str, events: Sequence[UserEvaluated]) -> EvaluationFailed:
    """Return the failure of the evaluation that ``answer`` belongs to, with the problem of each of these events."""
    why = "; ".join(f"{event.user}: {PROBLEMS[event.problem]}" for event in _by_user(events) if event.problem)
    return EvaluationFailed(
        run=answer.run, round=answer.round, model=answer.model, reason=f"{lack}: {why}"[:MAX_SHORT_TEXT]
    )


def _has_only_later_scores(of_base: Sequence[UserEvaluated]) -> bool:
    """Return whether a user scores only trained models. The rounds then have an empty base score."""
    return any(event.problem in ("code_failed", "no_evaluate", "last_only") for event in of_base)


def evaluation_of_means(
    started: RunStarted, number: int, model: str, base: PooledSums, updated: PooledSums, users: tuple[str, ...] = ()
) -> ModelEvaluated:
    """Return the evaluation of a round from the means that own code has reported, at these sites or in a simulation."""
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
    """Return the run's criterion, or the closest one that its own code reports."""
    criterion = config.criterion
    if criterion.direction or criterion.class_name:
        return criterion
    # An accuracy in percent does not fit the field of the accuracy, so it is among the named means.
    if criterion.is_at_most_one and (criterion.measure in base.metrics or criterion.measure in score.metrics):
        return Criterion(criterion.measure, direction="max")
    # The code of a language model reports no accuracy. A target has to keep its measure.
    by_loss = Criterion("loss")
    if criterion.value(score) is None and by_loss.value(score) is not None and config.stop_at is None:
        return by_loss
    return criterion


def scored_classes(kind: str, classes: Sequence[str]) -> int:
    """Return the number of rows in the confusion matrix of a task type with these classes or levels."""
    return min(MAX_RANGES, len(classes)) if traits_of(kind).quantity else len(classes)
