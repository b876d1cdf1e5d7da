"""After SIGKILL at any crash point, a run completes with the same models and without problems in its event log."""

from __future__ import annotations

from itertools import zip_longest
from pathlib import Path

import pytest

from fedbus.agents.runtime.crash_points import AGGREGATOR, CLIENT, DISPATCHER, EVALUATOR, GATEWAY, LABELLER, POINTS
from tests.chaos.conftest import Survived, Undisturbed
from tests.chaos.disturbances import kill_broker_at
from tests.chaos.system import Outcome, complete, small
from tests.support.builders import strategies_for_any_model

# Each run crashes at one point in every type of process, because crashes of different processes do not interfere.
KINDS = (LABELLER, DISPATCHER, AGGREGATOR, EVALUATOR, GATEWAY, CLIENT)
BATCHES = [[point for point in batch if point] for batch in zip_longest(*KINDS)]
REPRESENTATIVE = ["dispatcher.round.planned", "aggregator.round.closed", "gateway.submitted", "client.update_sent"]


def test_every_crash_point_is_in_the_matrix() -> None:
    # The crash points of the bus are tested below (publisher) and in tests/broker/bus/test_retries.py (workers).
    assert sorted(point for batch in BATCHES for point in batch) == sorted(POINTS)


def check(outcome: Outcome, reference: Outcome, points: list[str]) -> None:
    assert outcome.status == "completed"
    assert outcome.crashed == set(points)
    assert sum(outcome.restarts.values()) == len(points)
    assert outcome.models == reference.models
    assert outcome.verdict.problems == []


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.parametrize("points", BATCHES, ids=lambda points: points[-1].split(".", 1)[1])
@pytest.mark.in_ci("object_put")
async def test_a_crash_at_any_point_changes_nothing(
    points: list[str], undisturbed: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    outcome = await complete(tmp_path / "system", crash_at=points)
    check(outcome, undisturbed, points)
    survived += [Survived(point, outcome) for point in points]


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.parametrize("point", AGGREGATOR)
@pytest.mark.parametrize("strategy", [name for name in strategies_for_any_model() if name != "fedavg"])
@pytest.mark.in_ci("fedadam-aggregator.state_put")
async def test_a_crash_of_the_aggregator_changes_nothing_with_any_strategy(
    strategy: str, point: str, undisturbed_with: Undisturbed, survived: list[Survived], tmp_path: Path
) -> None:
    reference = await undisturbed_with(strategy)
    # Crash in the second round at points that are reached once per round, because it starts with server state.
    occurrence = ":2" if point not in ("aggregator.received", "aggregator.added") else ""
    outcome = await complete(tmp_path / "system", config=small(strategy=strategy), crash_at=[point + occurrence])
    check(outcome, reference, [point])
    survived.append(Survived(f"{point} with {strategy}", outcome))


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.full
async def test_the_strategies_make_different_models(undisturbed_with: Undisturbed) -> None:
    models = [(await undisturbed_with(strategy)).model for strategy in strategies_for_any_model()]
    assert len(set(models)) == len(models)


@pytest.mark.timeout(240)
@pytest.mark.quick
async def test_crashes_of_four_processes_and_the_broker_change_nothing(
    undisturbed: Outcome, survived: list[Survived], tmp_path: Path
) -> None:
    killed = kill_broker_at("task.assigned")
    outcome = await complete(tmp_path / "system", crash_at=REPRESENTATIVE, disturb=killed)
    check(outcome, undisturbed, REPRESENTATIVE)
    survived.append(Survived(f"{', '.join(REPRESENTATIVE)} and the broker at once", outcome))


@pytest.mark.chaos
@pytest.mark.timeout(240)
@pytest.mark.full
async def test_a_crash_between_two_windows_of_one_publication_changes_nothing(
    survived: list[Survived], tmp_path: Path
) -> None:
    # The publisher writes fewer tasks at once, so at the crash only some of the tasks are assigned.
    config = small(users=300, images=1, rounds=1)
    reference = await complete(tmp_path / "reference", config=config)
    points = ["publisher.between_windows:1"]
    outcome = await complete(tmp_path / "system", config=config, crash_at=points)
    check(outcome, reference, ["publisher.between_windows"])
    survived.append(Survived("publisher.between_windows", outcome))
