"""Find a broker again after a lost connection.

It may come back on another port, with other logins, or without the events that it had.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable
from datetime import datetime

import nats.errors
from nats.aio.client import Client
from nats.js.api import StreamInfo
from nats.js.errors import APIError

from fedbus.bus.broker.error_codes import reason, refusal
from fedbus.bus.broker.server_check import TlsMissingError
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.errors import PermissionDeniedError
from fedbus.bus.process.logs import ThrottledLog

GRACE_S = 15.0
"""Seconds for which a broker may lack events after a reconnect. A member of a cluster that has just started copies them
from the others first."""
_PAUSE_S = 0.1
"""Seconds between checks of the event stream."""
log = logging.getLogger(__name__)


class BrokerLocator:
    """Updates a client's address and login while it reconnects.

    Attributes:
        settings: the last known address and login of the broker.
    """

    def __init__(self, load_settings: Callable[[], BusSettings]) -> None:
        self._load_settings = load_settings
        self._waiting_log = ThrottledLog(log.warning)
        self.settings = load_settings()

    def update(self, nc: Client, error: Exception | None = None) -> None:
        """Point the client's next attempt at the broker's current address, and log why it is not connected.

        Args:
            nc: a client that is reconnecting.
            error: the error of its last attempt.
        """
        try:
            latest = self._load_settings()
            if latest.inbox_prefix != self.settings.inbox_prefix:
                # Replies would go to an inbox that this client has not subscribed to.
                self._waiting_log.waits(f"the login of this process has changed to {latest.user}: restart it")
            elif latest != self.settings:
                nc.set_server_pool(latest.servers)
                # nats-py 2.16 reads the options for each attempt.
                nc.options.update(latest.login)
                self.settings = latest
        except (ValueError, nats.errors.Error) as wrong:
            # The text of the error may contain a login.
            self._waiting_log.waits(f"cannot use the new settings of the broker: {type(wrong).__name__}")
        hint = refusal(error)
        refusing = "but" if isinstance(error, TlsMissingError) else "which refuses:"
        refused = f", {refusing} {reason(error)}; {hint}" if hint else ""
        self._waiting_log.waits(f"lost the broker; reconnecting to {self.settings.place}{refused}")

    def reconnected(self) -> None:
        """Reset the log, so that the next lost connection is reported immediately."""
        self._waiting_log.over()


async def is_same_stream(get_info: Callable[[], Awaitable[StreamInfo]], created: datetime | None, newest: int) -> bool:
    """Return whether the event stream was created at ``created``, and still has the event with sequence ``newest``.

    If it lacks events that this process has read, their sequences will be used again for other events, which the
    process would skip. The broker has ``GRACE_S`` seconds to get them from other members of its cluster.
    """
    deadline = time.monotonic() + GRACE_S
    while True:
        try:
            info = await get_info()
        except (APIError, PermissionDeniedError):
            pass
        else:
            if info.created != created:
                return False
            if info.state.last_seq >= newest:
                return True
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(_PAUSE_S)
