"""Send a site's messages to the coordinator's gateway, and write each to the site's log before it leaves.

``SiteGateway`` does this for HTTP requests, and ``SiteSocket`` for the frames of the WebSocket. The site's operator can
withdraw the approval of a run at any time, so both call a ``Check`` right before they send.

A site is upgraded separately from the gateway. A gateway with revision 1 of the protocol refuses unknown fields. So
messages to it are reduced to its *vocabulary*, the messages and fields that this revision defines.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any

import httpx2
from pydantic import BaseModel

from fedbus.agents.client.handshake import Socket
from fedbus.agents.core.client_protocol.frames import encode_whole, parse_whole
from fedbus.agents.core.client_protocol.messages import WholeUpdate
from fedbus.agents.core.client_protocol.vocabulary import (
    FIRST_REVISION,
    REVISION,
    SECOND_REVISION,
    first_vocabulary,
    name_of,
    own_vocabulary,
)
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserJoined
from fedbus.agents.core.schemas.fits import NOISY_ANSWER
from fedbus.agents.core.schemas.real_users import WAITING, SiteRuns, SiteStatus
from fedbus.agents.runtime.gateway_connection import GatewayConnection, RequestRefusedError, patiently
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.disks import lacks_space
from fedbus.tools.sites.consent import PausedError
from fedbus.tools.sites.full_disk import DiskFullError

Check = Callable[[], None]
"""Raises PausedError if a message must not leave any more."""
_SECOND_ANSWER: dict[str, Any] = {
    **dict.fromkeys(("min_count", "analyses", "has_approved_small_cells", "guards_label"), True),
    "remarks": {"__all__": {"kind", "column", "rows", "analyses"}},
}
_SECOND_JOIN: dict[str, Any] = {
    **dict.fromkeys(("run", "user", "attempt", "examples", "held_out", "problem", "column", "doubts"), True),
    "fit": _SECOND_ANSWER,
}
"""The fields of a join that a gateway of the second revision knows."""


class SiteGateway(GatewayConnection):
    """The HTTP requests of a site. Those that only read are not logged.

    Args:
        write_entry: adds an entry to the log of the site's messages.
    """

    def __init__(self, http: httpx2.AsyncClient, write_entry: Callable[[Mapping[str, object]], None]) -> None:
        super().__init__(http)
        self._write_entry = write_entry
        self._posting = asyncio.Lock()
        self._revision = REVISION
        """The gateway's revision of the protocol. It counts as the site's own until ``site_runs`` has read it."""
        self._supports_waiting = True
        """Whether the gateway's version stores statuses, and accepts that a site waits for its operator."""

    async def site_runs(self, *, waits: bool = False) -> SiteRuns:
        """Return the site's name and open runs. With ``waits``, the gateway waits some seconds for a change."""
        listed = await self.list_runs("/site/runs", SiteRuns, waits=waits)
        self._revision = listed.revision
        self._supports_waiting = listed.status is not None
        return listed

    async def send_summary(self, summary: bytes, check: Check) -> None:
        """Send the summary of the site's data, and repeat that until the gateway has it."""
        await self._deliver("/site/summary", summary, check)

    async def send_status(self, status: SiteStatus) -> None:
        """Send why the site withholds its summary, and how much privacy budget it has left.

        Stop retrying if the gateway is replaced by an earlier version that stores no such status.
        """

        def check() -> None:
            if not self._supports_waiting:
                raise PausedError("the gateway keeps no status")

        with contextlib.suppress(PausedError):
            await self._deliver("/site/status", status.model_dump_json().encode(), check)

    async def send(self, message: UserJoined | SiteEvaluation, check: Check = lambda: None) -> None:
        """Send a message about a run, and repeat that until the gateway has it or does not need it any more."""
        reports_waiting = isinstance(message, UserJoined) and message.problem in WAITING
        if reports_waiting and not self._supports_waiting:
            # An older gateway would take a report of waiting for an error, and fail a run that no site has approved
            # yet.
            return
        path = "/site/joined" if isinstance(message, UserJoined) else "/site/evaluations"
        text = self.readable(message)
        try:
            await self._deliver(path, text.encode(), check)
        except RequestRefusedError as error:
            # The gateway has already recorded the site as absent, or the run is over.
            if error.status in (HTTPStatus.CONFLICT, HTTPStatus.GONE):
                return
            if error.status != HTTPStatus.BAD_REQUEST:
                raise
            # The coordinator may have gone back to an earlier version. Fetch its revision, and retry if that helps.
            await patiently(self.site_runs)
            if self.readable(message) == text:
                raise
            await self.send(message, check)

    def readable(self, message: BaseModel) -> str:
        """Return the JSON of a message, without the fields that the gateway would refuse."""
        if self._revision == SECOND_REVISION and isinstance(message, UserJoined):
            return message.model_dump_json(
                include=_SECOND_JOIN, exclude={"fit"} if message.fit == NOISY_ANSWER else None
            )
        if self._revision != FIRST_REVISION:
            return message.model_dump_json()
        if isinstance(message, SiteEvaluation):
            message = _without_training(message)
        text = message.model_dump_json()
        return first_vocabulary().reduce_json(name_of(type(message)), text) or text

    def readable_frame(self, frame: str) -> str | None:
        """Return a text frame as far as the gateway can read it, or None if it does not know the message."""
        return first_vocabulary().reduce_frame(frame) if self._revision == FIRST_REVISION else frame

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
            # Earlier gateways ignore the query of these paths.
            await self.post(path, body, JSON_TYPE, {"revision": str(REVISION)})

        async with self._posting:
            check()
            self.record(path, json.loads(body))
            await patiently(attempt)


def _without_training(message: SiteEvaluation) -> SiteEvaluation:
    """Remove the metrics that were measured during training from an evaluation's score.

    The gateway checks that the score follows from the sums in the message. Revision 1 has no field for the sums of the
    training, so the score may keep only the metrics of the held-out examples.
    """
    score = message.event.score
    if not (score and message.sums and message.sums.training):
        return message
    # Only the names of the held-out metrics are needed, so one part suffices.
    held_out_means = message.sums.parts[0].means
    metrics = {name: mean for name, mean in score.metrics.items() if name in held_out_means}
    score = score.model_copy(update={"metrics": metrics})
    event = message.event.model_copy(update={"score": score})
    return message.model_copy(update={"event": event})


class SiteSocket:
    """Wraps a WebSocket. It logs what the site sends, and passes on only what each side can read.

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
        frame = self._logged_text(message) if isinstance(message, str) else self._logged_binary(message)
        if frame is not None:
            await self._socket.send(frame)

    async def recv(self) -> str | bytes:
        """Return the next frame. Skip the fields and the messages of later versions."""
        while True:
            frame = await self._socket.recv()
            if isinstance(frame, bytes):
                return frame
            try:
                readable = own_vocabulary().reduce_frame(frame)
            except ValueError:
                # The client reports a frame that is not JSON.
                return frame
            if readable is not None:
                return readable

    def _logged_text(self, frame: str) -> str | None:
        """Log a text frame, and return it as it is to be sent. Return None if the gateway cannot read it at all."""
        text = self._gateway.readable_frame(frame)
        if text is None:
            return None
        fields = json.loads(text)
        fields.pop("token", None)
        if fields["type"] != "ping":
            self._gateway.record("/ws", fields, self._about)
        return text

    def _logged_binary(self, frame: bytes) -> bytes:
        """Return a binary frame as it is to be sent. Log it if it contains a whole update, and not only a chunk."""
        whole = parse_whole(frame)
        if whole is None:
            # This is a chunk. The log has the size and the digest of its update from `upload.begin`.
            return frame
        message, data = whole
        readable = WholeUpdate.model_validate_json(self._gateway.readable(message))
        self._gateway.record("/ws", readable.model_dump(mode="json") | {"size": len(data)}, self._about)
        return encode_whole(readable, data)
