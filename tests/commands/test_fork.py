"""``fedbus fork`` continues runs of a running fedbus and recorded ones."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.bus.recording.files import load_recording
from fedbus.cli.experiments.fork import parse_changes
from tests.commands.conftest import Shell
from tests.support.small_data import few_held_out


def models(shell: Shell, recording: str) -> list[str]:
    payloads = [stored.event.data for stored in load_recording(shell.folder / recording).events]
    return [data.model.sha256 for data in payloads if isinstance(data, ModelPublished)]


@pytest.mark.large
async def test_a_live_run_is_continued_by_its_clients_and_in_a_simulation(shell: Shell) -> None:
    await (await shell.start("up", "--port", "0", "--nats-port", "0", "--clients", "native:1")).says("Stop with Ctrl-C")
    small = ("--users", "3", "--examples", "5", "--rounds", "3", "--held-out", str(few_held_out()))
    await shell.run("run", "start", *small, "--strategy", "fedavgm", "--name", "shop", "--start-round")
    assert "completed" in await shell.run("watch", "shop")
    await shell.run("fork", "shop", "--at", "1", "--live", "--name", "live")
    assert "completed" in await shell.run("watch", "live")
    await shell.run("fork", "shop", "--at", "1", "--workers", "1", "--record", "simulated.jsonl")
    for run in ("shop", "live"):
        await shell.run("record", run, "-o", f"{run}.jsonl")
    assert "identical to the recorded one" in await shell.run("replay", "live.jsonl")
    assert models(shell, "live.jsonl") == models(shell, "simulated.jsonl") == models(shell, "shop.jsonl")[1:]


@pytest.mark.large
async def test_the_folder_of_a_simulation_can_be_forked(shell: Shell) -> None:
    small = ("--users", "3", "--examples", "5", "--rounds", "1", "--workers", "1")
    await shell.run("simulate", *small, "--name", "first", "--out", "first")
    said = await shell.run("fork", "first", "--at", "1", "--set", "rounds=1", "--workers", "1", COLUMNS="200")
    assert "first continues after round 1 with 1 round" in said
    assert "completed" in said


def test_changes_are_json_or_text() -> None:
    changes = parse_changes(["strategy=median", 'training.personal=["head"]', "training.epochs=2", "attack=null"])
    assert changes == {"strategy": "median", "training": {"personal": ["head"], "epochs": 2}, "attack": None}
