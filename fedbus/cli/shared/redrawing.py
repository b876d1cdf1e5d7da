"""Redraw the live display of ``fedbus watch`` or ``fedbus top``, without flicker and with little CPU time."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable

from rich.console import RenderableType
from rich.live import Live

REFRESH_S = 0.25
"""Seconds between two frames."""
PAUSE_FACTOR = 10
"""Pause at least this many times as long as a frame took to draw, so that drawing takes at most a tenth of a CPU."""
HOLD, SHOW = "\x1b[?2026h", "\x1b[?2026l"
"""Begin and end of a synchronised update. Terminals that support it do not flicker, and others ignore it."""


async def keep_drawing(live: Live, picture: Callable[[int], RenderableType]) -> None:
    """Draw ``picture`` again and again until cancelled. It is called with the number of lines that fit."""
    console = live.console
    width = console.width
    while True:
        began = time.monotonic()
        if console.width < width:
            # A narrower terminal has wrapped the lines of the last frame, so rich cannot find where it began.
            console.clear()
        width = console.width
        console.file.write(HOLD)
        live.update(picture(console.height - 1), refresh=True)
        console.file.write(SHOW)
        console.file.flush()
        await asyncio.sleep(max(REFRESH_S, PAUSE_FACTOR * (time.monotonic() - began)))
