"""Let a worker return the exact sum of its updates in place of their bytes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import islice

import numpy as np

from fedbus.agents.core.learning.encodings import clipped_parts, encoded_size
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.limits import OUTLIER_NORM
from fedbus.agents.core.rounds.round_sum import MAX_BATCHED_PARAMETERS
from fedbus.agents.core.rounds.update_checks import norm_problem
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.tools.simulation.learner import RoundInputs, SimulatedLearner, TrainedUpdate


def train_and_sum(learner: SimulatedLearner, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> list[TrainedUpdate]:
    """Return the updates of the tasks. Those that are sure to count are summed, if the round allows it and it pays."""
    config, size = shared.summing, len(shared.base)
    if config is None or len(tasks) * encoded_size(config.encoding, size) <= 8 * size:
        return list(learner.train(tasks, shared))
    total, updates, last = FixedPointSum(size), list[TrainedUpdate](), None
    trained = learner.train(tasks, shared)
    while group := list(islice(trained, max(1, MAX_BATCHED_PARAMETERS // size))):
        sure = []
        for it in group:
            if it.metrics and (norm := it.norm or 0.0) <= OUTLIER_NORM and not norm_problem(norm, config):
                sure.append((it.data, norm, 1 if config.equal_weights else it.metrics.examples))
                it, last = replace(it, data=b"", summed_bytes=len(it.data)), len(updates)
            updates.append(it)
        _add(total, sure, config)
    if last is not None:
        updates[last] = replace(updates[last], total=bytes(total.total))
    return updates


def _add(total: FixedPointSum, updates: Sequence[tuple[bytes, float, int]], config: RunConfig) -> None:
    """Add encoded updates with their norms and weights: at once if they are plain, which is faster."""
    if len(updates) > 1 and config.encoding == "float32" and config.clip_norm is None:
        contents, _, weights = zip(*updates, strict=True)
        if total.add_rows(np.frombuffer(b"".join(contents), "<f4").reshape(len(updates), -1), weights, OUTLIER_NORM):
            return
    for data, norm, weight in updates:
        parts = clipped_parts(data, config.encoding, total.size, config.clip_norm, norm=norm, check=False)
        total.add_update(parts, weight)
