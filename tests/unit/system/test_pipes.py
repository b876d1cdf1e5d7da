"""No pipe to a child stays open after its block, even if another process still holds the child's end.

A fork holds these ends for a moment, and a worker of the child may hold them for good.
"""

import asyncio
import os
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from fedbus.system.launching import launcher
from fedbus.system.side_programs import side_program

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")


def hold_output(pid: int, stack: ExitStack) -> str:
    """Keep the output of a process open until the stack ends, and return the name of the pipe."""
    output = Path(f"/proc/{pid}/fd/1")
    stack.enter_context(output.open("wb"))
    return os.readlink(output)


def own_ends(pipe: str) -> int:
    count = 0
    for descriptor in Path("/proc/self/fd").iterdir():
        with suppress(FileNotFoundError):
            count += os.readlink(descriptor) == pipe
    return count


async def test_the_launcher_closes_its_pipes():
    with ExitStack() as stack:
        async with launcher() as children:
            pipe = hold_output(children._fork_server._process.pid, stack)
            assert own_ends(pipe) == 2
        assert own_ends(pipe) == 1


@pytest.mark.parametrize("has_ended", [False, True])
async def test_a_side_program_closes_its_pipes(has_ended, tmp_path):
    (tmp_path / "waiting.py").write_text("import signal; signal.pause()")
    with ExitStack() as stack:
        async with side_program("waiting", "", {"PYTHONPATH": str(tmp_path)}) as (process, _):
            pipe = hold_output(process.pid, stack)
            assert own_ends(pipe) == 2
            if has_ended:
                process.kill()
                await asyncio.wait_for(process.wait(), 30)
        assert own_ends(pipe) == 1
