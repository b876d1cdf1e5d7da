"""Recordings without updates: what they contain, and what still works with them."""

from __future__ import annotations

import asyncio
import dataclasses
from pathlib import Path

import numpy as np
import pytest
from typer.testing import CliRunner

from fedbus import UserTask
from fedbus.agents.core.schemas.events import ModelPublished, UpdateSubmitted
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.recording.files import RecordingContent, bus_of, load_recording
from fedbus.bus.schemas.envelope import Stored
from fedbus.cli.main import app
from fedbus.models.run_model import fetched_model
from fedbus.replays.replay import replay_run
from fedbus.replays.summary_recording import record_run
from fedbus.replays.verify import verify_recording
from fedbus.runs.models import find_models
from fedbus.simulation.round_data import Vector
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from tests.support.builders import config
from tests.support.small_data import sources

RUN = "summarised"


def worse_each_round(parameters: Vector, task: UserTask) -> Vector:
    """Train nothing. The first round's model stays the best of the trained ones."""
    return parameters + np.float32(0.02 * task.round * (1 + task.seed % 3))


@pytest.fixture(scope="module")
def simulated() -> SimulatedBus:
    settings = config(rounds=4, users=3).model_copy(update={"images_per_user": 4})
    return simulate(RUN, settings, sources(), SimulationOptions(workers=1, keeps_updates=True, train=worse_each_round))


@pytest.fixture(scope="module")
def path(simulated: SimulatedBus, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The summary of a run with four rounds."""
    path = tmp_path_factory.mktemp("summary") / "run.jsonl.gz"
    asyncio.run(record_run(simulated.bus, RUN, path, include="summary"))
    return path


@pytest.fixture
def recording(path: Path) -> RecordingContent:
    return load_recording(path)


async def test_a_summary_has_all_events_and_of_the_models_only_the_base_the_best_and_the_newest(
    simulated: SimulatedBus, recording: RecordingContent
) -> None:
    assert (recording.include, recording.events) == ("summary", list(simulated.bus.log))
    payloads = [stored.event.data for stored in recording.events]
    updates = {data.update.sha256 for data in payloads if isinstance(data, UpdateSubmitted)}
    assert updates
    assert not updates & recording.objects.keys()
    models = await find_models(simulated.bus, simulated.started)
    assert models.best is not None
    kept = {number for number, model in models.models.items() if model.sha256 in recording.objects}
    assert kept == {0, models.best.round, 4}
    assert len(kept) < len(models.models)


def test_a_replay_checks_all_but_the_models(recording: RecordingContent) -> None:
    outcome = replay_run(recording.events, recording.objects, has_updates=False)
    assert (outcome.differences, outcome.models) == ([], {})
    assert all(outcome.checked[role] for role in ("labeller", "dispatcher", "gateway", "aggregator", "evaluator"))
    changed = [_with_fewer_examples(stored) for stored in recording.events]
    differences = replay_run(changed, recording.objects, has_updates=False).differences
    assert {difference.role for difference in differences} >= {"gateway", "aggregator"}


def _with_fewer_examples(stored: Stored) -> Stored:
    data = stored.event.data
    if not isinstance(data, UpdateSubmitted):
        return stored
    metrics = data.metrics.model_copy(update={"examples": 1})
    event = stored.event.model_copy(update={"data": data.model_copy(update={"metrics": metrics})})
    return dataclasses.replace(stored, event=event)


async def test_a_summary_is_verified_except_for_the_models(recording: RecordingContent) -> None:
    found = await verify_recording(recording)
    assert (found.problems, found.updates, found.models, found.has_updates) == ([], 12, 0, False)
    without_model = [stored for stored in recording.events if not isinstance(stored.event.data, ModelPublished)]
    assert (await verify_recording(dataclasses.replace(recording, events=without_model))).problems


def test_a_simulation_continues_from_a_summary_with_the_data_named_again(path: Path) -> None:
    command = ["simulate", "--from", str(path), "--rounds", "1", "--workers", "1"]
    refusal = CliRunner().invoke(app, command).exception
    assert isinstance(refusal, ObjectMissingError)
    assert "--data" in refusal.hint
    data = ["--data", str(sources().users), "--held-out", str(sources().evaluated_on), "--examples", "4"]
    result = CliRunner().invoke(app, [*command, *data, "--users", "3"])
    assert result.exit_code == 0, result.exception


async def test_the_best_model_can_be_exported_from_a_summary(
    simulated: SimulatedBus, recording: RecordingContent
) -> None:
    async with (
        fetched_model(bus_of(recording), simulated.started, "best") as model,
        fetched_model(simulated.bus, simulated.started, "best") as original,
    ):
        assert (model.round, model.sha256) == (original.round, original.sha256)
        assert np.array_equal(model.trained, original.trained)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("replay {file}", "This recording has no updates, so no model was computed again."),
        ("verify {file}", "This recording has no updates, so no model was computed again."),
        ("report {file} --out {out}", f"{RUN}: completed"),
        ("report {file} --compare {file} --out {out}", f"{RUN}: completed"),
        ("model export {file} --out {out} --round best --format onnx", "inference.onnx"),
    ],
)
def test_commands_open_a_summary(path: Path, tmp_path: Path, command: str, expected: str) -> None:
    arguments = command.format(file=path, out=tmp_path / "out").split()
    result = CliRunner().invoke(app, arguments)
    assert result.exit_code == 0, result.output
    assert expected in result.output
