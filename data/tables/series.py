"""Find the series among a table's columns by their names."""

from __future__ import annotations

import re
from collections.abc import Iterable

MIN_SERIES = 32
"""Fewest columns of a series."""


def series_of(names: Iterable[str]) -> dict[str, list[str]]:
    """Return groups of at least `MIN_SERIES` columns whose names differ only in numbers, such as those of pixels."""
    groups: dict[str, list[str]] = {}
    for name in names:
        if (pattern := re.sub(r"\d+", "#", name)) != name:
            groups.setdefault(pattern, []).append(name)
    return {pattern: group for pattern, group in groups.items() if len(group) >= MIN_SERIES}
