"""Compute when each step of a round and of its tasks began and ended, for profiles and traces.

Times are seconds since the start of the round, by the broker's clock. A client reports only how long it fetched data,
predicted and trained. These steps are assumed to end one after the other, the last one when the upload began.

In asynchronous runs, a task can begin before the round whose model has its update. Its times are then negative.
"""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import Literal, NamedTuple, get_args

from fedbus.runs.views.round import RoundView, TaskView, seconds_between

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
"""All steps in their usual order, each named after the state in which it ends.

Those from ``assigned`` to ``masked`` are steps of a task.

``leased`` lasts until a client gets the task, ``waited`` until the client begins with it, and ``counted`` from the last
byte of the upload until the update is validated, stored and published. ``closed`` lasts from the last update that
counts until the round is closed.

In a run with secure aggregation, clients report no times, so ``masked`` lasts from the assignment until the update is
published. ``unmasked`` lasts from the closing until all helpers have sent the sums that remove the masks.
"""


class TimedStep(NamedTuple):
    """One step with its beginning and end, in seconds since the start of the round."""

    name: StepName
    began_s: float
    ended_s: float


def round_steps(view: RoundView) -> Iterator[TimedStep]:
    """Yield the finished steps of the round itself, without those of its tasks."""
    times = (view.planned_at, view.ended_at, view.published_at, view.evaluated_at)
    planned, closed, published, evaluated = (seconds_between(view.started_at, time) for time in times)
    if planned is not None:
        yield TimedStep("planned", 0.0, planned)
    # A failed round has an end time too.
    if closed is not None and view.rules.closed is not None:
        submissions = (_since_start(view, task.submitted_at) for task in view.tasks.values() if task.counts)
        last_update = max(submissions, default=planned)
        yield TimedStep("closed", min(last_update or 0.0, closed), closed)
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
    assigned = _since_start(view, task.assigned_at)
    yield TimedStep("assigned", min(_since_start(view, view.planned_at), assigned), assigned)
    if task.submitted_at is None:
        return
    submitted = max(assigned, _since_start(view, task.submitted_at))
    if not view.has.user_figures:
        # The update is masked, and comes without any figures about its user, such as durations.
        yield TimedStep("masked", assigned, submitted)
        return
    leased = assigned
    upload = complete = submitted
    if (times := task.times) is not None:
        leased = max(assigned, submitted - times.submitted_s)
        upload = min(leased + times.upload_s, submitted)
        complete = min(max(upload, leased + times.complete_s), submitted)
        yield TimedStep("leased", assigned, leased)
    # Count backwards from the upload. The reported durations may be wrong, so no step begins before the lease.
    train_start = max(leased, upload - task.train_s)
    predict_start = max(leased, train_start - task.predict_s)
    fetch_start = max(leased, predict_start - (task.fetch_s or 0.0))
    if times is not None:
        yield TimedStep("waited", leased, fetch_start)
    if task.fetch_s is not None:
        yield TimedStep("fetched", fetch_start, predict_start)
    if view.has.labels:
        # Clients report predictions only for examples whose labels the server has.
        yield TimedStep("predicted", predict_start, train_start)
    yield TimedStep("trained", train_start, upload)
    if times is not None:
        yield TimedStep("uploaded", upload, complete)
        yield TimedStep("counted", complete, submitted)


def _since_start(view: RoundView, time: datetime | None) -> float:
    """Return a time as seconds after the round's start, or 0 if it is unknown."""
    return seconds_between(view.started_at, time) or 0.0
