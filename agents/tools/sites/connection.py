"""Send a site's messages to the gateway. Each is written to the site's log before it leaves.

A gateway of revision 1 gets only the parts of a message that it knows (``client_protocol.vocabulary``).
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus
from typing import IO

import httpx
from pydantic import BaseModel

from fedbus.agents.client.handshake import Socket, open_socket
from fedbus.agents.client.runner import Client, Work
from fedbus.agents.client.trainer import Trainer
from fedbus.agents.core.client_protocol.error_codes import REPLACED
from fedbus.agents.core.client_protocol.messages import UploadRejected, WholeUpdate, encode_whole, parse_whole
from fedbus.agents.core.client_protocol.vocabulary import (
    FIRST_REVISION,
    REVISION,
    first_vocabulary,
    name_of,
    own_vocabulary,
)
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserJoined
from fedbus.agents.core.schemas.real_users import SiteRuns
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.gateway_connection import GatewayConnection, RequestRefusedError, patiently
from fedbus.bus.interface import JSON_TYPE

SENT_LOG = "sent.jsonl"
log = logging.getLogger(__name__)


class SiteGateway(GatewayConnection):
    """The HTTP requests of a site. Those that only read are not logged.

    Args:
        sent: the open log of the site's messages.
    """

    def __init__(self, http: httpx.AsyncClient, sent: IO[str]) -> None:
        super().__init__(http)
        self._sent = sent
        self._posting = asyncio.Lock()
        self._revision = REVISION

    async def site_runs(self, *, waits: bool = False) -> SiteRuns:
        """Return the site's name and open runs. With ``waits``, the gateway waits some seconds for a change."""
        listed = await self.list_runs("/site/runs", SiteRuns, waits=waits)
        self._revision = listed.revision
        return listed

    async def send_summary(self, summary: bytes) -> None:
        """Send the summary of the site's data, and repeat that until the gateway has it."""
        await self._deliver("/site/summary", summary)

    async def send(self, message: UserJoined | SiteEvaluation) -> None:
        """Send a message about a run, and repeat that until the gateway has it or does not need it any more."""
        path = "/site/joined" if isinstance(message, UserJoined) else "/site/evaluations"
        text = self.readable(message)
        try:
            await self._deliver(path, text.encode())
        except RequestRefusedError as error:
            # After a conflict, the gateway's own excuse of the site counts.
            if error.status in (HTTPStatus.CONFLICT, HTTPStatus.GONE):
                return
            if error.status != HTTPStatus.BAD_REQUEST:
                raise
            # The operator may have gone back to an earlier version.
            await patiently(self.site_runs)
            if self.readable(message) == text:
                raise
            await self.send(message)

    def readable(self, message: BaseModel) -> str:
        """Return the JSON of a message, as far as the gateway can read it."""
        if self._revision != FIRST_REVISION:
            return message.model_dump_json()
        if isinstance(message, SiteEvaluation):
            message = _without_training(message)
        text = message.model_dump_json()
        return first_vocabulary().reduce_json(name_of(type(message)), text) or text

    def readable_frame(self, frame: str) -> str | None:
        """Return a text frame as far as the gateway can read it, or None if it does not know the message."""
        return first_vocabulary().reduce_frame(frame) if self._revision == FIRST_REVISION else frame

    def record(self, path: str, message: object) -> None:
        """Write a message to the site's log."""
        entry = {"time": datetime.now(UTC).isoformat(timespec="seconds"), "to": path, "message": message}
        self._sent.write(json.dumps(entry, ensure_ascii=False) + "\n")
        self._sent.flush()

    async def _deliver(self, path: str, body: bytes) -> None:
        async with self._posting:
            self.record(path, json.loads(body))
            await patiently(partial(self.post, path, body, JSON_TYPE, {}))


def _without_training(message: SiteEvaluation) -> SiteEvaluation:
    """Remove the metrics of the training from a score, which has to follow from the sums that the gateway keeps."""
    score = message.event.score
    if not (score and message.sums and message.sums.training):
        return message
    metrics = {name: mean for name, mean in score.metrics.items() if name in message.sums.parts[0].means}
    event = message.event.model_copy(update={"score": score.model_copy(update={"metrics": metrics})})
    return message.model_copy(update={"event": event})


class SiteSocket:
    """Wraps a WebSocket. It logs what the site sends, and passes on only what each side can read.

    The log has the size and digest of each update, and neither pings nor the token.
    """

    def __init__(self, socket: Socket, gateway: SiteGateway) -> None:
        self._socket = socket
        self._gateway = gateway

    async def send(self, message: str | bytes, /) -> None:
        """Log and send a frame."""
        frame = self._logged_text(message) if isinstance(message, str) else self._logged_binary(message)
        if frame is not None:
            await self._socket.send(frame)

    async def recv(self) -> str | bytes:
        """Return the next frame with anything that this version knows."""
        while True:
            frame = await self._socket.recv()
            if isinstance(frame, bytes):
                return frame
            try:
                known = own_vocabulary().reduce_frame(frame)
            except ValueError:
                # The client reports a frame that is not JSON.
                return frame
            if known is not None:
                return known

    def _logged_text(self, frame: str) -> str | None:
        if (text := self._gateway.readable_frame(frame)) is None:
            return None
        fields = json.loads(text)
        fields.pop("token", None)
        if fields["type"] != "ping":
            self._gateway.record("/ws", fields)
        return text

    def _logged_binary(self, frame: bytes) -> bytes:
        # The size and the digest of an update in chunks are in its ``upload.begin``.
        if (whole := parse_whole(frame)) is None:
            return frame
        message, data = whole
        readable = WholeUpdate.model_validate_json(self._gateway.readable(message))
        self._gateway.record("/ws", readable.model_dump(mode="json") | {"size": len(data)})
        return encode_whole(readable, data)


class SiteClient(Client):
    """The WebSocket of a site.

    Args:
        on_rejection: gets each update that the gateway rejects.
    """

    def __init__(
        self,
        address: Address,
        name: str,
        trainer: Trainer,
        gateway: SiteGateway,
        on_rejection: Callable[[TaskAssigned, UploadRejected], None],
    ) -> None:
        super().__init__(address, name, trainer)
        self._site_gateway = gateway
        self._on_rejection = on_rejection
        self._reported_lease = ""

    async def _connect(self) -> None:
        async with open_socket(f"{self._url}?revision={REVISION}", self._tls, follows_redirects=False) as socket:
            if self._has_joined:
                log.info("the coordinator answers again")
            try:
                await self._exchange(SiteSocket(socket, self._site_gateway))
            finally:
                # Two processes of one site would take each other's tasks away for ever.
                if socket.close_reason == REPLACED.reason:
                    raise WrongUsageError(
                        f"another process has joined as {self._name}", hint="give each site its own token"
                    )

    def _report(self, work: Work, now: TaskProgress) -> None:
        """Report only that a task has begun. No deadline depends on a site's progress."""
        if self._reported_lease != work.assignment.lease:
            self._reported_lease = work.assignment.lease
            super()._report(work, TaskProgress("train", 0))

    def _log_refusal(self, run: str, reason: str) -> None:
        """Log nothing. The reason is worded for the coordinator, and the site logs the problem itself."""

    def _log_rejection(self, task: TaskAssigned, rejection: UploadRejected) -> None:
        self._on_rejection(task, rejection)
