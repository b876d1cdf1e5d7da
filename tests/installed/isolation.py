"""Run a site in a network namespace without a route, and record whom it tries to reach.

The namespace has only its own loopback. There, the coordinator's port is a socket that the test serves from outside.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.commands.conftest import Running, Shell

_INSIDE = """
import fcntl, os, socket, struct, sys
port, channel, *command = sys.argv[1:]
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
fcntl.ioctl(socket.socket(), SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
with socket.create_server(("127.0.0.1", int(port))) as listener, socket.socket(socket.AF_UNIX) as test:
    test.connect(channel)
    socket.send_fds(test, [b"."], [listener.fileno()])
os.execvp(command[0], command)
"""
"""Starts the loopback, hands the coordinator's port to the test, and becomes the command."""
_TRACING = ("strace", "-f", "--seccomp-bpf", "-qq", "-s0", "-e", "trace=connect,sendto,sendmsg,sendmmsg")
_ADDRESS = re.compile(r'sin6?_port=htons\((\d+)\).*?"([\da-f.:]+)"')


def can_isolate() -> bool:
    """Return whether this machine has strace, and allows it in a new network namespace."""
    if not (shutil.which("unshare") and shutil.which("strace")):
        return False
    return subprocess.run(["unshare", "-Urn", *_TRACING, "true"], capture_output=True).returncode == 0


@dataclass
class Isolated:
    """A program in its namespace. ``home`` was empty at its start, and is also its temporary folder."""

    running: Running
    home: Path
    trace: Path

    def addresses(self) -> set[str]:
        """Return where the program and its children have tried to connect or send, name servers included."""
        return {f"{host}:{port}" for port, host in _ADDRESS.findall(self.trace.read_text())}

    def files(self) -> set[str]:
        return {path.relative_to(self.home).as_posix() for path in self.home.rglob("*") if path.is_file()}


@contextlib.asynccontextmanager
async def isolated(shell: Shell, port: int, command: Sequence[str]) -> AsyncIterator[Isolated]:
    """Run a command that can reach only this port of the machine. It inherits no variable, and so no switch."""
    home, trace = shell.folder / "home", shell.folder / "trace.txt"
    home.mkdir()
    clean = ("env", "-i", f"HOME={home}", f"TMPDIR={home}", "LANG=C.UTF-8")
    with socket.socket(socket.AF_UNIX) as channel:
        channel.bind(str(shell.folder / "channel"))
        channel.listen()
        channel.settimeout(60)
        inside = (sys.executable, "-c", _INSIDE, str(port), "channel")
        running = await shell.start_program("unshare", "-Urn", *inside, *_TRACING, "-o", str(trace), *clean, *command)
        listener = await asyncio.to_thread(_received_socket, channel)
    copies: list[asyncio.Task[None]] = []

    async def relay(requests: asyncio.StreamReader, site: asyncio.StreamWriter) -> None:
        answers, gateway = await asyncio.open_connection("127.0.0.1", port)
        copies.extend(asyncio.create_task(_copy(*ends)) for ends in ((requests, gateway), (answers, site)))

    server = await asyncio.start_server(relay, sock=listener)
    try:
        yield Isolated(running, home, trace)
    finally:
        server.close()
        for copy in copies:
            copy.cancel()
        await asyncio.gather(*copies, return_exceptions=True)


def _received_socket(channel: socket.socket) -> socket.socket:
    with channel.accept()[0] as connection:
        _, descriptors, *_ = socket.recv_fds(connection, 1, 1)
    return socket.socket(fileno=descriptors[0])


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while block := await reader.read(1 << 16):
            writer.write(block)
