"""A wrong setting ends what reads it with one line that names the variable, also where there is a broker."""

from __future__ import annotations

import re
import sys

import pytest

from fedbus.agents.runtime.connection import read_connection
from tests.commands.conftest import Shell

WRONG = {"FEDBUS_GATEWAY_ORIGINS": '["http://x"'}
LINE = r'FEDBUS_GATEWAY_ORIGINS: it is not valid JSON; write one,two or \["one", "two"\]'


async def test_a_wrong_setting_is_one_line_and_a_misspelled_one_a_warning(shell: Shell) -> None:
    await (await shell.start("broker", "--nats-port", "0")).says("NATS on")
    known = read_connection(shell.folder / ".fedbus")
    assert known is not None
    by_hand = await shell.start_program(sys.executable, "-m", "fedbus.agents.gateway", **known.env("gateway"), **WRONG)
    for one in (await shell.start("agent", "gateway", **WRONG), by_hand):
        assert await one.ended(within_s=60) == 1
        assert re.search(rf"gateway    ERROR: {LINE} \[settings_invalid\] .*$", one.said.splitlines()[-1])
        assert "Traceback" not in one.said
    said = (await shell.run("up", "--store", "st", "--port", "0", "--nats-port", "0", code=1, **WRONG)).splitlines()
    assert re.fullmatch(rf"fedbus: {LINE} \[settings_invalid\]", said[0])
    assert len(said) == 2
    said = (await shell.run("dlq", "list", FEDBUS_LABELER_CACHE="x")).splitlines()
    assert said[0] == "fedbus: FEDBUS_LABELER_CACHE is not a setting; did you mean FEDBUS_LABELLER_CACHE?"
    agent = await shell.start("agent", "evaluator", FEDBUS_LABELER_CACHE="x")
    await agent.says("connected; ready")
    assert agent.said.count("did you mean FEDBUS_LABELLER_CACHE?") == 1


@pytest.mark.parametrize(
    "words",
    [pytest.param(("up", "--port", "0"), id="up", marks=pytest.mark.large), pytest.param(("broker",), id="broker")],
)
async def test_a_shell_that_sends_commands_to_another_broker_is_told_so(shell: Shell, words: tuple[str, ...]) -> None:
    known = await shell.start(*words, "--nats-port", "0", NATS_URL="nats://127.0.0.1:1", NATS_USER="me")
    await known.says("To use this one: unset NATS_URL NATS_USER")
    await known.stop()
    known = await shell.start(*words, "--nats-port", "0")
    await known.says("Start a run" if "up" in words else "For your own programs")
    await known.stop()
    assert "unset" not in known.said


async def test_up_takes_both_ports_from_the_environment(shell: Shell) -> None:
    known = await shell.start("up", FEDBUS_GATEWAY_PORT="0", FEDBUS_BROKER_PORT="0")
    await known.says("Start a run")
    connection = read_connection(shell.folder / ".fedbus")
    assert connection is not None
    # The system chooses free ports from a range above these two, which are the defaults.
    assert ":8700" not in connection.gateway_url
    assert ":4222" not in connection.nats_url
