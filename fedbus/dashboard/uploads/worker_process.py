"""Talk to the gateway from within a process that ``data_jobs.py`` has started for slow work.

The process reads one ``JobRequest`` from its standard input, and writes ``JobStatus`` lines to its standard output. The
dashboard shows the latest one.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.garbage import collect_rarely
from fedbus.dashboard.forms.advice import for_form
from fedbus.dashboard.uploads.jobs import SOURCE, JobProblem, JobRequest, JobStatus
from fedbus.data.errors import QuestionError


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
