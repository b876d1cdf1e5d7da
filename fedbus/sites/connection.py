"""Send a site's messages to the coordinator's gateway, and write each to the site's log before it leaves.

``SiteGateway`` does this for HTTP requests, and ``SiteSocket`` for the frames of the WebSocket. The site's operator can
withdraw the approval of a run at any time, so both call a ``Check`` right before they send.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Mapping
from http import HTTPStatus

import httpx2

from fedbus.agents.client.handshake import Socket
from fedbus.agents.core.client_protocol.frames import parse_whole
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserJoined
from fedbus.agents.core.schemas.real_users import RoundWish, SiteRuns, SiteStatus
from fedbus.agents.runtime.gateway_connection import GatewayConnection, RequestRefusedError, patiently
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.disks import lacks_space
from fedbus.sites.records.full_disk import DiskFullError

Check = Callable[[], None]
"""Raises PausedError if a message must not leave any more."""


class SiteGateway(GatewayConnection):
    """The HTTP requests of a site. Those that only read are not logged.

    Args:
        write_entry: adds an entry to the log of the site's messages.
    """

    def __init__(self, http: httpx2.AsyncClient, write_entry: Callable[[Mapping[str, object]], None]) -> None:
        super().__init__(http)
        self._write_entry = write_entry
        self._posting = asyncio.Lock()

    async def site_runs(self, *, waits: bool = False) -> SiteRuns:
        """Return the site's name and open runs. With ``waits``, the gateway waits some seconds for a change."""
        return await self.list_runs("/site/runs", SiteRuns, waits=waits)

    async def send_summary(self, summary: bytes, check: Check) -> None:
        """Send the summary of the site's data, and repeat that until the gateway has it."""
        await self._deliver("/site/summary", summary, check)

    async def send_status(self, status: SiteStatus) -> None:
        """Send why the site withholds its summary, and how much privacy budget it has left."""
        await self._deliver("/site/status", status.model_dump_json().encode(), lambda: None)

    async def send(self, message: UserJoined | SiteEvaluation, check: Check = lambda: None) -> None:
        """Send a message about a run, and repeat that until the gateway has it or does not need it any more."""
        path = "/site/joined" if isinstance(message, UserJoined) else "/site/evaluations"
        try:
            await self._deliver(path, message.model_dump_json().encode(), check)
        except RequestRefusedError as error:
            # The gateway has already recorded the site as absent, or the run is over.
            if error.status not in (HTTPStatus.CONFLICT, HTTPStatus.GONE):
                raise

    async def request_round(self, run: str, check: Check) -> None:
        """Request the next round of a run. Raise RequestRefusedError with the status 409 while a round is open."""
        await self._deliver("/site/rounds", RoundWish(run=run).model_dump_json().encode(), check)

    def record(self, path: str, message: object, about: Mapping[str, object] | None = None) -> None:
        """Write a message to the site's log, or raise so that it does not leave. ``about`` has further fields."""
        try:
            self._write_entry({"to": path, "message": message, **(about or {})})
        except OSError as error:
            if lacks_space(error):
                raise DiskFullError from error
            raise

    async def _deliver(self, path: str, body: bytes, check: Check) -> None:
        """Log a message once, and post it until the gateway answers. Messages leave in the order of the log."""

        async def attempt() -> None:
            check()
            await self.post(path, body, JSON_TYPE, {})

        async with self._posting:
            check()
            self.record(path, json.loads(body))
            await patiently(attempt)


class SiteSocket:
    """Wraps a WebSocket. It logs what the site sends.

    The log has the size and digest of each update, and neither pings nor the token.
    """

    def __init__(self, socket: Socket, gateway: SiteGateway) -> None:
        self._socket = socket
        self._gateway = gateway
        self._about: dict[str, object] = {}
        """Further fields for each entry of the log: the run and the round, if the frames belong to an update."""
        self._check: Check = lambda: None

    def for_update(self, task: TaskAssigned, check: Check) -> SiteSocket:
        """Return the same connection for the frames of one update. It calls ``check`` before each of them."""
        socket = SiteSocket(self._socket, self._gateway)
        socket._about = {"run": task.run, "round": task.round}
        socket._check = check
        return socket

    async def send(self, message: str | bytes, /) -> None:
        """Log and send a frame."""
        self._check()
        if isinstance(message, str):
            self._log_text(message)
        else:
            self._log_binary(message)
        await self._socket.send(message)

    async def recv(self) -> str | bytes:
        """Return the next frame."""
        return await self._socket.recv()

    def _log_text(self, frame: str) -> None:
        fields = json.loads(frame)
        fields.pop("token", None)
        if fields["type"] != "ping":
            self._gateway.record("/ws", fields, self._about)

    def _log_binary(self, frame: bytes) -> None:
        """Log a whole update. The log has the size and digest of a chunk's update from ``upload.begin``."""
        if (whole := parse_whole(frame)) is not None:
            message, data = whole
            self._gateway.record("/ws", message.model_dump(mode="json") | {"size": len(data)}, self._about)
