"""Make the fork server of a running fedbus a fork itself, so that it need not import the agents again.

Such a server talks through a socket instead of two pipes, and ends when the socket is closed.
``python -m tests.commands.launcher PATH`` runs one that connects to this path.

This module imports nothing of the tests that changes environment variables. It also runs with released
versions of fedbus, so it imports modules by their old names.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import sys
import tempfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from fedbus.bus.process.tasks import background
from fedbus.system import fork_server, launching, local_system, processes
from tests import warm_python


@dataclass
class ConnectedServer:
    """The part of ``asyncio.subprocess.Process`` that fedbus's client of a fork server uses."""

    stdout: asyncio.StreamReader
    stdin: asyncio.StreamWriter

    @property
    def returncode(self) -> int | None:
        return 0 if self.stdout.at_eof() else None

    async def wait(self) -> None:
        """Return at once. The client only waits after the server has closed the socket."""


@contextlib.asynccontextmanager
async def launcher_on(connection: socket.socket) -> AsyncIterator[launching.Launcher]:
    """Yield a launcher that uses the fork server at the other end of the connection."""
    server = ConnectedServer(*await asyncio.open_unix_connection(sock=connection))
    client = launching._ForkServer(server)
    with contextlib.closing(server.stdin):
        async with background(client.listen()):
            yield launching.Launcher(client)


@contextlib.asynccontextmanager
async def warm_launcher() -> AsyncIterator[launching.Launcher]:
    """Yield a launcher for a fedbus that runs in the process of a test."""
    with tempfile.TemporaryDirectory(dir="/tmp") as folder, socket.socket(socket.AF_UNIX) as listener:
        path = f"{folder}/socket"
        listener.bind(path)
        listener.listen()
        listener.setblocking(False)
        await asyncio.to_thread(
            warm_python.of_checkout().start, Path.cwd(), (__name__, path), os.environ, Path(os.devnull)
        )
        connection, _ = await asyncio.get_running_loop().sock_accept(listener)
    async with launcher_on(connection) as launcher:
        yield launcher


def serve(connection: socket.socket) -> None:
    """Be the fork server for the other end of the connection, until that is closed."""
    os.dup2(connection.fileno(), sys.stdin.fileno())
    os.dup2(connection.fileno(), sys.stdout.fileno())
    connection.close()
    # The other end resets the connection if it closes with an answer unread.
    with contextlib.suppress(ConnectionError):
        fork_server.main()


def fork_the_next_server() -> None:
    """Fork the server for the children of this process's command. Call it before any thread or event loop starts."""
    ours, theirs = socket.socketpair()
    if os.fork() == 0:
        ours.close()
        os.setsid()
        launching.die_with_parent()
        serve(theirs)
        os._exit(0)
    theirs.close()
    local_system.launcher = lambda: launcher_on(ours)
    supervisor = processes.supervisor

    @contextlib.asynccontextmanager
    async def supervisor_of_clients() -> AsyncIterator[processes.Supervisor]:
        has_server = ours.fileno() != -1
        # `fedbus client` starts its clients again if the gateway moves. By then the server has ended.
        async with (
            launcher_on(ours) if has_server else contextlib.nullcontext() as launcher,
            supervisor(launcher) as running,
        ):
            yield running

    # `fedbus client` imports this name later. It would start each client as a new process.
    processes.supervisor = supervisor_of_clients


if __name__ == "__main__":
    to_test = socket.socket(socket.AF_UNIX)
    to_test.connect(sys.argv[1])
    serve(to_test)
