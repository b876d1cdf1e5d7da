"""A round leaves out updates that are absurdly larger than the others."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.learning.limits import outliers_among
from fedbus.agents.core.schemas.attacks import AttackSpec
from fedbus.agents.core.schemas.events import MAX_OUTLIERS, RoundClosed, UpdateRejected
from fedbus.agents.core.strategies.strategy import Vector
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, new_event
from fedbus.tools.analysis.report import results_in_words
from fedbus.tools.analysis.report.rounds_text import model_rows
from fedbus.tools.simulation.custom_training import UserTask
from tests.support.builders import config
from tests.unit.agents.core.rounds.test_aggregation import HONEST, HUGE, Round
from tests.vectors.view_case import closed


@pytest.mark.parametrize(
    ("norms", "outliers"),
    [
        ([], ()),
        ([1e6], ()),
        ([2, 200], ()),
        ([2, 201], (1,)),
        ([0, 0, 0, 100], ()),
        ([0, 0, 0, 101], (3,)),
        ([1e-9, 1e-9, 5], ()),
        ([1, 500, 600, 50_000], ()),
        ([3, 1e4, 3, 1e4], (1, 3)),
    ],
)
def test_the_limit_is_100_times_the_median_and_at_least_100(norms: Sequence[float], outliers: tuple[int, ...]) -> None:
    assert outliers_among({at: (norm, 20) for at, norm in enumerate(norms)}) == outliers


def test_only_the_limit_of_a_large_user_grows_with_their_examples() -> None:
    small = dict.fromkeys(range(5), (1.0, 20))
    assert outliers_among(small | {5: (5_000, 1_000), 6: (5_001, 1_000), 7: (101, 20), 8: (100, 1)}) == (6, 7)


@pytest.mark.parametrize("strategy", ["fedavg", "fednova", "scaffold"])
def test_the_model_is_that_of_the_others_although_the_outlier_was_added(strategy: str) -> None:
    run = config(users=5).model_copy(update={"strategy": strategy})
    made = []
    for round_ in Round(run, HONEST), Round(run, [*HONEST, HUGE]):
        aggregation = round_.read()
        round_.add(aggregation)
        round_.close(aggregation)
        round_.add(aggregation)
        made.append(round_.bits(aggregation))
    assert made[0] == made[1]
    (rejection,) = aggregation.refusals()
    assert (rejection.user, rejection.client, rejection.code) == ("u4", "client", "norm")
    end = aggregation.state.closed
    assert end is not None
    assert (end.accepted, end.rejected, end.missing, len(end.outliers)) == (4, 1, 0, 1)


@pytest.mark.parametrize(
    "changes",
    [
        {"max_update_norm": 1e4},
        {"clip_to_median": 2},
        {"strategy": "krum"},
        {"attack": AttackSpec(kind="noise")},
        {"sites": ("u0", "u1", "u2", "u3", "u4")},
        {"code_digest": "0" * 64},
    ],
)
def test_runs_with_a_defence_an_attack_sites_or_own_code_leave_nothing_out(changes: dict[str, Any]) -> None:
    round_ = Round(config(users=5).model_copy(update=changes), [*HONEST, HUGE])
    end = round_.read().decide(round_.stream.now)
    assert isinstance(end, RoundClosed)
    assert end.accepted == 5
    assert "outliers" not in end.model_dump_json()


def test_the_longest_list_of_outliers_fits_into_an_event() -> None:
    longest = closed(1).model_copy(update={"outliers": (10**11,) * MAX_OUTLIERS})
    assert len(new_event(longest, source="test").to_json()) < MAX_EVENT_BYTES


def train(parameters: Vector, task: UserTask) -> Vector:
    return parameters + np.float32(1000 if task.user == "user-000" else 2**-10)


@pytest.mark.parametrize(
    "settings",
    [{}, {"users": 70}, {"asynchronous": {"buffer": 3}, "devices": "phones,dropout=0"}],
    ids=str,
)
@pytest.mark.in_ci("{}")
def test_a_simulation_names_the_outlier_and_replays(settings: dict[str, Any]) -> None:
    usual = {"users": 4, "examples_per_user": 2, "rounds": 3}
    run = fedbus.simulate(train=train, workers=1, updates=True, **(usual | settings))
    rejected = [event.data for event in run.events() if isinstance(event.data, UpdateRejected)]
    assert {each.user for each in rejected if each.code == "norm"} == {"user-000"}
    assert all((row.loss or 0) < 5 for row in run.report().rounds)
    assert "that of user-000 (client " in results_in_words(run.report())[0]
    assert not run.replay().differences


def test_the_report_counts_an_outlier_among_the_expected_updates() -> None:
    report = fedbus.simulate(train=train, workers=1, users=4, examples_per_user=2, rounds=1).report()
    assert "3/4" in model_rows(report, str)[-1]


def test_the_state_of_an_outlier_is_not_kept() -> None:
    states = {}

    def with_state(parameters: Vector, task: UserTask) -> tuple[Vector, Vector]:
        states[task.user] = task.state is not None
        return train(parameters, task), np.ones(1, np.float32)

    fedbus.simulate(train=with_state, workers=1, users=3, examples_per_user=2, rounds=2)
    assert states == {"user-000": False, "user-001": True, "user-002": True}
