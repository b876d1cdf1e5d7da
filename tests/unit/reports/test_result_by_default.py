"""Without a round, every command takes the run's result, and not its newest model."""

from __future__ import annotations

import asyncio
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner

import fedbus
from fedbus import UserTask
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.cli.main import app
from fedbus.replays.summary_recording import record_run
from fedbus.runs.views.run import RunView
from fedbus.simulation.round_data import Vector
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from fedbus.simulation.user_accuracy import measure_users
from fedbus.starting.from_run import successor_of
from tests.support.builders import config
from tests.support.small_data import sources

RUN = "spoiled"


def spoil_the_last_round(parameters: Vector, task: UserTask) -> Vector:
    return parameters if task.round == 1 else -parameters


def spoiled(held_back: float) -> SimulatedBus:
    settings = config(rounds=2, users=3).model_copy(update={"images_per_user": 8, "held_back": held_back})
    simulated = simulate(RUN, settings, sources(), SimulationOptions(workers=1, train=spoil_the_last_round))
    view = RunView.of(list(simulated.bus.log))
    assert (view.result_round, view.newest_model_round) == (1, 2)
    return simulated


@pytest.fixture(scope="module")
def simulated() -> SimulatedBus:
    return spoiled(held_back=0)


@pytest.fixture(scope="module")
def path(simulated: SimulatedBus, tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("result") / "run.jsonl.gz"
    asyncio.run(record_run(simulated.bus, RUN, path, include="summary"))
    return path


def test_the_export_is_the_result(simulated: SimulatedBus, path: Path, tmp_path: Path) -> None:
    result = CliRunner().invoke(app, ["model", "export", str(path), "-o", str(tmp_path), "--format", "raw"])
    assert result.exit_code == 0, result.output
    assert "round 1" in result.stderr
    assert "\\n" not in result.output
    events = (stored.event.data for stored in simulated.bus.log)
    first = next(event for event in events if isinstance(event, ModelPublished))
    assert (tmp_path / "parameters.f32").read_bytes() == asyncio.run(simulated.bus.objects.get(first.model))


async def test_a_further_run_starts_from_the_result(simulated: SimulatedBus) -> None:
    assert (await successor_of(simulated.bus, simulated.started, None, {})).round == 1


def test_the_users_of_a_recording_are_measured_with_the_result(path: Path) -> None:
    assert "round 1" in CliRunner().invoke(app, ["users", str(path)]).output
    users = fedbus.load_recording(path).report().user_results
    assert users is not None
    assert users.round == 1
    assert users.after == users.before


async def test_local_test_sets_measure_the_result_and_in_sweeps_the_last_round() -> None:
    simulated = await asyncio.to_thread(spoiled, held_back=0.5)
    events = list(simulated.bus.log)
    result = await measure_users(simulated.bus, events, alone=False, workers=1)
    assert result.round == 1
    assert np.array_equal(result.after, result.before)
    last = await measure_users(simulated.bus, events, alone=False, workers=1, is_last_round=True)
    assert last.round == 2
