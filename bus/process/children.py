"""Tie the life of a child process to that of its parent."""

import asyncio
import ctypes
import signal
import sys

_PR_SET_PDEATHSIG = 1
_LIBC = ctypes.CDLL(None) if sys.platform == "linux" else None


def die_with_parent() -> None:
    """Make the kernel kill this process when its parent ends for any reason (Linux only). For ``preexec_fn``."""
    if _LIBC is not None:
        _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)


async def kill_and_close(process: asyncio.subprocess.Process) -> None:
    """Kill a process unless it has ended, and close the pipes to it.

    ``wait`` can return while they are open. Reading them to their end could hang, since a grandchild may hold them.
    """
    try:
        if process.returncode is None:
            process.kill()
        await process.wait()
    finally:
        process._transport.close()  # type: ignore[attr-defined]
    # The loop closes the pipes in its next step.
    await asyncio.sleep(0)
