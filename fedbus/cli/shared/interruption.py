"""End long commands on Ctrl-C: cancel a coroutine, or set a flag that a synchronous loop polls."""

from __future__ import annotations

import asyncio
import signal
import threading
from collections.abc import Coroutine
from types import FrameType, TracebackType
from typing import Any

INTERRUPTED = 130
"""Exit status of a command that the operator interrupted, as shells report SIGINT."""


async def until_interrupted[T](work: Coroutine[Any, Any, T]) -> T | None:
    """Run ``work`` and return its result. On SIGINT or SIGTERM, cancel it and return ``None``."""
    loop = asyncio.get_running_loop()
    running = asyncio.create_task(work)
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


class Interruption:
    """Turns the first Ctrl-C within its block into the flag ``is_noted``. The second raises ``KeyboardInterrupt``.

    A loop that starts processes needs this flag, because Python ignores a ``KeyboardInterrupt`` that is raised within
    some callbacks, such as those of ``os.fork``.

    The block changes nothing if the program has its own handler for the signal, or outside the main thread, where
    ``signal.signal`` does not work.
    """

    def __init__(self) -> None:
        self._is_noted = self._is_handled = False

    def __enter__(self) -> Interruption:
        if (
            threading.current_thread() is threading.main_thread()
            and signal.getsignal(signal.SIGINT) is signal.default_int_handler
        ):
            signal.signal(signal.SIGINT, self._note)
            self._is_handled = True
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if self._is_handled:
            signal.signal(signal.SIGINT, signal.default_int_handler)
            self._is_handled = False

    def is_noted(self) -> bool:
        """Return whether Ctrl-C was pressed."""
        return self._is_noted

    def _note(self, number: int, frame: FrameType | None) -> None:
        self._is_noted = True
        signal.signal(signal.SIGINT, signal.default_int_handler)
