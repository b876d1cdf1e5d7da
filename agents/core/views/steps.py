"""Compute when each step of a round and of its tasks began and ended, and summarise these times as a profile.

Times are seconds since the start of the round, by the broker's clock. A client reports only how long it fetched data,
predicted and trained. These steps are assumed to end one after the other, the last one when the upload began.

In asynchronous runs, a task can begin before the round whose model has its update. Its times are then negative.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from statistics import median
from typing import Literal, NamedTuple, get_args

from fedbus.agents.core.schemas.events import (
    AGGREGATOR,
    DISPATCHER,
    EVALUATOR,
    LABELLER,
    RoundPayload,
)
from fedbus.agents.core.views.round import RoundView, TaskView, seconds_between
from fedbus.agents.core.views.run import RunView
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import GATEWAY

StepName = Literal[
    "planned",
    "assigned",
    "leased",
    "waited",
    "fetched",
    "predicted",
    "trained",
    "uploaded",
    "counted",
    "masked",
    "closed",
    "unmasked",
    "published",
    "evaluated",
]
STEPS: tuple[StepName, ...] = get_args(StepName)
"""All steps in their usual order. Those from ``assigned`` to ``masked`` are steps of a task.

``leased`` lasts until a client gets the task, ``waited`` until the client begins with it, and ``counted`` from the last
byte of the upload until the update is validated, stored and published. ``closed`` lasts from the last update that
counts until the round is closed.

In a protected run, clients report no times, so ``masked`` lasts from the assignment until the update is published.
``unmasked`` lasts until all helpers have sent their sums.
"""
AGENTS = (LABELLER, DISPATCHER, GATEWAY, AGGREGATOR, EVALUATOR)
"""The agents whose CPU time is reported, in this order."""


class TimedStep(NamedTuple):
    """One step with its beginning and end, in seconds since the start of the round."""

    name: StepName
    began_s: float
    ended_s: float


def round_steps(view: RoundView) -> Iterator[TimedStep]:
    """Yield the finished steps of the round itself, without those of its tasks."""
    times = (view.planned_at, view.ended_at, view.published_at, view.evaluated_at)
    planned, closed, published, evaluated = (seconds_between(view.started_at, at) for at in times)
    if planned is not None:
        yield TimedStep("planned", 0.0, planned)
    if closed is not None and view.rules.closed is not None:
        last = max((_after(view, task.submitted_at) for task in view.tasks.values() if task.counts), default=planned)
        yield TimedStep("closed", min(last or 0.0, closed), closed)
    unmasked = seconds_between(view.started_at, view.unmasked_at)
    if closed is not None and unmasked is not None:
        yield TimedStep("unmasked", closed, unmasked)
    if closed is not None and published is not None:
        yield TimedStep("published", unmasked or closed, published)
    if published is not None and evaluated is not None:
        yield TimedStep("evaluated", published, evaluated)


def task_steps(view: RoundView, task: TaskView) -> Iterator[TimedStep]:
    """Yield the finished steps of one task. Steps that were not measured are left out."""
    if task.assigned_at is None:
        return
    assigned = _after(view, task.assigned_at)
    yield TimedStep("assigned", min(_after(view, view.planned_at), assigned), assigned)
    if task.submitted_at is None:
        return
    submitted = max(assigned, _after(view, task.submitted_at))
    if not view.has.user_figures:
        yield TimedStep("masked", assigned, submitted)
        return
    leased, upload, complete = assigned, submitted, submitted
    if (times := task.times) is not None:
        # These times count from the moment when the client got the task.
        leased = max(assigned, submitted - times.submitted_s)
        upload = min(leased + times.upload_s, submitted)
        complete = min(max(upload, leased + times.complete_s), submitted)
        yield TimedStep("leased", assigned, leased)
    # Count backwards from the upload. The reported durations may be wrong, so no step begins before the lease.
    trains = max(leased, upload - task.train_s)
    predicts = max(leased, trains - task.predict_s)
    fetches = max(leased, predicts - (task.fetch_s or 0.0))
    if times is not None:
        yield TimedStep("waited", leased, fetches)
    if task.fetch_s is not None:
        yield TimedStep("fetched", fetches, predicts)
    if view.has.labels:
        yield TimedStep("predicted", predicts, trains)
    yield TimedStep("trained", trains, upload)
    if times is not None:
        yield TimedStep("uploaded", upload, complete)
        yield TimedStep("counted", complete, submitted)


def _after(view: RoundView, at: datetime | None) -> float:
    return seconds_between(view.started_at, at) or 0.0


@dataclass(frozen=True)
class Phase:
    """The durations of one step over all tasks whose updates count, or of a step of the round itself.

    Attributes:
        tasks: the number of these tasks for which the step was measured, or 1 for a step of the round.
        began_s: when the first task began the step, in seconds since the start of the round.
        first_s: when the first task finished it.
        last_s: when the last task finished it.
        median_s: the median duration.
        slowest_s: the longest duration.
        total_s: the sum of all durations.
    """

    name: StepName
    tasks: int
    began_s: float
    first_s: float
    last_s: float
    median_s: float
    slowest_s: float
    total_s: float


@dataclass(frozen=True)
class Profile:
    """How long the steps of one round took, and how much CPU time each agent used.

    Attributes:
        seconds: the time from the start of the round to the end of its last step.
        tasks: the number of tasks whose updates count.
        phases: the steps in their usual order, without those that were not measured.
        cpu_s: seconds of CPU time by agent. Empty if the events do not state any.
    """

    run: str
    round: int
    seconds: float
    tasks: int
    phases: tuple[Phase, ...]
    cpu_s: dict[str, float]


def newest_complete(view: RunView) -> int | None:
    """Return the latest round with scores, or else the latest one with a model, or None."""
    for phase in ("evaluated", "published"):
        if numbers := [number for number, round_ in view.rounds.items() if round_.phase == phase]:
            return max(numbers)
    return None


def profile_of(events: Sequence[Stored], view: RunView, number: int) -> Profile:
    """Return the profile of a round from the run's events and its view."""
    round_ = view.rounds[number]
    counted = [task for task in round_.tasks.values() if task.counts]
    steps = [*round_steps(round_), *(step for task in counted for step in task_steps(round_, task))]
    by_name = defaultdict[StepName, list[TimedStep]](list)
    for step in steps:
        by_name[step.name].append(step)
    return Profile(
        run=view.run,
        round=number,
        seconds=max((step.ended_s for step in steps), default=0.0),
        tasks=len(counted),
        phases=tuple(_phase(name, by_name[name]) for name in STEPS if name in by_name),
        cpu_s=_cpu_s(events, round_),
    )


def _phase(name: StepName, steps: Sequence[TimedStep]) -> Phase:
    durations = [step.ended_s - step.began_s for step in steps]
    ends = [step.ended_s for step in steps]
    return Phase(
        name=name,
        tasks=len(steps),
        began_s=min(step.began_s for step in steps),
        first_s=min(ends),
        last_s=max(ends),
        median_s=median(durations),
        slowest_s=max(durations),
        total_s=sum(durations),
    )


def _cpu_s(events: Iterable[Stored], round_: RoundView) -> dict[str, float]:
    """Return each agent's CPU time, summed over the events of the round and other events of the run during the round.

    An event states the CPU time that its agent used since its previous event, including other work.
    """
    spent_ms = Counter[str]()
    for stored in events:
        data, event = stored.event.data, stored.event
        if isinstance(data, RoundPayload):
            is_of_round = data.round == round_.number
        else:
            is_of_round = (
                round_.started_at is not None
                and round_.started_at <= stored.time
                and (round_.published_at is None or stored.time <= round_.published_at)
            )
        if is_of_round and event.cpums is not None:
            spent_ms[event.source.removeprefix("fedbus/").partition("/")[0]] += event.cpums
    return {agent: spent_ms[agent] / 1000 for agent in AGENTS if agent in spent_ms}
