"""Send a site's messages to the gateway. Each is written to the site's log before it leaves.

A gateway of revision 1 gets only the parts of a message that it knows (``client_protocol.vocabulary``).
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from http import HTTPStatus
from typing import IO, Protocol

import httpx
from pydantic import BaseModel
from websockets.asyncio.client import ClientConnection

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
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import SiteEvaluation, TaskAssigned, UserJoined
from fedbus.agents.core.schemas.real_users import WAITING, SiteRuns, SiteStatus
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.gateway_connection import GatewayConnection, RequestRefusedError, patiently
from fedbus.agents.tools.sites.consent import DECISION_EVERY_S, PausedError
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.process.tasks import background

Check = Callable[[], None]
"""Raises PausedError if a message must not leave any more."""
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
        self._knows_waiting = True

    async def site_runs(self, *, waits: bool = False) -> SiteRuns:
        """Return the site's name and open runs. With ``waits``, the gateway waits some seconds for a change."""
        listed = await self.list_runs("/site/runs", SiteRuns, waits=waits)
        self._revision = listed.revision
        self._knows_waiting = listed.status is not None
        return listed

    async def send_summary(self, summary: bytes, check: Check) -> None:
        """Send the summary of the site's data, and repeat that until the gateway has it."""
        await self._deliver("/site/summary", summary, check)

    async def send_status(self, status: SiteStatus) -> None:
        """Send what the site says about itself. Give up if the operator goes back to a version without statuses."""

        def check() -> None:
            if not self._knows_waiting:
                raise PausedError("the gateway keeps no status")

        with contextlib.suppress(PausedError):
            await self._deliver("/site/status", status.model_dump_json().encode(), check)

    async def send(self, message: UserJoined | SiteEvaluation, check: Check = lambda: None) -> None:
        """Send a message about a run, and repeat that until the gateway has it or does not need it any more."""
        if isinstance(message, UserJoined) and message.problem in WAITING and not self._knows_waiting:
            # An earlier version would take this for an error, and fail a run on which no site has decided yet.
            return
        path = "/site/joined" if isinstance(message, UserJoined) else "/site/evaluations"
        text = self.readable(message)
        try:
            await self._deliver(path, text.encode(), check)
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
            await self.send(message, check)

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

    def record(self, path: str, message: object, about: Mapping[str, object] | None = None) -> None:
        """Write a message to the site's log. ``about`` has further fields for its entry."""
        entry = {"time": datetime.now(UTC).isoformat(timespec="seconds"), "to": path, "message": message}
        self._sent.write(json.dumps({**entry, **(about or {})}, ensure_ascii=False) + "\n")
        self._sent.flush()

    async def _deliver(self, path: str, body: bytes, check: Check) -> None:
        async def attempt() -> None:
            check()
            # Earlier gateways ignore the query of these paths.
            await self.post(path, body, JSON_TYPE, {"revision": str(REVISION)})

        async with self._posting:
            check()
            self.record(path, json.loads(body))
            await patiently(attempt)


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
        self._about: dict[str, object] = {}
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
            self._gateway.record("/ws", fields, self._about)
        return text

    def _logged_binary(self, frame: bytes) -> bytes:
        # The size and the digest of an update in chunks are in its ``upload.begin``.
        if (whole := parse_whole(frame)) is None:
            return frame
        message, data = whole
        readable = WholeUpdate.model_validate_json(self._gateway.readable(message))
        self._gateway.record("/ws", readable.model_dump(mode="json") | {"size": len(data)}, self._about)
        return encode_whole(readable, data)


@dataclass(frozen=True, kw_only=True)
class SiteUpload(TaskUpload):
    """An update with the consent under which it was trained. The operator can end that while the update is leaving."""

    check: Check


class SiteTrainer(Trainer, Protocol):
    """The runs of a site, as its WebSocket needs them."""

    def takes_part(self, run: str) -> bool:
        """Return whether the site would train a task of this run now."""


class SiteClient(Client):
    """The WebSocket of a site.

    Args:
        on_rejection: gets each update that the gateway rejects.
    """

    def __init__(
        self,
        address: Address,
        name: str,
        trainer: SiteTrainer,
        gateway: SiteGateway,
        on_rejection: Callable[[TaskAssigned, UploadRejected], None],
    ) -> None:
        super().__init__(address, name, trainer)
        self._site_gateway = gateway
        self._runs = trainer
        self._on_rejection = on_rejection
        self._reported_lease = ""
        self._is_resuming = False

    async def _connect(self) -> None:
        async with open_socket(f"{self._url}?revision={REVISION}", self._tls, follows_redirects=False) as socket:
            if self._has_joined and not self._is_resuming:
                log.info("the coordinator answers again")
            self._is_resuming = False
            try:
                async with background(self._close_to_resume(socket)):
                    await self._exchange(SiteSocket(socket, self._site_gateway))
            finally:
                # Two processes of one site would take each other's tasks away for ever.
                if socket.close_reason == REPLACED.reason:
                    raise WrongUsageError(
                        f"another process has joined as {self._name}", hint="give each site its own token"
                    )

    async def _close_to_resume(self, socket: ClientConnection) -> None:
        """Close the connection once the site takes part in a run that it has refused. Only a new one gets its tasks."""
        self._refused_runs.clear()
        while not any(map(self._runs.takes_part, self._refused_runs)):  # noqa: ASYNC110
            await asyncio.sleep(DECISION_EVERY_S)
        self._is_resuming = True
        await socket.close()

    async def _upload(self, socket: Socket, work: Work, finished: TaskUpload) -> None:
        assert isinstance(socket, SiteSocket)
        assert isinstance(finished, SiteUpload)
        try:
            await super()._upload(socket.for_update(work.assignment.task, finished.check), work, finished)
        except PausedError as pause:
            self._return_task(work.assignment, ProtectionRefusedError(pause.message))

    def _report(self, work: Work, now: TaskProgress) -> None:
        """Report only that a task has begun. No deadline depends on a site's progress."""
        if self._reported_lease != work.assignment.lease:
            self._reported_lease = work.assignment.lease
            super()._report(work, TaskProgress("train", 0))

    def _log_refusal(self, run: str, reason: str) -> None:
        """Log nothing. The reason is worded for the coordinator, and the site logs the problem itself."""

    def _log_rejection(self, task: TaskAssigned, rejection: UploadRejected) -> None:
        self._on_rejection(task, rejection)
