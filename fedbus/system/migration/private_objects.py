"""Move the objects of earlier versions to the buckets in which this version stores them."""

from __future__ import annotations

import contextlib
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
from fedbus.bus.broker.direct_get import is_broker_reply
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import stored_events
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.objects.store import ObjectStore
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.throttled_log import REMIND_S
from fedbus.bus.schemas.buckets import HELD_OUT, SHARED, SITE_RESULTS, UPDATES
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import DELETION_STREAM, deletion_subject, events_of_type, filter_of
from fedbus.bus.schemas.values import Ref
from fedbus.coordinator.deletion.strays import is_summary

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


async def move_private_objects(bus: Bus) -> None:
    """Move the private objects out of the bucket that every login reads. Safe to interrupt and to repeat."""
    moved_through = await _moved_through(bus)
    moves = _Moves()
    starts = [stored async for stored in stored_events(bus, filter_of(events.RunStarted), after=moved_through or 0)]
    for stored in starts:
        assert isinstance(stored.event.data, events.RunStarted)
        async for ref, bucket in _objects_of(bus, stored.event.data):
            moves.add(ref, bucket)
    if moved_through is None:
        await _add_summaries(bus, moves)
    await _move(bus, moves)


async def _moved_through(bus: Bus) -> int | None:
    """Return the sequence up to which the last versions without a number have noted that they did this work."""
    note = await bus.connection.last_message(DELETION_STREAM, deletion_subject("moved"))
    if note is not None and not is_broker_reply(note):
        with contextlib.suppress(ValueError):
            return int(note.data or b"")
    return None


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
        has_moved = await _move_object(bus.objects, digest, moves.buckets[digest])
        if has_moved and time.monotonic() - reported_at >= REMIND_S:
            log.warning("moving the private objects of an earlier version: %d of %d", number + 1, len(digests))
            reported_at = time.monotonic()


async def _move_object(objects: ObjectStore, digest: str, bucket: str) -> bool:
    """Copy an object to ``bucket``, and only then erase it from the shared one. Return false if it is not there."""
    # Not `find`: it misses an object whose erasure was interrupted.
    entry = await objects.bucket.newest_entry(f"sha256-{digest}")
    if entry is None:
        return False
    ref = ref_of(entry.meta)
    try:
        async with objects.local(ref) as content:
            await objects.put(content, media_type=ref.media_type, bucket=bucket)
    except (ObjectMissingError, ObjectCorruptError) as error:
        log.warning("a damaged object stays where every login can read it: %s", error.message)
        return False
    crash_point("migration.object_copied")
    return await objects.bucket.delete(entry, f"it has moved to the bucket {bucket}", erase=True)
