"""Adapt the client of the library nats-py to the bus, which needs safe connections and calls that can be cancelled."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Awaitable
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

import nats.errors
import nats.js.errors
from nats.aio.client import Client
from nats.aio.transport import TcpTransport

from fedbus.bus.broker.nats_errors import TlsMissingError

BEST_EFFORT_S = 0.4
"""Seconds for a call that should not delay the end of a program."""
_READ_BYTES = 1 << 20
"""Most received bytes that are parsed at a time. With nats-py's 32 KiB, the buffers for an object's chunk would be
resized and copied many times."""
_HEADER = re.compile(rb"(?m)^([!-9;-~]+)[ \t]*:[ \t]*([^\r\n]*)")
"""A line "name: value" of a message's headers. A name consists of printable ASCII characters except the colon."""


@dataclass(eq=False)
class Attempt:
    """One attempt of a request to the broker.

    The broker does not reply to a request that the login may not make. It sends a separate error that names only the
    subject. So the attempt's subjects are recorded, and ``BrokerConnection`` matches such errors against them.

    Attributes:
        subjects: subjects that the attempt published on.
        denied: the subject for which the login lacks the permission, if any. ``BrokerConnection`` sets it.
    """

    subjects: set[str] = field(default_factory=set)
    denied: str | None = None


current_attempt: ContextVar[Attempt | None] = ContextVar("attempt", default=None)
"""The attempt that the current asyncio task is making. ``BrokerConnection`` sets it around each request."""


class NatsClient(Client):
    """A nats-py client with safer connections, faster headers, and a record of each attempt's subjects.

    The private methods override those of nats-py, which calls them when it opens a socket, when it receives a server's
    greeting, and when it parses a message.
    """

    @property
    def greeting(self) -> dict[str, Any]:
        """The fields of the server's INFO line, of which nats-py 2.17 makes only a few public."""
        return self._server_info

    @property
    def lacks_greeting(self) -> bool:
        """Whether a server accepted the connection but has not sent a greeting. An HTTP server never sends one."""
        return self._current_server is not None and not self._server_info

    async def publish(self, subject: str, *args: Any, **options: Any) -> None:
        """Publish a message, and record its subject in the current attempt."""
        if (attempt := current_attempt.get()) is not None:
            attempt.subjects.add(subject)
        await super().publish(subject, *args, **options)

    async def close(self) -> None:
        """Close the connection. nats-py leaves the socket open if it was cancelled after a failed attempt."""
        try:
            await super().close()
        finally:
            transport: Any = self._transport
            if transport is not None:
                transport.close()

    async def _connect_to_server(self, s: Any) -> None:
        """Open the socket, and adapt its transport."""
        await super()._connect_to_server(s)
        if isinstance(self._transport, TcpTransport):
            _receive_in_large_parts(self._transport)
            _ignore_other_waiters(self._transport)

    async def _process_info(self, info: dict[str, Any], initial_connection: bool = False) -> None:
        """Send the login only over TLS if one of the addresses begins with ``tls://``, also when reconnecting.

        nats-py 2.17 lets the server decide whether to encrypt, and may send the password in plain text.
        """
        # One address with tls:// counts for all, because other addresses of the same cluster often have no scheme.
        if initial_connection and any(server.uri.scheme == "tls" for server in self._server_pool):
            if not (info.get("tls_required") or info.get("tls_available")):
                transport: Any = self._transport
                transport.close()
                raise TlsMissingError
            # If TLS is optional, the server only states that it is available, and nats-py would not use it.
            info["tls_required"] = True
        await super()._process_info(info, initial_connection)

    @staticmethod
    def _parse_header_lines(raw: bytes) -> dict[str, str]:
        # Every stored event has headers, and nats-py 2.17 checks each character of their names in Python.
        return {name.decode(): value.rstrip().decode("utf-8", "replace") for name, value in _HEADER.findall(raw)}


def _receive_in_large_parts(transport: Any) -> None:
    """Let a transport read up to ``_READ_BYTES`` at a time."""
    read = transport.read
    transport.read = lambda size: read(max(size, _READ_BYTES))
    # With nats-py's limit, asyncio would pause and resume the socket several times for each chunk.
    transport._io_reader._limit = _READ_BYTES


def _ignore_other_waiters(transport: Any) -> None:
    """Keep the cancellation of one task that waits for a socket's end from cancelling the others.

    They share one future. nats-py's ``close`` cancels the task that reconnects, and then waits for that future itself.
    """

    async def wait_closed() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await TcpTransport.wait_closed(transport)  # type: ignore[no-untyped-call]

    transport.wait_closed = lambda: cancellable(wait_closed())


async def cancellable[T](call: Awaitable[T]) -> T:
    """Return the result of a nats-py call, but raise CancelledError if the task was cancelled meanwhile.

    ``publish`` of nats-py ignores a cancellation while it waits for a full buffer.
    """
    task = asyncio.current_task()
    cancels = task.cancelling() if task else 0
    try:
        return await call
    finally:
        if task and task.cancelling() > cancels:
            raise asyncio.CancelledError


async def best_effort(call: Awaitable[object]) -> None:
    """Await a last call to the broker, such as a flush, for at most ``BEST_EFFORT_S``, and ignore its failure.

    The broker may be frozen, and nothing depends on the call.
    """
    with contextlib.suppress(TimeoutError, nats.errors.Error, OSError):
        async with asyncio.timeout(BEST_EFFORT_S):
            await cancellable(call)
