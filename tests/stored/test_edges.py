"""A recording and a store of a version that had edge sites."""

from __future__ import annotations

from pathlib import Path

import pytest

import fedbus
from fedbus.agents.core.schemas.events import ROLES, RunFinished
from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.interface import find_data
from fedbus.bus.schemas.subjects import DLQ_STREAM, EVENT_STREAM
from fedbus.system.migration.edge_runs import REASON
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.stored.replaying import replayed_to_its_bits
from tests.stored.test_store import UP, logged_in
from tests.stored.unpacking import unpack_sample


def test_the_recording_gets_a_report_without_the_examples_of_the_edge(tmp_path: Path) -> None:
    recording = fedbus.load_recording(unpack_sample("edges", "b24d00ce7", tmp_path) / "recording.jsonl")
    recording.save_report(tmp_path / "new")
    assert (tmp_path / "new/report.html").is_file()


@pytest.mark.upgrade
@pytest.mark.timeout(400)
async def test_the_store_keeps_its_finished_run_and_ends_those_that_wait_for_the_edge(shell: Shell) -> None:
    folder = unpack_sample("edges", "b24d00ce7", shell.folder)
    await (await shell.start(*UP)).says("Start a run", within_s=120)

    assert read_connection(folder / ".fedbus").passwords.keys() == set(ROLES)
    async with logged_in(shell, "cli") as operator:
        ends = {run: await find_data(operator, RunFinished, run=run) for run in ("done", "open", "unlabelled", "plain")}
        for stream in (EVENT_STREAM, DLQ_STREAM):
            assert not [each for each in await operator.connection.js.consumers_info(stream) if "lyon" in each.name]
    assert (ends["done"].status, ends["plain"]) == ("completed", None)
    assert [(ends[run].status, ends[run].reason) for run in ("open", "unlabelled")] == [("cancelled", REASON)] * 2

    await shell.run("round", "start", "plain")
    assert "completed" in await shell.run("watch", "plain")
    assert "users at edge sites" in await shell.run("run", "start", "--from", "done", code=1)
    assert "no dead letters" in await shell.run("dlq", "list")
    await shell.run("verify", "open")
    await shell.run("record", "done", "-o", "done.jsonl", "--include", "all")
    replayed_to_its_bits(folder / "done.jsonl")
