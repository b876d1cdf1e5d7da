"""An own agent that was written for c3590a83f keeps its results and its position among the events."""

from __future__ import annotations

import pytest

import fedbus
from tests.commands.conftest import Running, Shell
from tests.commands.conftest import shell as shell
from tests.conftest import BuiltOnce
from tests.upgrade.releases import TODAY, Version, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(400)]
PROGRAM = """
import sys
import fedbus
from fedbus.events import RunFinished

def label(user: fedbus.UserExamples):
    return [user.classes.index("bag")] * len(user.examples)

def evaluate(model: fedbus.RoundModel):
    return fedbus.Predictions(model.predict(model.examples[:20]), model.labels[:20])

def notify(event: fedbus.Event):
    print(event.data.run, "is", event.data.status)

{
    "labeller": fedbus.Labeller("bags", label),
    "evaluator": fedbus.Evaluator("few", evaluate),
    "notifier": fedbus.Notifier("chat", notify, on=[RunFinished]),
}[sys.argv[1]].run()
"""
"""It must not change: it stands for the programs that users have written."""
UP = "up --port 0 --nats-port 0 --clients native:1 --without labeller --without evaluator"


async def start_agent(shell: Shell, version: Version, kind: str) -> Running:
    agent = shell.start_fork(version.forks(), "own_agents", kind, **version.environment)
    await agent.says("follows" if kind == "notifier" else "ready")
    return agent


async def start_server(shell: Shell, version: Version) -> None:
    await (await version.start(shell, *UP.split())).says("Stop with Ctrl-C")
    for kind in ("labeller", "evaluator"):
        await start_agent(shell, version, kind)


async def complete_a_run(shell: Shell, version: Version, name: str) -> None:
    await version.run(shell, f"run start --name {name} --users 2 --examples 2 --rounds 1 --start-round")
    await version.run(shell, f"watch {name}")


async def test_own_agents_go_on_where_they_stopped(shell: Shell, built_once: BuiltOnce) -> None:
    old = released("c3590a83f", built_once)
    (shell.folder / "own_agents.py").write_text(PROGRAM)
    await start_server(shell, old)
    notifier = await start_agent(shell, old, "notifier")
    await complete_a_run(shell, old, "handled")
    await notifier.says("handled is completed")
    assert await notifier.stop() == 0
    await complete_a_run(shell, old, "missed")
    await shell.close()

    await start_server(shell, TODAY)
    notifier = await start_agent(shell, TODAY, "notifier")
    await complete_a_run(shell, TODAY, "later")
    await notifier.says("later is completed")
    assert "missed is completed" in notifier.said
    assert "handled" not in notifier.said
    await shell.run("record", "handled", "-o", "handled.jsonl")
    replay = fedbus.replay(shell.folder / "handled.jsonl")
    assert replay.differences == []
    assert replay.own_agents == {"labeller": "bags", "evaluator": "few"}
