"""Split large rounds among several aggregators, which exchange progress reports and partial sums.

Each aggregator adds its share of the updates. After the round has closed, one of them merges the sums of the others.
``SplitRound`` chooses an aggregator's next step without doing I/O, and this module performs the steps on the bus.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from datetime import UTC, datetime, timedelta
from typing import Literal

from fedbus.agents.aggregator.settings import AggregatorSettings
from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.partial_sums import Merge, SplitRound, select_aggregators
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.events import AGGREGATOR, Heartbeat, PartialSumReady
from fedbus.agents.core.schemas.storage import bucket_of_updates
from fedbus.agents.runtime.process import HEARTBEAT_S, own_id
from fedbus.bus.client import Bus
from fedbus.bus.errors import BrokerUnavailableError, FedbusError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import background

DEAD_AFTER_S = 3.5 * HEARTBEAT_S
"""Seconds without a heartbeat after which an aggregator counts as dead: two heartbeats in a row may be lost."""
REPORT_INTERVAL = timedelta(seconds=HEARTBEAT_S)
"""How often an unchanged progress report is repeated, because core NATS may drop messages."""
_RoundKey = tuple[str, int]
"""The name of a run and the number of a round."""
log = logging.getLogger(__name__)


class DistributedAggregation:
    """Says which updates this aggregator adds, and exchanges partial sums with any others.

    Args:
        wake: called when a report of another aggregator may allow a decision.
    """

    def __init__(self, bus: Bus, wake: Callable[[], object]) -> None:
        self._bus = bus
        self._wake = wake
        self._own_id = own_id()
        self._split_bytes = int(AggregatorSettings().split_mb * 1e6)
        self._last_heartbeats: dict[str, float] = {}
        self._rounds: dict[_RoundKey, SplitRound] = {}
        """The rounds that several aggregators split."""
        self._check_at: dict[_RoundKey, datetime] = {}
        """When to check a split round again, even without a new event."""
        self._reported: dict[_RoundKey, tuple[PartialSumReady, datetime]] = {}
        """The last progress report that this aggregator published for each split round, with its time."""

    @contextlib.asynccontextmanager
    async def connected(self) -> AsyncIterator[None]:
        """Receive heartbeats and reports of the other aggregators until the end of the block."""
        async with background(self._receive_heartbeats()), background(self._receive_reports()):
            yield

    async def _receive_heartbeats(self) -> None:
        async with self._bus.subscribe_live(Heartbeat, role=AGGREGATOR) as heartbeats:
            async for heartbeat in heartbeats:
                self._last_heartbeats[heartbeat.id] = time.monotonic()

    async def _receive_reports(self) -> None:
        async with self._bus.subscribe_live(PartialSumReady) as reports:
            async for report in reports:
                key = (report.run, report.round)
                split = self._rounds.get(key)
                now = datetime.now(UTC)
                if split is not None and report.aggregator != self._own_id and split.receive(report, now):
                    self._check_at[key] = now
                    self._wake()

    def _alive(self) -> set[str]:
        """Forget the aggregators without a recent heartbeat, and return the ids of the rest, including this one."""
        since = time.monotonic() - DEAD_AFTER_S
        self._last_heartbeats = {
            member: heard_at for member, heard_at in self._last_heartbeats.items() if heard_at >= since
        }
        return {self._own_id, *self._last_heartbeats}

    def begin(self, aggregation: RoundAggregation) -> None:
        """Decide which aggregators split a round that was planned just now.

        Call this only for rounds planned since this aggregator started. The other aggregators have split earlier rounds
        without it.
        """
        if members := select_aggregators(aggregation, self._alive(), min_bytes=self._split_bytes):
            key = _key(aggregation)
            self._rounds[key] = SplitRound(aggregation, members, self._own_id, datetime.now(UTC))
            log.info("round split among %d aggregators", len(members), extra={"run": key[0], "round": key[1]})

    def forget(self, aggregation: RoundAggregation) -> None:
        """Drop a round that has its model or has failed, or whose run has ended."""
        key = _key(aggregation)
        self._rounds.pop(key, None)
        self._check_at.pop(key, None)
        self._reported.pop(key, None)

    def next_check_at(self, aggregation: RoundAggregation) -> datetime | None:
        """Return when to call ``exchange`` again even if the round has no new event, or None."""
        return self._check_at.get(_key(aggregation))

    def own_share(self, aggregation: RoundAggregation) -> list[PendingUpdate]:
        """Return the updates that this aggregator has to add now, in stream order."""
        split = self._rounds.get(_key(aggregation))
        return aggregation.wanted() if split is None else split.wanted()

    async def exchange(self, aggregation: RoundAggregation) -> Literal["add", "decide", "wait"]:
        """Report that the own share is added, store or merge a sum if that is due, and return the ``NextStep``."""
        key = _key(aggregation)
        if (split := self._rounds.get(key)) is None:
            return "decide"
        self._check_at[key] = datetime.now(UTC) + REPORT_INTERVAL
        await self.report(aggregation)
        step = split.next_step(self._alive(), datetime.now(UTC))
        if isinstance(step, Merge):
            await self._merge(aggregation, split, step)
            return "add"
        if step == "store_sum":
            # The next report refers to the stored sum, so that the aggregator that merges can fetch it.
            bucket = bucket_of_updates(aggregation.config)
            split.sum_stored(await self._bus.objects.put(aggregation.sum.total(), bucket=bucket))
            crash_point("aggregator.sum_put")
            return "add"
        return step

    async def report(self, aggregation: RoundAggregation, through: int | None = None) -> None:
        """Publish the progress in a split round, unless the same report was published within ``REPORT_INTERVAL``.

        While updates are still being added, ``through`` is the stream sequence of the latest one in the sum.
        """
        key = _key(aggregation)
        split = self._rounds.get(key)
        if split is None or (report := split.report(through)) is None:
            return
        now = datetime.now(UTC)
        last, reported_at = self._reported.get(key, (None, now))
        if report != last or now >= reported_at + REPORT_INTERVAL:
            self._reported[key] = report, now
            await self._bus.publish_live(report)

    async def _merge(self, aggregation: RoundAggregation, split: SplitRound, merge: Merge) -> None:
        """Add another aggregator's partial sum. If it is lost or invalid, a later step adds its updates instead."""
        try:
            async with self._bus.objects.local(merge.sum) as total:
                await asyncio.to_thread(aggregation.sum.merge, merge.updates, total)
        except BrokerUnavailableError:
            raise
        except FedbusError as error:
            log.warning("the partial sum of another aggregator cannot be used: %s", error.message)
            split.sum_unusable(merge.sum)
        else:
            crash_point("aggregator.merged")


def _key(aggregation: RoundAggregation) -> _RoundKey:
    return aggregation.state.run, aggregation.state.round
