"""The round state machine: which updates count, and when a round closes, is extended or fails.

The only times are the timestamps of the stream and the caller's ``now``, so a recording replays to the same decisions.

Subclasses such as ``AsynchronousRound`` override ``decide`` and some private methods, such as ``_concerns``,
``_find_rejection`` and ``_may_continue``.

A round is *open* from ``round.planned`` on, and counts the submitted updates. It then closes and gets its model with
``model.published``, or it fails. A protected run has two more steps between closing and model. First, the helpers check
the seals. Then they send the masks' sums.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Literal

from fedbus.agents.core.learning.limits import outliers_among
from fedbus.agents.core.rounds.helper_replies import HelperReplies
from fedbus.agents.core.rounds.outliers import FOR_EACH_HOSTILE, OutlierRule, UpdateSize
from fedbus.agents.core.rounds.rejections import Rejections
from fedbus.agents.core.rounds.round_timer import RoundTimer
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection, attempt_of
from fedbus.agents.core.schemas.events import (
    HARMLESS_REJECTIONS,
    MAX_EXTENSIONS,
    MAX_OUTLIERS,
    MasksSummed,
    ModelPublished,
    RejectionCode,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RoundStarted,
    SealsChecked,
    TaskAssigned,
    TaskDropped,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import MAX_SHORT_TEXT, Ref
from fedbus.data.wording import number_of

ClosingReason = Literal["quorum", "all", "deadline", "period", "operator"]
"""Why a round closes: see ``RoundClosed.reason``."""
LONGEST_SILENCE_S = 60.0
"""Seconds without a report of progress after which clients have stopped. A shorter silence can be a download."""
_MORE_TIME = "use a longer --deadline, fewer --epochs, fewer --examples or more clients"


def inputs_digest(inputs: Iterable[tuple[str, str, int]]) -> str:
    """Return the SHA-256 of a model's inputs: the sorted triples of user, digest of the update, and weight."""
    canonical = json.dumps(sorted(inputs), separators=(",", ":"))
    return hashlib.sha256(canonical.encode()).hexdigest()


@dataclass
class RoundState:
    """The state of one round, built from its events.

    Attributes:
        quorum_spec: the run's grace period after the quorum, and its number of extensions without progress.
        planned: the number of the round's ``users``, the ``quorum`` of updates that it needs, and its first deadline.
        equal_weights: whether every update has the weight 1.
        helper_replies: the helpers' checks and sums so far; None unless the run is protected.
        rejects_outliers: whether the round closes without updates that are absurdly larger than the others.
        outlier_rule: a stricter rule for outliers, if the run has one.
        waits_for_all: whether the round has no deadline, because nobody can stand in for its users. The gateway
            abandons the tasks of absent ones.
        tasks: users who were assigned a task.
        while_labelling: whether tasks may follow long after the round has opened, as their users are labelled.
        dropped: users of such a round who got no labels. ``planned`` no longer counts them.
        counted: the update of each user that counts so far.
        excluded: users who can no longer contribute to this round, because the aggregator rejected their submitted
            update or no client can do their task.
        client_error: the latest error with which a client has returned a task. The aggregator sets it.
        quorum_at: when the quorum was reached.
        last_sequence, last_time: stream sequence and time of the last event while the round was open.
    """

    run: str
    round: int
    quorum_spec: QuorumSpec
    planned: RoundPlanned | None = None
    tasks: set[str] = field(default_factory=set)
    counted: dict[str, PendingUpdate] = field(default_factory=dict)
    rejections: Rejections = field(default_factory=Rejections)
    excluded: set[str] = field(default_factory=set)
    timer: RoundTimer = field(default_factory=RoundTimer)
    client_error: str = ""
    quorum_at: datetime | None = None
    last_sequence: int = 0
    last_time: datetime | None = None
    closed: RoundClosed | None = None
    failed: RoundFailed | None = None
    published: ModelPublished | None = None
    equal_weights: bool = False
    helper_replies: HelperReplies | None = None
    rejects_outliers: bool = False
    outlier_rule: OutlierRule | None = None
    waits_for_all: bool = False
    while_labelling: bool = False
    dropped: set[str] = field(default_factory=set)

    @property
    def open(self) -> bool:
        """Whether new updates still count."""
        return self.planned is not None and self.closed is None and self.failed is None

    def accepted(self) -> dict[str, PendingUpdate]:
        """Return the updates that make up the model, by user.

        They are final once the round is closed, or in a protected run once the helpers have checked their seals.
        """
        return dict(sorted(self.counted.items()))

    @property
    def standing(self) -> dict[str, Ref]:
        """The updates of earlier rounds that are part of this round's model too, by user. Usually there are none."""
        return {}

    def follow(self, previous: RoundState) -> None:
        """Take over what outlasts the previous round, which is over. Usually that is nothing."""

    def inputs_digest(self) -> str:
        """Return the digest of the accepted updates with their users and weights."""
        return inputs_digest(
            (user, pending.update.update.sha256, pending.weight) for user, pending in self.counted.items()
        )

    @contextlib.contextmanager
    def without(self, pending: PendingUpdate) -> Iterator[None]:
        """Stop counting an update of a closed round until the block ends, to measure what it has contributed."""
        del self.counted[pending.update.user]
        yield
        self.counted[pending.update.user] = pending

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event. Return a submitted update as ``PendingUpdate`` if it counts so far, else as ``Rejection``.

        Applying an event twice changes nothing, nor does a second event of a type that a round can have only once.
        """
        data = stored.event.data
        if not isinstance(data, RoundPayload) or data.run != self.run or not self._concerns(data):
            return None
        verdict: PendingUpdate | Rejection | None = None
        match data:
            case RoundStarted(while_labelling=True):
                self.while_labelling = True
            case RoundPlanned():
                if self.planned is None:
                    self.planned = data
                    self.timer.deadline = data.deadline
            case TaskAssigned():
                if self._awaits_labels:
                    # Clients get a whole period for a task that comes just before a deadline.
                    self.timer.has_progress = True
                self.tasks.add(data.user)
            case TaskDropped():
                self._drop_task(data.user)
            case UpdateSubmitted():
                verdict = self._fold_update(stored, data)
            case UpdateRejected():
                self._fold_rejection(data)
            case RoundExtended() if self.open:
                self.timer.fold(data)
            case RoundClosed():
                self._fold_closing(data, stored.time)
            case SealsChecked() | MasksSummed():
                self._fold_helper_reply(data)
            case RoundFailed():
                self._fold_failure(data)
            case ModelPublished():
                if self.failed is None:
                    self.published = self.published or data
        if self.open:
            self.last_sequence = max(self.last_sequence, stored.sequence)
            self.last_time = stored.time
        return verdict

    def _concerns(self, data: RoundPayload) -> bool:
        """Return whether an event of the run can change the state of this round."""
        return data.round == self.round

    @property
    def _awaits_labels(self) -> bool:
        """Whether some of the planned users still wait for the labeller, and so have no task yet."""
        return self.while_labelling and self.planned is not None and len(self.tasks) < self.planned.users

    def _drop_task(self, user: str) -> None:
        """Stop counting on a user who got no labels. The quorum of such a round is all the remaining users."""
        if self.planned is None or not self._awaits_labels or user in self.dropped | self.tasks:
            return
        self.dropped.add(user)
        users = self.planned.users - 1
        self.planned = self.planned.model_copy(update={"users": users, "quorum": max(1, users)})

    def _fold_closing(self, closed: RoundClosed, time: datetime) -> None:
        """Close the round, reject its late updates and its outliers, and start the wait for any helpers."""
        if not self.open:
            return
        self.closed = closed
        self._mark_late(closed.through)
        self._reject_outliers(set(closed.outliers))
        if self.helper_replies is not None:
            self.helper_replies.closed_at = time

    def _fold_helper_reply(self, reply: SealsChecked | MasksSummed) -> None:
        """Record a helper's reply. Drop the updates whose seals it refuses, because their masks cannot be removed."""
        if self.helper_replies is None or self.failed is not None:
            return
        is_new = self.helper_replies.fold(reply)
        if is_new and isinstance(reply, SealsChecked):
            for user in reply.bad:
                self._leave_out(user, "seal", "a helper cannot open its seal, or its user may not count again")

    def _fold_failure(self, failed: RoundFailed) -> None:
        if self.failed is not None or self.published is not None:
            return
        # A failure without a code is about the quorum or the request, and is void once the round has closed. A code
        # names a cause that can still occur then, such as a missing helper.
        if self.closed is None or failed.code is not None:
            self.failed = failed

    def _fold_update(self, stored: Stored, update: UpdateSubmitted) -> PendingUpdate | Rejection:
        """Count or reject a submitted update. An event that is applied again gets its earlier verdict."""
        counted = self.counted.get(update.user)
        if counted is not None and counted.sequence == stored.sequence:
            return counted
        if (refused := self.rejections.by_sequence.get(stored.sequence)) is not None:
            return refused
        pending = PendingUpdate(stored.sequence, update, self.equal_weights)
        code, reason = self._find_rejection(update)
        if code is not None:
            return self.rejections.add(pending, code, reason)
        self.counted[update.user] = pending
        self._note_quorum(stored.time)
        return pending

    def _find_rejection(self, update: UpdateSubmitted) -> tuple[RejectionCode | None, str]:
        """Return the code and the reason why an update cannot count. The code is None if it can."""
        if self.planned is None or update.user not in self.tasks:
            return "unknown_task", "no such task was assigned in this round"
        if update.user in self.counted or update.user in self.excluded:
            return "duplicate", "this user's update was submitted before"
        if not self.open:
            return "stale", "the round had ended"
        if update.base_model != self.planned.base_model.sha256:
            return "stale", "the update was trained from another model"
        return None, ""

    def _mark_late(self, through: int) -> None:
        """Reject the updates that arrived between the decision to close the round and the ``round.closed`` event."""
        for user, late in list(self.counted.items()):
            if late.sequence > through:
                del self.counted[user]
                self.rejections.add(late, "stale", "the round had ended")

    def _reject_outliers(self, sequences: set[int]) -> None:
        for update in [pending.update for pending in self.counted.values() if pending.sequence in sequences]:
            reason = f"its L2 norm of {update.norm or 0:,.0f} is absurdly far above the others of its round"
            if self.closed and self.closed.usual_norm:
                reason = f"its L2 norm of {update.norm or 0:.3g} is far above the others of its round"
            self._leave_out(update.user, "norm", f"{reason} (--max-update-norm sets another limit)")

    def _leave_out(self, user: str, code: RejectionCode, reason: str) -> None:
        """Reject a user's update after the round has closed."""
        if (bad := self.counted.pop(user, None)) is not None:
            self.excluded.add(user)
            self.rejections.add(bad, code, reason)

    def _fold_rejection(self, rejected: UpdateRejected) -> None:
        """Apply a published rejection, which can abandon a task or take back an update that has counted so far."""
        self.rejections.published.add(rejected.attempt)
        if rejected.code not in HARMLESS_REJECTIONS and self.open:
            self.rejections.first_reasons.setdefault(rejected.user, rejected.reason or rejected.code)
        pending = self.counted.get(rejected.user)
        # The code "refused" means that no client can do the task.
        if pending is None and rejected.code == "refused" and self.open:
            self.excluded.add(rejected.user)
            self.rejections.abandoned.setdefault(rejected.user, rejected.reason)
        # A counted update is taken back only if the rejection names it, and not another upload for the same task.
        if pending is None or rejected.attempt != attempt_of(pending.sequence) or not self.open:
            return
        del self.counted[rejected.user]
        self.excluded.add(rejected.user)
        self.rejections.add(pending, rejected.code, rejected.reason)
        if self.planned is not None and len(self.counted) < self.planned.quorum:
            self.quorum_at = None

    def _note_quorum(self, time: datetime) -> None:
        if self.planned is not None and self.quorum_at is None and len(self.counted) >= self.planned.quorum:
            self.quorum_at = time

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None.

        Once the quorum is reached, the round closes when no further update can count (``all``), when the grace period
        after reaching the quorum has passed (``quorum``), or at the deadline (``deadline``).

        At a deadline without a quorum, the round is extended if clients made progress since the last one. Otherwise it
        is extended as often in a row as the run allows, and then fails. It fails earlier if no further update can
        count, or if a task cannot be done and too few users are left for the quorum.
        """
        if not self.open or self.planned is None or self.timer.deadline is None:
            # The round is not open. If it has closed, it can still fail while it waits for its helpers.
            return self._failure_of_helpers(now)
        counted = len(self.counted)
        quorum = self.planned.quorum
        # Fail at once if abandoned tasks have put the quorum out of reach.
        if self.rejections.abandoned and self.planned.users - len(self.excluded) < quorum:
            return self.failure(counted)
        # If every user is counted or excluded, waiting cannot bring another update.
        if counted + len(self.excluded) >= self.planned.users:
            return self._close("all") if counted and counted + self.excused >= quorum else self.failure(counted)
        if self.waits_for_all:
            return None
        latest = self._latest_time(now)
        if self.quorum_at is not None and latest >= self.quorum_at + timedelta(seconds=self.quorum_spec.grace_s):
            return self._close("quorum")
        if now < self.timer.deadline:
            return None
        if counted >= quorum:
            return self._close("deadline")
        return self._extended(now) or self.failure(counted, is_late=True)

    @property
    def excused(self) -> int:
        """The updates with impossible values that count towards the quorum. Otherwise one client could fail the run."""
        assert self.planned is not None
        impossible = sum(rejection.code == "magnitude" for rejection in self.rejections.by_sequence.values())
        return min(impossible, self.planned.users // FOR_EACH_HOSTILE)

    @property
    def _fewest(self) -> int:
        """The fewest updates that give a model. Helpers unmask no smaller sum, which would reveal too much of each."""
        return 1 if self.helper_replies is None else self.helper_replies.spec.min_users

    def _latest_time(self, now: datetime) -> datetime:
        """Return the later of the local and the broker's time. A clock that is behind must not keep the round open."""
        return max(now, self.last_time or now)

    def _failure_of_helpers(self, now: datetime) -> RoundFailed | None:
        """Return the event for a closed round whose masks cannot be removed, or None."""
        if self.helper_replies is None or self.failed or self.published:
            return None
        if (failure := self.helper_replies.failure(len(self.counted), now)) is None:
            return None
        code, reason = failure
        return RoundFailed(run=self.run, round=self.round, reason=reason[:MAX_SHORT_TEXT], code=code)

    @property
    def _may_continue(self) -> bool:
        """Whether the deadline is extended without a limit: clients make progress, or labels are still to come."""
        return self.timer.has_progress or self._awaits_labels

    def _extended(self, now: datetime) -> RoundExtended | None:
        """Return the event that extends the deadline, which has passed, or None after the last extension."""
        assert self.planned is not None
        return self.timer.extended(
            self.planned, now, progress=self._may_continue, most_idle=self.quorum_spec.extensions
        )

    def next_decision_at(self) -> datetime | None:
        """Return when the passing of time may change the result of ``decide``, or None if only events can."""
        if not self.open or self.timer.deadline is None:
            # Only the time limit for the helpers of a closed round can still pass.
            return None if self.helper_replies is None or self.failed else self.helper_replies.deadline
        if self.waits_for_all:
            return None
        if self.quorum_at is not None:
            return min(self.timer.deadline, self.quorum_at + timedelta(seconds=self.quorum_spec.grace_s))
        return self.timer.deadline

    def _close(self, reason: ClosingReason, through: int | None = None) -> RoundClosed:
        """Return the event that closes the round. Updates count up to the sequence ``through``, by default all.

        Outliers are rejected only now, after they have counted towards the quorum. Otherwise, a single client could
        send one to fail a round that needs all updates.
        """
        assert self.planned is not None
        norms = {user: pending.update.norm or 0.0 for user, pending in self.counted.items()}
        outliers = tuple(sorted(self.counted[user].sequence for user in self.outliers_by(norms)))[:MAX_OUTLIERS]
        rule = self.outlier_rule
        usual_norm = rule.earlier_after(self._sizes(rule, norms).values(), self.planned.learning_rate) if rule else 0.0
        return RoundClosed(
            run=self.run,
            round=self.round,
            reason=reason,
            accepted=len(self.counted) - len(outliers),
            missing=self.planned.tasks - len(self.counted) - len(self.excluded),
            rejected=len(self.excluded) + len(outliers),
            through=self.last_sequence if through is None else through,
            outliers=outliers,
            usual_norm=usual_norm,
        )

    def outliers_by(self, norms: Mapping[str, float]) -> set[str]:
        """Return the users whose updates the round leaves out, if those that count have these L2 norms."""
        assert self.planned is not None
        outliers: set[str] = set()
        if self.rejects_outliers:
            sizes = {user: (norm, self.counted[user].update.metrics.examples) for user, norm in norms.items()}
            outliers.update(outliers_among(sizes))
        if rule := self.outlier_rule:
            outliers.update(rule.outliers(self._sizes(rule, norms), self.planned.learning_rate))
        return outliers

    def _sizes(self, rule: OutlierRule, norms: Mapping[str, float]) -> dict[str, UpdateSize]:
        """Return the size of each user's update, as if it was trained with this round's learning rate."""
        sizes = {}
        for user, norm in norms.items():
            pending = self.counted[user]
            update = pending.update
            metrics = update.metrics
            # The gateway can check the number of trained examples only if they are those of the task.
            trained = 0 if metrics.own_examples else metrics.trained_images
            examples = trained if rule.counts_trained and not metrics.own_examples else metrics.examples
            fresh_norm = norm * rule.decay ** (self.round - update.round)
            sizes[user] = UpdateSize(fresh_norm, examples, pending.weight, trained)
        return sizes

    def failure(self, counted: int, *, needed: int | None = None, is_late: bool = False) -> RoundFailed:
        """Return the event for the failed round. ``needed`` replaces the quorum; ``is_late`` blames the deadline.

        Replays compare its reason only up to the first semicolon. The numbers of accepted and needed updates must
        therefore come before it, and explanations after it.
        """
        assert self.planned is not None
        reason = f"{counted} of {self.planned.tasks} updates were accepted, {needed or self.planned.quorum} are needed"
        rejected = {user: why for user, why in self.rejections.first_reasons.items() if user not in self.counted}
        if self.rejections.abandoned:
            user, why = min(self.rejections.abandoned.items())
            tasks = number_of(len(self.rejections.abandoned), "tasks", commas=False)
            reason += f"; {tasks} cannot be done, that of {user}: {why}"
        elif rejected:
            # Clients may still be retrying at the deadline, so their first rejections are all that is known.
            user, why = min(rejected.items())
            reason += (
                f"; updates of {number_of(len(rejected), 'users', commas=False)} were rejected, that of {user}: {why}"
            )
        unfinished = self.planned.tasks - len(self.counted.keys() | self.excluded | rejected.keys())
        if is_late and unfinished > 0 and self.client_error and not self.rejections.abandoned:
            tasks = number_of(unfinished, "tasks", commas=False)
            reason += f"; clients left {tasks} undone after this error: {self.client_error}"
        elif is_late and unfinished > 0:
            periods = f"{self.timer.idle_extensions + 1} times " if self.timer.idle_extensions else ""
            advice = self._advice_at_deadline(unfinished)
            tasks = number_of(unfinished, "tasks", commas=False)
            reason += f"; no client finished {tasks} within {periods}{self.planned.deadline_s:g} s ({advice})"
        if is_late and self.timer.extensions >= MAX_EXTENSIONS:
            reason += f"; a deadline cannot be extended more than {MAX_EXTENSIONS:,} times"
        return RoundFailed(run=self.run, round=self.round, reason=reason[:MAX_SHORT_TEXT])

    def _advice_at_deadline(self, unfinished: int) -> str:
        """Say why tasks are unfinished. Clients that work extend the deadline, so its length is rarely the cause."""
        assert self.planned is not None
        if self.timer.extensions >= MAX_EXTENSIONS:
            return _MORE_TIME
        if len(self.tasks) < self.planned.users:
            return "the dispatcher has not assigned all tasks: run fedbus agent dispatcher"
        had_progress = self.timer.extensions > self.timer.idle_extensions
        if unfinished == self.planned.tasks and not had_progress:
            return "connect a device: open the dashboard and take part, or run fedbus client --native 1"
        silent_s = self.planned.deadline_s * (self.timer.idle_extensions + 1)
        if had_progress and silent_s >= LONGEST_SILENCE_S:
            return "clients began to work, and then crashed, left or lost the gateway: see their output"
        # Simulated devices also end here, because they report no progress.
        return _MORE_TIME
