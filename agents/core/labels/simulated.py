"""Simulate an imperfect labeller: take a dataset's true labels, and make a random share of them wrong.

The errors follow from the run's seed and the user's name, so a replay gets the same labels.
"""

from __future__ import annotations

import hashlib
from collections.abc import Sequence

import numpy as np
from pydantic import TypeAdapter, ValidationError

from fedbus.agents.core.labels.errors import TruthMissingError
from fedbus.agents.core.labels.labels import UserLabels
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER

_TRUTH = TypeAdapter(dict[str, list[int]])


def parse_truth(truth: bytes) -> dict[str, list[int]]:
    """Return the true class indices of each user's examples. Raise TruthMissingError for any other JSON."""
    try:
        return _TRUTH.validate_json(truth)
    except ValidationError:
        raise TruthMissingError("the dataset's truth object is not a map from user to class indices") from None


class SimulatedLabeller:
    """Returns the true labels, each replaced by a wrong one with probability ``error_rate``.

    Raises:
        TruthMissingError: ``truth`` is not a JSON object that maps users to lists of class indices.
    """

    def __init__(self, truth: bytes, *, classes: int, error_rate: float, seed: int) -> None:
        self._truth = parse_truth(truth)
        self._classes = classes
        self._error_rate = error_rate
        self._seed = seed

    def label(self, user: str) -> UserLabels:
        """Return the user's labels.

        Raises:
            TruthMissingError: the ground truth of this user is missing or invalid.
        """
        truth = self._truth.get(user)
        if truth is None or (truth and not 0 <= min(truth) <= max(truth) < self._classes):
            raise TruthMissingError(f"the truth of user {user} is missing or not within the classes")
        if len(truth) > MAX_EXAMPLES_PER_USER:
            raise TruthMissingError(f"user {user} has {len(truth)} true labels, more than {MAX_EXAMPLES_PER_USER}")
        return UserLabels(
            simulated_labels(truth, self._classes, error_rate=self._error_rate, seed=self._seed, user=user)
        )


def simulated_labels(
    truth: Sequence[int], classes: int, *, error_rate: float, seed: int, user: str
) -> tuple[int | None, ...]:
    """Return the true class indices, each replaced with probability ``error_rate`` by a random other class.

    The label of an image does not depend on the user's other images.
    """
    true = np.asarray(truth, np.int64)
    key = hashlib.sha256(f"{seed}/labels/{user}".encode()).digest()
    draws = np.random.Generator(np.random.PCG64(int.from_bytes(key[:16], "big"))).random((len(true), 2))
    # The first draw of each image decides whether its label is wrong, and the second one chooses the wrong class.
    wrong = (true + 1 + (draws[:, 1] * (classes - 1)).astype(np.int64)) % classes
    return tuple(np.where(draws[:, 0] < error_rate, wrong, true).tolist())
