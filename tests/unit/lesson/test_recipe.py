"""A lesson's defence leaves out its saboteurs, and its loss gives each thing the same weight."""

from __future__ import annotations

import numpy as np
import pytest
import torch

from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.rounds.settings import check_settings
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.strategies.strategy import Step
from fedbus.lesson.classroom import Phone, quorum_among
from fedbus.lesson.messages import MAX_PHONES
from fedbus.lesson.model_folder import head_loss
from fedbus.lesson.recipe import FEWEST_TO_CHEAT, LOUDNESS, ignored_users, run_config, saboteurs_among


def combined(phones: int, updates: list[float], *, is_defended: bool) -> float:
    config = run_config(phones, 2, is_defended=is_defended)
    check_settings(config)
    strategy = create_strategy(config.strategy, config.strategy_settings)
    accumulator = strategy.new_accumulator(1)
    for number, update in enumerate(updates):
        accumulator.add(f"phone-{number}", [(slice(0, 1), np.array([update], np.float32))], 1)
    step = Step(1, np.zeros(1, np.float32), None, np.zeros(1, np.float32), {})
    strategy.step(accumulator, step)
    return float(step.model[0])


def test_shouting_saboteurs_reverse_the_average_and_not_the_defence() -> None:
    for phones in range(FEWEST_TO_CHEAT, MAX_PHONES + 1):
        saboteurs = saboteurs_among(phones)
        for answers in (phones, quorum_among([Phone("", "", 0)] * phones, is_defended=True)):
            updates = [-1.0 * LOUDNESS] * saboteurs + [1.0] * (answers - saboteurs)
            assert combined(phones, updates, is_defended=False) < 0
            assert combined(phones, updates, is_defended=True) == 1


@pytest.mark.parametrize("phones", [1, 2, MAX_PHONES])
def test_the_defence_works_with_a_single_update(phones: int) -> None:
    assert combined(phones, [2.0], is_defended=True) == 2


def test_too_few_phones_have_no_saboteur() -> None:
    assert [saboteurs_among(phones) for phones in (0, FEWEST_TO_CHEAT - 1, FEWEST_TO_CHEAT)] == [0, 0, 1]


def test_more_photos_of_one_thing_do_not_change_the_loss() -> None:
    logits, targets = torch.tensor([[30.0, 0, 0], [9, 2, 0]]), torch.eye(3)[:2]
    once, often = (head_loss(logits[rows], targets[rows], feature_length=16) for rows in ([0, 1], [0, 0, 0, 1]))
    assert float(often) == pytest.approx(float(once))


def test_the_defended_model_is_the_mean_of_the_updates_that_are_not_called_ignored() -> None:
    config, values = run_config(6, 2, is_defended=True), [-1.0, 1.0, 1.25, 10.0, 1.5, 3.0]
    files = {f"phone-{at}": encode_update(np.float32([value]), config.encoding) for at, value in enumerate(values)}
    assert ignored_users(config, files, 1) == {"phone-0", "phone-3", "phone-5"}
    assert combined(6, values, is_defended=True) == 1.25
