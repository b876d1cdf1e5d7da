"""Put a number before a noun."""

from __future__ import annotations


def number_of(count: int, things: str) -> str:
    """Return a text such as "3 rounds", "1 round" or "1 class". ``things`` has to be a plural that ends in s."""
    ending = "es" if things.endswith("sses") else "s"
    return f"{count} {things.removesuffix(ending) if count == 1 else things}"
