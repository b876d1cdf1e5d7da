"""Fit the display of ``fedbus watch`` or ``fedbus top`` into the terminal, and redraw it without flicker.

A *frame* has a head of fixed lines. The tables below it share the lines that are left.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from rich.console import Console, ConsoleOptions, RenderableType
from rich.live import Live
from rich.segment import Segment

REFRESH_S = 0.25
"""Seconds between two frames."""
PAUSE_FACTOR = 10
"""Pause at least this many times as long as a frame took to draw, so that drawing takes at most a tenth of a CPU."""
HOLD, SHOW = "\x1b[?2026h", "\x1b[?2026l"
"""Begin and end of a synchronised update. Terminals that support it do not flicker, and others ignore it."""

Lines = list[list[Segment]]
_COLUMN_GAP = 2
"""Spaces between the left and the right column of a frame."""
SPACED_HEIGHT = 14
"""Height, in lines, from which empty lines separate the tables of a display."""


@dataclass(frozen=True)
class Listing:
    """A table that can be drawn with a variable number of lines.

    Attributes:
        wanted: number of lines that show the whole table. 0 omits it.
        draw: takes a number of lines, and returns the table with at most that many.
        least: number of lines without which the table is useless.
    """

    wanted: int
    draw: Callable[[int], RenderableType]
    least: int = 1


def is_plain(options: ConsoleOptions) -> bool:
    """Return whether the terminal lacks block characters."""
    return options.ascii_only or options.legacy_windows


def frame(
    console: Console,
    options: ConsoleOptions,
    height: int,
    head: Iterable[RenderableType],
    left: Sequence[Listing],
    right: Sequence[Listing] = (),
    left_width: int = 0,
) -> Iterable[Segment]:
    """Render a frame of at most ``height`` lines: the head, and listings in one or two columns below it."""
    lines = _lines_of(console, options, head)
    free = height - len(lines)
    if right:
        right_width = options.max_width - left_width - _COLUMN_GAP
        left_lines = _stacked(console, options.update(width=left_width), free, left)
        right_lines = _stacked(console, options.update(width=right_width), free, right)
        lines += _beside(left_lines, right_lines, left_width + _COLUMN_GAP)
    else:
        lines += _stacked(console, options, free, left)
    return _as_segments(lines[:height], options)


def _lines_of(console: Console, options: ConsoleOptions, parts: Iterable[RenderableType]) -> Lines:
    """Render the parts below each other, and return their lines."""
    return [line for part in parts for line in console.render_lines(part, options, pad=False)]


def _stacked(console: Console, options: ConsoleOptions, height: int, listings: Sequence[Listing]) -> Lines:
    """Render the listings below each other in ``height`` lines. The last ones are omitted if they do not fit."""
    shown = [listing for listing in listings if listing.wanted]
    gap = 1 if height >= SPACED_HEIGHT else 0
    while sum(listing.least + gap for listing in shown) > height:
        shown.pop()
    lines: Lines = []
    for listing, rows in zip(shown, divide_lines(height - gap * len(shown), shown), strict=True):
        lines += [[]] * gap + _lines_of(console, options, [listing.draw(rows)])
    return lines


def divide_lines(height: int, listings: Sequence[Listing]) -> list[int]:
    """Divide ``height`` lines. Each listing gets its ``least``, and further lines go to the smallest incomplete one."""
    heights = [listing.least for listing in listings]
    for _ in range(height - sum(heights)):
        incomplete = [index for index, listing in enumerate(listings) if heights[index] < listing.wanted]
        if not incomplete:
            break
        smallest = min(incomplete, key=heights.__getitem__)
        heights[smallest] += 1
    return heights


def _beside(left: Lines, right: Lines, width: int) -> Lines:
    """Join two blocks side by side. The left one gets ``width`` columns."""
    height = max(len(left), len(right))
    padded = [block + [[]] * (height - len(block)) for block in (left, right)]
    return [Segment.adjust_line_length(start, width) + end for start, end in zip(*padded, strict=True)]


def _as_segments(lines: Lines, options: ConsoleOptions) -> Iterable[Segment]:
    """Return the lines for a console. If it prints only ASCII, other characters are replaced."""
    for line in lines:
        for text, style, control in line:
            shown = text.replace("…", "~").encode("ascii", "replace").decode() if options.ascii_only else text
            yield Segment(shown, style, control)
        yield Segment.line()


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
