"""The test kit: runs in virtual time, with faults, and assertions about their events."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.rounds.user_selection import random_generator, select_users
from fedbus.agents.core.strategies.registry import UnknownStrategyError
from fedbus.simulation.run import AGENTS
from fedbus.strategies import RunningMean, Step, Strategy
from fedbus.testing import START, Device, Trial, crash, go_offline, lose_update, simulate, slow_down

SMALL: dict[str, Any] = {"users": 4, "examples_per_user": 5, "rounds": 2, "quorum": {"fraction": 0.75}}


def shifted(parameters: Any, task: Any) -> Any:
    """Train nothing, but return other parameters for each user."""
    return parameters + np.float32(0.001 * (task.seed % 7))


def small(**options: Any) -> Trial:
    return simulate(**{**SMALL, "train": shifted, **options})


def test_equal_trials_have_equal_events() -> None:
    first, second = small(), small()
    assert list(first.events()) == list(second.events())
    assert next(first.events()).time == START


def test_a_lost_update_is_missing_in_its_round_alone() -> None:
    run = small(quorum={"fraction": 0.75, "grace_s": 60}, faults=[lose_update("user-003", round=2)])
    assert [event.data.accepted for event in run.find("round.closed")] == [4, 3]
    assert [event.data.round for event in run.find("update.submitted", user="user-003")] == [1]
    assert run.one("round.closed", round=2).data.missing == 1


def test_a_slow_device_is_late() -> None:
    run = small(faults=[slow_down("user-001", 1_000)])
    assert run.find("update.submitted", user="user-001") == []
    usual = run.seconds(run.one("round.closed", round=1))
    patient = small(quorum={"fraction": 1, "deadline_s": 3_600}, faults=[slow_down("user-001", 1_000)])
    assert patient.seconds(patient.one("round.closed", round=1)) > 100 * usual


def test_a_device_returns_after_it_was_offline() -> None:
    run = small(quorum={"fraction": 1}, faults=[go_offline("user-002", 0, 100)])
    assert [event.data.accepted for event in run.find("round.closed")] == [4, 4]
    assert 100 < run.seconds(run.one("update.submitted", round=1, user="user-002")) < 110
    assert run.find("update.submitted", user="user-002", round=1)[0].data.client == "user-002"


def test_a_device_that_never_returns_fails_a_run_that_waits_for_it() -> None:
    run = small(quorum={"fraction": 1, "deadline_s": 60}, faults=[go_offline("user-002")])
    assert run.one("run.finished").data.status == "failed"
    assert run.seconds(run.one("run.finished")) == pytest.approx(180, abs=1)


@pytest.mark.parametrize(
    "settings",
    [{"clip_to_median": 1.0}, {"strategy": "fedadam"}, {"asynchronous": {"buffer": 2}, "quorum": {}, "rounds": 3}],
)
def test_a_run_has_the_same_events_if_its_agents_crash(settings: dict[str, Any]) -> None:
    crashes = [
        crash(agent, after=after, round=number)
        for agent in AGENTS
        for after in ("round.planned", "task.assigned", "update.submitted", "round.closed", "model.published")
        for number in (1, 2)
    ]
    usual, crashed = small(**settings), small(**settings, faults=crashes)
    assert usual.one("run.finished").data.status == "completed"
    assert list(crashed.events()) == list(usual.events())


def test_a_crash_can_wait_for_a_round() -> None:
    run = small(faults=[crash("aggregator", after="round.closed", round=2)])
    assert run.replay().differences == []


def test_a_test_can_set_the_clock_and_write_its_own_devices() -> None:
    class Lazy:
        """Devices that start an hour late."""

        def device(self, user: str) -> Device:
            return Device(examples_per_s=1e6, download_bytes_s=1e9, upload_bytes_s=1e9)

        def begins_at(self, user: str, at_s: float) -> float:
            return max(at_s, 3_600)

        def available_until(self, user: str, at_s: float) -> float:
            return float("inf")

        def drops_out(self, user: str, round: int) -> bool:
            return False

    noon = datetime(2030, 6, 1, 12, tzinfo=UTC)
    run = small(devices=Lazy(), starts_at=noon, quorum={"deadline_s": 7_200})
    first = run.find("update.submitted")[0]
    assert first.time - noon == pytest.approx(timedelta(hours=1), abs=timedelta(seconds=1))


def test_an_assertion_about_events_shows_what_there_is() -> None:
    run = small()
    with pytest.raises(AssertionError, match=r"0 events round.closed with round=3; all round.closed:\n.*round=1"):
        run.one("round.closed", round=3)
    with pytest.raises(AssertionError, match=r"2 events round\.closed with any data"):
        run.one("round.closed")
    with pytest.raises(ValueError, match=r"'round\.close'.*round\.closed"):
        run.find("round.close")


def test_impossible_crashes_are_rejected() -> None:
    with pytest.raises(ValueError, match=r"'evaluator'.*dispatcher"):
        crash("evaluator", after="round.closed")  # type: ignore[arg-type]
    with pytest.raises(ValueError, match="unknown event type 'closed'"):
        crash("aggregator", after="closed")


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        (lose_update("user-03"), r"lose_update: .*'user-03'.*user-000 to user-003"),
        (slow_down("user-004", 2), r"slow_down: .*no user 'user-004'"),
        (go_offline("ann"), r"go_offline: .*no user 'ann'"),
        (lose_update("user-003", round=9), r"lose_update: .*no round 9.* 1 to 2"),
        (lose_update("user-003", round=0), "no round 0"),
        (crash("gateway", after="round.closed", round=3), r"crash: .*no round 3"),
    ],
)
def test_a_fault_of_an_unknown_user_or_round_is_rejected(fault: Any, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        small(faults=[fault])


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        (
            crash("gateway", after="round.extended"),
            r"crash.*round\.extended.*not occur.*compl",
        ),
        (crash("gateway", after="model.published", round=0), r"model\.published.*not occur.*round 0"),
        (crash("gateway", after="run.finished"), r"run\.finished did not occur"),
        (go_offline("user-001", 86_400), r"go_offline.*ended before"),
    ],
)
def test_a_fault_without_effect_is_rejected(fault: Any, problem: str) -> None:
    with pytest.raises(ValueError, match=problem):
        small(faults=[fault])


def test_a_fault_of_a_user_without_a_task_is_rejected() -> None:
    users = [f"user-{number:03}" for number in range(4)]
    (idle,) = set(users) - set(select_users(users, 3, random_generator(0, "users", 1)))
    for fault in (lose_update(idle, round=1), slow_down(idle, 2)):
        with pytest.raises(ValueError, match=f"{idle}.*no task"):
            small(fraction=0.75, rounds=1, faults=[fault])


def test_impossible_faults_are_rejected() -> None:
    for factor in (0, -1, float("nan"), float("inf")):
        with pytest.raises(ValueError, match="choose a positive factor"):
            slow_down("user-001", factor)
    with pytest.raises(ValueError, match=r"60 s.* 50 s"):
        go_offline("user-001", 60, 50)


class Constant(Strategy[RunningMean]):
    """Multiply the model by a constant, and ignore the updates."""

    factor: float = 1.0

    def new_accumulator(self, parameters: int) -> RunningMean:
        return RunningMean(parameters)

    def step(self, mean: RunningMean, step: Step) -> None:
        step.model[:] = step.parent * self.factor


def test_a_run_can_use_a_strategy_class_of_the_test() -> None:
    run = small(strategy=Constant)
    assert len({event.data.model.sha256 for event in run.find("model.published")}) == 1
    assert run.replay().differences == []
    scaled = small(strategy=Constant, strategy_settings={"factor": 0.5})
    assert len({event.data.model.sha256 for event in scaled.find("model.published")}) == 2
    with pytest.raises(UnknownStrategyError, match=r"builtins:int.*not a strategy"):
        small(strategy=int)


def test_fedbus_simulate_takes_a_strategy_class() -> None:
    run = fedbus.simulate(users=2, examples_per_user=2, rounds=1, train=shifted, workers=1, strategy=Constant)
    assert run.view.started.config.strategy == f"{__name__}:Constant"
    assert run.view.finished is not None
    assert run.view.finished.status == "completed"


@pytest.mark.parametrize("own_data", [False, True])
@pytest.mark.in_ci("True")
async def test_a_program_with_an_event_loop_can_record_its_run(tmp_path: Path, own_data: bool) -> None:
    run = fedbus.simulate(train=shifted, own_data=own_data, **SMALL)
    assert len(run.record(tmp_path / "run.jsonl").report().rounds) == 2
