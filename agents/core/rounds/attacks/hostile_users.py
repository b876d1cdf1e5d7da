"""Set up the simulated attack of an experiment: check that it suits the run, and select the hostile users."""

from __future__ import annotations

import math
from collections.abc import Sequence

from fedbus.agents.core.rounds.user_selection import random_generator, select_users
from fedbus.agents.core.schemas.attacks import MAX_ATTACKERS, AttackSpec
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.krum import MAX_COMPARED
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.errors import FedbusError
from fedbus.data.wording import number_of

TEXT_TASK_TYPE = "text"
"""Task type whose examples have no classes: their labels are the next tokens."""
COMPARE_UPDATES = ("min-max", "fang")
"""Attacks that compare each update of a round with all others."""


class AttackError(FedbusError):
    """The [attack](../research/attacks.md) of a run does not fit its users, data or other settings.

    The message names the reason.
    """

    code = "attack_invalid"


def check_attack(config: RunConfig, spec: AttackSpec) -> None:
    """Check that the attack fits the other settings of the run.

    Raises:
        AttackError: it does not.
    """
    if spec.kind == "backdoor" and config.kind != DEFAULT_TASK_TYPE:
        raise AttackError(
            f"a backdoor is a patch on images, and {config.kind} has none", hint="choose another attack: label-flip"
        )
    if spec.kind == "label-flip" and config.kind == TEXT_TASK_TYPE:
        raise AttackError("text has no classes to exchange", hint="choose another attack: sign-flip")
    updates = math.ceil(config.fraction * config.users)
    if spec.kind in COMPARE_UPDATES and updates > MAX_COMPARED:
        raise AttackError(
            f"{spec.kind} compares the updates of a round, at most {MAX_COMPARED:,} and not {updates:,}",
            hint="select fewer users with `fraction`, or choose another attack: little-is-enough",
        )
    if spec.changes_updates and config.asynchronous is not None:
        raise AttackError(
            f"{spec.kind} replaces the updates of a round, and asynchronous runs mix those of several rounds",
            hint="omit `asynchronous.buffer` and `asynchronous.period_s`, or choose label-flip or backdoor",
        )


def select_hostile(spec: AttackSpec, users: Sequence[str]) -> tuple[str, ...]:
    """Return a random fraction ``spec.users`` of the users as the hostile ones, in the order of ``users``.

    Attacks of different kinds with the same seed have the same hostile users.

    Raises:
        AttackError: there would be none, only hostile users, or more than ``MAX_ATTACKERS``.
    """
    count = round(spec.users * len(users))
    total = number_of(len(users), "users", commas=False)
    if count == 0:
        raise AttackError(
            f"{spec.users:g} of {total} is less than one Byzantine user",
            hint=f"use a larger fraction, such as users={min(0.5, 1 / len(users)):.2g}, or more users",
        )
    if count == len(users):
        raise AttackError(f"{spec.users:g} of {total} leaves no honest user", hint="use a smaller fraction: users=0.2")
    if count > MAX_ATTACKERS:
        raise AttackError(
            f"a run has at most {MAX_ATTACKERS:,} Byzantine users, not {count:,}",
            hint=f"use a smaller fraction: users={MAX_ATTACKERS / len(users):.2g}",
        )
    return select_users(users, count, random_generator(spec.seed, "hostile-users"))
