"""Reach a broker that fedbus can use, for the first connection and after a lost one.

After a lost connection, the broker may come back on another port, with other logins, or without the events that it had.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import ssl
import time
from collections.abc import Awaitable, Callable
from datetime import datetime
from typing import Any

import nats.errors
from nats.aio.client import Client
from nats.js.api import StreamInfo
from nats.js.errors import APIError

from fedbus.bus.broker.nats_client import NatsClient
from fedbus.bus.broker.nats_errors import TlsMissingError, error_text, refusal_hint
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.errors import BrokerUnavailableError, FedbusError, PermissionDeniedError
from fedbus.bus.process.throttled_log import REMIND_S, ThrottledLog

CANCEL_AGAIN_S = 0.1
"""Seconds between two cancellations of an attempt to connect, because nats-py 2.17 can swallow one."""
GRACE_S = 15.0
"""Seconds for which a broker may lack events after a reconnect. A member of a cluster that has just started copies them
from the others first."""
_PAUSE_S = 0.1
"""Seconds between checks of the event stream."""
_ATTEMPT_EVERY_S = 0.25
"""Seconds between attempts to connect, and so between checks of their result. A local broker restarts quickly."""
log = logging.getLogger(__name__)


class Connector:
    """Opens the first connection of a client. Pass the client's errors to ``record_error``."""

    def __init__(self, nc: NatsClient, settings: BusSettings) -> None:
        self._nc = nc
        self._settings = settings
        self._first_error: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._last_error: Exception | None = None

    def record_error(self, error: Exception) -> None:
        """Record why there is no connection yet."""
        self._last_error = error
        if not self._first_error.done():
            self._first_error.set_result(None)

    async def connect(
        self,
        *,
        name: str,
        wait_s: float | None,
        on_waiting: Callable[[str], object] | None,
        **callbacks: Callable[..., Awaitable[None]],
    ) -> None:
        """Connect, and wait for the broker without limit or for ``wait_s`` seconds.

        Args:
            on_waiting: called with the reason for waiting, at first and then every ten seconds.
            callbacks: callbacks of nats-py for errors and changes of the connection.

        Raises:
            BrokerUnavailableError: the broker did not answer in time, a file in the settings cannot be used, or the
                broker refuses the login or the TLS configuration.
        """
        address = self._settings.shown_address
        tls = self._load_login_files()
        connecting = asyncio.create_task(self._connect(name, tls, callbacks))
        try:
            async with asyncio.timeout(wait_s):
                # nats-py retries forever, and reports its failures only to `record_error`. So watch those meanwhile.
                await asyncio.wait([connecting, self._first_error], return_when=asyncio.FIRST_COMPLETED)
                while not connecting.done():
                    self._raise_if_refused()
                    if on_waiting is not None:
                        on_waiting(f"waiting for the broker at {address}: {self._waiting_reason()}")
                    await self._wait_for_next_report(connecting)
            await connecting
        except TimeoutError:
            if self._lacks_greeting():
                raise BrokerUnavailableError(
                    f"the server at {address} sent no greeting in {wait_s:g} s, so it may not be a NATS server",
                    hint="set NATS_URL to the port for clients, usually 4222; 8222 is usually nats-server's "
                    "monitoring. If the port is right, the broker hangs: restart `fedbus up` or `fedbus broker`",
                ) from None
            raise BrokerUnavailableError(
                f"no broker at {address} within {wait_s:g} s: {error_text(self._last_error)}",
                hint="start one with `fedbus up` or `fedbus broker`, or set NATS_URL to its address",
            ) from None
        except (nats.errors.Error, ValueError, OSError) as error:
            # The text of the error may contain an address with a login, or credentials.
            raise BrokerUnavailableError(
                f"cannot connect to {address}: {type(error).__name__}",
                hint=refusal_hint(error) or "check that NATS_URL is nats://HOST:PORT, and the file of NATS_CREDS",
            ) from None
        finally:
            if not self._nc.is_connected:
                await _cancel(connecting)
                # nats-py 2.17 fails an assertion if the client never began to connect.
                with contextlib.suppress(AssertionError):
                    await self._nc.close()

    def _load_login_files(self) -> ssl.SSLContext | None:
        """Check the files for TLS and credentials, and return the TLS context. Raise BrokerUnavailableError."""
        try:
            tls = self._settings.tls()
        except OSError as error:
            raise BrokerUnavailableError(
                f"cannot read the TLS files: {error}", hint="check NATS_CA, NATS_CERT and NATS_KEY"
            ) from None
        try:
            self._settings.check_credentials()
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else error
            raise BrokerUnavailableError(
                f"cannot log in with the file of NATS_CREDS, {self._settings.creds}: {why}",
                hint="set NATS_CREDS to the credentials file of a user, as `nsc generate creds` writes it",
            ) from None
        return tls

    async def _connect(self, name: str, tls: ssl.SSLContext | None, callbacks: dict[str, Any]) -> None:
        await self._nc.connect(
            self._settings.servers,
            name=name,
            max_reconnect_attempts=-1,
            reconnect_time_wait=_ATTEMPT_EVERY_S,  # type: ignore[arg-type]  # any number of seconds works
            connect_timeout=5,
            # The third ping reveals a half-open connection, after nine seconds. That lets the client reconnect before
            # downloads from the object store give up, which they do after ten.
            ping_interval=3,
            max_outstanding_pings=2,
            drain_timeout=5,
            **callbacks,
            **self._settings.options(tls),
        )

    async def _wait_for_next_report(self, connecting: asyncio.Task[None]) -> None:
        """Wait until it is time to report the reason again, or until the connection is refused or open."""
        for _ in range(int(REMIND_S / _ATTEMPT_EVERY_S)):
            if connecting.done() or refusal_hint(self._last_error):
                return
            await asyncio.wait({connecting}, timeout=_ATTEMPT_EVERY_S)

    def _waiting_reason(self) -> str:
        if self._lacks_greeting():
            return "it sends no greeting, so it may not be a NATS server"
        return error_text(self._last_error)

    def _lacks_greeting(self) -> bool:
        """Return whether a server accepts connections and sends no greeting."""
        # The client also lacks a greeting if the port is closed, but that raises an OSError other than a timeout.
        is_closed = isinstance(self._last_error, OSError) and not isinstance(self._last_error, TimeoutError)
        return self._nc.lacks_greeting and not is_closed

    def _raise_if_refused(self) -> None:
        """Raise BrokerUnavailableError if the last attempt has failed for a reason that waiting does not solve."""
        if isinstance(self._last_error, TlsMissingError):
            raise BrokerUnavailableError(
                f"cannot connect to {self._settings.shown_address}: {self._last_error}",
                hint=refusal_hint(self._last_error),
            )
        if hint := refusal_hint(self._last_error):
            raise BrokerUnavailableError(
                f"the broker at {self._settings.shown_address} refuses the connection: {error_text(self._last_error)}",
                hint=hint,
            )


async def _cancel(connecting: asyncio.Task[None]) -> None:
    """Cancel an attempt to connect until it has ended. It would otherwise continue without limit."""
    while not connecting.done():
        connecting.cancel()
        await asyncio.wait({connecting}, timeout=CANCEL_AGAIN_S)
    await asyncio.gather(connecting, return_exceptions=True)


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
                # nats-py 2.17 reads the options for each attempt.
                nc.options.update(latest.login)
                self.settings = latest
        except (ValueError, nats.errors.Error) as wrong:
            # The text of the error may contain a login.
            self._waiting_log.waits(f"cannot use the new settings of the broker: {type(wrong).__name__}")
        except FedbusError as refused_store:
            self._waiting_log.waits(refused_store.with_hint)
        hint = refusal_hint(error)
        refusing = "but" if isinstance(error, TlsMissingError) else "which refuses:"
        refused = f", {refusing} {error_text(error)}; {hint}" if hint else ""
        self._waiting_log.waits(f"lost the broker; reconnecting to {self.settings.shown_address}{refused}")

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
        except APIError, PermissionDeniedError:
            # The broker may still be starting, so ask again until the deadline.
            pass
        else:
            if info.created != created:
                return False
            if info.state.last_seq >= newest:
                return True
        if time.monotonic() > deadline:
            return False
        await asyncio.sleep(_PAUSE_S)
