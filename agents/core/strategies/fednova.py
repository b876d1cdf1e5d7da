"""FedNova: normalise each update by the client's number of steps, so that clients with more steps do not dominate.

Source: Wang et al., Tackling the Objective Inconsistency Problem in Heterogeneous Federated Optimization (2020, arXiv
2007.07481). Let p_i be the share of client i in the round's examples, tau_i its number of steps and rho the momentum of
the clients' SGD. Plain SGD has rho = 0 and therefore a_i = tau_i:

    a_i = (tau_i - rho * (1 - rho^tau_i) / (1 - rho)) / (1 - rho)
    x <- x + sum(p_i * a_i) * sum(p_i * update_i / a_i)

With the learning rate eta and a proximal term of strength mu instead of momentum:

    a_i = (1 - (1 - eta * mu)^tau_i) / (eta * mu)
    x <- x + sum(p_i * tau_i) * sum(p_i * update_i / a_i)

The first factor is the length of the server's step, as in the authors' program (https://github.com/JYWa/FedNova).

Weight decay belongs to the loss that the clients minimise, so it does not change a_i.

A client without any step has a_i = 0 and does not move the model.
"""

from __future__ import annotations

import math

import numpy as np

from fedbus.agents.core.schemas.run_config import Conflict, TrainingSpec
from fedbus.agents.core.strategies.accumulators import RunningMean, ScaledParts
from fedbus.agents.core.strategies.strategy import ONE_STEP, LocalWork, Parts, Step, Strategy, Vector


class NormalisedMean:
    """The mean of the updates, each divided by its a_i, and the length of the server's step. Examples are weights."""

    def __init__(self, parameters: int) -> None:
        self._mean = RunningMean(parameters)
        self._steps: list[float] = []

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far."""
        return self._mean.weight

    @property
    def effective_steps(self) -> float:
        """The first factor of the formula above, for any order of the updates."""
        return math.fsum(self._steps) / self.weight

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Add an update that took one step."""
        self.add_trained(user, parts, weight, ONE_STEP)

    def add_trained(self, user: str, parts: Parts, weight: int, work: LocalWork) -> None:
        """Add an update, divided by its a_i.

        Raises:
            FedbusError: the update is invalid, or the sum could overflow; nothing was added.
        """
        if pull := work.learning_rate * work.proximal:
            normaliser, effective = _steps_with_pull(work.steps, pull), float(work.steps)
        else:
            normaliser = effective = _steps_with_momentum(work.steps, work.momentum)
        self._mean.add(user, ScaledParts(parts, 1 / normaliser if normaliser else 0.0), weight)
        self._steps.append(weight * effective)

    def write(self, out: Vector) -> None:
        """Write the mean of the normalised updates to ``out``, rounded to float32."""
        self._mean.write(out)


def _steps_with_momentum(steps: int, momentum: float) -> float:
    """Return a_i: how many steps of plain SGD so many steps with momentum are worth.

    The result has the precision of float32, which hides nearly all differences between CPUs in the last digits of the
    power.
    """
    rest = 1 - momentum
    return float(np.float32((steps - momentum * (1 - momentum**steps) / rest) / rest))


def _steps_with_pull(steps: int, pull: float) -> float:
    """Return a_i: how many steps of plain SGD so many steps with a proximal term are worth.

    The result has the precision of float32, as that of ``_steps_with_momentum``.

    Args:
        pull: the learning rate times the strength of the proximal term, above 0 and below 1.
    """
    return float(np.float32(-math.expm1(steps * math.log1p(-pull)) / pull))


class FedNova(Strategy[NormalisedMean]):
    """Normalised averaging, without any server state."""

    NAME = "fednova"
    NEEDS_PLAIN_SGD = True
    WHY_NO_MASKS = "needs the number of steps of each user, and a protected run hides it"

    def conflict_with_training(self, training: TrainingSpec) -> Conflict | None:
        """Refuse a proximal term for which a_i is unknown."""
        if training.proximal and training.momentum:
            methods = "`training.momentum` or `training.proximal`"
            return f"`strategy=fednova` normalises updates for {methods}, but not for both", "omit one"
        if training.learning_rate * training.proximal >= 1:
            return (
                "`strategy=fednova` needs a `training.proximal` below 1 / learning rate, because stronger ones "
                "make steps overshoot",
                f"use a `training.proximal` below {1 / training.learning_rate:g}, or a smaller "
                "`training.learning_rate`",
            )
        return None

    def new_accumulator(self, parameters: int) -> NormalisedMean:
        """Return an empty mean."""
        return NormalisedMean(parameters)

    def step(self, mean: NormalisedMean, step: Step, /) -> None:
        """Write the next model: the round's base model plus the rescaled mean of the normalised updates."""
        # To save memory, the array for the new model first holds the mean. Each block of it is then replaced.
        mean.write(step.model)
        steps = mean.effective_steps
        for block in step.blocks():
            change = steps * step.model[block].astype(np.float64)
            step.model[block] = step.parent[block] + change
