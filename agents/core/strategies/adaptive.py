"""The step that FedAdagrad, FedAdam and FedYogi share: the server treats the mean of the updates as a gradient.

Source: Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295), algorithm 2, which has no bias
correction. Let delta be the mean of the updates, weighted as in FedAvg and rounded to float32:

    m <- beta1 * m + (1 - beta1) * delta
    v <- the strategy's function of v and delta^2
    x <- x + server_learning_rate * m / (sqrt(v) + tau)

x is the model. m starts at 0 and v at tau^2, the smallest value that the paper allows. Each line is computed in float64
and rounded to float32 once. The third line uses the rounded m and v, so that the step can be recomputed from the
published state.

Flower starts v at 0. With its default for tau, 1e-9, this makes no difference.

FedAdagrad: an adaptive step on the server with learning rates that only fall.

Source: Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295), algorithm 2. See
``fedbus.agents.core.strategies.adaptive`` for the whole step. Here, v is a sum:

    v <- v + delta^2

FedAdam: treat the mean of the updates as a gradient, and take an Adam step on the server.

Source: Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295), algorithm 2. See
``fedbus.agents.core.strategies.adaptive`` for the whole step. Here, v is a moving average:

    v <- beta2 * v + (1 - beta2) * delta^2

Flower's FedAdam deviates from the paper: it multiplies the learning rate of round t by
sqrt(1 - beta2^(t + 1)) / (1 - beta1^(t + 1)). This strategy follows the paper.

FedYogi: an adaptive step on the server with learning rates that change more slowly than in FedAdam.

Source: Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295), algorithm 2. See
``fedbus.agents.core.strategies.adaptive`` for the whole step. Here, v moves towards delta^2 by a limited amount:

    v <- v - (1 - beta2) * delta^2 * sign(v - delta^2)
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
from numpy.typing import NDArray
from pydantic import Field

from fedbus.agents.core.strategies import adaptive
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.strategy import Step, Strategy

Doubles = NDArray[np.float64]
VECTORS = ("m", "v")
"""The names of the vectors that the server keeps between rounds."""


def adaptive_step(
    mean: RunningMean,
    step: Step,
    next_v: Callable[[Doubles, Doubles], Doubles],
    *,
    server_learning_rate: float,
    beta1: float,
    tau: float,
) -> None:
    """Apply the three lines of the module's docstring, block by block.

    Args:
        next_v: computes the second line from v and delta^2.
    """
    # To save memory, the array for the new model first holds the mean. Each block of it is then replaced.
    delta, m, v = step.model, step.after["m"], step.after["v"]
    mean.write(delta)
    for block in step.blocks():
        d = delta[block].astype(np.float64)
        if step.before is None:
            m_before, v_before = np.zeros_like(d), np.full_like(d, tau * tau)
        else:
            m_before, v_before = (step.before[name][block].astype(np.float64) for name in VECTORS)
        m[block] = beta1 * m_before + (1 - beta1) * d
        v[block] = next_v(v_before, d * d)
        change = server_learning_rate * m[block].astype(np.float64)
        change /= np.sqrt(v[block].astype(np.float64)) + tau
        step.model[block] = step.parent[block].astype(np.float64) + change


class FedAdagrad(Strategy[RunningMean]):
    """Adagrad on the server, with the sum of squares as server state."""

    NAME = "fedadagrad"
    CLIPS = True
    VECTORS = adaptive.VECTORS

    server_learning_rate: float = Field(default=0.01, gt=0, le=1_000)
    beta1: float = Field(default=0.0, ge=0, lt=1, description="momentum")
    tau: float = Field(default=1e-3, ge=1e-12, le=1, description="smaller values make the step more adaptive")

    def new_accumulator(self, parameters: int) -> RunningMean:
        """Return an empty running mean."""
        return RunningMean(parameters)

    def step(self, mean: RunningMean, step: Step, /) -> None:
        """Take the adaptive step."""
        adaptive.adaptive_step(
            mean,
            step,
            lambda v, square: v + square,
            server_learning_rate=self.server_learning_rate,
            beta1=self.beta1,
            tau=self.tau,
        )


class FedAdam(Strategy[RunningMean]):
    """Adam on the server, with both moments as server state."""

    NAME = "fedadam"
    CLIPS = True
    VECTORS = adaptive.VECTORS

    server_learning_rate: float = Field(default=0.01, gt=0, le=1_000)
    beta1: float = Field(default=0.9, ge=0, lt=1)
    beta2: float = Field(default=0.99, ge=0, lt=1)
    tau: float = Field(default=1e-3, ge=1e-12, le=1, description="smaller values make the step more adaptive")

    def new_accumulator(self, parameters: int) -> RunningMean:
        """Return an empty running mean."""
        return RunningMean(parameters)

    def next_v(self, v: adaptive.Doubles, square: adaptive.Doubles) -> adaptive.Doubles:
        """Return the next second moment from the current one and delta^2."""
        return self.beta2 * v + (1 - self.beta2) * square

    def step(self, mean: RunningMean, step: Step, /) -> None:
        """Take the adaptive step."""
        adaptive.adaptive_step(
            mean,
            step,
            self.next_v,
            server_learning_rate=self.server_learning_rate,
            beta1=self.beta1,
            tau=self.tau,
        )


class FedYogi(FedAdam):
    """Yogi on the server: FedAdam with another second moment."""

    NAME = "fedyogi"

    def next_v(self, v: Doubles, square: Doubles) -> Doubles:
        """Move v towards delta^2 by a limited amount."""
        return v - (1 - self.beta2) * square * np.sign(v - square)
