"""Allow deletions in the event stream of an earlier version, while its broker is stopped.

Earlier versions of fedbus created the stream with ``deny_delete``, which prevents erasing events. NATS has no request
that turns this setting off again. So this module edits nats-server's own files: ``meta.inf`` has the stream's settings
as JSON, and ``meta.sum`` their checksum. The events are not touched.
"""

from __future__ import annotations

import hashlib
import json
import logging
from pathlib import Path

from fedbus.bus.broker.highway_hash import highway_hash
from fedbus.bus.broker.topology import is_ours_on_disk
from fedbus.bus.process.files import replacing
from fedbus.bus.schemas.subjects import EVENT_STREAM

_DENIED = b'"deny_delete":true'
_ALLOWED = b'"deny_delete":false'
log = logging.getLogger(__name__)


def allow_deletions(store: Path) -> None:
    """Change fedbus's event stream in the store of a single server. After a crash, the next call completes it."""
    for checksum in store.glob(f"jetstream/*/streams/{EVENT_STREAM}/meta.sum"):
        settings = checksum.with_name("meta.inf")
        before = settings.read_bytes() if settings.exists() else b""
        after = before.replace(_DENIED, _ALLOWED)
        # The checksum is replaced first, so after a crash it may match the new settings already. Any other checksum
        # means damage or an unknown format. Then the files stay as they are.
        is_understood = checksum.read_bytes() in (_checksum(before), _checksum(after))
        # Another application may have a stream of the same name, which must not be changed.
        if after != before and is_understood and is_ours_on_disk(json.loads(before)):
            _replace(checksum, _checksum(after))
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
