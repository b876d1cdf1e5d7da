"""Turn the progress of preparing uploaded data into the statuses that the dashboard shows."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from fedbus.dashboard.uploads.jobs import JobStatus
from fedbus.data.preparing.options import Preparation
from fedbus.data.wording import Progress
from fedbus.preparing.listener import PreparationListener

REPORT_S = 0.2
"""Seconds between two reports of progress, so that the gateway does not read thousands of them."""


class UploadListener(PreparationListener):
    """Reports progress to the gateway. ``model`` is the name of the model that is built, or that labels."""

    def __init__(self, report: Callable[[JobStatus], None], model: str | None = None) -> None:
        super().__init__()
        self._report = report
        self._model = model
        self._last = 0.0

    def progress(self, stage: str, done: int, total: int | None) -> None:
        """Report a count, unless the last report is recent."""
        if done == total or time.monotonic() > self._last + REPORT_S:
            self._last = time.monotonic()
            self._report(JobStatus(stage=stage, done=done, total=total))

    def building(self) -> AbstractContextManager[Callable[[str], None]]:
        """Return a context for the build of the model, which yields the function that reports each stage."""
        return nullcontext(
            lambda text: self._report(JobStatus(stage=f"downloading and building {self._model}: {text}"))
        )

    def reading(self, preparation: Preparation) -> AbstractContextManager[Progress]:
        """Return a context for the reading of the data, which yields the function that reports its counts."""
        return nullcontext(self.progress)

    def run_labeller[T](self, work: Callable[[Callable[[int, int], None]], Coroutine[Any, Any, T]]) -> T:
        """Run the labelling in ``work`` to its end, report its counts of photos, and return its result."""
        stage = f"labelling with {self._model}"
        return asyncio.run(
            work(lambda done, total: self._report(JobStatus(is_prepared=True, stage=stage, done=done, total=total)))
        )
