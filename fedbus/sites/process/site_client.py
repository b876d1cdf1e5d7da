"""Adapt the native WebSocket client, which receives tasks and uploads updates, to a site.

Unlike other clients, a site logs each frame (``SiteSocket``), reports no progress, stops an upload when its operator
withdraws the approval, and can come back to a run that it has refused.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from websockets.asyncio.client import ClientConnection

from fedbus.agents.client.handshake import Socket, open_socket
from fedbus.agents.client.runner import Client, Work
from fedbus.agents.client.trainer import TaskTrainer
from fedbus.agents.core.client_protocol.error_codes import REPLACED
from fedbus.agents.core.client_protocol.messages import UploadRejected
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.bus.process.tasks import background
from fedbus.sites.approvals.consent import DECISION_EVERY_S, PausedError
from fedbus.sites.connection import Check, SiteGateway, SiteSocket

log = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class SiteUpload(TaskUpload):
    """An update with the consent under which it was trained. The operator can end that while the update is leaving."""

    check: Check
    """Raises PausedError once the approval has ended."""


class SiteTrainer(TaskTrainer, Protocol):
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
        """The lease whose start was reported last."""
        self._is_resuming = False
        """Whether the site has closed the last connection on purpose, so that reconnecting is not worth a log line."""

    async def _connect(self) -> None:
        """Serve one connection until it ends. ``Client`` calls this again to reconnect."""
        async with open_socket(self._url, self._tls, follows_redirects=False) as socket:
            if self._has_joined and not self._is_resuming:
                log.info("the coordinator answers again")
            self._is_resuming = False
            try:
                async with background(self._close_to_resume(socket)):
                    await self._exchange(SiteSocket(socket, self._site_gateway))
            finally:
                # The gateway replaces a connection when another one joins under the same name. If this process
                # reconnected, the two would displace each other for ever.
                if socket.close_reason == REPLACED.reason:
                    raise WrongUsageError(
                        f"another process has joined as {self._name}", hint="give each site its own token"
                    )

    async def _close_to_resume(self, socket: ClientConnection) -> None:
        """Close the connection once the site takes part in a run whose task it has refused, as after an approval.

        The gateway sends further tasks of that run only through a new connection.
        """
        # ``Client`` adds a run to this set when it refuses one of its tasks. A refusal lasts for one connection.
        self._refused_runs.clear()
        while not any(map(self._runs.takes_part, self._refused_runs)):  # noqa: ASYNC110
            await asyncio.sleep(DECISION_EVERY_S)
        self._is_resuming = True
        await socket.close()

    async def _upload(self, socket: Socket, work: Work, finished: TaskUpload) -> None:
        """Upload an update, and return its task to the gateway if the approval ends on the way."""
        assert isinstance(socket, SiteSocket)
        assert isinstance(finished, SiteUpload)
        try:
            await super()._upload(socket.for_update(work.assignment.task, finished.check), work, finished)
        except PausedError as pause:
            self._return_task(work.assignment, ProtectionRefusedError(pause.message))

    def _report(self, work: Work, report: TaskProgress) -> None:
        """Reduce a task's progress reports to one at its start. No deadline depends on a site's progress."""
        if self._reported_lease != work.assignment.lease:
            self._reported_lease = work.assignment.lease
            super()._report(work, TaskProgress("train", 0))

    def _log_refusal(self, run: str, reason: str) -> None:
        """Log nothing when the site refuses a run. The reason is for the coordinator, and the site logs its own."""

    def _log_rejection(self, task: TaskAssigned, rejection: UploadRejected) -> None:
        """Pass an update that the gateway has rejected to ``on_rejection``, instead of logging it."""
        self._on_rejection(task, rejection)
