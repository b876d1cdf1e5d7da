"""The first connection to a broker: wait until it can be reached, and explain why it refuses."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable
from typing import Any

import nats.errors

from fedbus.bus.broker.error_codes import reason, refusal
from fedbus.bus.broker.outdated_broker import may_be_unknown
from fedbus.bus.broker.server_check import TlsEnforcingClient, TlsMissingError
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.errors import BrokerUnavailableError
from fedbus.bus.process.logs import REMIND_S

CANCEL_AGAIN_S = 0.1
"""Seconds between two cancellations of an attempt to connect, because nats-py 2.16 can swallow one."""


class Connector:
    """Opens the first connection of a client. Pass the client's errors to ``record_error``."""

    def __init__(self, nc: TlsEnforcingClient, settings: BusSettings) -> None:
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
        address = self._settings.place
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
        connecting = asyncio.create_task(self._connect(name, tls, callbacks))
        try:
            async with asyncio.timeout(wait_s):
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
                    hint="set NATS_URL to the port for clients, usually 4222; 8222 is usually nats-server's monitoring",
                ) from None
            raise BrokerUnavailableError(
                f"no broker at {address} within {wait_s:g} s: {reason(self._last_error)}",
                hint="start one with `fedbus up`, or set NATS_URL to its address",
            ) from None
        except (nats.errors.Error, ValueError, OSError) as error:
            # The text of the error may contain an address with a login, or credentials.
            raise BrokerUnavailableError(
                f"cannot connect to {address}: {type(error).__name__}",
                hint=refusal(error) or "check that NATS_URL is nats://HOST:PORT, and the file of NATS_CREDS",
            ) from None
        finally:
            if not self._nc.is_connected:
                await _cancel(connecting)
                # nats-py 2.16 fails an assertion if the client never began to connect.
                with contextlib.suppress(AssertionError):
                    await self._nc.close()

    async def _connect(self, name: str, tls: ssl.SSLContext | None, callbacks: dict[str, Any]) -> None:
        await self._nc.connect(
            self._settings.servers,
            name=name,
            max_reconnect_attempts=-1,
            reconnect_time_wait=0.25,  # type: ignore[arg-type]  # any number of seconds works
            connect_timeout=5,
            # A half-open connection is noticed after nine seconds. Readers of objects give up after ten.
            ping_interval=3,
            max_outstanding_pings=2,
            drain_timeout=5,
            **callbacks,
            **self._settings.options(tls),
        )

    async def _wait_for_next_report(self, connecting: asyncio.Task[None]) -> None:
        """Wait until it is time to report the reason again, or until the connection is refused or open."""
        for _ in range(int(REMIND_S / 0.25)):
            if connecting.done() or refusal(self._last_error):
                return
            await asyncio.wait({connecting}, timeout=0.25)

    def _waiting_reason(self) -> str:
        if self._lacks_greeting():
            return "it sends no greeting, so it may not be a NATS server"
        return reason(self._last_error)

    def _lacks_greeting(self) -> bool:
        """Return whether a server accepts connections and sends no greeting."""
        is_closed = isinstance(self._last_error, OSError) and not isinstance(self._last_error, TimeoutError)
        return self._nc.lacks_greeting and not is_closed

    def _raise_if_refused(self) -> None:
        if isinstance(self._last_error, TlsMissingError):
            raise BrokerUnavailableError(
                f"cannot connect to {self._settings.place}: {self._last_error}", hint=refusal(self._last_error)
            )
        if hint := refusal(self._last_error):
            raise BrokerUnavailableError(
                f"the broker at {self._settings.place} refuses the connection: {reason(self._last_error)}",
                hint=may_be_unknown(self._settings) + hint,
            )


async def _cancel(connecting: asyncio.Task[None]) -> None:
    """Cancel an attempt to connect until it has ended. It would otherwise continue without limit."""
    while not connecting.done():
        connecting.cancel()
        await asyncio.wait({connecting}, timeout=CANCEL_AGAIN_S)
    await asyncio.gather(connecting, return_exceptions=True)
