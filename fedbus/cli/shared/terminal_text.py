"""Format figures as the compact texts of live displays: charts of one line, bars, aligned columns, times and rates.

Widths are in characters. ``plain`` means that the terminal has no block characters.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

LEVELS, PLAIN_LEVELS = "▁▂▃▄▅▆▇█", "_.-=*#"
"""Characters of a chart, and those for a terminal without block characters."""


def sparkline(values: Sequence[float], width: int, *, plain: bool, span: float = 0) -> str:
    """Draw values as a line of block characters, whose full height stands for at least ``span``.

    If there are more than ``width`` values, draw an evenly spaced sample.
    """
    if len(values) > width:
        values = [values[round(index * (len(values) - 1) / max(1, width - 1))] for index in range(width)]
    if not values:
        return ""
    levels = PLAIN_LEVELS if plain else LEVELS
    low = min(values)
    high = max(*values, low + span)
    levels_per_unit = (len(levels) - 1) / (high - low) if high > low else 0.0
    return "".join(levels[round((value - low) * levels_per_unit)] for value in values)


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
    # Rounding down leaves some characters over, which go to the longest bar.
    longest = max(present, key=lambda name: present[name])
    sizes[longest] += width - sum(sizes.values())
    return sizes


def packed[T](entries: Iterable[tuple[int, T]], width: int, gap: int) -> list[list[T]]:
    """Wrap pairs of length and entry into lines, in their order, with ``gap`` characters between two entries."""
    lines: list[list[T]] = []
    # Begin as if a line were full, so that the first entry opens one.
    used = width
    for length, entry in entries:
        if used + gap + length > width:
            lines.append([])
            # The first entry of a line has no gap before it. This cancels the one that is added below.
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
    if per_second >= 100:
        return f"{per_second:,.0f} {unit}/s"
    return f"{per_second:.3g} {unit}/s" if per_second >= 1 or not count else f"{60 * per_second:.3g} {unit}/min"
