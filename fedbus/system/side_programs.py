"""Run a module of fedbus in a process of low priority, with a request as JSON on its standard input.

The process is killed at the end of the block, unless it has ended.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import tempfile
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager, suppress

from fedbus.bus.process.children import die_with_parent, kill_and_close
from fedbus.system.launching import OWN

NICENESS = 10
"""How far the priority is below that of the caller. Gateway and clients have deadlines, and go first."""
MAX_LINE = 1 << 20
"""Maximum bytes in a line of the output, if it is read line by line."""


@asynccontextmanager
async def side_program(
    module: str, request: str, environment: Mapping[str, str] | None = None
) -> AsyncIterator[tuple[asyncio.subprocess.Process, asyncio.StreamReader]]:
    """Yield the process and its standard output."""
    pipe = subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *OWN, module, env=environment, stdin=pipe, stdout=pipe, limit=MAX_LINE
    )
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        _lower_priority(process.pid)
        process.stdin.write(request.encode())
        process.stdin.close()
        yield process, process.stdout
    finally:
        await kill_and_close(process)


@contextmanager
def unwatched_side_program(module: str, request: str) -> Iterator[subprocess.Popen[bytes]]:
    """Yield the process for a caller without an event loop. Its output and its errors are discarded."""
    quiet = subprocess.DEVNULL
    # With a pipe, a long request would block the caller until the process has done its imports.
    with tempfile.TemporaryFile() as file:
        file.write(request.encode())
        file.seek(0)
        process = subprocess.Popen([*OWN, module], stdin=file, stdout=quiet, stderr=quiet, preexec_fn=die_with_parent)
    with process:
        try:
            _lower_priority(process.pid)
            yield process
        finally:
            process.kill()


def _lower_priority(pid: int) -> None:
    with suppress(ProcessLookupError):
        os.setpriority(os.PRIO_PROCESS, pid, os.getpriority(os.PRIO_PROCESS, 0) + NICENESS)
