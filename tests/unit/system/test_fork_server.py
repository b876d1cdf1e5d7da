"""Programs that the fork server starts behave like separately started processes."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path

import pytest

from fedbus.system.launching import OWN, launcher
from fedbus.system.processes import Command, supervisor
from tests.conftest import wait_for
from tests.unit.system.test_processes import is_alive

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the fork server runs on Linux only")


def agent(folder: Path, name: str = "dispatcher", **env: str) -> Command:
    """Return the command of an agent that logs that it finds no broker."""
    return Command(
        name, (*OWN, f"fedbus.agents.{name}"), folder / f"{name}.log", {"NATS_URL": "nats://127.0.0.1:1", **env}
    )


def logged(command: Command) -> str:
    return command.log_path.read_text() if command.log_path.exists() else ""


async def test_a_forked_agent_has_its_own_environment_and_log_and_can_be_stopped(tmp_path: Path) -> None:
    command = agent(tmp_path, FEDBUS_LOG_JSON="1")
    async with launcher() as children, supervisor(children) as running:
        running.start(command)
        await wait_for(lambda: "no broker" in logged(command))
        pid = running.pids()["dispatcher"]
        assert Path(f"/proc/{pid}/comm").read_text().strip() == "dispatcher"
        assert b"fork_server" in Path(f"/proc/{pid}/cmdline").read_bytes()
        assert os.getpgid(pid) == pid
        assert logged(command).startswith("{")
        await running.stop("dispatcher")
        assert not is_alive(pid)
    assert "stopped" in logged(command)


async def test_the_exit_code_and_output_of_a_failed_process_are_kept(tmp_path: Path) -> None:
    async with launcher() as children:
        log = tmp_path / "client.log"
        child = await children.start((*OWN, "fedbus.agents.client", "--threads", "many"), dict(os.environ), log)
        assert await child.wait() == 2
    assert "invalid int value: 'many'" in log.read_text()


async def test_forked_processes_end_with_the_fork_server_and_are_restarted_without_it(tmp_path: Path) -> None:
    command = agent(tmp_path)
    async with launcher() as children, supervisor(children) as running:
        running.start(command)
        first = await wait_for(lambda: running.pids().get("dispatcher"))
        os.kill(int(Path(f"/proc/{first}/stat").read_text().rsplit(")", 1)[1].split()[1]), signal.SIGKILL)
        await wait_for(lambda: running.pids().get("dispatcher") not in (None, first))
        second = running.pids()["dispatcher"]
        assert not is_alive(first)
        # Linux shows an empty command line until it has loaded the program.
        command_line = await wait_for(Path(f"/proc/{second}/cmdline").read_bytes)
        assert b"fedbus.agents.dispatcher" in command_line
