"""Reshape tables of settings.

The same settings can be written with dotted names: ``{"training": {"epochs": 2}}`` is ``{"training.epochs": 2}``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

Settings = Mapping[str, Any]
"""Settings as in a run file, with tables in tables."""


def nested(settings: Settings) -> dict[str, Any]:
    """Return settings in which dotted names, such as ``training.proximal``, are tables in tables."""
    result: dict[str, Any] = {}
    for name, value in settings.items():
        inner: Any = nested(value) if isinstance(value, Mapping) else value
        for table in reversed(name.split(".")):
            inner = {table: inner}
        result = tables_merged(result, inner)
    return result


def tables_merged(first: Settings, second: Settings) -> dict[str, Any]:
    """Return both tables as one. Of two values with the same name, the second one counts."""
    result = dict(first)
    for name, value in second.items():
        before = result.get(name)
        if isinstance(value, Mapping) and isinstance(before, Mapping):
            value = tables_merged(before, value)
        result[name] = value
    return result


def flat(settings: Settings, table: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the dotted name and the value of each setting, the inverse of ``nested``. ``table`` prefixes each name."""
    for name, value in settings.items():
        path = f"{table}{name}"
        if isinstance(value, Mapping):
            yield from flat(value, f"{path}.")
        else:
            yield path, value
