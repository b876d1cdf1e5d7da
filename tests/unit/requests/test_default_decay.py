"""The decay of the learning rate follows from the number of rounds, unless it was chosen."""

from __future__ import annotations

from typing import Any

import pytest

import fedbus
from fedbus.agents.core.rounds.task_specs import learning_rate_of
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.dashboard.forms.new_run import read_form
from fedbus.requests.resolving import resolve_and_check
from tests.support.small_data import few_held_out

CHOSEN = {"training": {"learning_rate_decay": 0.9}}


def config_of(earlier: RunConfig | None = None, **settings: Any) -> RunConfig:
    return resolve_and_check(Draft(settings), earlier=earlier).config


def last_share(config: RunConfig) -> float:
    return learning_rate_of(config, config.rounds) / learning_rate_of(config, 1)


@pytest.mark.parametrize(("rounds", "share"), [(3, 0.85**2), (10, 0.85**9), (11, 0.5), (50, 0.5), (10_000, 0.5)])
def test_a_long_run_ends_with_half_its_first_rate(rounds: int, share: float) -> None:
    assert last_share(config_of(rounds=rounds)) == pytest.approx(share, rel=0.01)


def test_the_form_of_the_dashboard_has_the_same_default() -> None:
    run = read_form({"rounds": "50"}).run
    assert run is not None
    assert last_share(run.config) == pytest.approx(0.5, rel=0.01)


def test_a_successor_with_other_rounds_keeps_only_a_chosen_decay() -> None:
    assert last_share(config_of(config_of(), rounds=50)) == pytest.approx(0.5, rel=0.01)
    assert config_of(config_of(rounds=50), rounds=5).training.learning_rate_decay == 0.85
    assert config_of(config_of(rounds=50, **CHOSEN), rounds=20).training.learning_rate_decay == 0.9


def test_a_long_run_learns_more_than_with_the_decay_of_a_short_one() -> None:
    def loss(**training: Any) -> float:
        data = {"held_out": str(few_held_out())}
        run = fedbus.simulate(model="perceptron", users=4, rounds=30, sources=data, training=training, workers=1)
        return run.report().rounds[-1].loss

    assert loss() < 0.8 * loss(learning_rate_decay=0.85)
