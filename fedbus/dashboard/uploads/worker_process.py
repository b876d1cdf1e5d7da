"""Talk to the gateway from within a process that ``jobs.py`` has started for slow work.

The process reads one ``JobRequest`` from its standard input, and writes ``JobStatus`` lines to its standard output. The
dashboard shows the latest one.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.garbage import collect_rarely
from fedbus.dashboard.forms.advice import for_form
from fedbus.dashboard.uploads.jobs import SOURCE, JobProblem, JobRequest, JobStatus
from fedbus.data.errors import QuestionError
from fedbus.data.preparing.options import Preparation
from fedbus.data.wording import Progress
from fedbus.preparing.listener import PreparationListener

REPORT_S = 0.2
"""Seconds between two reports of progress, so that the gateway does not read thousands of them."""


def serve(work: Callable[[JobRequest, Callable[[JobStatus], None]], None]) -> None:
    """Do the work for the request on the standard input, and report its progress and its errors."""
    collect_rarely()
    # Libraries may print, but only reports may reach the gateway. So keep a private copy of the standard output
    # (descriptor 1) for the reports, and send everything else to the standard error (descriptor 2).
    reports = os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(2, 1)

    def report(content: JobStatus) -> None:
        # If the gateway has ended, this fails and ends the process.
        reports.write(f"{content.model_dump_json()}\n")
        reports.flush()

    request = JobRequest.model_validate_json(sys.stdin.buffer.read())
    try:
        work(request, report)
    except FedbusError as error:
        report(JobStatus(problem=problem_of(error, request)))


def problem_of(error: FedbusError, request: JobRequest) -> JobProblem:
    """Return an error for the dashboard. A ``QuestionError`` also names an option, and the values that may solve it."""
    question = {"option": error.option, "choices": error.choices} if isinstance(error, QuestionError) else {}
    message = for_form(without_folder(error.message, request))
    hint = for_form(without_folder(error.hint, request))
    return JobProblem.model_validate({"code": error.code, "message": message, "hint": hint, **question})


def without_folder(text: str, request: JobRequest) -> str:
    """Replace paths on the gateway's machine by those on the uploader's device."""
    source = str(request.folder / SOURCE)
    return text.replace(f"{source}/", "").replace(source, request.name)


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
