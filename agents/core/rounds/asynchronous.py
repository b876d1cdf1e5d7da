"""The rounds of an asynchronous run, which make their models from the next updates that arrive.

The task of such an update can be from an earlier round. ``RoundRouter`` decides which round receives an event, and
``AsynchronousRound`` when that round closes.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from fedbus.agents.core.rounds.helper_answers import HelperAnswers
from fedbus.agents.core.rounds.removal_round import RoundWithRemovals, allows_removals, interrupted_round
from fedbus.agents.core.rounds.state import PendingUpdate, Rejection, RoundState, sequence_in
from fedbus.agents.core.rounds.visitor_round import VisitorRound
from fedbus.agents.core.schemas.events import (
    RejectionCode,
    RoundClosed,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload


def round_state(started: RunStarted, number: int) -> RoundState:
    """Return the state of round ``number`` before its first event."""
    config = started.config
    # Not part of ``Protection``: views and helpers follow rounds too, and should not load the strategies for that.
    answers = None if config.protection is None else HelperAnswers(config.protection)
    equal_weights = config.has_equal_weights
    if config.visitors is not None:
        period_s = config.visitors.period_s or 0.0
        round_type = RoundWithRemovals if allows_removals(config) else VisitorRound
        return round_type(
            started.run, number, config.quorum, equal_weights=equal_weights, answers=answers, period_s=period_s
        )
    if (spec := config.asynchronous) is None:
        return RoundState(
            started.run,
            number,
            config.quorum,
            equal_weights=equal_weights,
            answers=answers,
            waits_for_all=bool(config.sites),
        )
    return AsynchronousRound(
        started.run,
        number,
        config.quorum,
        equal_weights=equal_weights,
        answers=answers,
        period_s=spec.period_s,
        max_staleness=spec.max_staleness,
        is_last=number == config.rounds,
    )


@dataclass
class AsynchronousRound(RoundState):
    """A round that closes after a number of updates (``plan.quorum``) or after a period.

    Attributes:
        period_s: seconds from the plan after which one update is enough.
        max_staleness: an update whose task is from more than so many rounds ago is rejected.
        is_last: whether this is the run's last round. Later updates are then rejected instead of left for the next one.
        surplus: updates after the one that completes the quorum, by user. One of them counts if an earlier update is
            rejected. The others are left for the next round.
    """

    period_s: float | None = None
    max_staleness: int = 0
    is_last: bool = False
    planned_at: datetime | None = None
    surplus: dict[str, PendingUpdate] = field(default_factory=dict)

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event: see ``RoundState.fold``. Events of earlier rounds must come from ``RoundRouter``."""
        if isinstance(stored.event.data, RoundPlanned) and self.plan is None:
            self.planned_at = stored.time
        return super().fold(stored)

    def _concerns(self, data: RoundPayload) -> bool:
        is_earlier = isinstance(data, UpdateSubmitted | UpdateRejected) and data.round < self.round
        return is_earlier or super()._concerns(data)

    def _fold_update(self, stored: Stored, update: UpdateSubmitted) -> PendingUpdate | Rejection:
        if (known := self.surplus.get(update.user)) is not None and known.sequence == stored.sequence:
            return known
        verdict = super()._fold_update(stored, update)
        if isinstance(verdict, PendingUpdate) and self.plan is not None and len(self.counted) > self.plan.quorum:
            self.surplus[update.user] = self.counted.pop(update.user)
        return verdict

    def _find_rejection(self, update: UpdateSubmitted) -> tuple[RejectionCode | None, str]:
        staleness = self.round - update.round
        if staleness > self.max_staleness:
            # The exact staleness depends on the round that rejects the update. A replay must find the same reason.
            return "stale", f"the update is too old: its staleness is above {self.max_staleness}"
        if staleness == 0:
            return super()._find_rejection(update)
        if not self.open:
            return "stale", "the round had ended"
        return ("duplicate", "this user's update was submitted before") if self._has(update.user) else (None, "")

    def _has(self, user: str) -> bool:
        return user in self.counted or user in self.surplus or user in self.excluded

    def _fold_rejection(self, rejected: UpdateRejected) -> None:
        if self.round - rejected.round > self.max_staleness:
            # The task is over, and its user may have a new one.
            self.published_attempts.add(rejected.attempt)
            return
        super()._fold_rejection(rejected)
        if self.open and self.plan is not None and self.surplus and len(self.counted) < self.plan.quorum:
            user = min(self.surplus, key=lambda user: self.surplus[user].sequence)
            self.counted[user] = self.surplus.pop(user)

    def _mark_late(self, through: int) -> None:
        """Leave later updates to the next round. The last round rejects them."""
        self.counted |= self.surplus
        self.surplus = {}
        if self.is_last:
            super()._mark_late(through)
            return
        self.counted = {user: pending for user, pending in self.counted.items() if pending.sequence <= through}
        # The next round also rejects the updates that are too old.
        self.refused = {
            sequence: rejection
            for sequence, rejection in self.refused.items()
            if sequence <= through or self.round - rejection.update.round <= self.max_staleness
        }

    def decide(self, now: datetime) -> Payload | None:
        """Return the event to publish at ``now``, or None.

        The round closes with its last accepted update when the quorum is reached (``quorum``), when no task is left
        (``all``), or when the period is over (``period``). At the deadline, it is extended as often as the run allows.
        After that, it closes with the updates so far (``deadline``). Without any update, it is extended further while
        clients make progress, and fails otherwise.

        A round closes only after all its tasks are assigned, because the next plan depends on them. In a protected
        run, it closes only with the fewest users for whom helpers answer.
        """
        if not self.open or self.plan is None or self.deadline is None:
            return self._failure_of_helpers(now)
        tasks, counted, fewest = self.plan.tasks, len(self.counted), self._fewest
        is_assigned = len(self.tasks) >= self.plan.users
        if is_assigned and counted + len(self.excluded) >= tasks:
            return self._close("all", self._last_counted) if counted >= fewest else self._fail(counted, needed=fewest)
        if is_assigned and counted >= self.plan.quorum:
            return self._close("quorum", self._last_counted)
        period_end = self._period_end
        if period_end is not None and max(now, self.last_time or now) >= period_end:
            return self._close("period", self._last_counted)
        if now < self.deadline:
            return None
        if (extended := self._extended(now)) is not None:
            return extended
        if counted < fewest:
            return self._fail(counted, needed=fewest, is_late=True)
        return self._close("deadline", self._last_counted) if is_assigned else None

    @property
    def _may_continue(self) -> bool:
        return self.has_progress and len(self.counted) < self._fewest

    @property
    def _fewest(self) -> int:
        """The fewest updates with which the round can close."""
        return 1 if self.answers is None else self.answers.spec.min_users

    @property
    def _last_counted(self) -> int:
        """The sequence of the last update that counts."""
        return max((pending.sequence for pending in self.counted.values()), default=0)

    @property
    def _period_end(self) -> datetime | None:
        """When the period closes the round, or None if it cannot: an update is missing, or a task is not assigned."""
        if self.plan is None or self.planned_at is None or self.period_s is None:
            return None
        is_ready = len(self.counted) >= self._fewest and len(self.tasks) >= self.plan.users
        return self.planned_at + timedelta(seconds=self.period_s) if is_ready else None

    def next_decision_at(self) -> datetime | None:
        """Return when the passing of time may change the result of ``decide``, or None if only events can."""
        if not self.open or self.deadline is None:
            return super().next_decision_at()
        return min(self.deadline, self._period_end or self.deadline)


class RoundRouter:
    """Assigns the events of one run to its rounds.

    In a synchronous run, each round receives its own events. In an asynchronous run, an update belongs to the first
    round that closes with it, whatever round its task is from: ``RoundClosed.through`` separates the updates of two
    rounds. So the events alone decide, and every reader of the stream gets the same result.

    Pass every event of the run once to ``deliveries``, in stream order.
    """

    def __init__(self, config: RunConfig) -> None:
        self._is_asynchronous = config.asynchronous is not None
        self._allows_removals = allows_removals(config)
        self._last = config.rounds
        self._bases: dict[int, str] = {}
        """SHA-256 of each planned round's base model."""
        self._open_tasks: set[tuple[int, str]] = set()
        """Round and user of the tasks without an update."""
        self._collecting: int | None = None
        """The round that receives updates now."""
        self._final: int | None = None
        """The round after which no other one receives updates."""
        self._closed: list[tuple[int, int]] = []
        """For each closed round, the sequence of its last update and its number."""
        self._undecided: list[tuple[int, Stored]] = []
        """Events about updates since the last closed round, each with the position that decides on its round."""
        self._waiting: tuple[Stored, ...] = ()
        self._refused: dict[int, int] = {}
        """The own round of each update without an open task, by sequence."""

    def deliveries(self, stored: Stored) -> Iterator[tuple[int, Stored]]:
        """Yield the events to apply now, each with the number of its round: this one, and those that waited for it."""
        numbers = self.rounds_of(stored)
        yield from ((number, stored) for number in numbers)
        if isinstance(stored.event.data, RoundPlanned):
            yield from ((number, event) for number in numbers for event in self.waiting())

    def rounds_of(self, stored: Stored) -> tuple[int, ...]:
        """Return the numbers of the rounds that receive this event. Empty if it belongs to none, or has to wait."""
        data = stored.event.data
        if not isinstance(data, RoundPayload) or data.round == 0:
            return ()
        if self._allows_removals and (interrupted := interrupted_round(data)):
            return interrupted, data.round
        if not self._is_asynchronous:
            return (data.round,)
        match data:
            case RoundPlanned():
                self._plan(data)
            case TaskAssigned():
                self._open_tasks.add((data.round, data.user))
            case UpdateSubmitted():
                if (data.round, data.user) not in self._open_tasks or data.base_model != self._bases.get(data.round):
                    # The own round rejects it, as in a synchronous run.
                    self._refused[stored.sequence] = data.round
                    return (data.round,)
                self._open_tasks.remove((data.round, data.user))
                return self._collect(stored.sequence, stored)
            case UpdateRejected():
                return self._fold_rejection(stored, data)
            case RoundClosed() | RoundFailed():
                self._end(data)
            case _:
                pass
        return (data.round,)

    def waiting(self) -> tuple[Stored, ...]:
        """Return the events that the round planned last has to receive directly after its plan."""
        return self._waiting

    def _plan(self, data: RoundPlanned) -> None:
        if data.round not in self._bases:
            self._bases[data.round] = data.base_model.sha256
            self._collecting = data.round
            self._waiting = tuple(event for _, event in self._undecided)

    def _collect(self, position: int, stored: Stored) -> tuple[int, ...]:
        if self._final is not None:
            return (self._final,)
        self._undecided.append((position, stored))
        return () if self._collecting is None else (self._collecting,)

    def _fold_rejection(self, stored: Stored, data: UpdateRejected) -> tuple[int, ...]:
        """Return the round of the rejected update, or of a task that no client can do."""
        if (sequence := sequence_in(data.attempt)) is None:
            if data.code == "refused":
                self._open_tasks.discard((data.round, data.user))
            return self._collect(stored.sequence, stored)
        if sequence in self._refused:
            return (self._refused[sequence],)
        index = bisect_left(self._closed, (sequence, 0))
        return (self._closed[index][1],) if index < len(self._closed) else self._collect(sequence, stored)

    def _end(self, data: RoundClosed | RoundFailed) -> None:
        if data.round != self._collecting:
            return
        self._collecting = None
        if isinstance(data, RoundFailed) or data.round >= self._last:
            self._final = data.round
            self._undecided = []
            return
        self._closed.append((data.through, data.round))
        self._undecided = [(position, event) for position, event in self._undecided if position > data.through]
