"""Turn a round into the spans of an OpenTelemetry trace, for ``fedbus export --to otel``.

The round is the root span. Its children are its own steps and its tasks, each of which has steps too (see
``steps.py``).

A span's id is a hash of the subject of the event that ends it. If there is no such event, the id is a hash of a related
event's subject with a suffix, which only has to be unique and stable.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundPlanned,
    RoundStarted,
    TaskAssigned,
    UpdateSubmitted,
)
from fedbus.bus.schemas.envelope import span_id, trace_id
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import filter_of
from fedbus.runs.views.round import RoundView, TaskView, seconds_between
from fedbus.runs.views.steps import StepName, TimedStep, round_steps, task_steps

EVENTS: Mapping[StepName, type[Payload]] = {
    "planned": RoundPlanned,
    "assigned": TaskAssigned,
    "counted": UpdateSubmitted,
    "masked": UpdateSubmitted,
    "closed": RoundClosed,
    "published": ModelPublished,
    "evaluated": ModelEvaluated,
}
"""The event that ends a step, if there is one. Its ``traceparent`` already names the span, by the same hash."""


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
    attributes: Mapping[str, str | float]
    failed: str = ""


def spans_of(view: RoundView) -> Iterator[Span]:
    """Yield the spans of a round that has ended, its root span first, or none if the round's start is not known."""
    if view.started_at is not None:
        yield from _Trace(view, view.started_at).spans()


class _Trace:
    """Builds the spans of one round. Times that end in ``_s`` are seconds since ``began``, the round's start."""

    def __init__(self, view: RoundView, began: datetime) -> None:
        self._view = view
        self._began = began
        self._ended_s = seconds_between(began, view.ended_at) or 0.0
        # All events of a round have the same ``trace``, so this event is made only to read it.
        self._id = trace_id(RoundStarted(run=view.rules.run, round=view.number).trace)
        self._root = span_id(self._subject(RoundStarted))
        self._attributes: dict[str, str | float] = {"fedbus.run": view.rules.run, "fedbus.round": view.number}
        if view.privacy is not None and view.privacy.epsilon is not None:
            self._attributes["fedbus.epsilon"] = view.privacy.epsilon

    def spans(self) -> Iterator[Span]:
        """Yield the root span, the steps of the round, and then each task with its steps."""
        view = self._view
        steps_of_round = list(round_steps(view))
        tasks = [(task, list(task_steps(view, task))) for task in view.tasks.values()]
        begun_tasks = [(task, steps) for task, steps in tasks if steps]
        # The root must cover its children, and the evaluation and late updates come after the round's close.
        ends = [self._ended_s, *(step.ended_s for step in steps_of_round)]
        ends += [steps[-1].ended_s for _, steps in begun_tasks]
        failure = view.rules.failed.reason if view.rules.failed else ""
        yield self._span("round", self._root, None, 0.0, max(ends), failure)
        for step in steps_of_round:
            ending = EVENTS.get(step.name)
            key = self._subject(ending) if ending else f"{self._subject(RoundClosed)} {step.name}"
            yield self._span(step.name, span_id(key), self._root, step.began_s, step.ended_s)
        for task, steps in begun_tasks:
            yield from self._task_spans(task, steps)

    def _task_spans(self, task: TaskView, steps: Sequence[TimedStep]) -> Iterator[Span]:
        """Yield the span of a task and those of its steps. The task has failed if its update does not count."""
        assigned = self._subject(TaskAssigned, user=task.user)
        task_id = span_id(f"{assigned} as a whole")
        attributes = {"fedbus.user": task.user, "fedbus.state": task.state}
        if task.client:
            attributes["fedbus.client"] = task.client
        # A task without an update was open until the round ended.
        ended_s = steps[-1].ended_s if task.submitted_at else max(self._ended_s, steps[-1].ended_s)
        failure = "" if task.counts else task.reason
        yield self._span("task", task_id, self._root, steps[0].began_s, ended_s, failure, **attributes)
        for step in steps:
            ending = EVENTS.get(step.name)
            key = self._subject(ending, user=task.user) if ending else f"{assigned} {step.name}"
            yield self._span(step.name, span_id(key), task_id, step.began_s, step.ended_s, **attributes)

    def _subject(self, event: type[Payload], **user: str) -> str:
        """Return the subject of this round's event of a type. Events about a task also need ``user=NAME``."""
        return filter_of(event, run=self._view.rules.run, round=str(self._view.number), **user)

    def _span(
        self,
        name: str,
        id: str,
        parent: str | None,
        began_s: float,
        ended_s: float,
        failure: str = "",
        **attributes: str,
    ) -> Span:
        began = self._began + timedelta(seconds=began_s)
        ended = self._began + timedelta(seconds=ended_s)
        return Span(name, self._id, id, parent, began, ended, self._attributes | attributes, failure)
