"""Federated averaging, and its variants with momentum and with a pull towards the first model.

In the formulas, x is the model and delta the mean of the updates, weighted by their numbers of examples. The mean does
not depend on the order of the updates: see ``fedbus.agents.core.learning.fixed_point``.
"""

from __future__ import annotations

import numpy as np
from pydantic import Field

from fedbus.agents.core.strategies.accumulators import MeanStrategy, RunningMean
from fedbus.agents.core.strategies.strategy import Step


class FedAvg(MeanStrategy):
    """Federated averaging, without any server state.

    Source: McMahan et al., Communication-Efficient Learning of Deep Networks from Decentralized Data (2017, arXiv
    1602.05629).
    """

    NAME = "fedavg"

    def step(self, mean: RunningMean, step: Step, /) -> None:
        """Write the next model: the round's base model plus the mean."""
        mean.added_to(step.parent, step.model)


class FedAvgM(MeanStrategy):
    """Federated averaging with momentum on the server.

    Source: Hsu et al., Measuring the Effects of Non-Identical Data Distribution for Federated Visual Classification
    (2019, arXiv 1909.06335). v starts at 0. delta is rounded to float32, and so is each line, computed in float64:

        v <- server_momentum * v + delta
        x <- x + server_learning_rate * v
    """

    NAME = "fedavgm"
    VECTORS = ("v",)

    server_momentum: float = Field(default=0.9, ge=0, lt=1)
    server_learning_rate: float = Field(default=1.0, gt=0, le=1_000)

    def step(self, mean: RunningMean, step: Step, /) -> None:
        """Apply the two lines of the class's docstring, block by block."""
        v = step.after["v"]
        mean.write(v)
        for block in step.blocks():
            if step.before is not None:
                v[block] = self.server_momentum * step.before["v"][block].astype(np.float64) + v[block]
            step.model[block] = step.parent[block] + self.server_learning_rate * v[block].astype(np.float64)


class Anchored(MeanStrategy):
    """Federated averaging with a pull towards x0, the model that the run started from.

    Clients that train on misclassified examples alone make the model forget what it already knew. With the pull, it
    forgets less, and learns new classes a little slower.

    The pull is the penalty L2-SP of Li et al., Explicit Inductive Bias for Transfer Learning with Convolutional
    Networks (2018, arXiv 1802.01483). Let lr be the learning rate of the round's clients:

        x <- x + delta
        x <- x - min(1, pull * lr) * (x - x0)

    The first line is that of FedAvg, rounded to float32. The second one is computed in float64 and rounded once. The
    server applies it once per round, where the paper applies it in each training step.
    """

    NAME = "anchored"
    VECTORS = ("x0",)

    pull: float = Field(default=8.0, ge=0, le=1_000_000)

    def step(self, mean: RunningMean, step: Step, /) -> None:
        """Apply the two lines of the class's docstring, block by block."""
        first = step.after["x0"]
        first[:] = step.parent if step.before is None else step.before["x0"]
        mean.added_to(step.parent, step.model)
        share = min(1.0, self.pull * step.learning_rate)
        for block in step.blocks():
            x = step.model[block].astype(np.float64)
            step.model[block] = x - share * (x - first[block])
