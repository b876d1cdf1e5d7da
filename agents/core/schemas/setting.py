"""Parse settings that are written as ``NAME=VALUE``, as in ``--devices phones,slow=0.2``."""

from __future__ import annotations


def parse_setting(text: str) -> tuple[str, float | str]:
    """Return the name and the value of a setting. Numbers and percentages are converted, other values stay text.

    Raises:
        ValueError: the text does not have the form ``NAME=VALUE``.
    """
    name, equals, value = (part.strip() for part in text.partition("="))
    if not (name and equals and value):
        raise ValueError(f"{text.strip()!r} is not a setting")
    try:
        return name, float(value[:-1]) / 100 if value.endswith("%") else float(value)
    except ValueError:
        return name, value
