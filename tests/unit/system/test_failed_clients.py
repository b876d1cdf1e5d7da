"""A client that cannot start does not stop the rest of fedbus."""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Callable
from pathlib import Path

import pytest

from fedbus.system import processes
from fedbus.system.processes import REASON_LENGTH, Command, ProcessFailedError, last_line, supervisor
from tests.conftest import wait_for
from tests.unit.system.test_processes import python

REASON = "no usable sandbox " + "and a long explanation " * 20 + "with its end"
FAILS = f"import sys; sys.exit({REASON!r})"
WORKS = "import time; time.sleep(600)"
TRIES = 2


@pytest.fixture(autouse=True)
def _short_times(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "MAX_QUICK_EXITS", TRIES)
    monkeypatch.setattr(processes, "CLIENT_RETRY_S", 0.01)


@pytest.fixture
def client(tmp_path: Path) -> Callable[[str, str], Command]:
    return lambda name, code: dataclasses.replace(python(code, tmp_path, name), is_client=True)


def logged_errors(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno == logging.ERROR]


async def test_a_system_that_does_not_need_clients_keeps_restarting_its_only_client(
    client: Callable[[str, str], Command], caplog: pytest.LogCaptureFixture
) -> None:
    async with supervisor() as running:
        running.needs_clients = False
        running.start(client("browser-1", FAILS))
        await wait_for(lambda: running.restarts.get("browser-1", 0) > TRIES + 1)
        # The failure is logged once, with the complete reason.
        assert [REASON in message for message in logged_errors(caplog)] == [True]


async def test_the_system_runs_until_its_last_client_has_failed(
    client: Callable[[str, str], Command], caplog: pytest.LogCaptureFixture
) -> None:
    async def run() -> None:
        async with supervisor() as running, asyncio.timeout(30):
            running.start(client("browser-1", FAILS))
            running.start(client("native-1", WORKS))
            await wait_for(lambda: logged_errors(caplog))
            assert "native-1" in running.pids()
            await running.stop("native-1")
            await asyncio.Event().wait()

    with pytest.raises(ProcessFailedError, match="with its end"):
        await run()


async def test_a_client_that_recovers_no_longer_counts_as_failed(
    tmp_path: Path,
    client: Callable[[str, str], Command],
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(processes, "QUICK_S", 2.0)
    required = tmp_path / "required"
    recovers = f"import os, sys, time; os.path.exists({str(required)!r}) or sys.exit('missing'); time.sleep(600)"
    async with supervisor() as running:
        running.start(client("native-1", recovers))
        running.start(client("native-2", WORKS))
        await wait_for(lambda: logged_errors(caplog))
        required.touch()
        await wait_for(lambda: not running._failed_clients)
        running.start(client("native-3", FAILS))
        await wait_for(lambda: len(logged_errors(caplog)) == 2)
        assert {"native-1", "native-2"} <= running.pids().keys()


def test_only_a_very_long_last_line_is_shortened_at_the_end_of_a_word() -> None:
    assert last_line(f"before\n{REASON}\n\n") == REASON
    assert last_line(" \n") == "it printed nothing"
    cut = last_line("word " * REASON_LENGTH)
    assert cut.endswith("word …")
    assert len(cut) <= REASON_LENGTH
