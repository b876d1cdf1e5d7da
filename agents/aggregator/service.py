"""The aggregator agent: adds a round's updates, closes the round and publishes its model."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import UTC, datetime
from weakref import WeakSet

from fedbus.agents.aggregator.distributed_aggregation import DistributedAggregation, OnBatch, RoundKey
from fedbus.agents.aggregator.update_fetcher import FetchedUpdate, fetch_in_order
from fedbus.agents.core.rounds.aggregation import MakeModel, RoundAggregation
from fedbus.agents.core.rounds.asynchronous import RoundRouter
from fedbus.agents.core.rounds.state import PendingUpdate
from fedbus.agents.core.schemas.events import Progress, RoundExtended, RoundPlanned, RunFinished, RunStarted
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.agents.runtime.event_loop import Follower
from fedbus.agents.runtime.metric_values import MetricSource, MetricValue, RoundStatus, expose, round_metrics
from fedbus.agents.runtime.model_files import local_parents, new_arrays, put_array
from fedbus.agents.runtime.start_position import StartPosition
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.tasks import background, until
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload

log = logging.getLogger(__name__)


class Aggregator:
    """Does the I/O for ``RoundAggregation``: reads events and updates, and publishes decisions and models.

    All state comes from the stream. After a crash, the aggregator reads the events of the open runs again, and adds the
    accepted updates of their open rounds again.
    """

    def __init__(self, bus: Bus) -> None:
        self._bus = bus
        self._follower = Follower(bus, "aggregator")
        self._updates = DistributedAggregation(bus, self._add, self._follower.wake)
        self._progress = _ProgressListener(bus, self._heard_progress)
        self._runs: dict[str, RunStarted] = {}
        self._routers: dict[str, RoundRouter] = {}
        self._rounds: dict[RoundKey, RoundAggregation] = {}
        self._since: dict[RoundKey, datetime] = {}
        """The time of each round's first event."""
        self._open: set[RoundKey] = set()
        """The rounds without a model or failure. Only these are checked for deadlines: a run can have thousands."""
        self._changed: dict[RoundKey, Event] = {}
        """The rounds with new events since the last decision, each with its latest event."""
        self._postponed: dict[RoundKey, Event] = {}
        """The latest event of rounds whose decision has to wait until more updates are added."""
        self._warned: WeakSet[RoundAggregation] = WeakSet()
        """The rounds for which a missing strategy was logged."""

    async def serve(self) -> None:
        """Process events and deadlines until cancelled."""
        async with self._updates.connected(), self._progress.connected():
            await self._follower.serve(self)

    @property
    def is_live(self) -> bool:
        """Whether all events that existed at the start have been read."""
        return self._follower.is_live

    def figures(self) -> list[MetricValue]:
        """Return metrics about the rounds of unfinished runs."""
        return round_metrics(
            RoundStatus(
                run=run,
                round=number,
                since=self._since[run, number],
                closed=aggregation.state.closed is not None,
                published=aggregation.state.published is not None,
                failed=aggregation.state.failed is not None,
            )
            for (run, number), aggregation in self._rounds.items()
        )

    def begin(self, past: StartPosition) -> None:
        """Do nothing: the aggregator needs no data about finished runs."""

    async def take(self, stored: Stored) -> None:
        """Apply one event to the rounds that it belongs to."""
        data = stored.event.data
        if isinstance(data, RunStarted):
            if data.run not in self._runs:
                self._runs[data.run], self._routers[data.run] = data, RoundRouter(data.config)
        elif isinstance(data, RunFinished):
            self._forget(data.run)
        elif data.run in self._runs:
            started = self._runs[data.run]
            for number, event in self._routers[data.run].deliveries(stored):
                key = (data.run, number)
                if key not in self._rounds:
                    self._rounds[key], self._since[key] = RoundAggregation(started, number), stored.time
                    self._open.add(key)
                if isinstance(self._rounds[key].fold(event), PendingUpdate):
                    crash_point("aggregator.received")
                    self._rounds[key].state.has_progress = True
                self._changed[key] = event.event
            if isinstance(data, RoundPlanned | RoundExtended):
                self._watch_period(data.run)
            # An asynchronous round has few updates, and it is not known beforehand which ones.
            if isinstance(data, RoundPlanned) and self._follower.is_live and started.config.asynchronous is None:
                self._updates.begin(self._rounds[data.run, data.round])

    def _watch_period(self, run: str) -> None:
        """Find out whether clients make progress until the next deadline of the run's open round."""
        if self._follower.is_live:
            self._progress.wait_for(run)
        else:
            # The messages so far were sent before this aggregator started. A round must not fail for lack of them.
            self._heard_progress(run)

    def _heard_progress(self, run: str) -> None:
        for key in self._open:
            if key[0] == run:
                self._rounds[key].state.has_progress = True

    def due(self) -> datetime | None:
        """Return the next time at which a round may need a decision without a new event."""
        return min((at for key in self._open if (at := self._due(key)) is not None), default=None)

    def _due(self, key: RoundKey) -> datetime | None:
        times = (self._rounds[key].state.next_decision_at(), self._updates.next_check_at(key))
        return min((at for at in times if at is not None), default=None)

    async def decide(self) -> None:
        """Decide on every round with new events or an expired deadline.

        After publishing an event, the aggregator must apply it to its state before the next decision. This method
        therefore returns early, and ``Follower`` calls it again.
        """
        now = datetime.now(UTC)
        expired = [key for key in self._open if (at := self._due(key)) is not None and at <= now]
        for key in dict.fromkeys([*self._changed, *expired]):
            if not self._follower.may_decide:
                return
            await self._decide_on(self._rounds[key], self._changed.pop(key, None) or self._postponed.pop(key, None))

    def _forget(self, run: str) -> None:
        self._runs.pop(run, None)
        self._routers.pop(run, None)
        self._progress.forget(run)
        for key in [key for key in self._rounds if key[0] == run]:
            del self._rounds[key], self._since[key]
            self._open.discard(key)
            self._updates.forget(key)
            self._changed.pop(key, None)
            self._postponed.pop(key, None)

    async def _decide_on(self, aggregation: RoundAggregation, cause: Event | None) -> None:
        key = (aggregation.state.run, aggregation.state.round)
        for rejection in aggregation.refusals():
            await self._follower.publish(rejection, cause=cause)
        if aggregation.is_over:
            aggregation.release()
            self._open.discard(key)
            self._updates.forget(key)
            return
        if not await self._updates.add_all(aggregation):
            if cause is not None:
                self._postponed[key] = cause
            return
        decision = aggregation.decide(datetime.now(UTC))
        if isinstance(decision, MakeModel):
            try:
                if await self._publish_model(aggregation, decision, cause):
                    return
            except StrategyBrokenError as error:
                log.error("%s", error.message, exc_info=error, extra=_log_fields(aggregation))
            decision = aggregation.decide(datetime.now(UTC))
            crash_point("aggregator.failing")
        elif (missing := aggregation.waits_for) is not None and aggregation not in self._warned:
            self._warned.add(aggregation)
            text = "the round is closed and waits for its strategy: %s [%s] (%s)"
            log.warning(text, missing.message, missing.code, missing.hint, extra=_log_fields(aggregation))
        if isinstance(decision, Payload):
            log.info("%s", decision.TYPE, extra=_log_fields(aggregation))
            crash_point("aggregator.closing")
            await self._follower.publish(decision, cause=cause)

    async def _add(self, aggregation: RoundAggregation, updates: Sequence[PendingUpdate], on_batch: OnBatch) -> bool:
        """Add these updates, and reject those with missing or invalid bytes.

        Returns False if a rejection was published. The caller then has to wait until it is read from the stream.
        """

        async def add_batch(batch: Sequence[FetchedUpdate]) -> bool:
            # In a thread, so that heartbeats and metrics are not delayed by large updates.
            for pending, error in await asyncio.to_thread(_add_batch, aggregation, batch):
                if error is None:
                    crash_point("aggregator.added")
                elif not await self._reject(aggregation, pending, error):
                    return False
            if self._follower.may_decide:
                await on_batch(batch[-1].pending.sequence)
            return True

        await fetch_in_order(self._bus.objects, updates, add_batch)
        return self._follower.may_decide

    async def _reject(self, aggregation: RoundAggregation, pending: PendingUpdate, error: FedbusError) -> bool:
        """Reject an update that could not be added. Return False if the round fails because of it."""
        if isinstance(error, StrategyBrokenError):
            log.error("%s", error.message, exc_info=error, extra=_log_fields(aggregation))
            return False
        if aggregation.state.closed is not None:
            # The accepted updates of a closed round are final, so there is no model without this one.
            if isinstance(error, ObjectMissingError | ObjectCorruptError):
                self._fail_lost(aggregation, error)
                return False
            raise error
        log.info("update of %s rejected: %s", pending.update.user, error.message, extra=_log_fields(aggregation))
        await self._follower.publish(aggregation.rejection_of(pending, error), cause=None)
        return True

    def _fail_lost(self, aggregation: RoundAggregation, error: ObjectMissingError | ObjectCorruptError) -> None:
        log.error("%s [%s]", error.message, error.code, extra=_log_fields(aggregation))
        aggregation.lost(error)

    async def _publish_model(self, aggregation: RoundAggregation, decision: MakeModel, cause: Event | None) -> bool:
        """Compute, store and publish the round's model. Return False if the base model or server state is lost.

        If no update has a weight above 0, the base model and the earlier server state are published again.
        """
        objects, model, state = self._bus.objects, decision.plan.base_model, decision.plan.server_state
        with new_arrays() as new:
            try:
                async with local_parents(objects, decision.plan) as (parent, before):
                    result = await asyncio.to_thread(aggregation.made, parent, before, new)
            except (ObjectMissingError, ObjectCorruptError) as error:
                self._fail_lost(aggregation, error)
                return False
            if result is not None:
                model = await put_array(objects, result.model, model.media_type)
                crash_point("aggregator.model_put")
                vectors = result.server_state
                state = await put_array(objects, vectors, "application/octet-stream") if vectors is not None else None
        crash_point("aggregator.state_put")
        published = aggregation.published(model, state)
        await self._follower.publish(published, cause=cause)
        log.info("model %s from %d updates", model.sha256[:12], published.updates, extra=_log_fields(aggregation))
        return True


def _add_batch(
    aggregation: RoundAggregation, batch: Sequence[FetchedUpdate]
) -> list[tuple[PendingUpdate, FedbusError | None]]:
    """Add a batch of updates. Return each with its error, if any, up to the first failure of the strategy."""
    failures = {pending.sequence: data for pending, data in batch if isinstance(data, FedbusError)}
    fetched = [(pending, data) for pending, data in batch if not isinstance(data, FedbusError)]
    failures |= {pending.sequence: error for pending, error in aggregation.add_all(fetched)}
    results: list[tuple[PendingUpdate, FedbusError | None]] = []
    for pending, _ in batch:
        results.append((pending, failures.get(pending.sequence)))
        if isinstance(results[-1][1], StrategyBrokenError):
            break
    return results


def _log_fields(aggregation: RoundAggregation) -> dict[str, object]:
    return {"run": aggregation.state.run, "round": aggregation.state.round}


async def serve(bus: Bus, stop: asyncio.Event) -> None:
    """Run the aggregator until ``stop`` is set."""
    aggregator = Aggregator(bus)
    # Before the first await, so that the agent is not reported as ready until it has read the stream.
    expose(MetricSource(aggregator.figures, lambda: aggregator.is_live))
    await until(stop, aggregator.serve())


class _ProgressListener:
    """Waits for the next progress of a run.

    A hundred clients report their progress some hundred times a second. So the listener subscribes to the messages of
    one run at a time, and only until the first one arrives.

    Args:
        heard: called with the name of a run after a client of the run has reported progress.
    """

    def __init__(self, bus: Bus, heard: Callable[[str], object]) -> None:
        self._bus = bus
        self._heard = heard
        self._wanted: set[str] = set()
        self._changed = asyncio.Event()
        self._waiting: dict[str, asyncio.Task[None]] = {}

    @contextlib.asynccontextmanager
    async def connected(self) -> AsyncIterator[None]:
        """Receive messages until the end of the block."""
        async with background(self._serve()):
            yield

    def wait_for(self, run: str) -> None:
        """Call ``heard`` once, as soon as a client of the run reports progress."""
        self._wanted.add(run)
        self._changed.set()

    def forget(self, run: str) -> None:
        """Stop waiting for the progress of a run that has ended."""
        self._wanted.discard(run)
        if (waiting := self._waiting.pop(run, None)) is not None:
            waiting.cancel()

    async def _serve(self) -> None:
        async with asyncio.TaskGroup() as group:
            while True:
                await self._changed.wait()
                self._changed.clear()
                for run in self._wanted - self._waiting.keys():
                    self._waiting[run] = group.create_task(self._wait_for(run))

    async def _wait_for(self, run: str) -> None:
        async with self._bus.subscribe_live(Progress, run=run) as messages:
            async for _ in messages:
                break
        self._wanted.discard(run)
        self._waiting.pop(run, None)
        self._heard(run)
