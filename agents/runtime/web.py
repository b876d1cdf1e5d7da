"""Serve an ASGI application while an agent does its other work."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from typing import Any

import uvicorn

from fedbus.bus.errors import listen_error
from fedbus.bus.process.tasks import background

BACKLOG = 1024
"""Connections that may wait to be accepted, for the moment in which many clients reconnect to a gateway."""
GOODBYE_S = 2
"""Seconds that a shutdown waits for open connections to end. Clients that do not respond cannot delay it longer."""


@dataclass(frozen=True)
class Listener:
    """A listening socket, and its URL without a slash at the end."""

    socket: socket.socket
    url: str


@contextlib.contextmanager
def listening(host: str, port: int, *, hint: str, scheme: str = "http") -> Iterator[Listener]:
    """Listen on ``port`` until the block ends. Port 0 picks a free one.

    Raises:
        PortTakenError: another program listens there. ``hint`` tells the operator how to choose another port.
        HostUnusableError: ``host`` is not an address of this machine.
    """
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    # asyncio sets TCP_NODELAY only on sockets with an explicit protocol. Without it, each response waits about 40 ms
    # for the acknowledgement of the previous one.
    with socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            listener.bind((host, port))
            listener.listen(BACKLOG)
        except OSError as error:
            raise listen_error(host, port, error, hint=hint) from None
        # A wildcard address is not valid in a URL. The loopback address reaches the same socket.
        address = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host)
        address = f"[{address}]" if family == socket.AF_INET6 else address
        yield Listener(listener, f"{scheme}://{address}:{listener.getsockname()[1]}")


class _Server(uvicorn.Server):
    """uvicorn without its signal handlers, because each agent handles signals itself."""

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


@contextlib.asynccontextmanager
async def serving(app: Any, listener: Listener, *, stop: asyncio.Event, **options: Any) -> AsyncIterator[None]:
    """Serve ``app`` until the block ends. Then set ``stop``, and close the connections.

    Args:
        stop: event at which ``app`` must end its long responses, which would otherwise delay the shutdown.
        options: further options for ``uvicorn.Config``.
    """
    config = uvicorn.Config(
        app,
        log_config=None,
        access_log=False,
        server_header=False,
        lifespan="off",
        backlog=BACKLOG,
        timeout_graceful_shutdown=GOODBYE_S,
        **options,
    )
    server = _Server(config)
    async with background(server.serve([listener.socket])) as running:
        try:
            yield
        finally:
            stop.set()
            server.should_exit = True
            # The server normally ends after ``GOODBYE_S`` at the latest. If it hangs, ``background`` cancels it.
            await asyncio.wait({running}, timeout=2 * GOODBYE_S)
