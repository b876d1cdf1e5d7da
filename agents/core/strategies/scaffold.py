"""SCAFFOLD, the part of the server: average the updates, and keep a control variate that corrects the clients' drift.

Source: Karimireddy et al., SCAFFOLD: Stochastic Controlled Averaging for Federated Learning (2020, arXiv 1910.06378),
algorithm 1, option II. Let S be the clients of the round, N the number of all users, K_i the number of steps of client
i, lr its learning rate, c the server's control variate and c_i that of the client:

    x <- x + server_learning_rate * mean(update_i)
    c <- c + |S| / N * mean(new c_i - c_i), with new c_i - c_i = -c - update_i / (K_i * lr)

So the server needs no second upload. A client without any step keeps its c_i. If updates are clipped or lose precision
by their encoding, the server uses them as it got them.

By default, both means are weighted by examples, as in FedAvg and in Flower's baseline ``niid_bench``. The paper does
not weight them, which ``weighted=false`` repeats.
"""

from __future__ import annotations

import numpy as np
from pydantic import Field

from fedbus.agents.core.schemas.run_config import SCAFFOLD
from fedbus.agents.core.strategies.accumulators import RunningMean, ScaledParts
from fedbus.agents.core.strategies.strategy import ONE_STEP, LocalWork, Parts, Step, Strategy


class UpdatesAndGradients:
    """The mean of the updates, and that of ``update_i / K_i``, a client's mean step.

    Attributes:
        updates: the mean of the updates.
        steps: the mean of ``update_i / K_i``. It is 0 for clients without any step.
        trained: the sum of the weights of clients that took a step.
        clients: the number of updates with a weight.
        learning_rate: the learning rate of the round. All its clients have the same.
    """

    def __init__(self, parameters: int, *, weighted: bool) -> None:
        self.updates, self.steps = RunningMean(parameters), RunningMean(parameters)
        self.trained = 0
        self.clients = 0
        self.learning_rate = 0.0
        self._weighted = weighted

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far."""
        return self.updates.weight

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Add an update that took one step with the learning rate 1."""
        self.add_trained(user, parts, weight, ONE_STEP)

    def add_trained(self, user: str, parts: Parts, weight: int, work: LocalWork) -> None:
        """Add an update.

        Raises:
            FedbusError: the update is invalid, or the sum could overflow; nothing was added.
        """
        counted = weight if self._weighted else min(weight, 1)
        self.updates.add(user, parts, counted)
        # The values are not larger than those that were just added, so this sum cannot fail.
        self.steps.add(user, ScaledParts(parts, 1 / work.steps if work.steps else 0.0), counted)
        self.trained += counted if work.steps else 0
        self.clients += counted > 0
        self.learning_rate = max(self.learning_rate, work.learning_rate)


class Scaffold(Strategy[UpdatesAndGradients]):
    """Averaging with the server's control variate as server state."""

    NAME = SCAFFOLD
    VECTORS = ("control",)
    # The steps only scale the server's control variate, and own code decides how to use that.
    ACCEPTS_ESTIMATED_STEPS = True
    NEEDS_PLAIN_SGD = True
    WHY_NO_MASKS = "keeps a state for each user on the server, which would reveal their updates"

    server_learning_rate: float = Field(default=1.0, gt=0, le=1_000)
    weighted: bool = Field(default=True, description="weight both means by the clients' numbers of examples")

    def new_accumulator(self, parameters: int) -> UpdatesAndGradients:
        """Return empty means."""
        return UpdatesAndGradients(parameters, weighted=self.weighted)

    def step(self, means: UpdatesAndGradients, step: Step, /) -> None:
        """Write the next model and the control variate."""
        control = step.after["control"]
        means.updates.write(step.model)
        means.steps.write(control)
        # A round cannot have more clients than the run has users.
        fraction = means.clients / max(means.clients, step.users)
        trained = means.trained / means.weight
        for block in step.blocks():
            change = self.server_learning_rate * step.model[block].astype(np.float64)
            step.model[block] = step.parent[block] + change
            before = 0.0 if step.before is None else step.before["control"][block].astype(np.float64)
            difference = -trained * before - control[block].astype(np.float64) / means.learning_rate
            control[block] = before + fraction * difference
        control[step.statistics] = 0
