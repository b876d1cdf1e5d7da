"""A live picture and what is said meanwhile do not disturb each other."""

from __future__ import annotations

import asyncio
import io
import logging

from rich.live import Live

from fedbus.bus.process.logs import configure
from fedbus.cli.shared.console import PlainConsole
from fedbus.cli.shared.terminal_layout import HOLD, SHOW, keep_drawing
from tests.conftest import wait_for


async def test_a_line_of_the_log_stands_above_the_picture() -> None:
    file = io.StringIO()
    console = PlainConsole(file=file, width=60, height=20, force_terminal=True, color_system=None)
    configure("demo")
    with Live(console=console, auto_refresh=False) as live:
        drawing = asyncio.create_task(keep_drawing(live, lambda height: f"a picture of {height} lines"))
        await wait_for(lambda: SHOW in file.getvalue())
        logging.getLogger("test").warning("the broker is started again")
        await wait_for(lambda: file.getvalue().count(HOLD) > 1)
        drawing.cancel()
    before, after = file.getvalue().split("WARNING: the broker is started again", 1)
    assert "a picture of 19 lines" in before
    assert "a picture of 19 lines" in after.splitlines()[1]
