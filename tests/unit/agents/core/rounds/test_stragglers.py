"""Which users of a round are stragglers, and how many epochs they train."""

from __future__ import annotations

from typing import Any

import pytest

from fedbus.agents.core.rounds.intents import AssignTasks, PlanRound
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.user_selection import straggler_epochs, without_dropped
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.schemas.run_config import RunConfig, StragglerSpec
from tests.support.builders import RUN, Stream, config, labelled, planned, run_started

USERS = tuple(f"u{index}" for index in range(10))


def with_stragglers(fraction: float, *, epochs: int = 20, drop: bool = False) -> RunConfig:
    base = config(users=len(USERS), rounds=3)
    training: dict[str, Any] = {"epochs": epochs, "stragglers": StragglerSpec(fraction=fraction, drop=drop)}
    return base.model_copy(update={"training": base.training.model_copy(update=training)})


@pytest.mark.parametrize(("fraction", "count"), [(0.01, 0), (0.05, 1), (0.5, 5), (0.9, 9), (1, 10)])
def test_the_fraction_of_users_trains_fewer_epochs(fraction: float, count: int) -> None:
    epochs = straggler_epochs(with_stragglers(fraction), USERS, 1)
    assert len(epochs) == count
    assert all(1 <= own < 20 for own in epochs.values())


def test_each_round_has_other_stragglers() -> None:
    settings = with_stragglers(0.5)
    rounds = [straggler_epochs(settings, USERS, number) for number in (1, 2, 3)]
    assert rounds[0] == straggler_epochs(settings, USERS, 1)
    assert rounds[0].keys() != rounds[1].keys() != rounds[2].keys()


def test_with_two_epochs_stragglers_train_one() -> None:
    assert set(straggler_epochs(with_stragglers(1, epochs=2), USERS, 1).values()) == {1}


def test_the_same_users_are_dropped_that_would_train_fewer_epochs() -> None:
    slow = straggler_epochs(with_stragglers(0.7), USERS, 1)
    dropping = with_stragglers(0.7, drop=True)
    assert without_dropped(dropping, USERS, 1) == tuple(user for user in USERS if user not in slow)
    assert straggler_epochs(dropping, USERS, 1) == {}


def test_a_round_keeps_at_least_one_user() -> None:
    assert without_dropped(with_stragglers(0.9, drop=True), USERS[:1], 1) == USERS[:1]


@pytest.mark.parametrize("drop", [False, True])
def test_plan_and_tasks_of_a_round_agree_on_its_stragglers(drop: bool) -> None:
    stream, state = Stream(), RunState(run_started(with_stragglers(0.5, drop=drop)), USERS)
    for event in (*map(labelled, USERS), RoundStarted(run=RUN, round=1)):
        state.fold(stream.add(event))
    plan = state.decide()
    assert isinstance(plan, PlanRound)
    assert len(plan.users) == (5 if drop else 10)
    state.fold(stream.add(planned(len(plan.users), len(plan.users))))
    tasks = state.decide()
    assert isinstance(tasks, AssignTasks)
    assert tuple(task.user for task in tasks.tasks) == plan.users
    assert sum(task.epochs is not None for task in tasks.tasks) == (0 if drop else 5)
