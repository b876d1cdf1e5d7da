"""The steps of a round and of its tasks with their times: as a list, as a profile, and as the spans of a trace.

Times are seconds since the start of the round, by the broker's clock. A client reports only how long it fetched data,
predicted and trained. These steps are assumed to end one after the other, the last one when the upload began.

In asynchronous runs, a task can begin before the round whose model has its update. Its times are then negative.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from statistics import median
from typing import Literal, NamedTuple, get_args

from fedbus.agents.core.schemas.events import (
    AGGREGATOR,
    DISPATCHER,
    EVALUATOR,
    LABELLER,
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundPayload,
    RoundPlanned,
    RoundStarted,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.agents.core.views.round import RoundView, TaskView, seconds_between
from fedbus.agents.core.views.run import RunView
from fedbus.bus.schemas.envelope import Stored, span_id, trace_id
from fedbus.bus.schemas.payload import GATEWAY, Payload
from fedbus.bus.schemas.subjects import filter_of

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
    "closed",
    "published",
    "evaluated",
]
STEPS: tuple[StepName, ...] = get_args(StepName)
"""All steps in their usual order. Those from ``assigned`` to ``counted`` are steps of a task.

``leased`` lasts until a client gets the task, ``waited`` until the client begins with it, and ``counted`` from the last
byte of the upload until the update is validated, stored and published. ``closed`` lasts from the last update that
counts until the round is closed.
"""
AGENTS = (LABELLER, DISPATCHER, GATEWAY, AGGREGATOR, EVALUATOR)
"""The agents whose CPU time is reported, in this order."""
EVENTS: Mapping[StepName, type[Payload]] = {
    "planned": RoundPlanned,
    "assigned": TaskAssigned,
    "counted": UpdateSubmitted,
    "closed": RoundClosed,
    "published": ModelPublished,
    "evaluated": ModelEvaluated,
}
"""The event that ends a step, for steps that end with an event. Its ``traceparent`` has the id of the step's span."""


class TimedStep(NamedTuple):
    """One step with its beginning and end, in seconds since the start of the round."""

    name: StepName
    began_s: float
    ended_s: float


def _round_steps(view: RoundView) -> Iterator[TimedStep]:
    """Yield the finished steps of the round itself, without those of its tasks."""
    times = (view.planned_at, view.ended_at, view.published_at, view.evaluated_at)
    planned, closed, published, evaluated = (seconds_between(view.started_at, at) for at in times)
    if planned is not None:
        yield TimedStep("planned", 0.0, planned)
    if closed is not None and view.rules.closed is not None:
        last = max((_after(view, task.submitted_at) for task in view.tasks.values() if task.counts), default=planned)
        yield TimedStep("closed", min(last or 0.0, closed), closed)
    if closed is not None and published is not None:
        yield TimedStep("published", closed, published)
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
    steps = [*_round_steps(round_), *(step for task in counted for step in task_steps(round_, task))]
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


@dataclass(frozen=True)
class Span:
    """One span of an OpenTelemetry trace: a round, a task, or a step of either.

    Attributes:
        trace: the trace id, 32 hexadecimal digits, which all spans of a round share.
        id: the span id, 16 hexadecimal digits. It is derived from the events, so every export gives the same one.
        parent: the id of the parent span, or None for the round.
        failed: why the work failed, or an empty text.
    """

    name: str
    trace: str
    id: str
    parent: str | None
    began: datetime
    ended: datetime
    attributes: Mapping[str, str | int]
    failed: str = ""


def spans_of(view: RoundView) -> Iterator[Span]:
    """Yield the spans of a round that has ended, its root span first, or none if the round's start is not known."""
    began, failed = view.started_at, view.rules.failed
    if began is None:
        return
    run, number = view.rules.run, view.number
    trace = trace_id(RoundStarted(run=run, round=number).trace)
    common: dict[str, str | int] = {"fedbus.run": run, "fedbus.round": number}

    def subject(event: type[Payload], **user: str) -> str:
        return filter_of(event, run=run, round=str(number), **user)

    def span(
        name: str, id: str, parent: str | None, began_s: float, ended_s: float, why: str = "", **more: str
    ) -> Span:
        first, last = (began + timedelta(seconds=at) for at in (began_s, ended_s))
        return Span(name, trace, id, parent, first, last, common | {f"fedbus.{key}": more[key] for key in more}, why)

    own = list(_round_steps(view))
    tasks = [(task, steps) for task in view.tasks.values() if (steps := list(task_steps(view, task)))]
    round_s = seconds_between(began, view.ended_at) or 0.0
    root = span_id(subject(RoundStarted))
    ends = [round_s, *(step.ended_s for step in own), *(steps[-1].ended_s for _, steps in tasks)]
    yield span("round", root, None, 0.0, max(ends), failed.reason if failed else "")
    for step in own:
        yield span(step.name, span_id(subject(EVENTS[step.name])), root, step.began_s, step.ended_s)
    for task, steps in tasks:
        assigned = subject(TaskAssigned, user=task.user)
        task_span, more = span_id(f"{assigned} as a whole"), _attributes(task)
        # A task without an update was open until the round ended.
        ended_s = steps[-1].ended_s if task.submitted_at else max(round_s, steps[-1].ended_s)
        yield span("task", task_span, root, steps[0].began_s, ended_s, "" if task.counts else task.reason, **more)
        for step in steps:
            ending = EVENTS.get(step.name)
            name = subject(ending, user=task.user) if ending else f"{assigned} {step.name}"
            yield span(step.name, span_id(name), task_span, step.began_s, step.ended_s, **more)


def _attributes(task: TaskView) -> dict[str, str]:
    return {"user": task.user, "state": task.state} | ({"client": task.client} if task.client else {})
