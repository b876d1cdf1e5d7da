"""The aggregator agent, which carries out the decisions of ``RoundAggregation``."""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from datetime import datetime
from typing import Literal
from weakref import WeakSet

from fedbus.agents.aggregator.distributed_aggregation import DistributedAggregation
from fedbus.agents.aggregator.progress_listener import ProgressListener
from fedbus.agents.aggregator.update_fetcher import fetch_in_order
from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.events import (
    HARMLESS_REJECTIONS,
    Heartbeat,
    ModelPublished,
    RoundExtended,
    RoundPayload,
    RoundPlanned,
    RunFinished,
    RunStarted,
    UpdateRejected,
)
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.agents.runtime.driver import AfterBatch
from fedbus.agents.runtime.heartbeats import DECLINED, FAILING, in_heartbeats, reasons_in
from fedbus.agents.runtime.live_agent import LiveAgent
from fedbus.agents.runtime.metric_values import MetricValue
from fedbus.agents.runtime.round_gauges import RoundStatus, round_metrics
from fedbus.agents.runtime.start_position import StartPosition
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import GATEWAY, Payload

log = logging.getLogger(__name__)


class Aggregator(LiveAgent):
    """Applies events to the rounds of each run, and carries out the decisions on them.

    All state comes from the stream. After a crash, the aggregator reads the events of the open runs again, and adds the
    accepted updates of their open rounds again.
    """

    def __init__(self, bus: Bus) -> None:
        super().__init__(bus, "aggregator")
        self._sharing = DistributedAggregation(bus, self._follower.wake)
        self._progress = ProgressListener(bus, self._note_progress)
        self._runs: dict[str, RunAggregation] = {}
        self._open: dict[RoundAggregation, datetime] = {}
        """The rounds without a model or failure, each with the time of its first event.

        Only these are checked for deadlines, because a run can have thousands of rounds."""
        self._changed: dict[RoundAggregation, Event] = {}
        """The rounds with new events since the last decision, each with its latest event."""
        self._causes: dict[RoundAggregation, Event] = {}
        """The latest event of each round whose decision is pending. The resulting event names it as its cause."""
        self._warned: WeakSet[RoundAggregation] = WeakSet()
        """The rounds for which a missing strategy was logged."""

    async def serve(self) -> None:
        """Process events and deadlines until cancelled."""
        with in_heartbeats(FAILING, self._missing_strategies):
            async with (
                self._sharing.connected(),
                background(self._progress.serve()),
                background(self._note_client_errors()),
            ):
                await super().serve()

    async def _note_client_errors(self) -> None:
        """Tell open rounds why clients fail. A tab stops after a few errors, and then no event reports them."""
        async with self._bus.subscribe_live(Heartbeat, role=GATEWAY) as heartbeats:
            async for heartbeat in heartbeats:
                errors = reasons_in(heartbeat.state, DECLINED)
                for aggregation in self._open:
                    if error := errors.get(aggregation.state.run):
                        aggregation.state.client_error = error

    def _missing_strategies(self) -> dict[str, str]:
        """Return, by run, why this process cannot create the strategy for which a closed round waits."""
        reasons = {}
        for aggregation in self._open:
            if missing := aggregation.waits_for:
                reasons[aggregation.state.run] = missing.with_hint
        return reasons

    def figures(self) -> list[MetricValue]:
        """Return metrics about the rounds of unfinished runs."""
        now = self.now()
        return round_metrics(
            RoundStatus(
                run=name,
                round=number,
                since=self._open.get(aggregation, now),
                closed=aggregation.state.closed is not None,
                published=aggregation.state.published is not None,
                failed=aggregation.state.failed is not None,
            )
            for name, run in self._runs.items()
            for number, aggregation in run.rounds.items()
        )

    def begin(self, past: StartPosition) -> None:
        """Do nothing: the aggregator needs no data about finished runs."""

    async def take(self, stored: Stored) -> None:
        """Apply one event to the rounds that it belongs to."""
        data = stored.event.data
        if (run := self._runs.get(data.run)) is None:
            if isinstance(data, RunStarted):
                self._runs[data.run] = RunAggregation(data)
            return
        if isinstance(data, RunFinished):
            self._progress.forget(data.run)
            for aggregation in self._runs.pop(data.run).rounds.values():
                self._forget(aggregation)
            return
        # An event usually goes to its own round. In an asynchronous run, a late update goes to the round that is open.
        for aggregation, delivered in run.deliveries(stored):
            if not aggregation.is_over:
                self._open.setdefault(aggregation, stored.time)
            # An update that counts is a sign of progress, which can extend the round's deadline.
            if isinstance(aggregation.fold(delivered), PendingUpdate):
                crash_point("aggregator.received")
                aggregation.state.timer.has_progress = True
            self._changed[aggregation] = delivered.event
        if isinstance(data, RoundPlanned | RoundExtended):
            self._watch_period(data.run)
        # An asynchronous round is not split, because it has few updates, and it is not known beforehand which ones.
        if isinstance(data, RoundPlanned) and self.is_live and run.started.config.asynchronous is None:
            self._sharing.begin(run.rounds[data.round])

    def _forget(self, aggregation: RoundAggregation) -> None:
        aggregation.release()
        for rounds in (self._open, self._changed, self._causes):
            rounds.pop(aggregation, None)
        self._sharing.forget(aggregation)

    def _watch_period(self, run: str) -> None:
        """Find out whether clients make progress until the next deadline of the run's open round."""
        if self.is_live:
            self._progress.wait_for(run)
        else:
            # Progress messages are not stored, so this aggregator has missed those from before its start. It assumes
            # progress, so that no round fails only because of a restart.
            self._note_progress(run)

    def _note_progress(self, run: str) -> None:
        for aggregation in self._open:
            if aggregation.state.run == run:
                aggregation.state.timer.has_progress = True

    def due(self) -> datetime | None:
        """Return the next time at which a round may need a decision without a new event."""
        return min(filter(None, map(self._due, self._open)), default=None)

    def _due(self, aggregation: RoundAggregation) -> datetime | None:
        times = (aggregation.state.next_decision_at(), self._sharing.next_check_at(aggregation))
        return min(filter(None, times), default=None)

    def _is_due(self, aggregation: RoundAggregation, now: datetime) -> bool:
        due = self._due(aggregation)
        return due is not None and due <= now

    async def decide(self) -> None:
        """Decide on every round with new events or an expired deadline.

        After publishing an event, the aggregator must apply it to its state before the next decision. This method
        therefore returns early while ``may_decide`` is false, and is called again once the event has been read back.
        """
        now = self.now()
        expired = [aggregation for aggregation in self._open if self._is_due(aggregation, now)]
        for aggregation in dict.fromkeys([*self._changed, *expired]):
            if not self._follower.may_decide:
                return
            if aggregation in self._changed:
                self._causes[aggregation] = self._changed.pop(aggregation)
            await self.publish_rejections(aggregation, self._causes.get(aggregation))
            if aggregation.is_over:
                self._forget(aggregation)
            elif await self._add_updates(aggregation) == "decide":
                await self.decide_round(aggregation, self._causes.pop(aggregation, None))
            self._warn_of_missing_strategy(aggregation)

    async def _add_updates(self, aggregation: RoundAggregation) -> Literal["decide", "wait"]:
        """Add this aggregator's share of the updates, and any that it takes over. Return the ``NextStep``."""
        while True:
            updates = self._sharing.own_share(aggregation)
            async with aclosing(fetch_in_order(self._bus.objects, updates)) as batches:
                async for batch in batches:
                    if await self.add_batch(aggregation, batch) is AfterBatch.FAIL_ROUND:
                        break
                    if self._follower.may_decide:
                        await self._sharing.report(aggregation, through=batch[-1].pending.sequence)
            if not self._follower.may_decide:
                # A rejection was published. Its update counts until that event has been read back.
                return "wait"
            step = await self._sharing.exchange(aggregation)
            if step != "add":
                return step

    def _warn_of_missing_strategy(self, aggregation: RoundAggregation) -> None:
        if (missing := aggregation.waits_for) is not None and aggregation not in self._warned:
            self._warned.add(aggregation)
            text = "the round is closed and waits for its strategy: %s [%s] (%s)"
            log.warning(text, missing.message, missing.code, missing.hint, extra=_log_fields(aggregation.state))

    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Publish and log an event."""
        assert isinstance(data, RoundPayload)
        await self._follower.publish(data, cause=cause)
        match data:
            case ModelPublished():
                log.info("model %s from %d updates", data.model.sha256[:12], data.updates, extra=_log_fields(data))
            case UpdateRejected():
                if data.code not in HARMLESS_REJECTIONS:
                    log.info("update of %s rejected: %s", data.user, data.reason, extra=_log_fields(data))
            case _:
                log.info("%s", data.TYPE, extra=_log_fields(data))

    def report(self, aggregation: RoundAggregation, error: FedbusError) -> None:
        """Log the error because of which a round fails."""
        if isinstance(error, StrategyBrokenError) and (error.__cause__ or not error.IS_CAUSED_BY_DATA):
            log.error("%s", error.message, exc_info=error, extra=_log_fields(aggregation.state))
        else:
            log.error("%s [%s]", error.message, error.code, extra=_log_fields(aggregation.state))


def _log_fields(about: RoundState | RoundPayload) -> dict[str, object]:
    return {"run": about.run, "round": about.round}


async def serve(bus: Bus, stop: asyncio.Event) -> None:
    """Run the aggregator until ``stop`` is set."""
    await Aggregator(bus).serve_until(stop)
