"""``fedbus simulate`` as a person runs it, and the same run with a broker and a client."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import fedbus
from tests.commands.conftest import Shell
from tests.support.small_data import few_held_out

SMALL = {"users": 4, "examples_per_user": 5, "rounds": 2}
LIVE_AND_SIMULATED = (
    {"clip_to_median": 1.0},
    {"strategy": "fedadam"},
    {"strategy": "median", "training": {"encoding": "int8"}},
    {"fraction": 0.5, "training": {"train_on": "all", "epochs": 2}},
    {"attack": "min-max,users=0.25", "clip_to_median": 1.0},
    {"rounds": 30, "stop_after": 1, "best_by": "f1"},
)


def final_model(run: fedbus.Run | fedbus.Simulation) -> str:
    assert run.view.finished is not None
    assert run.view.finished.final_model is not None, run.view.finished.reason
    return run.view.finished.final_model.sha256


async def test_a_simulation_and_a_live_run_end_with_the_same_model():
    async with fedbus.local("native:1") as bus:
        for changes in LIVE_AND_SIMULATED:
            settings = {**SMALL, **changes, "sources": {"held_out": str(few_held_out())}}
            live = await bus.start(settings)
            await live.wait()
            simulated = fedbus.simulate(settings)
            assert final_model(simulated) == final_model(live), changes
            assert simulated.view.finished.reason == live.view.finished.reason
            assert ("no gain" in live.view.finished.reason) == ("stop_after" in changes)
            columns = ["accuracy", "loss", "updates_accepted"]
            assert simulated.table("rounds")[columns].equals(live.table("rounds")[columns])


@pytest.mark.large
@pytest.mark.full
async def test_hostile_users_do_the_same_in_a_simulation_and_a_live_run():
    async with fedbus.local("native:1") as bus:
        for attack in ("label-flip,users=0.5", "backdoor,users=0.5,target=3", "sign-flip,users=0.5", "noise,users=0.5"):
            settings = {**SMALL, "attack": attack, "sources": {"held_out": str(few_held_out())}}
            live = await bus.start(settings)
            await live.wait()
            simulated = fedbus.simulate(settings)
            assert simulated.view.started.attackers == live.view.started.attackers
            assert final_model(simulated) == final_model(live), attack
            assert simulated.table("rounds").columns.equals(live.table("rounds").columns)


@pytest.mark.large
@pytest.mark.parametrize("kind", ["classes", "quantity", "text"])
@pytest.mark.full
async def test_other_types_of_data_end_with_the_same_model_too(kind: str, tmp_path: Path):
    draw = np.random.default_rng(0)
    frame = pd.DataFrame({"size": draw.integers(20, 200, 120), "town": draw.choice(["Bonn", "Ulm"], 120)})
    if kind == "text":
        frame = pd.DataFrame(
            {"text": [f"{'cheap pills' if spam else 'see you'} {n}" for n, spam in enumerate(frame.town == "Bonn")]}
        )
        frame["label"] = ["spam" if "pills" in text else "ham" for text in frame.text]
    else:
        frame["label"] = frame["size"] * 2500.5 if kind == "quantity" else frame["size"] > 100
    data = fedbus.prepare(frame, tmp_path / "data", label="label")
    model = data.suggest_model()
    simulated = fedbus.simulate(data=data, model=model, users=4, rounds=2)
    async with fedbus.local("native:1") as bus:
        live = await bus.start(data=data, model=model, users=4, rounds=2)
        await live.wait()
    assert final_model(simulated) == final_model(live)


async def test_its_files_open_in_other_commands(shell: Shell):
    held_out = str(few_held_out())
    said = await shell.run(
        *("simulate", "--users", "3", "--examples", "5", "--rounds", "1", "--held-out", held_out, "--out", "out"),
        *("--include", "replay", "--record", "whole.jsonl", "--train-on", "all", "--no-predictions"),
    )
    assert "completed" in said
    assert "% arithmetic" in said
    report = json.loads((shell.folder / "out" / "report.json").read_text())
    assert report["status"] == "completed"
    assert (shell.folder / "out" / "inference.onnx").exists()
    for recording in ("out/recording.jsonl.gz", "whole.jsonl"):
        assert "identical to the recorded one" in await shell.run("replay", recording)
    await shell.run("users", "whole.jsonl", "--out", "new/users.csv")
    assert (shell.folder / "new" / "users.csv").read_text().startswith("user,")


async def test_a_simulation_continues_from_a_recorded_one(shell: Shell):
    small = ("--users", "3", "--examples", "5", "--rounds", "1", "--held-out", str(few_held_out()))
    await shell.run("simulate", *small, "--name", "first", "--record", "first.jsonl", "--include", "all")
    said = await shell.run("simulate", "--from", "first.jsonl", "--rounds", "1", COLUMNS="200")
    assert "the simulation starts from the model of round 1 of first" in said
    assert "completed" in said


async def test_a_misspelled_column_of_devices_is_named_once(shell: Shell):
    (shell.folder / "devices.csv").write_text("examples_per_s,uplaod_kbit_s\n50,100\n")
    warning = "devices.csv: columns without a meaning for devices: uplaod_kbit_s"
    small = ("--users", "3", "--examples", "5", "--rounds", "1", "--held-out", str(few_held_out()))
    said = await shell.run("simulate", *small, "--devices", "devices.csv", COLUMNS="200")
    assert said.count(warning) == 1

    settings = 'users = 3\nimages_per_user = 5\nrounds = 1\nseeds = 2\ndevices = "devices.csv"\n'
    (shell.folder / "sweep.toml").write_text(f'{settings}[sources]\nheld_out = "{few_held_out()}"\n')
    said = await shell.run("sweep", "sweep.toml", COLUMNS="200")
    assert said.count(warning) == 1


async def test_a_wrong_option_ends_before_anything_is_trained(shell: Shell):
    assert "unknown devices 'fones'" in await shell.run("simulate", "--devices", "fones", code=1)
    assert "the settings name data and model on a bus" in await _with_objects(shell)


async def _with_objects(shell: Shell) -> str:
    names = "".join(f'{name} = "sha256-{"0" * 64}"\n' for name in ("dataset", "artifacts", "base_model"))
    (shell.folder / "run.toml").write_text(f"users = 3\n[objects]\n{names}")
    return await shell.run("simulate", "--config", "run.toml", code=1)
