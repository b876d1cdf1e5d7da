"""The supervisor restarts processes, reports why one fails, and stops all of them and their children."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from pathlib import Path

import pytest

from fedbus.agents.runtime.bundled_files import PACKAGES
from fedbus.cli.server.reload import agents_to_restart
from fedbus.system import AGENTS, processes
from fedbus.system.processes import Command, ProcessFailedError, supervisor
from tests.conftest import wait_for


def python(code: str, folder: Path, name: str = "child", **env: str) -> Command:
    return Command(name, (sys.executable, "-c", code), folder / f"{name}.log", env)


def is_alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    # A zombie has exited but still has a process id.
    return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] != "Z"


async def test_a_killed_process_is_restarted(tmp_path: Path) -> None:
    async with supervisor() as running:
        running.start(python("import time; time.sleep(60)", tmp_path))
        first = await wait_for(lambda: running.pids().get("child"))
        os.kill(first, signal.SIGKILL)
        second = await wait_for(lambda: running.pids().get("child") not in (None, first) and running.pids()["child"])
        assert second != first
        assert running.restarts == {"child": 1}
    assert not is_alive(second)


async def test_the_children_of_a_process_are_stopped_with_it(tmp_path: Path) -> None:
    inner = "import os, time; print(os.getpid(), flush=True); time.sleep(60)"
    code = f"import subprocess, sys; subprocess.run([sys.executable, '-c', {inner!r}])"
    log = tmp_path / "child.log"
    async with supervisor() as running:
        running.start(python(code, tmp_path))
        grandchild = int(await wait_for(lambda: log.exists() and log.read_text().strip()))
        assert is_alive(grandchild)
    await wait_for(lambda: not is_alive(grandchild))


async def test_a_process_that_ignores_sigterm_is_killed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "STOP_GRACE_S", 0.2)
    code = "import signal, time; signal.signal(signal.SIGTERM, signal.SIG_IGN); print('on', flush=True); time.sleep(60)"
    async with supervisor() as running:
        running.start(python(code, tmp_path))
        await wait_for(lambda: (tmp_path / "child.log").exists() and (tmp_path / "child.log").read_text())
        pid = running.pids()["child"]
    assert not is_alive(pid)


async def test_a_process_that_keeps_exiting_fails_with_its_last_line(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(processes, "MAX_QUICK_EXITS", 2)

    async def run() -> None:
        async with supervisor() as running, asyncio.timeout(30):
            running.start(python("import sys; sys.exit('no such luck')", tmp_path))
            await asyncio.Event().wait()

    with pytest.raises(ProcessFailedError, match="no such luck"):
        await run()


async def test_a_process_gets_its_environment(tmp_path: Path) -> None:
    async with supervisor() as running:
        running.start(python("import os, time; print(os.environ['X'], flush=True); time.sleep(60)", tmp_path, X="7"))
        log = tmp_path / "child.log"
        await wait_for(lambda: log.exists() and log.read_text().endswith("\n"))
    assert log.read_text() == "7\n"


@pytest.mark.parametrize(
    ("changed", "restarted"),
    [
        ("agents/gateway/app.py", ["gateway"]),
        ("agents/dispatcher/service.py", ["dispatcher"]),
        ("agents/core/rounds/state.py", sorted(AGENTS)),
        ("fedbus/agents/dispatcher/service.py", ["dispatcher"]),
        ("bus/client.py", sorted(AGENTS)),
        ("fedbus/starting/begin.py", ["gateway"]),
        ("fedbus/cli/main.py", []),
        ("agents/client/engine.py", []),
        ("bus/notes.txt", []),
    ],
)
def test_a_saved_source_file_restarts_the_agents_that_use_it(changed: str, restarted: list[str]) -> None:
    assert agents_to_restart([PACKAGES / changed]) == restarted


ENDLESS_OUTPUT = """
import sys
number = 0
while sys.stdin is not None:
    print(f"{number:09d}", "x" * 80, flush=True)
    number += 1
"""


async def test_a_log_that_exceeds_its_limit_is_rotated_while_its_process_keeps_writing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    max_bytes = 1 << 16
    monkeypatch.setenv("FEDBUS_LOG_BYTES", str(max_bytes))
    monkeypatch.setattr("fedbus.system.processes.LOG_CHECK_S", 0.01)
    log, rotated = tmp_path / "writer.log", tmp_path / "writer.log.1"
    async with supervisor() as processes:
        processes.start(Command("writer", [sys.executable, "-c", ENDLESS_OUTPUT], log))

        def begins_with_a_later_line() -> bool:
            # A process that did not append would leave a hole of null bytes at the beginning.
            start = log.read_bytes()[:9] if rotated.exists() else b""
            return start.isdigit() and int(start) > 2 * max_bytes // 90

        await wait_for(begins_with_a_later_line)
        assert rotated.stat().st_size > max_bytes
        assert sorted(path.name for path in tmp_path.glob("writer*")) == ["writer.log", "writer.log.1"]


async def test_a_log_of_exactly_the_maximum_length_is_not_rotated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("FEDBUS_LOG_BYTES", "4096")
    monkeypatch.setattr("fedbus.system.processes.LOG_CHECK_S", 0.01)
    at_limit, longer = tmp_path / "at_limit.log", tmp_path / "longer.log"
    at_limit.write_bytes(bytes(4_096))
    async with supervisor() as running:
        for log in (at_limit, longer):
            running.start(Command(log.stem, ["sleep", "600"], log))
        for _ in range(2):
            longer.write_bytes(bytes(4_097))
            # When the longer log is rotated for the second time, the other one was checked at least once.
            await wait_for(lambda: longer.stat().st_size == 0)
    assert at_limit.stat().st_size == 4_096
    assert not at_limit.with_name("at_limit.log.1").exists()
