"""Distributed aggregation: several aggregators split the updates of a round, and one merges their partial sums.

Sums are exact integers, so the model has the same bits however the updates are split. If an aggregator dies or a
message is lost, the round only takes longer, because another aggregator then does the missing work.

The aggregators that split a round are its *members*. While the round is open, each checks and adds its share of the
updates, and *reports* how far it has come. After the close, the first live member merges the sums that the others have
stored, and makes the model.

Reports are live messages, which the broker does not store. A sum has twice the size of the model, and an object that a
stored event refers to would be kept forever.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Literal

from fedbus.agents.core.learning.encodings import encoded_size
from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.events import PartialSumReady
from fedbus.bus.schemas.values import Ref

MIN_SUMS = 4
"""Smallest size of the updates that one aggregator adds, as a multiple of the size of its partial sum.

With smaller parts, storing and reading the sums costs more time than splitting the round saves.
"""
PROGRESS_TIMEOUT = timedelta(seconds=60)
"""How long to wait for a progress report of an aggregator that is alive before taking over its work.

An aggregator reports its progress after every batch of updates, so a longer silence means that it is stuck or that its
messages are lost.
"""
_SUM_BYTES = 8
"""Bytes per parameter in a partial sum, which is an int64."""


def select_aggregators(aggregation: RoundAggregation, alive: Collection[str], *, min_bytes: int) -> tuple[str, ...]:
    """Return the ids of the aggregators that split a planned round. Empty if one aggregator should do all the work.

    All aggregators that pass the same arguments get the same result in the same order.

    Args:
        alive: the ids of the aggregators with a recent heartbeat.
        min_bytes: the total size of the round's updates from which splitting is worthwhile.
    """
    planned = aggregation.require_planned()
    parameters = planned.values
    size = planned.users * encoded_size(aggregation.encoding, parameters)
    most = size // max(1, MIN_SUMS * _SUM_BYTES * parameters)
    if size < min_bytes or min(len(alive), most) < 2 or not aggregation.sum.can_merge:
        return ()
    return tuple(sorted(alive)[:most])


@dataclass(frozen=True)
class Merge:
    """The next step is to read the partial sum ``sum`` of these updates and add it (``RoundSum.merge``)."""

    sum: Ref
    updates: Sequence[PendingUpdate]


NextStep = Merge | Literal["decide", "add", "store_sum", "wait"]
"""What an aggregator does next in a round that several aggregators split.

``decide``: no update is missing, so call ``RoundAggregation.decide``, which may close the round or make its model.
``add``: add the updates that ``SplitRound.wanted`` returns now.
``store_sum``: store the sum of the updates that this aggregator has added.
``wait``: call ``SplitRound.next_step`` again later.
"""


class SplitRound:
    """One aggregator's view of a round that several aggregators split.

    An update belongs to the member at ``sequence % len(members)``.

    Args:
        aggregation: this aggregator's work on the round.
        members: the aggregators that split the round, as returned by ``select_aggregators``.
        own_id: the id of this aggregator, which need not be a member.
        now: the current time.
    """

    def __init__(self, aggregation: RoundAggregation, members: Sequence[str], own_id: str, now: datetime) -> None:
        self._aggregation = aggregation
        self._members = members
        self._own = own_id
        self._index = members.index(own_id) if own_id in members else len(members)
        """This aggregator's position. A non-member comes after all members: it has no share, and takes over last."""
        self._adds_all = False
        """Whether this aggregator has stopped waiting for the others, and adds their updates too."""
        self._has_merged = False
        self._own_sum: Ref | None = None
        self._unusable_sums: set[str] = set()
        self._reports: dict[str, PartialSumReady] = {}
        """The latest progress report of each other aggregator."""
        self._awaited: tuple[bool, int] | None = None
        """What this aggregator waits for: whether the round is closed, and the first missing update."""
        self._last_progress = now

    def wanted(self) -> list[PendingUpdate]:
        """Return the updates that this aggregator has to add now, in stream order."""
        updates = self._aggregation.wanted()
        if self._adds_all:
            return updates
        return [pending for pending in updates if self._member_for(pending) == self._index]

    def receive(self, report: PartialSumReady, now: datetime) -> bool:
        """Apply the progress report of another aggregator. Return whether it differs from its previous one."""
        if self._reports.get(report.aggregator) == report:
            return False
        self._reports[report.aggregator] = report
        self._last_progress = now
        return True

    def sum_stored(self, total: Ref) -> None:
        """Note that this aggregator's partial sum is in the object store."""
        self._own_sum = total

    def sum_unusable(self, total: Ref) -> None:
        """Note that a partial sum cannot be read or is invalid, so that it is not merged again."""
        self._unusable_sums.add(total.sha256)

    def report(self, through: int | None = None) -> PartialSumReady | None:
        """Return this aggregator's progress report for the others, or None if it is not a member.

        It says that the updates with ``sequence % of == share`` are added, up to ``through``. Its ``sum`` is None until
        the partial sum is stored.

        Args:
            through: the stream sequence of the last added update, while this aggregator still has updates to add.
                Without it, the report covers every event of the round that was read.
        """
        if self._index == len(self._members):
            return None
        return PartialSumReady(
            run=self._aggregation.state.run,
            round=self._aggregation.state.round,
            aggregator=self._own,
            share=self._index,
            of=len(self._members),
            through=self._aggregation.state.last_sequence if through is None else through,
            sum=self._own_sum,
        )

    def next_step(self, alive: Collection[str], now: datetime) -> NextStep:
        """Return what to do after all ``wanted`` updates were added.

        Take the live members A, B and C of a closed round, and count the timeouts since the last progress.
        B and C store their sums, and A merges them at once. After one timeout, A adds the missing updates itself, and B
        begins to merge in case A is stuck. After two, B adds the missing updates, and C begins to merge.

        Args:
            alive: the aggregators with a recent heartbeat.
        """
        awaited = self._aggregation.wanted()
        is_closed = self._aggregation.state.closed is not None
        if not is_closed:
            # To close the round, it is enough that another aggregator has added an update. The model needs its sum.
            awaited = [pending for pending in awaited if not self._is_added_elsewhere(pending)]
        if not awaited:
            return "decide"
        if (is_closed, awaited[0].sequence) != self._awaited:
            # The aggregator now waits for something else, so its timeouts start again.
            self._awaited = (is_closed, awaited[0].sequence)
            self._last_progress = now
        # The first live member does the remaining work. Each later one takes over one timeout after the one before it.
        # ``turn`` counts the live members before this one. If there are any, it offers them its sum to merge.
        turn = sum(member in alive for member in self._members[: self._index])
        if is_closed and turn and self._has_own_part_only() and self._own_sum is None:
            return "store_sum"
        # Once it is this aggregator's turn, it merges one stored sum in each call.
        if is_closed and now >= self._last_progress + turn * PROGRESS_TIMEOUT:
            for report in self._reports.values():
                if (merge := self._mergeable(report)) is not None:
                    self._has_merged = True
                    return merge
        # There is nothing to merge yet. Either wait, or add the missing updates here.
        awaits_dead_member = any(self._members[self._member_for(pending)] not in alive for pending in awaited)
        # A member that is alive gets one timeout to finish its own part. Nobody waits for a dead one.
        timeouts = turn if awaits_dead_member else turn + 1
        if now < self._last_progress + timeouts * PROGRESS_TIMEOUT:
            return "wait"
        self._adds_all = True
        return "add"

    def _member_for(self, pending: PendingUpdate) -> int:
        return pending.sequence % len(self._members)

    def _is_added_elsewhere(self, pending: PendingUpdate) -> bool:
        """Return whether another aggregator has reported this update as added.

        A report counts only once this aggregator has read the stream as far as the report covers it. Otherwise, it may
        not know yet that the other aggregator rejected the update.
        """
        last_read = self._aggregation.state.last_sequence
        for report in self._reports.values():
            is_in_share = pending.sequence % report.of == report.share
            if is_in_share and pending.sequence <= report.through <= last_read:
                return True
        return False

    def _has_own_part_only(self) -> bool:
        """Return whether this aggregator's sum has its own part of the updates and nothing else, and is not empty."""
        counted = self._aggregation.state.counted.values()
        return not (self._adds_all or self._has_merged) and any(map(self._aggregation.sum.has, counted))

    def _mergeable(self, report: PartialSumReady) -> Merge | None:
        """Return the merge of a reported sum, unless it is unusable or has an update that was added here already."""
        # The model is stored as float32, with 4 bytes for each parameter.
        size = _SUM_BYTES * (self._aggregation.require_planned().base_model.size // 4)
        if report.sum is None or report.sum.sha256 in self._unusable_sums or report.sum.size != size:
            return None
        counted = self._aggregation.state.counted.values()
        updates = [pending for pending in counted if pending.sequence % report.of == report.share]
        if not updates or any(map(self._aggregation.sum.has, updates)):
            return None
        return Merge(report.sum, updates)
