"""``fedbus watch`` and ``fedbus top`` in a terminal of 60 columns and 15 lines, and without one."""

from __future__ import annotations

import asyncio
import fcntl
import json
import os
import pty
import re
import struct
import sys
import termios
import tty

import pytest

from fedbus.cli.shared.terminal_layout import HOLD, SHOW
from tests.commands.conftest import Shell

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")
WIDTH, HEIGHT = 60, 15
ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
RUN = ("run", "start", "--users", "4", "--examples", "4", "--rounds", "2", "--name", "shop", "--start-round")


async def in_a_terminal(
    shell: Shell, *words: str, until: str = "", has_drawn: asyncio.Event | None = None, **environment: str
) -> tuple[str, int]:
    """All that a command writes into a terminal until it ends, or has said ``until`` and got Ctrl-C; its exit code."""
    ours, theirs = pty.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", HEIGHT, WIDTH, 0, 0))
    # Without NOFLSH, Ctrl-C discards output that is not read yet, such as the end of a picture.
    modes = termios.tcgetattr(theirs)
    modes[tty.LFLAG] |= termios.NOFLSH
    termios.tcsetattr(theirs, termios.TCSANOW, modes)
    kept = {name: value for name, value in shell.environment.items() if name != "COLUMNS"}
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "fedbus", *words),
        cwd=shell.folder,
        env={**kept, "TERM": "xterm", **environment},
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        preexec_fn=lambda: (os.setsid(), fcntl.ioctl(0, termios.TIOCSCTTY, 0)),
    )
    os.close(theirs)
    said = b""
    try:
        async with asyncio.timeout(90):
            while True:
                try:
                    said += await asyncio.to_thread(os.read, ours, 65_536)
                except OSError:
                    # Nobody has the terminal any more.
                    break
                if has_drawn is not None and SHOW.encode() in said:
                    has_drawn.set()
                if until and until in said.decode(errors="ignore"):
                    os.write(ours, b"\x03")
                    until = ""
            return said.decode(), await process.wait()
    finally:
        if process.returncode is None:
            process.kill()
        os.close(ours)


def pictures(said: str) -> list[list[str]]:
    """The lines of each picture that was drawn."""
    drawn = [part.split(SHOW)[0] for part in said.split(HOLD)[1:]]
    return [ESCAPES.sub("", one).replace("\r", "").split("\n") for one in drawn]


@pytest.mark.large
@pytest.mark.timeout(240)
async def test_a_run_and_its_bus_are_seen_in_a_small_terminal_and_without_one(shell: Shell) -> None:
    await (await shell.start("up", "--port", "0", "--nats-port", "0")).says("Stop with Ctrl-C")
    await shell.run(*RUN)
    has_drawn = asyncio.Event()
    watching = asyncio.create_task(in_a_terminal(shell, "watch", "shop", has_drawn=has_drawn))
    # A client could finish the run before the command has started.
    await asyncio.wait_for(has_drawn.wait(), 90)
    await (await shell.start("client", "--native", "1")).says("connected to")
    said, code = await watching
    assert code == 0
    assert len(drawn := pictures(said)) > 3
    assert max(map(len, drawn)) < HEIGHT
    assert max(len(line) for picture in drawn for line in picture) <= WIDTH
    assert "shop: completed, 2 of 2 rounds" in ESCAPES.sub("", said)

    said, code = await in_a_terminal(shell, "watch", "shop", TERM="dumb")
    assert (code, ESCAPES.search(said)) == (0, None)
    lines = said.splitlines()
    assert len(set(lines)) == len(lines), "a terminal that cannot redraw gets each line once"
    assert re.findall(r"round (\d): accuracy \S+ on test", said) == ["1", "2"]
    assert "run completed; result: round" in lines[-1]

    said, code = await in_a_terminal(shell, "top", until="gateway")
    assert code == 0
    assert max(map(len, pictures(said))) < HEIGHT

    plain, found = await shell.run("top"), json.loads(await shell.run("top", "--json"))
    assert "5 agents" in plain
    assert "no open run" in plain
    assert (found["missing"], found["runs"], found["dead_letters"], len(found["clients"])) == ([], [], 0, 1)


async def test_top_names_the_agents_that_are_missing(shell: Shell) -> None:
    await (await shell.start("broker", "--nats-port", "0")).says("NATS on")
    await (await shell.start("agent", "labeller")).says("connected; ready")
    said = await shell.run("top")
    assert "labeller is not running" not in said
    assert "gateway is not running; start it with: fedbus agent gateway" in said
    assert "clients unknown: the gateway does not answer" in said
