"""The view of one round: its times, its users' tasks and its model.

A round is asked for, planned, and open for updates until it closes. Then its model is published and evaluated.

A task is normally ``assigned``, ``working``, ``submitted``, and finally ``accepted`` when the round closes. The view
does not decide whether an update counts. It passes each event to ``rules``, the state machine that the aggregator uses
too, and copies the outcome to the task.

In asynchronous runs, the tasks also include those of earlier rounds whose updates are part of this round's model.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from fedbus.agents.core.rounds.asynchronous import AsynchronousRound
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import Rejection, attempt_of, is_attempt_of_stream
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.events import (
    HARMLESS_REJECTIONS,
    EvaluationFailed,
    MasksSummed,
    ModelEvaluated,
    ModelPublished,
    Progress,
    RejectionCode,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    SealsChecked,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import RoundPrivacy
from fedbus.agents.core.schemas.real_users import EXCUSED
from fedbus.agents.core.schemas.results import UpdateMetrics, UploadTimings
from fedbus.agents.core.views.contents import RunContents
from fedbus.bus.schemas.envelope import Stored

TaskState = Literal["assigned", "working", "submitted", "accepted", "rejected", "stale", "excused"]
Phase = Literal["asked", "open", "closed", "failed", "published", "evaluated"]
_COUNTING_STATES: tuple[TaskState, ...] = ("submitted", "accepted")
"""The states of a task whose update counts."""


@dataclass(slots=True)
class TaskView:
    """One user's task in one round.

    The metrics are those of the update that counts, or of the first one as long as none has counted. A masked update
    has none, so they stay 0.

    Attributes:
        state: ``submitted`` becomes ``accepted`` when the round closes, unless the update is rejected before. A
            ``stale`` update came after the end of the round or was trained from another model. The round goes on
            without an ``excused`` site, whose task the gateway has abandoned.
        sequence: the stream sequence of the update.
        examples: the number of examples that the client predicted.
        mismatched_examples: the number of these whose prediction differs from their label.
        code, reason: why this update, or the latest upload before it, was rejected. They stay while a client tries
            again.
        fetch_s, predict_s, train_s: durations in seconds, as the client measured them.
        norm: the L2 norm of the update, if the gateway computed it.
        times: when the upload began, was complete and was stored, in seconds since the gateway gave the task to the
            client.
        staleness: the number of rounds between that of the task and the one whose model has the update.
        assigned_examples: the number of the user's examples.
        compared_examples: the labelled examples that the client predicted with the round's base model. Those of hostile
            users do not count, as their labels can be wrong.
    """

    user: str
    state: TaskState = "assigned"
    client: str = ""
    assigned_at: datetime | None = None
    submitted_at: datetime | None = None
    refused_at: datetime | None = None
    code: RejectionCode | None = None
    reason: str = ""
    sequence: int | None = None
    examples: int = 0
    mismatched_examples: int = 0
    trained_examples: int = 0
    predict_s: float = 0.0
    train_s: float = 0.0
    norm: float | None = None
    fetch_s: float | None = None
    times: UploadTimings | None = None
    staleness: int = 0
    assigned_examples: int = 0
    compared_examples: int = 0

    @property
    def counts(self) -> bool:
        """Whether the update is part of the round's model, as far as is known now."""
        return self.state in _COUNTING_STATES


@dataclass
class RoundView:
    """One round.

    Attributes:
        rules: decides which updates count, and keeps the round's events.
        tasks: the tasks by user, in the order of their assignment.
        counts: the number of tasks in each state.
        submitted: the number of updates in the stream.
        refused: the number of these that do not count.
        rejections: the number of ``update.rejected`` events, without those with the code ``stale`` or ``duplicate``.
            The gateway also rejects uploads, which then do not get into the stream.
        counted_at: the time of the latest update that counted when it arrived.
        mismatched_examples, trained_examples, compared_examples: sums over the updates that count.
        agreeing_examples: those of ``compared_examples`` whose prediction is their label.
        hostile: the names of the hostile users.
        checked_at, summed_at: when each helper checked the seals, and when it sent its sum of masks.
    """

    rules: RoundState
    has: RunContents
    hostile: frozenset[str] = frozenset()
    started_at: datetime | None = None
    planned_at: datetime | None = None
    extended_at: list[datetime] = field(default_factory=list)
    ended_at: datetime | None = None
    published_at: datetime | None = None
    evaluated_at: datetime | None = None
    evaluation: ModelEvaluated | None = None
    has_evaluation_failed: bool = False
    tasks: dict[str, TaskView] = field(default_factory=dict)
    counts: Counter[TaskState] = field(default_factory=Counter)
    submitted: int = 0
    refused: int = 0
    rejections: int = 0
    counted_at: datetime | None = None
    mismatched_examples: int = 0
    trained_examples: int = 0
    compared_examples: int = 0
    agreeing_examples: int = 0
    checked_at: dict[str, datetime] = field(default_factory=dict)
    summed_at: dict[str, datetime] = field(default_factory=dict)

    @property
    def number(self) -> int:
        """The round's number, from 1."""
        return self.rules.round

    @property
    def users(self) -> int:
        """The number of tasks whose updates can count, or 0 before ``round.planned``."""
        return self.rules.planned.tasks if self.rules.planned else 0

    @property
    def quorum(self) -> int:
        """The number of updates that close the round, or 0 before ``round.planned``."""
        return self.rules.planned.quorum if self.rules.planned else 0

    @property
    def phase(self) -> Phase:
        """The latest phase that the round has reached. ``asked`` means that it is not planned yet."""
        if self.rules.failed is not None:
            return "failed"
        if self.evaluation is not None:
            return "evaluated"
        if self.rules.published is not None:
            return "published"
        if self.rules.closed is not None:
            return "closed"
        return "open" if self.rules.planned is not None else "asked"

    @property
    def ended(self) -> str:
        """Why the round closed or failed, or an empty text while it is open."""
        end = self.rules.failed or self.rules.closed
        return end.reason if end else ""

    @property
    def counted(self) -> int:
        """The number of updates that count so far."""
        if not self.tasks and self.rules.closed is not None:
            # Simulations with the user's own data have no events about single users.
            return self.rules.closed.accepted
        if self.has.places:
            # Visitors are told apart by their clients. A visitor can send several updates in a round, of which each
            # replaces the one before. It counts once.
            return len({task.client for task in self.tasks.values() if task.counts})
        return sum(self.counts[state] for state in _COUNTING_STATES)

    @property
    def awaited_helpers(self) -> tuple[str, ...]:
        """The helpers for whose next reply the closed round waits."""
        replies = self.rules.helper_replies
        return replies.awaited if replies is not None and self.phase == "closed" else ()

    @property
    def unmasked_at(self) -> datetime | None:
        """When the last helper sent its sum of masks. It is None before that, and in a run without masks."""
        replies = self.rules.helper_replies
        return max(self.summed_at.values()) if replies and replies.are_complete else None

    @property
    def privacy(self) -> RoundPrivacy | None:
        """The ε so far and the users' noisy means, once a round with masked updates has its model."""
        return self.rules.published.privacy if self.rules.published else None

    @property
    def base_agreement(self) -> float | None:
        """The share of the users' labelled examples whose label the base model predicted, once the round has closed."""
        if self.rules.closed is None or not self.compared_examples:
            return None
        return self.agreeing_examples / self.compared_examples

    @property
    def head(self) -> HeadCounts | None:
        """What the round's model rests on, if it is solved from class sums. That includes sums of earlier rounds."""
        return self.rules.published.head if self.rules.published else None

    @property
    def seconds(self) -> float | None:
        """Seconds from the start of the round to its model, or None before that."""
        return seconds_between(self.started_at, self.published_at)

    @property
    def evaluation_seconds(self) -> float | None:
        """Seconds from the model of the round to its scores, or None before that."""
        return seconds_between(self.published_at, self.evaluated_at)

    def fold(self, stored: Stored) -> None:
        """Apply one event that ``RoundRouter`` delivers to this round."""
        data = stored.event.data
        time = stored.time
        # The rules store the very event object that they accept. The identity checks below (``is data``) therefore
        # skip an event that the rules have ignored, such as a repeated one.
        verdict = self.rules.fold(stored)
        match data:
            case RoundStarted():
                self.started_at = self.started_at or time
            case RoundPlanned():
                self.planned_at = self.planned_at or time
            case TaskAssigned():
                task = self._task(data.user)
                task.assigned_at = task.assigned_at or time
                task.assigned_examples = len(data.labels)
            case UpdateSubmitted():
                self._submitted(stored, data, verdict if isinstance(verdict, Rejection) else None)
            case UpdateRejected():
                self._rejected(data, time)
            case RoundExtended():
                # Keep one time for each extension that the rules have counted.
                if self.rules.timer.extensions > len(self.extended_at):
                    self.extended_at.append(time)
            case RoundClosed():
                if self.rules.closed is data:
                    self.ended_at = time
                    self._accept(time)
            case SealsChecked() | MasksSummed():
                self._helper_replied(data, time)
            case RoundFailed():
                if self.rules.failed is data:
                    self.ended_at = time
            case ModelPublished():
                if self.rules.published is data:
                    self.published_at = time
                    self._reject_outliers(data, time)
            case ModelEvaluated():
                if self.evaluation is None:
                    self.evaluation = data
                    self.evaluated_at = time
            case EvaluationFailed():
                self.has_evaluation_failed = True
            case _:
                pass

    def note(self, progress: Progress) -> bool:
        """Apply a client's live progress. Return whether the task is still open."""
        task = self.tasks.get(progress.user)
        # In an asynchronous run, a task outlives its round, because a later round can use its update.
        accepts_updates = self.rules.open or (isinstance(self.rules, AsynchronousRound) and not self.rules.is_last)
        if task is None or task.submitted_at is not None or not accepts_updates:
            return False
        self._move(task, "working")
        task.client = progress.client
        return True

    def _task(self, user: str) -> TaskView:
        """Return the user's task, and create it if this is the first event about it."""
        if user not in self.tasks:
            self.tasks[user] = TaskView(user)
            self.counts["assigned"] += 1
        return self.tasks[user]

    def _submitted(self, stored: Stored, data: UpdateSubmitted, rejection: Rejection | None) -> None:
        """Apply an update. ``rejection`` is why the round's rules do not count it, or None if they do."""
        if rejection is not None and data.round != self.number:
            # The update is too old. Its user can have a newer task in this round.
            return
        self.submitted += 1
        if rejection is not None:
            self.refused += 1
        task = self._task(data.user)
        if rejection is not None and task.submitted_at is not None:
            # This is a second update of the user. The view keeps the data of the first one.
            return
        task.client = data.client
        task.sequence = stored.sequence
        task.submitted_at = stored.time
        task.norm = data.norm
        task.times = data.times
        task.staleness = self.number - data.round
        _copy_metrics(task, data.metrics)
        # ``base_agreement`` needs predictions of the task's examples, by this round's base model, with honest labels.
        # With ``own_examples``, the client has replaced the task's examples by others.
        is_unrepresentative = data.metrics.own_examples or task.staleness or data.user in self.hostile
        is_comparable = self.has.user_predictions and not is_unrepresentative
        task.compared_examples = data.metrics.examples if is_comparable else 0
        if rejection is None:
            self.counted_at = stored.time
            self._move(task, "submitted")
        else:
            self._reject(task, rejection.code, rejection.reason, stored.time)

    def _rejected(self, data: UpdateRejected, time: datetime) -> None:
        """Apply the rejection of an upload, or that of an update which has counted so far.

        ``data.attempt`` identifies what was rejected:

        - ``attempt_of(sequence)``: the update at this position of the stream.
        - ``EXCUSED``: the task of a site that the round goes on without.
        - anything else: an attempt that never reached the stream.
        """
        if data.code not in HARMLESS_REJECTIONS and data.attempt != EXCUSED:
            self.rejections += 1
        if data.round != self.number and data.user not in self.tasks:
            # The rejection concerns a task of an earlier asynchronous round, which this view has never shown.
            return
        task = self._task(data.user)
        if not is_attempt_of_stream(data.attempt):
            # The gateway rejected an upload, which is not in the stream, or no client can do the task.
            if task.submitted_at is None and data.round == self.number:
                task.client = data.client
                self._reject(task, data.code, data.reason, time)
                if data.attempt == EXCUSED:
                    self._move(task, "excused")
        elif (
            task.counts
            and task.sequence in self.rules.rejections.by_sequence
            and data.attempt == attempt_of(task.sequence)
        ):
            # The event rejects the very update that this view has counted, and the rules have dropped it too.
            self.refused += 1
            self._reject(task, data.code, data.reason, time)

    def _helper_replied(self, data: SealsChecked | MasksSummed, time: datetime) -> None:
        """Note the time of a helper's reply if it counts, and reject the updates that the helper leaves out."""
        if (replies := self.rules.helper_replies) is None:
            return
        if replies.sums.get(data.helper) is data:
            self.summed_at[data.helper] = time
        elif isinstance(data, SealsChecked) and replies.checks.get(data.helper) is data:
            self.checked_at[data.helper] = time
            for task in filter(None, map(self.tasks.get, data.bad)):
                rejection = self.rules.rejections.by_sequence.get(task.sequence or 0)
                if task.counts and rejection is not None:
                    self.refused += 1
                    self._reject(task, rejection.code, rejection.reason, time)

    def _accept(self, time: datetime) -> None:
        """Mark the counting updates as accepted when the round closes, and those that came too late as stale.

        An update can have counted on arrival, and still lie beyond the last one that ``round.closed`` includes.
        In asynchronous runs, such late updates are removed instead, because the next round receives them.
        """
        for task in list(self.tasks.values()):
            if not task.counts or task.sequence is None:
                continue
            if (late := self.rules.rejections.by_sequence.get(task.sequence)) is not None:
                self.refused += 1
                self._reject(task, late.code, late.reason, time)
            elif task.user in self.rules.counted or self.has.places:
                # A visitor's update that a later one has replaced is missing from ``counted``, but it was not late.
                self._move(task, "accepted")
            else:
                self._postpone(task)

    def _reject_outliers(self, published: ModelPublished, time: datetime) -> None:
        """Reject the accepted updates that the model leaves out. No ``update.rejected`` names them."""
        outliers = set(published.outliers)
        for task in self.tasks.values():
            if task.counts and task.sequence in outliers:
                self.refused += 1
                self.rejections += 1
                self._reject(task, "norm", "its L2 norm is too large after the simulated attack", time)

    def _postpone(self, task: TaskView) -> None:
        """Forget a late update, which the next round receives. A task of an earlier round leaves with its update."""
        self.submitted -= 1
        self._move(task, "assigned")
        if task.staleness:
            self.counts["assigned"] -= 1
            del self.tasks[task.user]
        else:
            self.tasks[task.user] = TaskView(
                task.user, client=task.client, assigned_at=task.assigned_at, assigned_examples=task.assigned_examples
            )

    def _reject(self, task: TaskView, code: RejectionCode, reason: str, time: datetime) -> None:
        self._move(task, "stale" if code == "stale" else "rejected")
        task.code = code
        task.reason = reason
        task.refused_at = time

    def _move(self, task: TaskView, state: TaskState) -> None:
        """Change the state of a task, and the sums that depend on it."""
        change = int(state in _COUNTING_STATES) - int(task.counts)
        self.mismatched_examples += change * task.mismatched_examples
        self.trained_examples += change * task.trained_examples
        if task.compared_examples:
            self.compared_examples += change * task.compared_examples
            self.agreeing_examples += change * (task.compared_examples - task.mismatched_examples)
        self.counts[task.state] -= 1
        self.counts[state] += 1
        task.state = state


def seconds_between(start: datetime | None, end: datetime | None) -> float | None:
    """Return the seconds from ``start`` to ``end``, or None if one of them is not known."""
    return (end - start).total_seconds() if start and end else None


def _copy_metrics(task: TaskView, metrics: UpdateMetrics) -> None:
    task.examples = len(metrics.predictions)
    task.mismatched_examples = metrics.mismatched_images
    task.trained_examples = metrics.trained_images
    task.fetch_s = metrics.fetch_s
    task.predict_s = metrics.predict_s
    task.train_s = metrics.train_s
