"""Check that the event log of a run is consistent. The functions here are pure and do no I/O.

``check_events`` compares the events with each other, ``check_decisions`` the clients' metrics with their tasks, and
``check_model`` a round's published model with its updates. Together they show that every model is the aggregate of
exactly the accepted updates, and that the numbers of examples that clients report match their tasks.

A server state is what an aggregation strategy keeps from one round to the next, such as momentum.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from fedbus.agents.core.learning.selection import account
from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.asynchronous import RoundRouter
from fedbus.agents.core.rounds.state import attempt_of
from fedbus.agents.core.rounds.task_labels import with_task_labels
from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RunFinished,
    RunStarted,
    TaskAssigned,
)
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import event_subject

LOST = ("object_missing", "object_corrupt")
"""Codes of failures caused by missing or damaged objects. The events alone do not explain them."""


@dataclass(frozen=True)
class Problem:
    """An inconsistency in the event log. ``sequence`` is that of the event that shows it, if there is one."""

    code: str
    what: str
    sequence: int | None = None

    def __str__(self) -> str:
        event = f"event {self.sequence}: " if self.sequence is not None else ""
        return f"{event}{self.what} [{self.code}]"


def check_sequence(sequences: Sequence[int], first: int, last: int) -> list[Problem]:
    """Report numbers from ``first`` to ``last`` that are missing in ``sequences``, at most 100 of them."""
    missing = sorted(set(range(first, last + 1)) - set(sequences))
    return [Problem("sequence_gap", f"the stream has no event {number}", number) for number in missing[:100]]


def check_events(events: Sequence[Stored]) -> list[Problem]:
    """Compare the events of one run with each other.

    Args:
        events: all events of the run, in stream order.
    """
    problems = _check_unique(events)
    started = next((stored.event.data for stored in events if isinstance(stored.event.data, RunStarted)), None)
    if not isinstance(started, RunStarted):
        return [*problems, Problem("no_start", "the run has no run.started event")]
    labelled = {
        stored.event.data.user: with_task_labels(started, stored.event.data)
        for stored in events
        if isinstance(stored.event.data, ImagesLabelled)
    }
    models: dict[int, ModelPublished] = {}
    for number, aggregation in rounds_of(started, events).items():
        problems += _check_round(started, aggregation, models.get(number - 1))
        if aggregation.state.published is not None:
            models[number] = aggregation.state.published
    for stored in events:
        match stored.event.data:
            case TaskAssigned() as data:
                labelling = labelled.get(data.user)
                if labelling is None or labelling.labels != data.labels or labelling.shard != data.shard:
                    text = (
                        f"the task of {data.user} has other examples or labels than follow from those of the labeller"
                    )
                    problems.append(Problem("labels", text, stored.sequence))
            case ModelEvaluated() as data:
                expected = models[data.round].model if data.round in models else started.base_model
                if data.model != expected.sha256 or (data.round and data.round not in models):
                    text = f"round {data.round}: the evaluated model is not the round's model"
                    problems.append(Problem("evaluation", text, stored.sequence))
            case RunFinished() as data:
                problems += _check_finish(data, started, models, stored.sequence)
            case _:
                pass
    return problems


def rounds_of(started: RunStarted, events: Sequence[Stored]) -> dict[int, RoundAggregation]:
    """Return the state of each round by number, after all its events. The updates themselves are not added yet."""
    rounds: dict[int, RoundAggregation] = {}
    router = RoundRouter(started.config)
    for stored in events:
        for number, event in router.deliveries(stored):
            if number not in rounds:
                rounds[number] = RoundAggregation(started, number)
            rounds[number].fold(event)
    return dict(sorted(rounds.items()))


def check_metrics(task: TaskAssigned, spec: TaskSpec, metrics: UpdateMetrics) -> str | None:
    """Return how a client's metrics contradict its task, or ``None`` if they match.

    A client reports a prediction for each example, and how many examples it trained on. If it trained on its own
    examples instead of those of the task, only the number of examples that weights its update is checked.
    """
    if metrics.own_examples:
        labelled = sum(label is not None for label in task.labels)
        if metrics.examples == labelled:
            return None
        return f"the update has the weight of {metrics.examples} examples, but its user has {labelled}"
    if len(metrics.predictions) != len(task.labels):
        return f"{len(metrics.predictions)} predictions for {len(task.labels)} examples"
    stopped_after = None if spec.time_limit_s is None else metrics.trained_images
    epochs = task.epochs or spec.epochs
    expected = account(metrics.predictions, task.labels, spec.steps, epochs, stopped_after=stopped_after)
    reported = (metrics.examples, metrics.mismatched_images, metrics.trained_images)
    if reported != expected:
        return (
            f"the numbers of labelled, mismatched and trained examples should be {tuple(expected)}; "
            f"the client reports {reported}"
        )
    return None


def check_decisions(
    events: Sequence[Stored], specs: Mapping[int, TaskSpec], rounds: Mapping[int, RoundAggregation]
) -> list[Problem]:
    """Check the metrics of every accepted update against its task; see ``check_metrics``.

    Args:
        events: all events of the run.
        specs: the training settings of each round.
        rounds: the result of ``rounds_of``.
    """
    tasks = {
        (stored.event.data.round, stored.event.data.user): stored.event.data
        for stored in events
        if isinstance(stored.event.data, TaskAssigned)
    }
    problems = []
    for number, aggregation in rounds.items():
        for user, pending in aggregation.state.accepted().items():
            # In asynchronous runs, the task can be from an earlier round.
            own = pending.update.round
            task, spec = tasks.get((own, user)), specs.get(own)
            if task is None or spec is None:
                problems.append(Problem("decision", f"round {number}: no task or spec for {user}", pending.sequence))
            elif (wrong := check_metrics(task, spec, pending.update.metrics)) is not None:
                problems.append(Problem("decision", f"round {number}, {user}: {wrong}", pending.sequence))
    return problems


def check_model(aggregation: RoundAggregation, model: str, server_state: str | None) -> list[Problem]:
    """Compare the published model and server state of a round with the SHA-256 digests of the recomputed ones."""
    published, number = aggregation.state.published, aggregation.state.round
    if published is None:
        return []
    problems = []
    if model != published.model.sha256:
        text = f"round {number}: the model is {published.model.sha256}, but its accepted updates give {model}"
        problems.append(Problem("aggregate", text))
    recorded = published.server_state.sha256 if published.server_state is not None else None
    if server_state != recorded:
        text = f"round {number}: the server state is {recorded}, but its accepted updates give {server_state}"
        problems.append(Problem("server_state", text))
    return problems


def _check_unique(events: Sequence[Stored]) -> list[Problem]:
    """Report events that have the same subject as an earlier one, because every event has its own subject."""
    seen: dict[str, int] = {}
    problems = []
    for stored in events:
        subject = event_subject(stored.event.data)
        if subject in seen:
            text = f"{subject} is a duplicate of event {seen[subject]}"
            problems.append(Problem("written_twice", text, stored.sequence))
        seen.setdefault(subject, stored.sequence)
    return problems


def _check_round(started: RunStarted, aggregation: RoundAggregation, previous: ModelPublished | None) -> list[Problem]:
    """Check the events of one round. ``previous`` is the event with the model of the round before."""
    state, number = aggregation.state, aggregation.state.round
    problems = []
    for sequence in state.refused:
        # ``attempt_of`` returns the update's id in an update.rejected event.
        if attempt_of(sequence) not in state.published_attempts:
            text = f"round {number}: this update does not count, but has no update.rejected event"
            problems.append(Problem("unsaid_refusal", text, sequence))
    # A forked run begins with the model and the server state of another run.
    model, origin = (previous.model, previous) if previous else (started.base_model, started.forked_from)
    is_continued = origin is not None and state.plan is not None and state.plan.base_model == model
    server_state = origin.server_state if origin is not None and is_continued else None
    if state.plan is not None and state.plan.server_state != server_state:
        text = f"round {number}: the planned server state is not that of the previous round"
        problems.append(Problem("server_state", text))
    if state.closed is not None and state.plan is not None:
        accepted = len(state.accepted())
        if accepted != state.closed.accepted:
            text = f"round {number}: {accepted} updates count, but {state.closed.accepted} according to round.closed"
            problems.append(Problem("accepted", text))
        total = state.closed.accepted + state.closed.missing + state.closed.rejected
        if total != state.plan.tasks:
            text = f"round {number}: round.closed accounts for {total} tasks, but {state.plan.tasks} were planned"
            problems.append(Problem("tasks", text))
    if state.failed is not None and (wrong := _implausible(aggregation, state.failed)):
        problems.append(Problem("failure", f"round {number}: {wrong}"))
    if state.published is not None:
        problems += _check_published(aggregation, state.published)
    return problems


def _implausible(aggregation: RoundAggregation, failed: RoundFailed) -> str:
    """Return why a round cannot have failed with this code, or an empty string if it can.

    This compares only the events. It does not repeat the failure.
    """
    state = aggregation.state
    if failed.code is None:
        return ""
    if state.plan is None:
        return f"it failed with {failed.code}, but was never planned"
    if not failed.reason:
        return f"it failed with {failed.code}, but without a reason"
    if failed.code in LOST and state.closed is None:
        return f"it failed with {failed.code} before it closed, when a lost object only leads to a rejected update"
    if failed.code not in LOST and not state.counted:
        return f"it failed with {failed.code}, but the strategy has had no update"
    return ""


def _check_published(aggregation: RoundAggregation, published: ModelPublished) -> list[Problem]:
    state, number = aggregation.state, aggregation.state.round
    problems = []
    if state.closed is None:
        problems.append(Problem("unclosed", f"round {number}: a model was published before the round closed"))
    if state.plan is None or published.parent != state.plan.base_model:
        problems.append(Problem("parent", f"round {number}: the model's parent is not the planned base model"))
    if state.plan is not None:
        expected = aggregation.published(published.model, published.server_state)
        if (expected.inputs_digest, expected.updates) != (published.inputs_digest, published.updates):
            text = f"round {number}: the inputs recorded for the model are not the accepted updates"
            problems.append(Problem("inputs", text))
        if expected.strategy != published.strategy:
            text = (
                f"round {number}: the model was aggregated by {published.strategy}, but the run's strategy is "
                f"{expected.strategy}"
            )
            problems.append(Problem("strategy", text))
    return problems


def _check_finish(
    data: RunFinished, started: RunStarted, models: Mapping[int, ModelPublished], sequence: int
) -> list[Problem]:
    last = models[data.rounds].model if data.rounds in models else started.base_model
    problems = []
    if data.final_model is not None and data.final_model != last:
        problems.append(Problem("final_model", "the final model is not the model of the last round", sequence))
    if data.status == "completed" and len(models) < started.config.rounds:
        text = f"the run completed, but only {len(models)} of {started.config.rounds} rounds have a model"
        problems.append(Problem("rounds", text, sequence))
    return problems
