"""Explain why a run starts no more rounds. The dispatcher and the commands use the same words."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RunFinished


def finished_run_sentence(run: str, finished: RunFinished) -> str:
    """Return the sentence for a run that has ended, with the reason if one is known."""
    sentence = f"run {run} is {finished.status}"
    return f"{sentence}: {finished.reason}" if finished.reason else sentence


def unknown_run_sentence(run: str) -> str:
    """Return the sentence for a run that does not exist."""
    return f"there is no run {run!r} on this bus"
