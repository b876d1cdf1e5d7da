"""Order a new test set so that its halves share no person, no user and no copy.

A run takes the halves from the positions of the examples. So the order of a dataset fixes them for all its runs.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fedbus.agents.core.learning.scores import halves_of
from fedbus.data.example_groups import Related, groups_of
from fedbus.data.halves import Labels, order_for_halves
from fedbus.data.split_defaults import MIN_USERS


def half_order(related: Related, users: Sequence[str | None], labels: Labels, trained: set[str | None]) -> list[int]:
    """Return the indices of the test examples in their new order. `trained` are the users of the training."""
    halves = halves_of(len(labels))
    if halves is None:
        return [*range(len(labels))]
    new_users = {*users} - {None}
    # A few users are more likely clinics, whose differences would outweigh those between the rounds.
    if len(new_users) >= MIN_USERS and new_users.isdisjoint(trained):
        related = Related(related.groups, groups_of(users))
    at_first = np.zeros(len(labels), bool)
    at_first[halves[0]] = True
    order: list[int] = order_for_halves(related.groups, labels, at_first).tolist()
    return order
