"""``GET /objects/<sha256>``: serve the objects of the broker, with range requests."""

from __future__ import annotations

import contextlib
import logging
import sqlite3
from collections import OrderedDict
from collections.abc import AsyncGenerator, AsyncIterator

from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response, StreamingResponse

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.site_data import SiteData
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.driver.object_cache import MAX_OBJECT_BYTES
from fedbus.agents.gateway.routes.object_visibility import ObjectVisibility
from fedbus.agents.gateway.routes.site_presence import SitePresence
from fedbus.agents.gateway.transport.access import GRANT
from fedbus.agents.gateway.transport.byte_ranges import UnsatisfiableRangeError, parse_range
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.schemas.values import SHA256_PATTERN, Ref

log = logging.getLogger(__name__)
_MAX_REFS = 4096
"""Number of objects whose size and media type are remembered. That saves a request to the broker when such an object is
downloaded again."""


class ObjectPaths:
    """The endpoint ``GET /objects/<sha256>``.

    Objects that ``ObjectVisibility`` hides from a token get the same response as missing objects.
    """

    def __init__(self, driver: CoreDriver, presence: SitePresence) -> None:
        self._presence = presence
        self._driver = driver
        self._bus = driver.bus
        self._refs: OrderedDict[str, Ref] = OrderedDict()
        self._cache = driver.object_cache
        self._visibility = ObjectVisibility(driver, presence)
        self.served_bytes = 0

    async def __call__(self, request: Request) -> Response:
        """Serve one GET or HEAD request."""
        sha256 = request.path_params["sha256"]
        if not self._driver.core.is_caught_up:
            # Which objects are secret follows from the events, and the gateway has not read them all yet.
            return _not_ready()
        if not SHA256_PATTERN.fullmatch(sha256):
            return _missing()
        grant: Grant = request.scope[GRANT]
        try:
            if await self._visibility.is_hidden(sha256, grant):
                return _missing()
        except TimeoutError, FedbusError, sqlite3.Error:
            return _not_ready()
        try:
            ref = await self._find(sha256)
            if ref is None:
                return _missing()
            await self._record(grant, sha256)
            return await self._respond(request, ref)
        except FedbusError as error:
            # The remembered reference may be outdated.
            self._refs.pop(sha256, None)
            if isinstance(error, ObjectMissingError):
                return _missing()
            log.error("cannot read an object: %s", error)
            return PlainTextResponse("the object cannot be read\n", 502)

    def forget(self) -> None:
        """Drop all cached objects and references, because some may be erased."""
        self._refs.clear()
        self._cache.clear()

    async def _record(self, grant: Grant, sha256: str) -> None:
        """Write the download to the audit trail, if the object contains data of a site."""
        # A site's summary of its data belongs to no run, so it is looked up apart from the objects of runs.
        senders = [site for site, summary in self._presence.summaries.items() if summary.sha256 == sha256]
        await self._driver.access_log.read(grant, [SiteData(site, None, "summary") for site in senders])
        await self._driver.access_log.read_object(grant, sha256)

    async def _find(self, sha256: str) -> Ref | None:
        """Return the reference with an object's size and media type, or None if the object does not exist."""
        ref = self._refs.get(sha256) or self._cache.find(sha256)
        if ref is None:
            ref = await self._bus.objects.info(f"sha256-{sha256}")
        if ref is not None:
            self._refs[sha256] = ref
            while len(self._refs) > _MAX_REFS:
                self._refs.popitem(last=False)
        return ref

    async def _respond(self, request: Request, ref: Ref) -> Response:
        """Answer a plain, conditional or range request. Small objects come from the cache, and others are streamed."""
        headers = {
            "ETag": f'"{ref.sha256}"',
            "Cache-Control": "private, max-age=31536000, immutable",
            "Accept-Ranges": "bytes",
        }
        if headers["ETag"] in request.headers.get("if-none-match", ""):
            return Response(status_code=304, headers=headers)
        condition = request.headers.get("if-range")
        range_header = request.headers.get("range") if condition in (None, headers["ETag"]) else None
        try:
            part = parse_range(range_header, ref.size)
        except UnsatisfiableRangeError:
            return Response(status_code=416, headers=headers | {"Content-Range": f"bytes */{ref.size}"})
        start, end = part or (0, ref.size)
        headers["Content-Length"] = str(end - start)
        if part is not None:
            headers["Content-Range"] = f"bytes {start}-{end - 1}/{ref.size}"
        status = 206 if part else 200
        if request.method == "HEAD":
            return Response(status_code=status, headers=headers, media_type=ref.media_type)
        if ref.size <= MAX_OBJECT_BYTES:
            data = (await self._cache.get(ref))[start:end]
            self.served_bytes += len(data)
            return Response(data, status, headers, ref.media_type)
        chunks = self._bus.objects.stream(ref, start=start, end=end)
        # Read the first chunk before the status is sent, so that a missing object is a 404 and not a broken response.
        first = await anext(chunks, b"")
        return StreamingResponse(self._stream(first, chunks), status, headers, ref.media_type)

    async def _stream(self, first: bytes, rest: AsyncGenerator[bytes]) -> AsyncIterator[bytes]:
        async with contextlib.aclosing(rest):
            self.served_bytes += len(first)
            yield first
            async for chunk in rest:
                self.served_bytes += len(chunk)
                yield chunk


def _missing() -> Response:
    return PlainTextResponse("no such object\n", 404)


def _not_ready() -> Response:
    return PlainTextResponse("the gateway is still reading the runs\n", 503, {"Retry-After": "1"})
