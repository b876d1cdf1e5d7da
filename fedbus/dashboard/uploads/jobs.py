"""Prepare uploaded data and models in processes beside the gateway, one job at a time.

A process gets a ``JobRequest``, answers with ``JobStatus`` lines, and writes its results into the folder of the upload.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from fedbus.bus.schemas.values import Frozen
from fedbus.system.side_programs import side_program

SOURCE = "source"
"""Folder with the uploaded files. This name and the next ones are in the folder of an upload."""
SUMMARY_FILE = "summary.json"
"""The summary of the prepared data."""
PREPARED_FOLDER = "prepared"
"""Folder with the prepared datasets."""
MODEL = "model"
"""A link to the folder of the model for these data."""
UNLABELLED_FILE = "unlabelled"
"""An empty file that exists while the held-out photos still need labels from the run's labeller."""
log = logging.getLogger(__name__)
LONGEST_S = 3_600.0
"""Seconds after which a preparation is stopped. One of a hundred thousand photos takes some minutes."""
PREPARE_PROGRAM = "fedbus.dashboard.uploads.prepare_worker"
LABEL_PROGRAM = "fedbus.dashboard.uploads.label_worker"
"""Programs that prepare data and label held-out photos."""
_SECRETS = ("FEDBUS_", "NATS_", "OPENAI_", "OTEL_")
"""Prefixes of variables that ``PREPARE_PROGRAM`` does not get. It reads files from outside, and needs no login."""
_LABEL_LISTS = "FEDBUS_REVIEW_FOLDER"
"""The label lists know which photos earlier runs have held out."""
_FOR_LABELS = ("FEDBUS_LABELLER_", "FEDBUS_LABELS_", "OPENAI_")
"""Prefixes of those that ``LABEL_PROGRAM`` gets nevertheless: the settings of the labeller, and its key."""


class JobProblem(Frozen):
    """Why a preparation or the model failed.

    If the data can be read in several ways, ``option`` decides, and ``choices`` are its values as far as known. If
    there is no model for them, ``command`` builds one in a terminal.
    """

    code: str
    message: str
    hint: str = ""
    option: str = ""
    choices: tuple[str, ...] = ()
    command: str = ""


class JobStatus(Frozen):
    """A line from the process: progress, or the problem that ended the preparation or the model.

    Attributes:
        stage: what the process is doing now.
        done: finished items of this stage, out of ``total`` if that is known.
        is_prepared: whether the dataset and its summary are written. The model follows.
    """

    stage: str = ""
    done: int = 0
    total: int | None = None
    is_prepared: bool = False
    problem: JobProblem | None = None


class JobRequest(Frozen):
    """What the process gets on its standard input: the upload's folder, its name, and the options to read it."""

    folder: Path
    name: str
    options: dict[str, Any]


@dataclass(eq=False)
class Job:
    """One preparation.

    Attributes:
        id: names the upload, or the run, that the job prepares.
        work: the function that runs the job's processes.
        report: the latest report of its processes.
        is_over: whether the last process has ended.
        is_stopped: whether the job was stopped because its result is not needed.
    """

    id: str
    request: JobRequest
    work: Callable[[Job], Awaitable[None]]
    report: JobStatus = field(default_factory=JobStatus)
    is_over: bool = False
    is_stopped: bool = False
    process: asyncio.subprocess.Process | None = None


async def _prepare_upload(job: Job) -> None:
    """Prepare the data and their model. Then label the held-out photos, if the first process has left that open."""
    await run_process(job, PREPARE_PROGRAM)
    needs_labels = (job.request.folder / UNLABELLED_FILE).exists()
    if needs_labels and job.report.problem is None and not job.is_stopped:
        await run_process(job, LABEL_PROGRAM, _FOR_LABELS)


class DataJobs:
    """The preparations of a gateway. They run one after the other while ``run`` is awaited."""

    def __init__(self) -> None:
        self._jobs: dict[str, Job] = {}
        """The latest job of each upload, in the order in which they run."""
        self._added = asyncio.Event()

    async def add(self, id: str, request: JobRequest, work: Callable[[Job], Awaitable[None]] = _prepare_upload) -> None:
        """Add a job. It replaces an earlier one for the same upload, which is stopped."""
        await self.stop(id)
        self._jobs[id] = Job(id, request, work)
        self._added.set()

    async def stop(self, id: str) -> None:
        """Stop and forget the job for an upload, if there is one. Afterwards, no process writes into its folder."""
        job = self._jobs.pop(id, None)
        if job is None:
            return
        job.is_stopped = True
        if job.process is not None:
            if job.process.returncode is None:
                job.process.kill()
            await job.process.wait()

    def find(self, id: str) -> Job | None:
        """Return the latest job for an upload since the gateway has started."""
        return self._jobs.get(id)

    def unfinished(self) -> list[Job]:
        """Return the running job, and those that wait."""
        return [job for job in self._jobs.values() if not job.is_over]

    def ahead_of(self, job: Job) -> int:
        """Return how many other jobs end before this one begins."""
        open_jobs = self.unfinished()
        return open_jobs.index(job) if job in open_jobs else 0

    async def run(self) -> None:
        """Run jobs until this is cancelled, which stops the current one."""
        while True:
            job = next((job for job in self._jobs.values() if not job.is_over), None)
            if job is None:
                self._added.clear()
                await self._added.wait()
                continue
            try:
                async with asyncio.timeout(LONGEST_S):
                    await job.work(job)
            except TimeoutError:
                job.report = _failed(f"the preparation took longer than {LONGEST_S / 60:.0f} minutes and was stopped")
            finally:
                job.is_over = True


async def run_process(job: Job, program: str, also: tuple[str, ...] = ()) -> None:
    """Run a process of a job, and keep its reports in the job.

    ``also`` are prefixes of variables that the process gets although they start with one of ``_SECRETS``.
    """

    def is_passed(variable: str) -> bool:
        return variable.startswith((*also, _LABEL_LISTS)) or not variable.startswith(_SECRETS)

    environment = {name: value for name, value in os.environ.items() if is_passed(name)}
    async with side_program(program, job.request.model_dump_json(), environment) as (process, output):
        job.process = process
        if job.is_stopped:
            # ``stop`` was called while the process was being created, and could not kill it. Leaving the block does.
            return
        async for line in output:
            try:
                job.report = JobStatus.model_validate_json(line)
            except ValidationError:
                log.warning("a preparation reported something unknown: %s", line[:200])
        code = await process.wait()
    if code and job.report.problem is None and not job.is_stopped:
        log.error("the preparation of %s ended with code %s", job.id, code)
        reason = "the preparation failed unexpectedly; the gateway's log has the reason"
        if code == -signal.SIGKILL:
            reason = "the preparation was stopped by the system, probably because the memory was full"
        job.report = _failed(reason, is_prepared=job.report.is_prepared)


def _failed(message: str, *, is_prepared: bool = False) -> JobStatus:
    return JobStatus(is_prepared=is_prepared, problem=JobProblem(code="preparation_failed", message=message))
