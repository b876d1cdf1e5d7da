"""Run own agents as programs beside ``fedbus up``: those of the guide, and some that fail or are killed."""

from __future__ import annotations

import re
import shlex
import signal
import sys

import pytest

import fedbus
from tests.commands.conftest import ROOT, Running, Shell
from tests.commands.test_pages import reading

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")
GUIDE = (ROOT / "docs/use/agents.md").read_text().partition("## With any NATS client")[0]
FREE_PORTS = {"FEDBUS_BROKER_PORT": "0", "FEDBUS_GATEWAY_PORT": "0"}
NAMES = {"labeller": "bags", "evaluator": "few"}
PROGRAM = """
import os, signal, sys
import fedbus

def called(step):
    print("called for", step, flush=True)
    if step == os.environ.get("KILLED_AT"):
        os.kill(os.getpid(), signal.SIGKILL)
    if step == os.environ.get("FAILS_AT"):
        raise KeyError(step)
    if step == os.environ.get("FAILS_ONCE_AT"):
        raise KeyError(os.environ.pop("FAILS_ONCE_AT"))

def label(user):
    called(user.user)
    return [os.environ.get("LABEL", "bag")] * len(user.examples)

def evaluate(model):
    called(f"round {model.round}")
    return fedbus.Predictions(model.predict(model.examples[:50]), model.labels[:50])

def notify(event):
    called(f"{event.data.run} {event.data.round}")

{
    "labeller": fedbus.Labeller("bags", label),
    "evaluator": fedbus.Evaluator("few", evaluate),
    "notifier": fedbus.Notifier("log", notify, on=[fedbus.events.ModelPublished]),
}[sys.argv[1]].run()
"""


async def up(shell: Shell, options: str) -> Running:
    server = await shell.start("up", *options.split(), **FREE_PORTS)
    await server.says("Stop with Ctrl-C")
    return server


async def start_agent(shell: Shell, kind: str, **variables: str) -> Running:
    agent = await shell.start_program(sys.executable, "-c", PROGRAM, kind, **variables)
    await agent.says("follows" if kind == "notifier" else "ready")
    return agent


async def start_run(shell: Shell, name: str) -> None:
    await shell.run(*f"run start --name {name} --users 4 --examples 3 --rounds 2 --start-round".split())


def calls(agent: Running) -> list[str]:
    return [line.removeprefix("called for ") for line in agent.said.splitlines() if line.startswith("called for")]


async def follow(shell: Shell, section: str) -> tuple[dict[str, Running], dict[str, str]]:
    """Run a section of the guide. Return the programs that still run, and the output of the other commands."""
    programs: dict[str, Running] = {}
    said = {}
    for block in reading.blocks(section):
        if block.language == "python":
            (shell.folder / block.file).write_text(block.text)
        if block.language != "sh" or block.not_run:
            continue
        for program, first, *others in map(shlex.split, block.commands):
            if program == "python":
                programs[first] = await shell.start_program(sys.executable, first)
                await programs[first].says("follows" if first == "notify.py" else "ready")
            elif program == "pytest":
                tests = await shell.start_program(sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", first)
                assert await tests.ended(within_s=120) == 0, tests.said
                said[first] = tests.said
            elif first == "up":
                programs[first] = await up(shell, " ".join(others))
            else:
                said[first] = await shell.run(first, *others)
    return programs, said


@pytest.mark.docs
@pytest.mark.timeout(400)
@pytest.mark.full
async def test_the_guide_works_as_printed(shell: Shell) -> None:
    notifying, replacing = GUIDE.split("## Replace a built-in agent")
    programs, said = await follow(shell, notifying)
    await programs["notify.py"].says("hello is completed")
    assert "hello, round 2: " in programs["notify.py"].said
    assert "1 passed" in said["test_notify.py"]
    assert await programs["notify.py"].stop() == 0
    await programs["up"].stop()

    programs, said = await follow(shell, replacing)
    assert "2 passed" in said["test_agents.py"]
    assert "identical to the recorded one" in said["replay"]
    assert "The labeller 'teacher' is not built in" in said["replay"]
    shown = await shell.run("run", "show", "taught")
    assert "teacher" in shown
    assert "dusk" in shown
    await shell.run("model", "export", "taught", "-o", "exported")
    card = (shell.folder / "exported" / "README.md").read_text()
    assert "teacher labelled" in card
    assert "dusk measured" in card
    assert [await programs[name].stop() for name in ("label.py", "evaluate.py")] == [0, 0]


@pytest.mark.timeout(400)
async def test_killed_agents_repeat_only_their_unfinished_call(shell: Shell) -> None:
    await up(shell, "--clients native:1 --without labeller --without evaluator")
    steps = {"labeller": "user-002", "evaluator": "round 1", "notifier": "shop 2"}
    first = {kind: await start_agent(shell, kind, KILLED_AT=step) for kind, step in steps.items()}
    await start_run(shell, "shop")
    second = {}
    for kind, step in steps.items():
        assert await first[kind].ended(within_s=120) == -signal.SIGKILL, first[kind].said
        if kind in NAMES:
            # The built-in agent would mix its results into the run, so nothing may advise it.
            shown = await shell.run("run", "show", "shop", COLUMNS="300")
            assert re.search(rf"held up *\n +your {kind} {NAMES[kind]} is not running", shown), shown
            assert "fedbus agent" not in shown
        second[kind] = await start_agent(shell, kind, FAILS_ONCE_AT=step if kind == "labeller" else "")
    await shell.run("watch", "shop")
    await second["notifier"].says("shop 2")

    assert sorted(calls(second["labeller"])) == ["user-002", "user-002", "user-003"]
    assert sorted(calls(second["evaluator"])) == ["round 1", "round 2"]
    assert calls(second["notifier"]) == ["shop 2"]
    assert "your labeller bags" in await shell.run("run", "show", "shop")
    await shell.run("record", "shop", "-o", "shop.jsonl.gz")
    replay = fedbus.replay(shell.folder / "shop.jsonl.gz")
    assert replay.differences == []
    assert (replay.checked["labeller"], replay.checked["evaluator"]) == (4, 3)
    assert replay.own_agents == NAMES


@pytest.mark.timeout(400)
@pytest.mark.full
async def test_mistakes_are_named_and_a_corrected_labeller_continues_the_run(shell: Shell) -> None:
    assert "not 'labeler'" in await shell.run("up", "--without", "labeler", code=2, **FREE_PORTS)
    await up(shell, "--clients native:1 --without labeller")
    rival = await start_agent(shell, "evaluator")
    wrong = await start_agent(shell, "labeller", LABEL="bags")
    assert await rival.ended() == 1
    assert "fedbus up --without evaluator" in rival.said

    await start_run(shell, "shop")
    await wrong.says("sent to the DLQ at attempt 1")
    assert "did you mean 'bag'?" in await shell.run("dlq", "list", COLUMNS="400")
    await wrong.stop()
    await start_agent(shell, "labeller")
    await shell.run("dlq", "retry", "--all")
    assert "completed" in await shell.run("watch", "shop")


@pytest.mark.full
@pytest.mark.timeout(400)
async def test_a_notifier_skips_the_past_and_gives_up_an_event_after_five_attempts(shell: Shell) -> None:
    await up(shell, "--clients native:1")
    await start_run(shell, "past")
    await shell.run("watch", "past")
    failing = await start_agent(shell, "notifier", FAILS_AT="shop 1")
    await start_run(shell, "shop")
    await failing.says("called for shop 2", within_s=120)
    assert calls(failing) == ["shop 1"] * 5 + ["shop 2"]
    await failing.stop()

    corrected = await start_agent(shell, "notifier")
    await shell.run("dlq", "retry", "--all")
    await corrected.says("called for shop 1")
