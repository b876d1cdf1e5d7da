"""Shared parts of commands that run until Ctrl-C."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Coroutine
from typing import Annotated, Any, TypeVar

import typer

Threads = Annotated[
    int | None,
    typer.Option(
        "--threads", min=1, max=64, show_default="the fastest for a single browser client, else 1",
        help="Number of threads of each client.",
    ),
]  # fmt: skip
INTERRUPTED = 130
"""Exit status of a command that the operator interrupted, as shells report SIGINT."""
T = TypeVar("T")


async def until_interrupted(work: Coroutine[Any, Any, T]) -> T | None:
    """Run ``work`` and return its result. On SIGINT or SIGTERM, cancel it and return ``None``."""
    loop, running = asyncio.get_running_loop(), asyncio.create_task(work)
    interrupted = False

    def interrupt() -> None:
        nonlocal interrupted
        interrupted = True
        running.cancel()

    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, interrupt)
    try:
        return await running
    except asyncio.CancelledError:
        if not interrupted:
            raise
        return None
