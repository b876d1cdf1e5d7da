"""The selection of hostile users, and the messages about impossible attacks."""

from __future__ import annotations

import pytest

from fedbus.agents.core.rounds.attacks.hostile_users import AttackError, check_attack, select_hostile
from fedbus.agents.core.schemas.attacks import MAX_ATTACKERS, AttackSpec
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from tests.support.builders import config

USERS = [f"u{index}" for index in range(20)]


def test_the_same_seed_selects_the_same_users_for_every_attack() -> None:
    hostile = select_hostile(AttackSpec(kind="noise"), USERS)
    assert len(hostile) == 4
    assert hostile == select_hostile(AttackSpec(kind="min-max"), USERS)
    assert hostile != select_hostile(AttackSpec(kind="noise", seed=1), USERS)
    assert sorted(hostile, key=USERS.index) == list(hostile)


def test_an_attack_needs_hostile_and_honest_users() -> None:
    for fraction, users, reason in (
        (0.01, 20, "less than one Byzantine user"),
        (0.99, 20, "no honest user"),
        (0.5, 2 * MAX_ATTACKERS + 2, "at most 2,000 Byzantine users, not 2,001"),
    ):
        with pytest.raises(AttackError, match=reason):
            select_hostile(AttackSpec(kind="noise", users=fraction), [f"u{index}" for index in range(users)])


def test_an_attack_has_to_fit_the_run() -> None:
    vectors, text = (config().model_copy(update={"kind": kind}) for kind in ("vector-classification", "text"))
    asynchronous = config().model_copy(update={"asynchronous": AsynchronousSpec(buffer=2)})
    large = config(users=1001)
    for run, kind in ((vectors, "backdoor"), (text, "label-flip"), (asynchronous, "sign-flip"), (large, "min-max")):
        with pytest.raises(AttackError):
            check_attack(run, AttackSpec(kind=kind))
    check_attack(large.model_copy(update={"fraction": 0.5}), AttackSpec(kind="min-max"))
    check_attack(asynchronous, AttackSpec(kind="label-flip"))
    check_attack(vectors, AttackSpec(kind="label-flip"))
