"""Find the series among a table's columns by their names.

A series is a large group of numbered columns that describe one thing together, such as pixel0 to pixel783.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

MIN_SERIES = 32
"""Minimum number of columns that are numbered alike, such as pixel0, pixel1 and so on, to be parts of one thing."""


def series_of(names: Iterable[str]) -> dict[str, list[str]]:
    """Return groups of at least `MIN_SERIES` columns whose names differ only in numbers, such as those of pixels."""
    groups: dict[str, list[str]] = {}
    for name in names:
        if (pattern := re.sub(r"\d+", "#", name)) != name:
            groups.setdefault(pattern, []).append(name)
    return {pattern: group for pattern, group in groups.items() if len(group) >= MIN_SERIES}
