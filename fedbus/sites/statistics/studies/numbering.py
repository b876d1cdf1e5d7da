"""Refer to a plan's analyses alike on the approval screen, in the log and in the audit."""

from __future__ import annotations

from collections.abc import Iterable


def numbered(indices: Iterable[int]) -> str:
    """Name analyses by their numbers on the screen, such as "analyses 1, 3-7"."""
    numbers = sorted({index + 1 for index in indices})
    firsts = [number for number in numbers if number - 1 not in numbers]
    lasts = [number for number in numbers if number + 1 not in numbers]
    spans = [str(first) if first == last else f"{first}-{last}" for first, last in zip(firsts, lasts, strict=True)]
    return f"{'analysis' if len(numbers) == 1 else 'analyses'} {', '.join(spans)}"
