"""Explain why a run starts no more rounds.

These functions are not in ``plan``, so that commands can use them without importing numpy.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RunFinished


def over(run: str, finished: RunFinished) -> str:
    """Return the sentence for a run that has ended, with the reason if one is known."""
    return f"run {run} is {finished.status}" + (f": {finished.reason}" if finished.reason else "")


def unknown(run: str) -> str:
    """Return the sentence for a run that does not exist."""
    return f"there is no run {run!r} on this bus"
