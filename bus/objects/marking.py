"""Find the objects that events refer to, directly or through documents. Any SHA-256 in a text counts as a reference."""

from __future__ import annotations

import contextlib
import json
import logging
import re
from collections.abc import Iterable, Mapping

from fedbus.bus.broker.connection import BrokerConnection
from fedbus.bus.errors import MalformedEventError, ObjectMissingError
from fedbus.bus.interface import JSON_TYPE, Objects
from fedbus.bus.schemas.envelope import parse_event
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload

OWN_NAME = re.compile(r"sha256-[0-9a-f]{64}")
"""Names that fedbus gives to objects. Others belong to other programs and are kept."""
_DIGEST = re.compile(rb"[0-9a-f]{64}")
"""A SHA-256 in hex, anywhere in a message."""
log = logging.getLogger(__name__)


class MarkedObjects:
    """The objects that some events refer to.

    Args:
        is_json: whether an object is a JSON document, by digest. The broker is asked about others.
    """

    def __init__(self, objects: Objects, is_json: Mapping[str, bool]) -> None:
        self._objects = objects
        self._is_json = is_json
        self.digests: dict[str, None] = {}
        """The marked digests as an ordered set. Erasure goes through it backwards, so that an object is erased before
        the document through which it can be found."""
        self._followed: set[str] = set()
        """Digests of the documents whose references were marked."""

    async def mark(self, digests: Iterable[str], data: Payload | None) -> None:
        """Mark objects, and those that the JSON documents among them refer to.

        ``data`` is the event that names the digests, or None if it is malformed. Objects that its schema declares as
        documents are searched whatever their media type is, even if an earlier event has marked them already.
        """
        declared = references(data) if data else ()
        documents = {reference.ref.sha256 for reference in declared if reference.document}
        waiting = list(digests)
        while waiting:
            digest = waiting.pop()
            is_new = digest not in self.digests
            self.digests.setdefault(digest)
            if digest in self._followed:
                continue
            if digest in documents or (is_new and await self._is_document(digest)):
                self._followed.add(digest)
                waiting += await self._references_in(digest)

    async def _is_document(self, digest: str) -> bool:
        if digest not in self._is_json:
            ref = await self._objects.info(f"sha256-{digest}")
            return ref is not None and ref.media_type == JSON_TYPE
        return self._is_json[digest]

    async def _references_in(self, digest: str) -> list[str]:
        try:
            return digests_in(await self._objects.get(digest))
        except ObjectMissingError:
            # Objects that only this document refers to are of no use without it, so they need no protection.
            log.warning("a document that events need is not in the store: %s", digest)
            return []


def digests_in(data: bytes) -> list[str]:
    """Return everything in a JSON text that looks like a SHA-256, even if its characters are escaped."""
    if b"\\u" in data:
        # Writing the JSON again turns escaped digits and letters into plain ones. Both versions are searched.
        with contextlib.suppress(ValueError, RecursionError):
            data += json.dumps(json.loads(data)).encode()
    return [digest.decode() for digest in _DIGEST.findall(data)]


def payload_in(connection: BrokerConnection, body: bytes) -> Payload | None:
    """Return the data of an event, or None if the message is not valid."""
    try:
        return connection.private_fields.decrypt(parse_event(body)).data
    except MalformedEventError:
        return None
