"""Parse settings that are written as ``NAME=VALUE``, as in ``--param depth=3`` or ``--attack noise,users=30%``."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable
from typing import Any


def parse_setting(text: str, *, as_json: bool = False) -> tuple[str, Any]:
    """Return the name and the value of ``NAME=VALUE``.

    Numbers, percentages, ``true``, ``false`` and texts in double quotes are converted. Other values stay text.

    Args:
        as_json: convert all JSON values, also lists and ``null``, and nothing else. The value may then be empty.

    Raises:
        ValueError: the text does not have this form.
    """
    name, equals, value = (part.strip() for part in text.partition("="))
    has_value = bool(value) or as_json
    if not (name and equals and has_value):
        raise ValueError(f"{text.strip()!r} is not a setting")
    with contextlib.suppress(ValueError, RecursionError):
        parsed = json.loads(value)
        if as_json or isinstance(parsed, bool | int | float | str):
            return name, parsed
    if not as_json:
        with contextlib.suppress(ValueError):
            return name, _number(value)
    return name, value


def _number(text: str) -> float:
    """Read a percentage, or a number that JSON does not allow, such as ``.5``."""
    if text.endswith("%"):
        return float(text.removesuffix("%")) / 100
    return float(text)


def parse_settings(texts: Iterable[str], where: str, *, as_json: bool = False) -> dict[str, Any]:
    """Return the values of several texts by name, as ``parse_setting`` reads them.

    Args:
        where: the option or field that has the texts, for error messages.

    Raises:
        ValueError: a text is not ``NAME=VALUE``, or a name occurs twice.
    """
    settings: dict[str, Any] = {}
    for text in texts:
        try:
            name, value = parse_setting(text, as_json=as_json)
        except ValueError:
            raise ValueError(f"{where} takes NAME=VALUE, not {text!r}") from None
        if name in settings:
            raise ValueError(f"{where} has {name} more than once")
        settings[name] = value
    return settings
