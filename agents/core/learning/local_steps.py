"""Correct a client's parameters after each SGD step: momentum, weight decay, proximal terms and control variates.

An engine only takes plain SGD steps. Methods that need another step change the parameters before the next one, so they
work with every engine. ``browser_client/src/training/local_steps.ts`` computes the same bits: all vectors are float32,
and each operation is rounded to float32. A factor is computed in double precision and then rounded once.
"""

from __future__ import annotations

from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Engine, Tensor
from fedbus.agents.core.schemas.run_config import TaskSpec

Vector = NDArray[np.float32]


class StepCorrection:
    """The corrections of a task's steps. All arrays are float32 [n], or [users, n] for several users.

    Args:
        spec: the settings, with momentum, weight decay and learning rate.
        strength: strength of the proximal term, which is 0 without one.
        anchor: the parameters that the proximal term keeps the user near.
        drift: the server's control variate minus the user's, or None. Source: Karimireddy et al., SCAFFOLD (2020,
            arXiv 1910.06378), algorithm 1.
    """

    def __init__(self, spec: TaskSpec, strength: float, anchor: Vector, drift: Vector | None = None) -> None:
        rate = spec.learning_rate
        self._decay, self._pull = np.float32(rate * spec.weight_decay), np.float32(rate * strength)
        self._momentum, self._anchor = np.float32(spec.momentum), anchor
        self._shift = None if drift is None else np.float32(rate) * drift
        self._velocity: Vector | np.float32 = np.float32(0)

    def correct(self, before: Vector, after: Vector) -> Vector:
        """Return the corrected parameters after a plain step from ``before`` to ``after``."""
        step = before - after
        if self._decay:
            step += self._decay * before
        if self._pull:
            step += self._pull * (before - self._anchor)
        if self._momentum:
            step += self._momentum * self._velocity
            self._velocity = step
        return before - (step if self._shift is None else step + self._shift)


class Trainer(Protocol):
    """Takes steps, and has the parameters after them."""

    def train_step(self, features: Tensor, targets: Tensor, /) -> float:
        """Take one optimizer step on a batch, and return the batch's mean loss before the step."""

    def parameters(self) -> Vector:
        """Return the trainable parameters, float32 [n]."""


class CorrectedEngine:
    """An engine whose steps are corrected. It begins with ``start``, which the engine must have as parameters."""

    def __init__(self, engine: Engine, spec: TaskSpec, start: Vector, correction: StepCorrection) -> None:
        self._engine, self._rate, self._correction, self._parameters = engine, spec.learning_rate, correction, start

    def train_step(self, features: Tensor, targets: Tensor, /) -> float:
        """Take a corrected step on a batch, and return the batch's mean loss before the step."""
        loss = self._engine.train_step(features, targets)
        self._parameters = self._correction.correct(self._parameters, self._engine.parameters())
        self._engine.begin(self._parameters, self._rate)
        return loss

    def parameters(self) -> Vector:
        """Return the trainable parameters, float32 [n]."""
        return self._parameters
