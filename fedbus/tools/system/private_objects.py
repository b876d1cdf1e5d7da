"""Move the objects of earlier versions to the buckets in which this version stores them."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field

from pydantic import ValidationError

from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.storage import bucket_of_models, bucket_of_server_state, bucket_of_updates
from fedbus.bus.broker.login_checks import is_agent
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.stream_setup import update_streams
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import stored_events
from fedbus.bus.objects.moving import move_object, moved_through, note_moved
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.process.throttled_log import REMIND_S
from fedbus.bus.schemas.buckets import HELD_OUT, SHARED, SITE_RESULTS, UPDATES
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of_type, filter_of
from fedbus.bus.schemas.values import Ref
from fedbus.tools.run_control.deletion.strays import is_summary

_SENT_AND_MADE = (events.UpdateSubmitted, events.MasksSummed, events.UserEvaluated, events.ModelPublished)
log = logging.getLogger(__name__)


@dataclass
class _Moves:
    """The bucket to which each digest moves, unless some run needs that object in the shared bucket."""

    buckets: dict[str, str] = field(default_factory=dict)
    staying: set[str] = field(default_factory=set)

    def add(self, ref: Ref | None, bucket: str) -> None:
        if ref is None or ref.bucket != SHARED:
            return
        # After an erasure, a part of a shared object is stored by itself.
        digests = {ref.object_sha256, ref.sha256}
        if bucket == SHARED:
            self.staying |= digests
        else:
            self.buckets |= dict.fromkeys(digests, bucket)


async def upgrade_broker(settings: BusSettings, *, wait_s: float, has_new_agents: bool) -> int:
    """Create or update the streams, move the objects, and return the number of servers that store each stream.

    Args:
        has_new_agents: whether all agents are known to have this version. Earlier ones would not find a moved object.

    Raises:
        FedbusError: as ``update_streams``.
    """
    stored_on = await update_streams(settings, wait_s=wait_s)
    if not is_agent(settings.user):
        async with Bus.connect(settings, name="upgrade", wait_s=wait_s) as bus:
            if waiting := await move_private_objects(bus, of_open_runs=has_new_agents):
                log.warning(
                    "every login can still read the private objects of these unfinished runs: %s; run `fedbus streams` "
                    "when they have ended",
                    ", ".join(waiting),
                )
    return stored_on


async def move_private_objects(bus: Bus, *, of_open_runs: bool) -> list[str]:
    """Move what the runs since the last call have in the shared bucket. Safe to interrupt and to repeat.

    Returns:
        The unfinished runs that keep such objects in the shared bucket.
    """
    earlier = await moved_through(bus.connection)
    done = earlier or 0
    moves = _Moves()
    waiting = []
    starts = [stored async for stored in stored_events(bus, filter_of(events.RunStarted), after=done)]
    for stored in starts:
        started = stored.event.data
        assert isinstance(started, events.RunStarted)
        objects = [pair async for pair in _objects_of(bus, started)]
        may_move = of_open_runs or await bus.find(filter_of(events.RunFinished, run=started.run)) is not None
        if not may_move and await _has_any_to_move(bus, objects):
            waiting.append(started.run)
        for ref, bucket in objects:
            moves.add(ref, bucket if may_move else SHARED)
        if not waiting:
            done = stored.sequence
    if earlier is None:
        await _add_summaries(bus, moves)
    await _move(bus, moves)
    if done != earlier:
        await note_moved(bus.connection, done)
    return waiting


async def _has_any_to_move(bus: Bus, objects: list[tuple[Ref | None, str]]) -> bool:
    for ref, bucket in objects:
        if ref and bucket != SHARED and await bus.objects.bucket.newest_entry(ref.name):
            return True
    return False


async def _objects_of(bus: Bus, started: events.RunStarted) -> AsyncIterator[tuple[Ref | None, str]]:
    """Yield the objects of a run that may have to move, each with the bucket to which it belongs."""
    config = started.config
    yield started.server_state, bucket_of_server_state(config)
    try:
        dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    except ObjectMissingError, ObjectCorruptError, ValidationError:
        # `fedbus verify` reports that.
        pass
    else:
        yield dataset.held_out, HELD_OUT
        yield dataset.trusted, HELD_OUT
        for user in dataset.users:
            yield user.shard, SHARED
    if bucket_of_server_state(config) != SHARED:
        async for stored in stored_events(bus, [events_of_type(kind.TYPE, started.run) for kind in _SENT_AND_MADE]):
            for pair in _objects_in(stored.event.data, config):
                yield pair


def _objects_in(data: Payload, config: RunConfig) -> Iterator[tuple[Ref | None, str]]:
    match data:
        case events.UpdateSubmitted():
            yield data.update, bucket_of_updates(config)
            yield data.state, bucket_of_updates(config)
        case events.MasksSummed():
            yield data.sum, bucket_of_updates(config)
        case events.UserEvaluated():
            yield data.sums, SITE_RESULTS
        case events.ModelPublished():
            yield data.model, bucket_of_models(config)
            yield data.fit.any_result if data.fit else None, bucket_of_models(config)
            yield data.fit.study.result if data.fit and data.fit.study else None, bucket_of_models(config)
            yield data.server_state, bucket_of_server_state(config)


async def _add_summaries(bus: Bus, moves: _Moves) -> None:
    """Add the sites' summaries, which no event names."""
    for entry in await bus.objects.entries():
        ref = ref_of(entry.meta)
        if await is_summary(bus.objects, ref):
            moves.add(ref, UPDATES)


async def _move(bus: Bus, moves: _Moves) -> None:
    digests = [digest for digest in moves.buckets if digest not in moves.staying]
    reported_at = -math.inf
    for number, digest in enumerate(digests):
        has_moved = await move_object(bus.objects, digest, moves.buckets[digest])
        if has_moved and time.monotonic() - reported_at >= REMIND_S:
            log.warning("moving the private objects of an earlier version: %d of %d", number + 1, len(digests))
            reported_at = time.monotonic()
