"""Send a site's messages to the gateway. Each is written to the site's log before it leaves."""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
from collections.abc import Awaitable, Callable
from datetime import UTC, datetime
from http import HTTPStatus
from typing import IO, Any, TypeVar

import httpx
from pydantic import ValidationError
from websockets.asyncio.client import ClientConnection

from fedbus.agents.client.runner import Client, Work
from fedbus.agents.client.trainer import Trainer
from fedbus.agents.core.client_protocol.error_codes import REPLACED
from fedbus.agents.core.client_protocol.messages import parse_whole
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.schemas.real_users import SiteRuns
from fedbus.agents.helper.gateway import Gateway, HelperRefusedError
from fedbus.agents.helper.service import Retries
from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.interface import JSON_TYPE

T = TypeVar("T")
SENT_LOG = "sent.jsonl"


def _write(log: IO[str], path: str, message: object) -> None:
    entry = {"time": datetime.now(UTC).isoformat(timespec="seconds"), "to": path, "message": message}
    log.write(json.dumps(entry, ensure_ascii=False) + "\n")
    log.flush()


async def patiently(request: Callable[[], Awaitable[T]]) -> T:
    """Repeat a request for as long as the gateway is away or busy."""
    retries = Retries()
    while True:
        try:
            return await request()
        except (GatewayUnreachableError, HelperRefusedError) as error:
            if isinstance(error, HelperRefusedError) and error.status < HTTPStatus.TOO_MANY_REQUESTS:
                raise
            await retries.pause(f"cannot reach the coordinator: {error.message}")


class SiteGateway(Gateway):
    """The HTTP requests of a site. Those that only read are not logged."""

    def __init__(self, http: httpx.AsyncClient, log: IO[str]) -> None:
        super().__init__(http, "")
        self._path, self._log, self._posting = "/site", log, asyncio.Lock()

    async def site_runs(self, known: SiteRuns | None) -> SiteRuns:
        """Return the site's name and open runs. The gateway waits some seconds for a change from ``known``."""
        query = {"known": hashlib.sha256(known.model_dump_json().encode()).hexdigest()} if known else {}
        try:
            return SiteRuns.model_validate_json(await self._get("/site/runs", query))
        except ValidationError:
            raise GatewayUnreachableError("this address has no fedbus gateway") from None

    async def post(self, kind: str, body: bytes) -> None:
        """Send a JSON message until the gateway has it. Ignore a conflict with the gateway's own excuse."""
        async with self._posting:
            _write(self._log, f"/site/{kind}", json.loads(body))
            try:
                await patiently(lambda: self._post(kind, body, JSON_TYPE, {}))
            except HelperRefusedError as error:
                if error.status != HTTPStatus.CONFLICT:
                    raise


class SiteClient(Client):
    """The WebSocket of a site. The log has the size and digest of each update, and neither pings nor the token."""

    def __init__(self, gateway: Address, name: str, trainer: Trainer, log: IO[str]) -> None:
        super().__init__(gateway, name, trainer)
        self._log, self._reported, self._was_connected = log, "", False

    async def _use_connection(self, socket: ClientConnection) -> None:
        send = socket.send

        async def logged(frame: Any) -> None:
            if isinstance(frame, str):
                if (message := json.loads(frame))["type"] != "ping":
                    _write(self._log, "/ws", {key: value for key, value in message.items() if key != "token"})
            elif whole := parse_whole(frame):
                _write(self._log, "/ws", whole[0].model_dump(mode="json") | {"size": len(whole[1])})
            await send(frame)

        vars(socket)["send"] = logged
        if self._was_connected:
            logging.getLogger(__name__).info("the coordinator answers again")
        self._was_connected = True
        try:
            await super()._use_connection(socket)
        finally:
            # Two processes of one site would take each other's tasks away for ever.
            if socket.close_reason == REPLACED.reason:
                raise WrongUsageError(
                    f"another process has joined as {self._name}", hint="give each site its own token"
                )

    def _report(self, work: Work, now: TaskProgress) -> None:
        """Report only that a task has begun. No deadline depends on a site's progress."""
        if self._reported != work.assignment.lease:
            self._reported = work.assignment.lease
            super()._report(work, TaskProgress("train", 0))
