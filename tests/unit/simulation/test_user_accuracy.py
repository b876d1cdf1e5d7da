"""The accuracy for each user, with the bundled model and few images."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fedbus import UserTask
from fedbus.bus.errors import ObjectMissingError
from fedbus.cli.main import app
from fedbus.replays.summary_recording import record_run
from fedbus.runs.views.user_results import NoUserResultsError
from fedbus.runs.views.user_statistics import UserResults
from fedbus.simulation.round_data import Vector
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from fedbus.simulation.user_accuracy import measure_users, results_from_events
from tests.support.builders import config
from tests.support.small_data import sources


def simulated(users: int, **changes: object) -> SimulatedBus:
    settings = config(rounds=2, users=users).model_copy(update={"images_per_user": 6, **changes})
    return simulate("trial", settings, sources(), SimulationOptions(workers=1))


def measured(run: SimulatedBus, *, alone: bool = True) -> UserResults:
    seen = list[tuple[int, int]]()
    results = asyncio.run(
        measure_users(run.bus, list(run.bus.log), alone=alone, workers=1, progress=lambda *counts: seen.append(counts))
    )
    assert seen == [(done + 1, len(results.users)) for done in range(len(results.users))]
    return results


@pytest.mark.parametrize("share", [0.0, 0.5])
def test_the_only_user_of_a_run_gets_the_same_model_alone(share: float):
    results = measured(simulated(1, held_back=share))
    assert results.measured_on == ("held-back" if share else "classes")
    assert results.alone is not None
    assert results.alone == pytest.approx(results.after)


def test_the_final_model_is_measured_too_if_the_examples_are_there():
    run = simulated(3, held_back=0.5)
    from_events, exact = asyncio.run(results_from_events(run.bus, list(run.bus.log))), measured(run, alone=False)
    assert (from_events.round, exact.round) == (1, 2)
    assert from_events.before.tolist() == exact.before.tolist()


@pytest.mark.parametrize(("method", "share"), [({"personal": ("classifier",)}, 0.0), ({"ditto": 1e-9}, 0.5)])
def test_the_personal_model_of_the_only_user_is_as_good_as_a_shared_one(method: dict[str, object], share: float):
    training = config().training.model_copy(update=method)
    personal, shared = (measured(simulated(1, held_back=share, **more)) for more in ({"training": training}, {}))
    assert (personal.personal, shared.personal) == (True, False)
    assert personal.after == pytest.approx(shared.after)


def shifted(parameters: Vector, task: UserTask) -> Vector:
    return parameters


def test_the_training_of_a_function_cannot_be_repeated():
    run = simulate("trial", config(users=2), sources(), SimulationOptions(workers=1, train=shifted))
    with pytest.raises(NoUserResultsError, match="other code"):
        measured(run)


def test_the_command_reads_a_folder_and_writes_all_users(tmp_path: Path):
    run, table = simulated(2), tmp_path / "users.csv"
    asyncio.run(record_run(run.bus, "trial", tmp_path / "recording.jsonl.gz", include="summary"))
    result = CliRunner().invoke(app, ["users", str(tmp_path), "-o", str(table)])
    assert result.exit_code == 0, result.exception
    assert "2 users: " in result.output
    assert [line.split(",")[0] for line in table.read_text().splitlines()] == ["user", "user-000", "user-001"]
    result = CliRunner().invoke(app, ["users", str(tmp_path), "--alone"])
    assert isinstance(result.exception, ObjectMissingError)
    assert "--include all" in result.exception.hint
