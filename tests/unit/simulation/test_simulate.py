"""A whole run in one process, with the bundled model and few images."""

from __future__ import annotations

import asyncio
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import numpy as np
import pytest

from fedbus import UserTask
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import AsynchronousSpec, QuorumSpec, RunConfig, StragglerSpec
from fedbus.artifacts.errors import ManifestError
from fedbus.bus.schemas.payload import Payload
from fedbus.preparing.checks.data_checks import DataMismatchError
from fedbus.preparing.code_settings import TrainingFunctionError
from fedbus.replays.replay import replay_run
from fedbus.reports.tables import round_rows
from fedbus.requests.sources import RunSources
from fedbus.runs.views.run import RunView
from fedbus.simulation.fleets.drawn import FleetSpec, SimulatedFleet
from fedbus.simulation.learners.learner import EngineLearner
from fedbus.simulation.round_data import Vector
from fedbus.simulation.simulate import (
    SimulatedBus,
    SimulationOptions,
    SimulationRefusedError,
    reason_for_predictions,
    simulate,
)
from tests.support.builders import config as run_config
from tests.support.small_data import sources

ON_ALL = run_config().training.model_copy(update={"select": "all", "batch_size": 5})


def small(**changes: object) -> RunConfig:
    return run_config(rounds=2, users=4).model_copy(update={"images_per_user": 5, **changes})


def simulated(config: RunConfig, **options: object) -> SimulatedBus:
    return simulate("trial", config, sources(), SimulationOptions(**{"workers": 1, **options}))


def events_of(run: SimulatedBus, *types: type[Payload]) -> list[Payload]:
    return [stored.event.data for stored in run.bus.log if isinstance(stored.event.data, types)]


def events_at(run: SimulatedBus, *types: type[Payload]) -> list[datetime]:
    return [stored.time for stored in run.bus.log if isinstance(stored.event.data, types)]


def shifted(parameters: Vector, task: UserTask) -> Vector:
    """Train nothing, but return other parameters for each user."""
    return parameters + np.float32(0.001 * (task.seed % 7))


def test_the_number_of_workers_changes_no_bit_of_the_model(monkeypatch: pytest.MonkeyPatch):
    alone = simulated(small())
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 0.0)
    with_workers = simulated(small(), workers=2)
    assert alone.finished.status == "completed"
    assert alone.finished == with_workers.finished
    assert [type(data) for data in events_of(alone, Payload)] == [
        type(data) for data in events_of(with_workers, Payload)
    ]


def test_a_worker_evaluates_beside_rounds_that_stay_in_this_process(monkeypatch: pytest.MonkeyPatch):
    config, here = small(users=1, rounds=4, training=ON_ALL), []
    alone = simulated(config)
    scores = EngineLearner.scores

    def noted(learner, model, end):
        here.append(model)
        return scores(learner, model, end)

    monkeypatch.setattr(EngineLearner, "scores", noted)
    monkeypatch.setattr("fedbus.simulation.workers.elastic.FORK_S", 0.0)
    beside = simulated(config, workers=2)
    assert events_of(beside, ModelEvaluated) == events_of(alone, ModelEvaluated)
    assert len(here) == (2 if sys.platform == "linux" else 5)
    shares = beside.time_shares
    assert min(shares.arithmetic, shares.tasks, shares.server) > 0
    assert shares.arithmetic + shares.tasks + shares.server + shares.idle == pytest.approx(1)


@pytest.mark.parametrize("together", [False, True])
def test_a_run_without_predictions_has_the_same_model_and_replays(together: bool):
    config = small(users=2, rounds=1, training=ON_ALL)
    run = simulated(config, together=together, predictions=False, keeps_updates=True)
    assert run.finished == simulated(config, together=together).finished
    assert [data.metrics.predictions for data in events_of(run, UpdateSubmitted)] == [(), ()]
    assert not run.started.simulated.has_predictions
    events = list(run.bus.log)
    assert replay_run(events, run.bus.objects.contents).differences == []
    # The same updates are invalid in a run that claims to predict.
    claims = run.started.model_copy(update={"simulated": Simulated()})
    events[0] = replace(events[0], event=events[0].event.model_copy(update={"data": claims}))
    assert "predictions is 5 for this task" in str(replay_run(events, run.bus.objects.contents).differences)


def test_a_run_that_needs_predictions_makes_them():
    run = simulated(small(users=1, rounds=1), predictions=False)
    assert run.started.simulated.has_predictions
    assert [len(data.metrics.predictions) for data in events_of(run, UpdateSubmitted)] == [5]
    assert "secure aggregation" in reason_for_predictions(small(training=ON_ALL, protection=ProtectionSpec(epsilon=8)))


@pytest.mark.parametrize("changes", [{}, {"clip_to_median": 0.5}, {"strategy": "fedadam"}, {"strategy": "median"}])
def test_a_simulation_replays_without_a_difference(changes: dict[str, object]):
    run = simulated(small(**changes), train=shifted, keeps_updates=True)
    replayed = replay_run(list(run.bus.log), run.bus.objects.contents)
    assert replayed.differences == []
    assert run.finished.final_model is not None
    assert replayed.final_model == run.finished.final_model.sha256
    assert replayed.checked["aggregator"] >= 4


def test_updates_are_dropped_unless_they_are_asked_for():
    run = simulated(small(), train=shifted)
    updates = {data.update.sha256 for data in events_of(run, UpdateSubmitted)}
    assert updates
    assert not updates & run.bus.objects.contents.keys()


def test_a_round_with_a_quorum_leaves_out_slow_devices():
    config = small(users=10, quorum=QuorumSpec(fraction=0.5))
    run = simulated(config, train=shifted, keeps_updates=True)
    assert [(data.reason, data.accepted) for data in events_of(run, RoundClosed)] == [("quorum", 5)] * 2
    assert {data.code for data in events_of(run, UpdateRejected)} <= {"stale"}
    assert replay_run(list(run.bus.log), run.bus.objects.contents).differences == []


def test_virtual_time_gives_the_same_events_again():
    when = datetime(2026, 1, 1, tzinfo=UTC)
    options = {"train": shifted, "devices": "phones,dropout=0", "starts_at": when}
    first, second = (simulated(small(), **options) for _ in range(2))
    assert list(first.bus.log) == list(second.bus.log)
    assert first.bus.objects.contents == second.bus.objects.contents


def test_a_device_that_never_answers_is_too_late_at_the_deadline():
    config = small(quorum=QuorumSpec(fraction=0.75, deadline_s=60))
    slow = SimulatedFleet(FleetSpec(spread=0, dropout=0, examples_per_s=0.01), seed=0)
    run = simulated(config, train=shifted, devices=slow)
    assert run.finished.status == "failed"
    assert "within 3 times 60 s" in run.finished.reason
    events = list(run.bus.log)
    assert events[-1].time - events[0].time == timedelta(seconds=180)


def test_a_slow_machine_is_not_too_late_without_devices(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("fedbus.simulation.run.UPDATES_AT_ONCE", 1)
    config = small(quorum=QuorumSpec(deadline_s=1e-6, extensions=0))
    run = simulated(config, train=shifted, keeps_updates=True)
    assert [(data.reason, data.accepted) for data in events_of(run, RoundClosed)] == [("all", 4)] * 2
    assert replay_run(list(run.bus.log), run.bus.objects.contents).differences == []


def test_devices_that_drop_out_need_a_lower_quorum():
    with pytest.raises(SimulationRefusedError, match=r"drop out.* 8%"):
        simulated(small(), devices="phones")


def test_an_asynchronous_run_makes_a_model_from_each_buffer():
    run = simulated(small(rounds=4, asynchronous=AsynchronousSpec(buffer=2)), train=shifted)
    assert [data.updates for data in events_of(run, ModelPublished)] == [2] * 4
    trained_before = [data for data in events_of(run, UpdateSubmitted) if data.round == 1]
    assert len(trained_before) > 2
    assert events_at(run, ModelPublished) == events_at(run, ModelEvaluated)[1:]
    evaluated, finished = list(run.bus.log)[-2:]
    assert (evaluated.event.data.TYPE, finished.event.data.TYPE) == ("model.evaluated", "run.finished")
    assert finished.time == events_at(run, RoundClosed)[-1]


def test_a_task_that_diverges_does_not_count():
    def diverges(parameters: Vector, task: UserTask) -> Vector:
        return parameters * np.float32(np.nan) if task.user == "user-001" else parameters

    run = simulated(small(quorum=QuorumSpec(fraction=0.75)), train=diverges)
    assert [(data.accepted, data.rejected) for data in events_of(run, RoundClosed)] == [(3, 1), (3, 1)]


def test_a_run_whose_tasks_all_diverge_fails_with_the_reason():
    run = simulated(small(), train=lambda parameters, task: np.full_like(parameters, np.inf))
    assert run.finished.status == "failed"
    assert "training diverged" in run.finished.reason
    assert len(events_of(run, RoundFailed)) == 1


def test_a_wrong_result_of_the_training_function_is_explained():
    with pytest.raises(TrainingFunctionError, match=r"returned float64 \(8842,\)"):
        simulated(small(), train=lambda parameters, task: parameters.astype(np.float64))


@pytest.mark.parametrize("method", [{"proximal": 0.1}, {"ditto": 0.1}, {"stragglers": StragglerSpec(fraction=0.5)}])
def test_a_method_that_a_training_function_would_ignore_is_refused_at_once(method: dict[str, object]):
    training = small().training.model_copy(update={"epochs": 2, **method})
    with pytest.raises(TrainingFunctionError, match=f"cannot have the setting {next(iter(method))}"):
        simulated(small(training=training), train=shifted, watch=lambda stored: pytest.fail("the run began"))


def test_a_training_function_returns_the_control_variates_of_scaffold():
    def keeps(parameters: Vector, task: UserTask) -> tuple[Vector, Vector]:
        assert (task.state is None) == (task.round == 1)
        return shifted(parameters, task), parameters

    assert simulated(small(strategy="scaffold"), train=keeps).finished.status == "completed"
    with pytest.raises(TrainingFunctionError, match=r"no state.*user-000.*scaffold"):
        simulated(small(strategy="scaffold"), train=shifted)


def test_an_asynchronous_run_refuses_the_state_that_a_training_function_returns():
    with pytest.raises(TrainingFunctionError, match=r"state.*asynchronous"):
        simulated(
            small(asynchronous=AsynchronousSpec(buffer=2)), train=lambda parameters, task: (parameters, parameters)
        )


def test_each_round_trains_the_selected_users_alone():
    run = simulated(small(fraction=0.5), train=shifted)
    assert [data.round for data in events_of(run, TaskAssigned)] == [1, 1, 2, 2]
    assert [data.updates for data in events_of(run, ModelPublished)] == [2, 2]


def test_a_function_with_its_own_data_needs_none_of_the_users():
    run = simulated(small(users=3_000, fraction=0.01), train=shifted, own_data=True)
    assert [data.updates for data in events_of(run, ModelPublished)] == [30, 30]
    assert events_of(run, TaskAssigned, UpdateSubmitted) == []
    assert [row.updates_accepted for row in round_rows(RunView.of(run.bus.log))] == [0, 30, 30]


def test_a_function_with_its_own_data_gets_no_examples():
    with pytest.raises(TrainingFunctionError, match="own_data"):
        simulated(small(), train=lambda parameters, task: parameters * task.examples.size, own_data=True)


def test_updates_above_the_largest_norm_do_not_count():
    run = simulated(small(max_update_norm=1e-9), train=lambda parameters, task: parameters + 1, keeps_updates=True)
    assert events_of(run, UpdateSubmitted) == []
    rejected = events_of(run, UpdateRejected)
    assert rejected
    assert all("the run accepts at most 1e-09" in data.reason for data in rejected)
    assert replay_run(list(run.bus.log), run.bus.objects.contents).differences == []


@pytest.mark.parametrize("together", [False, True])
@pytest.mark.in_ci("False")
def test_systems_that_cannot_fork_get_copies_of_the_learner(monkeypatch: pytest.MonkeyPatch, together: bool):
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 0.0)
    monkeypatch.setattr("fedbus.simulation.workers.elastic.START_METHOD", "spawn")
    run = simulated(small(users=6), workers=2, together=together)
    assert run.finished.status == "completed"


def test_too_many_users_with_examples_are_refused_at_once():
    with pytest.raises(DataMismatchError, match=r"100,000 users.* 100,001"):
        simulated(small(users=100_001))


def test_a_program_with_an_event_loop_can_simulate():
    async def notebook() -> str:
        return simulated(small(), train=shifted).finished.status

    assert asyncio.run(notebook()) == "completed"


def test_missing_artifacts_are_named(tmp_path):
    with pytest.raises(ManifestError, match=str(tmp_path)):
        simulate("trial", small(), RunSources(tmp_path), SimulationOptions())


def test_a_training_function_can_take_and_return_named_arrays():
    def by_name(parameters: Vector, task: UserTask) -> dict:
        assert {name: array.shape for name, array in task.arrays.items()} == task.shapes
        return {name: shifted(array, task).astype(np.float64) for name, array in reversed(task.arrays.items())}

    assert simulated(small(), train=by_name).finished == simulated(small(), train=shifted).finished
