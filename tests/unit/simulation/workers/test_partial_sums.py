"""A worker adds up the updates that are sure to count, as the round would, and returns the others whole."""

from __future__ import annotations

from types import SimpleNamespace

import numpy as np
import pytest

from fedbus.agents.core.learning.encodings import encode_update
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.limits import OUTLIER_NORM
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate
from fedbus.simulation.workers import partial_sums
from tests.support.builders import BASE, PARAMETERS, config

NORMS = np.array([1, 2 * OUTLIER_NORM, 4, 0.5, 8, 2, 1])
EXAMPLES = np.array([3, 5, 7, 2, 11, 6, 0])
"""The last task has failed."""
DELTAS = NORMS[:, None] * np.eye(PARAMETERS)[np.arange(len(NORMS)) % PARAMETERS]


def returned(count: int, **settings: object) -> list[TrainedUpdate]:
    summing = config().model_copy(update={"max_update_norm": None} | settings)

    def trained(user: int) -> TrainedUpdate:
        metrics = UpdateMetrics(predictions=(), examples=EXAMPLES[user].item(), mismatched_images=0, trained_images=0)
        data = encode_update(DELTAS[user].astype(np.float32), summing.encoding)
        return TrainedUpdate(str(user), data, "", NORMS[user], metrics if EXAMPLES[user] else None)

    learner = SimpleNamespace(train=lambda tasks, shared: map(trained, tasks))
    return partial_sums.train_and_sum(learner, range(count), RoundInputs(None, BASE.tobytes(), None, summing=summing))


@pytest.mark.parametrize(
    ("settings", "summed", "clip"),
    [
        ({}, [0, 2, 3, 4, 5], np.inf),
        ({"equal_weights": True}, [0, 2, 3, 4, 5], np.inf),
        ({"encoding": "float16"}, [0, 2, 3, 4, 5], np.inf),
        ({"max_update_norm": 4, "over_norm": "refuse"}, [0, 2, 3, 5], np.inf),
        ({"max_update_norm": 3, "over_norm": "clip"}, [0, 2, 3, 4, 5], 3),
    ],
)
def test_the_total_is_the_weighted_sum_of_the_updates_without_data(monkeypatch, settings, summed, clip) -> None:
    monkeypatch.setattr(partial_sums, "MAX_BATCHED_PARAMETERS", 3 * PARAMETERS)
    updates = returned(len(NORMS), **settings)
    assert [int(update.user) for update in updates] == [*range(len(NORMS))]
    assert [user for user, update in enumerate(updates) if not update.data] == summed
    assert {len(update.data) + update.summed_bytes for update in updates} == {len(updates[1].data)}
    assert [user for user, update in enumerate(updates) if update.total] == summed[-1:]
    weights = [1 if "equal_weights" in settings else EXAMPLES[user].item() for user in summed]
    total = FixedPointSum(PARAMETERS)
    total.merge(updates[summed[-1]].total, weights, OUTLIER_NORM)
    expected = np.average(DELTAS[summed].clip(max=clip), axis=0, weights=weights)
    assert total.applied_to(BASE) == pytest.approx(expected, rel=1e-5)


def test_updates_that_are_smaller_than_their_sum_stay_whole() -> None:
    assert [sum(bool(update.total) for update in returned(count)) for count in (2, 3)] == [0, 1]
