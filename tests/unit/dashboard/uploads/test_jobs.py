"""Preparations of uploaded data take turns, and their processes get no secret that they do not need."""

from __future__ import annotations

import asyncio
import signal
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from fedbus.bus.process.tasks import background
from fedbus.dashboard.uploads import jobs as data_jobs
from fedbus.dashboard.uploads.jobs import DataJobs, Job, JobProblem, JobRequest, JobStatus

PLAIN = {"LANG", "FEDBUS_REVIEW_FOLDER"}
FOR_LABELS = {"OPENAI_API_KEY", "FEDBUS_LABELLER_MODEL", "FEDBUS_LABELS_CACHE"}
SECRETS = {"NATS_PASSWORD", "FEDBUS_TOKEN", "OTEL_EXPORTER_OTLP_HEADERS"}
PREPARED = JobStatus(is_prepared=True)
REFUSED = JobStatus(problem=JobProblem(code="unclear", message="which column?"))


def request_for(folder: Path) -> JobRequest:
    return JobRequest(folder=folder, name="photos", options={})


@pytest.fixture
def prepare(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Run a job whose processes print a report and exit with a code. Return it, and the variables of each process."""
    variables = PLAIN | FOR_LABELS | SECRETS
    for name in variables:
        monkeypatch.setenv(name, "C")

    async def run(report: JobStatus, code: int) -> tuple[JobStatus, list[set[str]]]:
        passed = []

        @asynccontextmanager
        async def program(module: str, request: str, environment: dict[str, str]):
            passed.append(variables & environment.keys())
            output = asyncio.StreamReader()
            output.feed_data(f"{report.model_dump_json()}\na library's warning\n".encode())
            output.feed_eof()
            yield SimpleNamespace(wait=AsyncMock(return_value=code)), output

        monkeypatch.setattr(data_jobs, "side_program", program)
        jobs = DataJobs()
        await jobs.add("upload", request_for(tmp_path))
        job = jobs.find("upload")
        await job.work(job)
        return job.report, passed

    return run


async def test_only_the_labelling_gets_the_key_and_it_runs_only_if_it_is_needed(prepare, tmp_path: Path) -> None:
    assert await prepare(PREPARED, 0) == (PREPARED, [PLAIN])
    (tmp_path / data_jobs.UNLABELLED_FILE).touch()
    assert await prepare(PREPARED, 0) == (PREPARED, [PLAIN, PLAIN | FOR_LABELS])
    assert await prepare(REFUSED, 1) == (REFUSED, [PLAIN])


@pytest.mark.parametrize("code", [1, -signal.SIGKILL])
async def test_a_crash_is_a_problem_that_leaves_the_prepared_data_usable(prepare, code: int) -> None:
    report, _ = await prepare(PREPARED, code)
    assert (report.is_prepared, report.problem.code) == (True, "preparation_failed")
    assert ("memory" in report.problem.message) == (code < 0)


async def test_jobs_take_turns_and_a_repeated_one_replaces_its_earlier_one(tmp_path: Path) -> None:
    begun: asyncio.Queue[Job] = asyncio.Queue()
    endings = asyncio.Semaphore(0)

    async def work(job: Job) -> None:
        begun.put_nowait(job)
        await endings.acquire()
        if job.id == "slow":
            raise TimeoutError

    jobs = DataJobs()
    async with background(jobs.run()), asyncio.timeout(30):
        for upload in ("repeated", "slow", "deleted", "repeated"):
            await jobs.add(upload, request_for(tmp_path), work)
        await jobs.stop("deleted")
        slow = await begun.get()
        assert [(job.id, jobs.ahead_of(job)) for job in jobs.unfinished()] == [("slow", 0), ("repeated", 1)]
        endings.release()
        repeated = await begun.get()
        assert (slow.report.problem.code, jobs.unfinished()) == ("preparation_failed", [repeated])
        await jobs.stop("repeated")
        assert (repeated.is_stopped, jobs.find("repeated"), jobs.find("slow")) == (True, None, slow)
