"""Let a worker return the exact sum of its updates in place of their bytes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from fedbus.agents.core.learning.encodings import clipped_parts, encoded_size
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.limits import OUTLIER_NORM
from fedbus.agents.core.rounds.update_checks import norm_problem
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.tools.simulation.learner import Learner, RoundInputs, TrainedUpdate


def train_and_sum(learner: Learner, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> list[TrainedUpdate]:
    """Return the updates of the tasks. Those that are sure to count are summed, if the round allows it and it pays."""
    config, size = shared.summing, len(shared.base)
    if config is None or len(tasks) * encoded_size(config.encoding, size) <= 8 * size:
        return list(learner.train(tasks, shared))
    total, updates, last = FixedPointSum(size), list[TrainedUpdate](), None
    for update in learner.train(tasks, shared):
        norm = update.norm or 0.0
        if update.metrics and norm <= OUTLIER_NORM and not norm_problem(norm, config):
            parts = clipped_parts(update.data, config.encoding, size, config.clip_norm, norm=norm, check=False)
            total.add_update(parts, 1 if config.equal_weights else update.metrics.examples)
            update, last = replace(update, data=b"", summed_bytes=len(update.data)), len(updates)
        updates.append(update)
    if last is not None:
        updates[last] = replace(updates[last], total=bytes(total.total))
    return updates
