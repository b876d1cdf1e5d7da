"""Let a worker of a simulation return the sum of its users' updates, in place of the bytes of each one.

That saves copying a model for each user. The sum is in fixed point, so the result does not depend on how the users are
divided among workers. An update stays separate if its norm is so large that the round may still leave it out.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import batched

import numpy as np

from fedbus.agents.core.learning.encodings import clipped_parts, encoded_size
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.limits import OUTLIER_NORM
from fedbus.agents.core.rounds.round_sum import MAX_BATCHED_PARAMETERS
from fedbus.agents.core.rounds.update_checks import norm_problem
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.simulation.learners.learner import SimulatedLearner
from fedbus.simulation.round_data import RoundInputs, TrainedUpdate

_SUM_BYTES_PER_VALUE = 8


def train_and_sum(learner: SimulatedLearner, tasks: Sequence[TaskAssigned], shared: RoundInputs) -> list[TrainedUpdate]:
    """Train the tasks, and return an entry for each one's update.

    A summed update has only its size (``summed_bytes``) in place of its ``data``. The last of these carries the sum as
    ``total``.
    """
    config = shared.summing
    size = len(shared.base)
    # The sum is in int64, so a few updates are smaller than their sum.
    if config is None or len(tasks) * encoded_size(config.encoding, size) <= _SUM_BYTES_PER_VALUE * size:
        return list(learner.train(tasks, shared))
    total = FixedPointSum(size)
    updates: list[TrainedUpdate] = []
    last_summed = None
    sure = shared.sure_norms()
    trained = learner.train(tasks, shared)
    # The updates are added in groups, which limits how many are in memory at a time.
    group_size = max(1, MAX_BATCHED_PARAMETERS // size)
    for group in batched(trained, group_size, strict=False):
        for update in group:
            sure.note(update.norm or 0.0)
        limit = sure.limit
        sure_to_count = []
        for update in group:
            norm = update.norm or 0.0
            # A failed task has no metrics.
            if update.metrics and norm <= limit and not norm_problem(norm, config):
                weight = 1 if config.equal_weights else update.metrics.examples
                sure_to_count.append((update.data, norm, weight))
                update = replace(update, data=b"", summed_bytes=len(update.data))
                last_summed = len(updates)
            updates.append(update)
        _add(total, sure_to_count, config)
    if last_summed is not None:
        updates[last_summed] = replace(updates[last_summed], total=bytes(total.total))
    return updates


def _add(total: FixedPointSum, updates: Sequence[tuple[bytes, float, int]], config: RunConfig) -> None:
    """Add encoded updates with their norms and weights. Unclipped float32 ones go in as a matrix, which is faster."""
    if len(updates) > 1 and config.encoding == "float32" and config.clip_norm is None:
        contents, _, weights = zip(*updates, strict=True)
        rows = np.frombuffer(b"".join(contents), "<f4").reshape(len(updates), -1)
        # No value exceeds its update's norm. If this fast path declines, it has added nothing.
        if total.add_rows(rows, weights, OUTLIER_NORM):
            return
    for data, norm, weight in updates:
        parts = clipped_parts(data, config.encoding, total.size, config.clip_norm, norm=norm, check=False)
        total.add_update(parts, weight)
