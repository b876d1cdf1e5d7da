"""Draw live displays: divide a terminal's lines between tables, and format bars, charts and columns."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from rich.console import Console, ConsoleOptions, RenderableType
from rich.live import Live
from rich.segment import Segment

T = TypeVar("T")
Lines = list[list[Segment]]
SPACED_HEIGHT = 14
"""Height, in lines, from which empty lines separate the tables of a display."""
LEVELS, PLAIN_LEVELS = "▁▂▃▄▅▆▇█", "_.-=*#"
"""Characters of a chart, and those for a terminal without block characters."""
REFRESH_S = 0.25
"""Seconds between two frames."""
PAUSE_FACTOR = 10
"""Pause at least this many times as long as a frame took to draw, so that drawing takes at most a tenth of a CPU."""
HOLD, SHOW = "\x1b[?2026h", "\x1b[?2026l"
"""Begin and end of a synchronised update. Terminals that support it do not flicker, and others ignore it."""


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
        start = _stacked(console, options.update(width=left_width), free, left)
        end = _stacked(console, options.update(width=options.max_width - left_width - 2), free, right)
        lines += _beside(start, end, left_width + 2)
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
    free = height - sum(heights)
    while free > 0 and (growing := [at for at, listing in enumerate(listings) if heights[at] < listing.wanted]):
        smallest = min(growing, key=lambda at: heights[at])
        heights[smallest] += 1
        free -= 1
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


def sparkline(values: Sequence[float], width: int, *, plain: bool) -> str:
    """Draw values as a line of block characters. Of more than ``width`` values, evenly spaced ones are drawn."""
    if len(values) > width:
        values = [values[round(at * (len(values) - 1) / max(1, width - 1))] for at in range(width)]
    if not values:
        return ""
    levels, low, high = PLAIN_LEVELS if plain else LEVELS, min(values), max(values)
    step = (len(levels) - 1) / (high - low) if high > low else 0.0
    return "".join(levels[round((value - low) * step)] for value in values)


def cells(counts: Mapping[str, int], width: int) -> dict[str, int]:
    """Return the length of a bar for each non-zero count, so that all bars together have at most ``width`` characters.

    A bar has one character per item if they all fit. Otherwise, each bar has at least one character, and the rest is
    divided in proportion to the counts. If there are more bars than characters, the last ones are left out.
    """
    present = {name: count for name, count in counts.items() if count}
    total = sum(present.values())
    if total <= width:
        return present
    if width < len(present):
        return dict.fromkeys(list(present)[:width], 1)
    free = width - len(present)
    sizes = {name: 1 + free * count // total for name, count in present.items()}
    sizes[max(present, key=lambda name: present[name])] += width - sum(sizes.values())
    return sizes


def packed(entries: Iterable[tuple[int, T]], width: int, gap: int) -> list[list[T]]:
    """Arrange entries, given with their lengths, on as few lines as possible without breaking any."""
    lines: list[list[T]] = []
    used = width
    for length, entry in entries:
        if used + gap + length > width:
            lines.append([])
            used = -gap
        lines[-1].append(entry)
        used += gap + length
    return lines


def columns(rows: Sequence[Sequence[str]], sides: str) -> list[str]:
    """Format rows as aligned lines. ``sides`` has ``<`` for each left-aligned column and ``>`` for the others.

    ``rich.table`` would take 0.1 s, which is too long for a display that is drawn four times a second.
    """
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [
        " ".join(f"{cell:{side}{width}}" for cell, side, width in zip(row, sides, widths, strict=True)).rstrip()
        for row in rows
    ]


def bar(done: int, total: int, width: int, *, plain: bool) -> tuple[str, str]:
    """Return the filled and the empty part of a progress bar."""
    size = width * min(done, total) // max(1, total)
    full, empty = "#-" if plain else "━─"
    return full * size, empty * (width - size)


def clock(seconds: float) -> str:
    """Format a duration like 0:07, 4:32 or 1:02:03."""
    minutes, rest = divmod(max(0, int(seconds)), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours}:{minutes:02}:{rest:02}" if hours else f"{minutes}:{rest:02}"


def rate(count: int, seconds: float, unit: str) -> str:
    """Format a rate per second, or per minute if it is below one per second."""
    per_second = count / max(seconds, 1.0)
    return f"{per_second:.3g} {unit}/s" if per_second >= 1 or not count else f"{60 * per_second:.3g} {unit}/min"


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
