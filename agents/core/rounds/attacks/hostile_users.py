"""Set up the simulated attack of an experiment: select the hostile users, and mark their images for a backdoor.

The backdoor is that of Gu et al., BadNets: Identifying Vulnerabilities in the Machine Learning Model Supply Chain
(2017, arXiv 1708.06733). Images with a patch are trained as one target class. A model with the backdoor then takes any
image with the patch for that class, and is as accurate as before on others.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.rounds.user_selection import random_generator, select_users
from fedbus.agents.core.schemas.attacks import MAX_ATTACKERS, AttackSpec
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.strategies.krum import MAX_COMPARED
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.errors import FedbusError

TEXT_TASK_TYPE = "text"
"""Task type whose examples have no classes: their labels are the next tokens."""
COMPARE_UPDATES = ("min-max", "fang")
"""Attacks that compare each update of a round with all others."""
DEFAULT_PATCHED_SHARE = 0.5
"""Default fraction of a hostile user's images with the patch. The others keep the model accurate."""
_SQUARES = 7
"""How many squares of the patch fit along the shorter side of an image: the patch has two by two of them. Models with
few trainable layers hardly learn a smaller one."""


class AttackError(FedbusError):
    """The [attack](guides/attacks.md) of a run does not fit its users, data or other settings.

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
    total = number_of(len(users), "users")
    if count == 0:
        raise AttackError(
            f"{spec.users:g} of {total} is less than one hostile user",
            hint=f"use a larger fraction, such as users={min(0.5, 1 / len(users)):.2g}, or more users",
        )
    if count == len(users):
        raise AttackError(f"{spec.users:g} of {total} leaves no honest user", hint="use a smaller fraction: users=0.2")
    if count > MAX_ATTACKERS:
        raise AttackError(
            f"a run has at most {MAX_ATTACKERS:,} hostile users, not {count:,}",
            hint=f"use a smaller fraction: users={MAX_ATTACKERS / len(users):.2g}",
        )
    return select_users(users, count, random_generator(spec.seed, "hostile-users"))


def with_patch(images: NDArray[np.uint8]) -> NDArray[np.uint8]:
    """Return copies of the images, uint8 [n, height, width, channels], with the patch in the lower right corner.

    It is a checkerboard of two black and two white squares, so that it is visible on any background.
    """
    side = max(1, min(images.shape[1:3]) // _SQUARES)
    patched = images.copy()
    patched[:, -2 * side :, -2 * side :] = 0
    patched[:, -2 * side : -side, -2 * side : -side] = 255
    patched[:, -side:, -side:] = 255
    return patched


def patched_examples(config: RunConfig, spec: AttackSpec, user: str, examples: int) -> frozenset[int]:
    """Return the indices of a user's images that get the patch: a random share ``spec.strength``, and at least one."""
    count = max(1, round((spec.strength or DEFAULT_PATCHED_SHARE) * examples))
    generator = random_generator(config.seed, f"backdoor/{user}")
    return frozenset(generator.permutation(examples)[:count].tolist())
