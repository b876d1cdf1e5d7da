"""Migrate the folder of a store while its broker is stopped, where NATS has no request for that.

nats-server keeps a stream in ``jetstream/ACCOUNT/streams/STREAM``. There, ``meta.inf`` has its settings as JSON, and
``meta.sum`` their checksum. No message is touched.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import logging
from pathlib import Path

from fedbus.agents.runtime.connection import create_store
from fedbus.bus.broker.accounts import GLOBAL_ACCOUNT, STREAM_ACCOUNT, has_global_streams
from fedbus.bus.broker.server import locked_store
from fedbus.bus.broker.store_format import STORE_FORMAT, is_ours
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.process.files import replacing
from fedbus.bus.process.folder_format import migrate_folder, read_format
from fedbus.bus.schemas.subjects import EVENT_STREAM
from fedbus.system.brokers import BROKER_FOLDER
from fedbus.system.migration.highway_hash import highway_hash

_DENIED = b'"deny_delete":true'
_ALLOWED = b'"deny_delete":false'
log = logging.getLogger(__name__)


async def open_store(store: Path) -> None:
    """Create the folder of a store, or bring it to today's format.

    Raises:
        LaterFormatError: a later version has written it.
        StoreLockedError, OutputTakenError: as ``locked_store``.
    """
    is_current = read_format(store, STORE_FORMAT) == STORE_FORMAT.number
    create_store(store)
    if is_current:
        return
    broker = store / BROKER_FOLDER
    async with locked_store(broker) if broker.exists() else contextlib.nullcontext():
        migrate_folder(store, STORE_FORMAT, _migrate)


def _migrate(store: Path) -> None:
    """Edit the files of a single broker. That cannot work in a cluster, whose replicated log has the settings."""
    _allow_deletions(store / BROKER_FOLDER)
    _move_streams(store / BROKER_FOLDER)
    crash_point("migration.streams_moved")


def _move_streams(store: Path) -> None:
    """Give the streams of a single server to their own account. One atomic step does that, so a kill does no harm."""
    old, new = store / "jetstream" / GLOBAL_ACCOUNT, store / "jetstream" / STREAM_ACCOUNT
    if not has_global_streams(store):
        return
    if new.exists():
        log.warning("an earlier version has created %s after the upgrade; only the streams in %s are used", old, new)
        return
    old.rename(new)
    log.warning("upgraded the store of an earlier version: each login now has its own account")


def _allow_deletions(store: Path) -> None:
    """Turn off ``deny_delete`` of a single server's event stream. After a crash, the next call completes it."""
    for checksum in store.glob(f"jetstream/*/streams/{EVENT_STREAM}/meta.sum"):
        settings = checksum.with_name("meta.inf")
        before = settings.read_bytes() if settings.exists() else b""
        after = before.replace(_DENIED, _ALLOWED)
        # The checksum is replaced first, so after a crash it may match the new settings already. Any other checksum
        # means damage or an unknown format. Then the files stay as they are.
        is_understood = checksum.read_bytes() in (_checksum(before), _checksum(after))
        # Another application may have a stream of the same name, which must not be changed.
        if after != before and is_understood and is_ours(json.loads(before)):
            _replace(checksum, _checksum(after))
            crash_point("migration.checksum_replaced")
            _replace(settings, after)
            log.warning(
                "upgraded the store of an earlier version: turned deny_delete off in %s, so that runs can be deleted; "
                "no event has changed",
                settings,
            )


def _checksum(settings: bytes) -> bytes:
    """Return the content of ``meta.sum`` as nats-server computes it, with a key from the stream's name."""
    key = hashlib.sha256(EVENT_STREAM.encode()).digest()
    return highway_hash(key, settings).hex().encode()


def _replace(path: Path, content: bytes) -> None:
    with replacing(path, mode=0o600) as file:
        file.write(content)
