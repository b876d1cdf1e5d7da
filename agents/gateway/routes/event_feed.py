"""``GET /runs/<run>/events``: a run's events and live progress as Server-Sent Events, which clients can resume.

An event's ID is its sequence. The message ``caught-up`` separates the stored events from new ones. ``rights`` decides
which of them a token gets.

The ``CoreDriver`` reads the same stream at its own pace.
"""

from __future__ import annotations

import asyncio
import re

from starlette.datastructures import Headers, QueryParams
from starlette.responses import PlainTextResponse
from starlette.types import Receive, Scope, Send

from fedbus.agents.core.client_protocol import rights
from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.schemas.events import Progress
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.transport.access import GRANT, address_of, refusal
from fedbus.bus.client import CaughtUp
from fedbus.bus.errors import TooManyWatchersError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.schemas.values import NAME_PATTERN

KEEP_ALIVE_S = 15.0
"""Seconds between comments on a quiet feed. Proxies often close a connection after 30 or 60 seconds without data."""
CAPACITY = 256
"""Maximum number of events and progress messages that wait for a slow reader. At this number, the feed stops reading
events from the broker."""
LAG_S = 60.0
"""Seconds that a feed waits for the rest of the gateway to read an event, before it sends the event."""
_HEADERS = [
    (b"content-type", b"text/event-stream; charset=utf-8"),
    (b"cache-control", b"no-store"),
    # Without it, nginx holds events back until its buffer is full.
    (b"x-accel-buffering", b"no"),
]
_BROKER_FULL = b": the broker has too many watchers [too_many_watchers]\nretry: 10000\n\n"
"""The end of a feed that other gateways and programs have left no consumer. The reader comes back in ten seconds."""
_SEQUENCE = re.compile(r"\d{1,15}")


class EventFeed:
    """The endpoint, as an ASGI application: its response lasts until the reader disconnects or its token ends.

    A slow reader gets events late, and progress messages that it cannot take are dropped. The feed of an unknown run
    stays open, because a browser's ``EventSource`` does not reconnect after an error. With ``?wait=0`` the status is
    404 instead. A helper, site or researcher gets that status for every run that does not name it. A run that does
    not exist for any other token is like one that has not begun."""

    def __init__(self, driver: CoreDriver, stop: asyncio.Event) -> None:
        self._driver = driver
        self._bus = driver.bus
        self._max_watchers = driver.settings.max_watchers
        self._max_token_watchers = driver.settings.max_token_watchers
        self._stop = stop
        self.watchers = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one GET or HEAD request."""
        run = scope["path_params"]["run"]
        query = QueryParams(scope.get("query_string", b""))
        since = Headers(scope=scope).get("last-event-id") or query.get("since") or "0"
        if not NAME_PATTERN.fullmatch(run) or not _SEQUENCE.fullmatch(since):
            text = "the run's name is invalid, or since or Last-Event-ID is not a stream sequence\n"
            await PlainTextResponse(text, 400)(scope, receive, send)
            return
        if self.watchers >= self._max_watchers:
            await PlainTextResponse("too many open event feeds\n", 503, {"Retry-After": "10"})(scope, receive, send)
            return
        self.watchers += 1
        try:
            await self._respond(run, int(since), scope, receive, send, waits=query.get("wait") != "0")
        except AccessRefusedError as error:
            await refusal(error)(scope, receive, send)
        finally:
            self.watchers -= 1

    async def _respond(self, run: str, since: int, scope: Scope, receive: Receive, send: Send, *, waits: bool) -> None:
        """Send the events after the sequence ``since``. Raises AccessRefusedError if the token has too many feeds."""
        grant: Grant = scope[GRANT]
        grant.followed = run
        token_ended = asyncio.Event()
        with (
            grant.open_feed(self._max_token_watchers, address_of(scope)),
            grant.notifying(lambda _: token_ended.set()),
        ):
            if await self._is_unknown(run, grant, waits=waits):
                await PlainTextResponse(f"there is no run {run} [run_unknown]\n", 404)(scope, receive, send)
                return
            # The audit trail needs the run's start to recognise its sites. The gateway may not have read that of a
            # finished run yet, and the feed may begin after it.
            if started := await self._driver.documents.start_of(run):
                self._driver.runs.site_data.fold(started)
            await send({"type": "http.response.start", "status": 200, "headers": _HEADERS})
            if scope["method"] == "HEAD":
                await send({"type": "http.response.body", "body": b""})
                return
            try:
                await self._feed(run, since, scope, token_ended, receive, send)
            except TooManyWatchersError:
                await send({"type": "http.response.body", "body": _BROKER_FULL})

    async def _is_unknown(self, run: str, grant: Grant, *, waits: bool) -> bool:
        """Return whether this reader is told that the run does not exist."""
        is_party = bool(grant.helper or grant.researcher or grant.site)
        if waits and not is_party:
            return False
        run_scope = await self._driver.scope_of(run)
        return run_scope is None or not rights.knows(grant, run_scope)

    async def _feed(
        self, run: str, since: int, scope: Scope, token_ended: asyncio.Event, receive: Receive, send: Send
    ) -> None:
        """Stream the response's body until the reader disconnects, its token ends or the gateway stops."""
        queue: asyncio.Queue[str] = asyncio.Queue(CAPACITY)
        async with (
            background(self._queue_events(run, since, scope, queue)),
            background(self._queue_progress(run, scope[GRANT], queue)),
            background(_write(queue, send)),
        ):
            disconnected = asyncio.create_task(_disconnected(receive))
            ends = {disconnected, asyncio.create_task(self._stop.wait()), asyncio.create_task(token_ended.wait())}
            try:
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for end in ends:
                    end.cancel()
        # End the response properly if the reader is still connected.
        if not disconnected.done() or disconnected.cancelled():
            await send({"type": "http.response.body", "body": b"", "more_body": False})

    async def _queue_events(self, run: str, since: int, scope: Scope, queue: asyncio.Queue[str]) -> None:
        """Queue the events that the token may see, and record in the audit trail which data of sites they contain."""
        grant: Grant = scope[GRANT]
        site_data = self._driver.runs.site_data
        run_scope = await self._driver.scope_of(run)
        async with self._bus.follow(events_of(run), after=since) as items:
            async for item in items:
                if isinstance(item, CaughtUp):
                    await queue.put(f"event: caught-up\ndata: {since}\n\n")
                    continue
                # The run may have begun while the feed was waiting.
                run_scope = run_scope or await self._driver.scope_of(run)
                if (data := rights.shown(grant, item.event.data, run_scope)) is None:
                    continue
                # The reader may download the event's objects next. So wait until the gateway has read the event too,
                # and knows which of them it must not hand out.
                await self._driver.reached(item.sequence, within_s=LAG_S)
                disclosed = site_data.in_event(data)
                await self._driver.access_log.read(grant, disclosed)
                body = item.event.model_copy(update={"data": data}).to_json()
                await queue.put(f"id: {item.sequence}\ndata: {body.decode()}\n\n")

    async def _queue_progress(self, run: str, grant: Grant, queue: asyncio.Queue[str]) -> None:
        async with self._bus.subscribe_live(Progress, run=run) as items:
            async for progress in items:
                # Half of the queue is reserved for events.
                if queue.qsize() < CAPACITY // 2 and rights.shown(grant, progress, self._driver.runs.scope_of(run)):
                    queue.put_nowait(f"event: progress\ndata: {progress.model_dump_json()}\n\n")


async def _write(queue: asyncio.Queue[str], send: Send) -> None:
    """Send all queued messages in one piece, or a comment if the feed is quiet."""
    # After a lost connection the browser waits 2,000 ms before it reconnects.
    await send({"type": "http.response.body", "body": b"retry: 2000\n\n", "more_body": True})
    while True:
        try:
            async with asyncio.timeout(KEEP_ALIVE_S):
                text = await queue.get()
        except TimeoutError:
            text = ": keep-alive\n\n"
        parts = [text]
        while not queue.empty():
            parts.append(queue.get_nowait())
        await send({"type": "http.response.body", "body": "".join(parts).encode(), "more_body": True})


async def _disconnected(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
