"""Declare the JetStream streams of the bus, and bring a broker's streams into this state.

Streams of other applications on the same broker are never changed (``is_ours``), even if they have one of our names. A
prefix would avoid such clashes, but subjects are part of the permissions, and of the protocol with other programs.
Separate accounts isolate applications completely.

Only the operator's login may create or update streams. Agents wait for the operator if one is missing or outdated.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Sequence
from dataclasses import replace

import nats.errors
from nats.js import JetStreamContext
from nats.js.api import DiscardPolicy, StorageType, StoreCompression, StreamConfig
from nats.js.errors import APIError, NotFoundError

from fedbus.bus.broker.nats_errors import is_outage
from fedbus.bus.broker.store_format import MARK, NUMBER, STORE_FORMAT, format_of, is_ours, refuse_later_streams
from fedbus.bus.errors import BrokerOutdatedError, NoStreamsError, StreamRefusedError, StreamTakenError
from fedbus.bus.schemas.audit import ALL_AUDIT_ENTRIES, AUDIT_STREAM, KEPT_ENTRIES
from fedbus.bus.schemas.buckets import BUCKETS, KEY_SUBJECTS, SITE_RESULTS, BucketRights, stream_of
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES
from fedbus.bus.schemas.subjects import (
    ALL_DELETIONS,
    ALL_TOKENS,
    DEAD_LETTERS,
    DELETION_STREAM,
    DLQ_STREAM,
    EVENT_STREAM,
    EVENTS,
    TOKEN_STREAM,
)

OTHER_SERVER_HINT = (
    "set NATS_URL to a server for fedbus alone (`fedbus broker` starts one); see docs/operate/scale_out.md"
)
"""Advice if another application has a stream with a name or subject that fedbus needs.

It does not suggest an account for fedbus on that server. After the first account is added, applications without
one lose JetStream."""
MAX_DEAD_LETTERS = 6_000
MAX_DEAD_LETTER_BYTES = 64 << 20
"""Limits of the dead-letter queue, in messages and bytes. Beyond them, the oldest messages are deleted."""
NEWEST_DEAD_LETTERS = 128
"""Messages that the dead-letter queue keeps on one subject. Many malformed messages from one sender share a subject,
and so do the broker's advisories on one consumer."""
UNDO_S = 2.0
"""Seconds to wait while the streams of a failed setup are deleted. A login without that permission gets no reply."""
_SUBJECTS_OVERLAP = 10065
"""JetStream's error code for a new stream that listens on a subject of another stream."""
_NO_CLUSTER = 10074
"""JetStream's error code for several replicas on a single server."""
MAX_DELIVERIES_ADVISORIES = f"$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.{EVENT_STREAM}.*"
"""Subjects of the advisories that the broker publishes when an event was delivered ``max_deliver`` times without an
acknowledgement."""


def _object_stream(bucket: BucketRights) -> StreamConfig:
    # As in NATS's own object store, C has the chunks of the objects, and M their metadata.
    subjects = [f"$O.{bucket.name}.C.>", f"$O.{bucket.name}.M.>"]
    return StreamConfig(
        name=stream_of(bucket.name),
        description=bucket.description,
        subjects=[*subjects, KEY_SUBJECTS] if bucket.name == SITE_RESULTS else subjects,
        storage=StorageType.FILE,
        discard=DiscardPolicy.NEW,
        allow_direct=True,
        allow_atomic=True,
    )


STREAMS: tuple[StreamConfig, ...] = (
    StreamConfig(
        name=EVENT_STREAM,
        description="every durable event of every run",
        subjects=[EVENTS],
        storage=StorageType.FILE,
        compression=StoreCompression.S2,
        allow_direct=True,
        allow_atomic=True,
        deny_purge=True,
        max_msg_size=MAX_EVENT_BYTES,
        duplicate_window=600,
    ),
    StreamConfig(
        name=DLQ_STREAM,
        description="messages that could not be parsed or processed",
        subjects=[DEAD_LETTERS, MAX_DELIVERIES_ADVISORIES],
        storage=StorageType.FILE,
        # Delete the oldest messages first, so that a dead letter never outlives the records of how it was handled.
        discard=DiscardPolicy.OLD,
        max_msgs=MAX_DEAD_LETTERS,
        max_bytes=MAX_DEAD_LETTER_BYTES,
        max_msgs_per_subject=NEWEST_DEAD_LETTERS,
        allow_direct=True,
    ),
    *map(_object_stream, BUCKETS),
    StreamConfig(
        name=TOKEN_STREAM,
        description="the newest record of each join token, without its secret",
        subjects=[ALL_TOKENS],
        storage=StorageType.FILE,
        allow_direct=True,
        max_msgs_per_subject=1,
    ),
    StreamConfig(
        name=DELETION_STREAM,
        description="what was deleted from the object store, and why",
        subjects=[ALL_DELETIONS],
        storage=StorageType.FILE,
        compression=StoreCompression.S2,
        allow_direct=True,
        deny_delete=True,
        deny_purge=True,
    ),
    StreamConfig(
        name=AUDIT_STREAM,
        description="who did what with the data of sites",
        subjects=[ALL_AUDIT_ENTRIES],
        storage=StorageType.FILE,
        allow_direct=True,
        max_msgs_per_subject=KEPT_ENTRIES,
        deny_delete=True,
        deny_purge=True,
    ),
)


async def check_topology(js: JetStreamContext, *, address: str) -> None:
    """Check that fedbus's streams exist in today's format. Change nothing.

    The audit trail may be missing: it is hidden from most logins, and its reader reports its loss.

    Args:
        address: address of the broker, for messages.

    Raises:
        NoStreamsError: a stream is missing.
        StreamTakenError, BrokerOutdatedError, LaterFormatError: as ``ensure_topology``.
    """
    streams = [stream for stream in STREAMS if stream.name != AUDIT_STREAM]
    present_streams = await _present_streams(js, streams, address)
    missing = [str(stream.name) for stream, present in zip(streams, present_streams, strict=True) if present is None]
    if EVENT_STREAM in missing:
        raise NoStreamsError(
            f"the broker at {address} has no streams of fedbus, so no run was started there",
            hint="check NATS_URL; on your own nats-server, `fedbus streams` creates them",
        )
    if missing:
        raise NoStreamsError(f"the broker at {address} lacks {_names_text(missing)}", hint="run `fedbus streams`")


async def ensure_topology(
    js: JetStreamContext,
    *,
    replicas: int | None = None,
    address: str = "NATS_URL",
    without: Collection[str] = (),
    migrating: bool = False,
) -> None:
    """Create missing streams, and update outdated ones. Safe to run at any time.

    Args:
        replicas: number of brokers that store each stream; ``None`` keeps the current number.
        without: names of streams that the caller cannot see.
        migrating: accept streams of an earlier format. They keep its number.
        address: address of the broker, for messages.

    Raises:
        StreamTakenError: another application has a stream with one of the names or subjects. It was not changed.
        StreamRefusedError: the broker refuses a setting.
        BrokerOutdatedError, LaterFormatError: the streams have another format. They were not changed.
    """
    streams = [stream for stream in STREAMS if stream.name not in without]
    present_streams = await _present_streams(js, streams, address, migrating=migrating)
    wanted_streams = [
        _wanted(stream, present, replicas) for stream, present in zip(streams, present_streams, strict=True)
    ]
    created: list[str] = []
    for wanted, present in zip(wanted_streams, present_streams, strict=True):
        assert wanted.name is not None
        try:
            if present is None:
                await js.add_stream(replace(wanted, metadata=MARK | NUMBER) if wanted.name == EVENT_STREAM else wanted)
                created.append(wanted.name)
            else:
                merged = _merged(present, wanted)
                if _differs(merged, present):
                    await js.update_stream(merged)
        except APIError as error:
            if is_outage(error):
                raise
            await _remove_empty(js, created)
            if error.err_code == _SUBJECTS_OVERLAP:
                raise await _subjects_taken_error(js, wanted, address) from None
            raise _refused_error(error, wanted.name, address) from None


def _refused_error(error: APIError, stream: str, address: str) -> StreamRefusedError:
    if error.err_code == _NO_CLUSTER:
        hint = "several replicas need a cluster; check --replicas and FEDBUS_REPLICAS"
    else:
        hint = "raise the storage and stream limits of this account, or set NATS_URL to another server"
    return StreamRefusedError(f"the broker at {address} refuses the stream {stream}: {error.description}", hint=hint)


def _wanted(stream: StreamConfig, present: StreamConfig | None, replicas: int | None) -> StreamConfig:
    """Return one of ``STREAMS`` for a number of replicas. Only a stream with one replica is compressed.

    After a crash, a replica on nats-server 2.15 can compress the file that it appends to, and then cannot read it.
    Without ``replicas``, a stream keeps its compression, so that agents need not wait for the operator.
    """
    compression = stream.compression
    if replicas is None and present is not None:
        compression = present.compression
    elif compression and (replicas or 1) > 1:
        compression = StoreCompression.NONE
    return replace(stream, num_replicas=replicas, metadata=MARK, compression=compression)


async def _present_streams(
    js: JetStreamContext, streams: Sequence[StreamConfig], address: str, *, migrating: bool = False
) -> list[StreamConfig | None]:
    """Return the present configuration of each stream, or ``None`` where it does not exist.

    Raises:
        StreamTakenError: one of them belongs to another application.
        BrokerOutdatedError, LaterFormatError: they have an earlier format and are not ``migrating``, or a later one.
    """
    configs: list[StreamConfig | None] = []
    for stream in streams:
        assert stream.name is not None
        try:
            present = (await js.stream_info(stream.name)).config
        except NotFoundError:
            configs.append(None)
            continue
        if not is_ours(vars(present)):
            raise StreamTakenError(
                f"the broker at {address} has a stream {stream.name} that fedbus did not create "
                f"(subjects: {_names_text(present.subjects or ())}); nothing was changed",
                hint=OTHER_SERVER_HINT,
            )
        if stream.name == EVENT_STREAM:
            refuse_later_streams(present.metadata, address)
            if format_of(present.metadata) < STORE_FORMAT.number and not migrating:
                raise BrokerOutdatedError(
                    f"the broker at {address} has the streams of an earlier version",
                    hint="restart it with this version; for your own nats-server, repeat your `fedbus nats-config`, "
                    "restart the server, and run `fedbus streams` with the operator's login",
                )
        configs.append(present)
    return configs


def _merged(present: StreamConfig, wanted: StreamConfig) -> StreamConfig:
    """Return the stream's present configuration with the settings from ``STREAMS``.

    What ``STREAMS`` leaves open, such as limits and placement, stays as the operator set it.
    """
    stated = {name: value for name, value in vars(wanted).items() if value != getattr(_EMPTY_CONFIG, name)}
    marked = {**(present.metadata or {}), **MARK}
    # Rollup headers are turned off. With one, any role that may publish on a subject could delete its older messages.
    return replace(present, **{**stated, "metadata": marked, "allow_rollup_hdrs": False})


def _differs(merged: StreamConfig, present: StreamConfig) -> bool:
    """Return whether a stream must be updated. A changed description alone does not need an update."""
    return replace(merged, description=present.description) != present


async def _remove_empty(js: JetStreamContext, created: Sequence[str]) -> None:
    """Delete the streams that a failed set-up created, unless they have messages by now."""
    with contextlib.suppress(TimeoutError, nats.errors.Error):
        async with asyncio.timeout(UNDO_S):
            for name in created:
                if (await js.stream_info(name)).state.messages == 0:
                    await js.delete_stream(name)


async def _subjects_taken_error(js: JetStreamContext, wanted: StreamConfig, address: str) -> StreamTakenError:
    """Return the error that names the streams with subjects of ``wanted``."""
    others: set[str] = set()
    for subject in wanted.subjects or ():
        with contextlib.suppress(NotFoundError):
            others.add(await js.find_stream_name_by_subject(subject))
    return StreamTakenError(
        f"fedbus needs the subjects {_names_text(wanted.subjects or ())} on the broker at {address}, and another "
        f"stream has them{f': {_names_text(sorted(others))}' if others else ''}; it was not changed",
        hint=OTHER_SERVER_HINT,
    )


def _names_text(names: Sequence[str]) -> str:
    """Return the first few names for a message."""
    return ", ".join(names[:_SHOWN_NAMES]) + (", …" if len(names) > _SHOWN_NAMES else "")


_EMPTY_CONFIG = StreamConfig()
_SHOWN_NAMES = 3
"""Names that a message lists at most. Streams of other applications can have hundreds of subjects."""
