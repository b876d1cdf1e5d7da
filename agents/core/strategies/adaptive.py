"""FedAdagrad, FedAdam and FedYogi: the server's optimizer treats the mean of the updates as a gradient.

Source: Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295), algorithm 2, which has no bias
correction. Let delta be the mean of the updates, weighted as in FedAvg and rounded to float32:

    m <- beta1 * m + (1 - beta1) * delta
    v <- the strategy's function of v and delta^2
    x <- x + server_learning_rate * m / (sqrt(v) + tau)

x is the model. m starts at 0 and v at tau^2, the smallest value that the paper allows. Each line is computed in float64
and rounded to float32 once. The third line uses the rounded m and v, so that the step can be recomputed from the
published state.

Flower starts v at 0. That changes the first steps of values whose delta is not far above tau.
"""

from __future__ import annotations

from abc import abstractmethod
from typing import TYPE_CHECKING, Annotated

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.strategies.accumulators import MeanStrategy, RunningMean
from fedbus.agents.core.strategies.strategy import Step

Doubles = NDArray[np.float64]
_Tau = Annotated[float, Field(ge=1e-12, le=1, description="smaller values make the step more adaptive")]


class Adaptive(MeanStrategy):
    """The step that the three optimizers share, with m and v as server state."""

    VECTORS = ("m", "v")

    server_learning_rate: float = Field(default=0.01, gt=0, le=1_000)
    if TYPE_CHECKING:
        # Each subclass declares these settings, because runs store settings in the order of their declaration.
        beta1: float
        tau: float

    @abstractmethod
    def next_v(self, v: Doubles, square: Doubles) -> Doubles:
        """Return the next second moment from the current one and delta^2."""

    def step(self, mean: RunningMean, step: Step, /) -> None:
        """Apply the three lines of the module's docstring, block by block."""
        # To save memory, the array for the new model first holds the mean. Each block of it is then replaced.
        delta, m, v = step.model, step.after["m"], step.after["v"]
        mean.write(delta)
        for block in step.blocks():
            d = delta[block].astype(np.float64)
            if step.before is None:
                m_before, v_before = np.zeros_like(d), np.full_like(d, self.tau * self.tau)
            else:
                m_before, v_before = (step.before[name][block].astype(np.float64) for name in ("m", "v"))
            m[block] = self.beta1 * m_before + (1 - self.beta1) * d
            v[block] = self.next_v(v_before, d * d)
            change = self.server_learning_rate * m[block].astype(np.float64)
            change /= np.sqrt(v[block].astype(np.float64)) + self.tau
            step.model[block] = step.parent[block].astype(np.float64) + change


class FedAdagrad(Adaptive):
    """Adagrad on the server, with learning rates that only fall."""

    NAME = "fedadagrad"

    beta1: float = Field(default=0.0, ge=0, lt=1, description="momentum")
    tau: _Tau = 1e-3

    def next_v(self, v: Doubles, square: Doubles) -> Doubles:
        """Return the sum of all delta^2."""
        return v + square


class FedAdam(Adaptive):
    """Adam on the server.

    Flower's FedAdam deviates from the paper: it multiplies the learning rate of round t by
    sqrt(1 - beta2^(t + 1)) / (1 - beta1^(t + 1)). This strategy follows the paper.
    """

    NAME = "fedadam"

    beta1: float = Field(default=0.9, ge=0, lt=1)
    beta2: float = Field(default=0.99, ge=0, lt=1)
    tau: _Tau = 1e-3

    def next_v(self, v: Doubles, square: Doubles) -> Doubles:
        """Return the moving average of delta^2."""
        return self.beta2 * v + (1 - self.beta2) * square


class FedYogi(FedAdam):
    """Yogi on the server, with learning rates that change more slowly than in FedAdam."""

    NAME = "fedyogi"

    def next_v(self, v: Doubles, square: Doubles) -> Doubles:
        """Move v towards delta^2 by a limited amount."""
        return v - (1 - self.beta2) * square * np.sign(v - square)
