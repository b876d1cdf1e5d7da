"""Report what a slow program does, so that a person sees every few seconds that it continues."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Thread

Stage = Callable[[str], None]
"""Receives a line that names the current part of the work, such as "loading the first model"."""
REPORT_INTERVAL_S = 5.0
"""Seconds between two reports of the same part."""


class StageReporter:
    """Report each new part of the work at once, and repeat it with the seconds that have passed.

    Attributes:
        detail: what a repeated report adds, such as the number of downloaded bytes.
    """

    def __init__(self, report: Stage) -> None:
        self._report = report
        self._part = ""
        self._started = 0.0
        self.detail = ""

    def __call__(self, part: str) -> None:
        """Begin the next part of the work."""
        self._part = part
        self._started = time.monotonic()
        self.detail = ""
        self._report(part)

    def repeat(self) -> None:
        """Report the current part again, if there is one."""
        if self._part:
            seconds = f"{time.monotonic() - self._started:.0f} s"
            status = f"{self.detail}, {seconds}" if self.detail else seconds
            self._report(f"{self._part} ({status})")


@contextmanager
def repeating(report: Stage, *, every_s: float = REPORT_INTERVAL_S) -> Iterator[StageReporter]:
    """Yield a `StageReporter` that repeats its reports until the block ends. They come from a thread of their own."""
    progress = StageReporter(report)
    ended = Event()

    def repeat() -> None:
        while not ended.wait(every_s):
            progress.repeat()

    thread = Thread(target=repeat, name="progress", daemon=True)
    thread.start()
    try:
        yield progress
    finally:
        ended.set()
        thread.join()
