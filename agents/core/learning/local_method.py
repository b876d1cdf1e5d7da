"""Apply a run's methods, such as FedProx, SCAFFOLD, FedPer or Ditto, to the local training of one user in one round.

An engine only takes plain SGD steps. Momentum, weight decay, proximal terms and control variates change the parameters
before the next step, so they work with every engine. ``browser_client/src/training/local_steps.ts`` computes the same
bits: all vectors are float32, and each operation is rounded to float32. A factor is computed in double precision and
then rounded once. Running statistics of batch norms have no gradient, so they keep the values of the plain step.

A user state is a float32 vector with a value for each trainable parameter. A user without a state has not finished a
task yet.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Engine, Tensor, Trainer
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.artifacts.manifest import TrainableTensor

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
        self._decay = np.float32(rate * spec.weight_decay)
        self._pull = np.float32(rate * strength)
        self._momentum = np.float32(spec.momentum)
        self._anchor = anchor
        self._shift = None if drift is None else np.float32(rate) * drift
        self._velocity: Vector | np.float32 = np.float32(0)
        self._statistics = slice(len(anchor) - spec.statistics, None)
        """The running statistics of batch norms, which are the last ``spec.statistics`` parameters."""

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
        # SCAFFOLD's shift is added last, so that it does not accumulate in the velocity.
        corrected = before - (step if self._shift is None else step + self._shift)
        corrected[..., self._statistics] = after[..., self._statistics]
        return corrected


class CorrectedEngine:
    """Wraps an engine, and corrects each of its steps.

    The caller must already have loaded ``start`` with ``engine.begin``.
    """

    def __init__(self, engine: Engine, spec: TaskSpec, start: Vector, correction: StepCorrection) -> None:
        self._engine = engine
        self._rate = spec.learning_rate
        self._correction = correction
        self._parameters = start

    def train_step(self, features: Tensor, targets: Tensor, /) -> float:
        """Take a corrected step on a batch, and return the batch's mean loss before the step."""
        loss = self._engine.train_step(features, targets)
        self._parameters = self._correction.correct(self._parameters, self._engine.parameters())
        # This loads the corrected parameters into the engine for its next step.
        self._engine.begin(self._parameters, self._rate)
        return loss

    def parameters(self) -> Vector:
        """Return the trainable parameters, float32 [n]."""
        return self._parameters


@dataclass(frozen=True)
class UserVectors:
    """What a task needs beside the round's model, if the run keeps a state for each user.

    Attributes:
        state: the user's state, float32 [n]. None before their first update.
        control: the server's control variate in its first n values, float32; None: all zeros.
        personal: whether each parameter belongs to the user, bool [n]; None: none of them does.
    """

    state: Vector | None = None
    control: Vector | None = None
    personal: NDArray[np.bool_] | None = None


NO_VECTORS = UserVectors()


def personal_parameters(tensors: Sequence[TrainableTensor], names: Sequence[str]) -> NDArray[np.bool_] | None:
    """Return for each parameter whether its tensor's name begins with one of ``names``, or None without names."""
    if not names:
        return None
    return np.concatenate([np.full(tensor.count, tensor.name.startswith(tuple(names))) for tensor in tensors])


def corrects_steps(spec: TaskSpec) -> bool:
    """Return whether a method changes the steps of the normal training."""
    return bool(spec.momentum or spec.weight_decay or spec.proximal or spec.has_control)


class LocalMethod:
    """The methods of one task.

    Attributes:
        start: the parameters that the task begins with, float32 [n]: the round's model, but with the user's personal
            parameters (FedPer, Arivazhagan et al. 2019, arXiv 1912.00818).
        drift: the server's control variate minus the user's (SCAFFOLD), or None if the run has none.
    """

    def __init__(self, spec: TaskSpec, base: Vector, vectors: UserVectors) -> None:
        self._spec = spec
        self._base = base
        self._vectors = vectors
        self.start = base
        self.drift = None
        if vectors.personal is not None and vectors.state is not None:
            self.start = np.where(vectors.personal, vectors.state, base)
        # Both control variates are zero until they are first computed.
        if spec.has_control:
            zeros = np.zeros_like(base)
            self._control = zeros if vectors.control is None else vectors.control[: len(base)]
            self._own_control = zeros if vectors.state is None else vectors.state
            self.drift = self._control - self._own_control

    def trainer(self, engine: Engine) -> Trainer:
        """Return the engine, or one that corrects its steps. The engine must have begun with ``start``."""
        spec = self._spec
        if not corrects_steps(spec):
            return engine
        return CorrectedEngine(engine, spec, self.start, StepCorrection(spec, spec.proximal, self.start, self.drift))

    def result(self, end: Vector, steps: int) -> tuple[Vector, Vector | None]:
        """Return the update and the user's new state, for the parameters after this many steps.

        The state is None if the run has none, and for Ditto, whose state comes from ``train_personal_model``.
        """
        delta = (end - self._base).astype(np.float32, copy=False)
        personal = self._vectors.personal
        if personal is not None:
            # Personal parameters go only into the user's state, and shared ones only into the update.
            return np.where(personal, np.float32(0), delta), np.where(personal, end, np.float32(0))
        if self._spec.has_control:
            return delta, self._next_control(end, steps)
        return delta, None

    def _next_control(self, end: Vector, steps: int) -> Vector:
        """Return the user's new control variate: option II in algorithm 1 of SCAFFOLD (arXiv 1910.06378)."""
        if not steps:
            return self._own_control
        # The distance travelled, divided by steps times learning rate, is the mean corrected gradient of the task.
        duration = np.float32(steps * self._spec.learning_rate)
        control: NDArray[np.float32] = (self._own_control - self._control) + (self.start - end) / duration
        # The running statistics at the end have no gradient to correct.
        control[len(control) - self._spec.statistics :] = 0
        return control

    def train_personal_model(self, engine: Engine, steps: Iterable[tuple[Tensor, Tensor]]) -> Vector:
        """Train the user's personal model on these features and targets, and return it as their new state.

        It begins as the user's state, or else as the round's model, and a proximal term keeps it near the latter.
        Source: Li et al., Ditto (2021, arXiv 2012.04221), algorithm 1.
        """
        personal = self._base if self._vectors.state is None else self._vectors.state
        engine.begin(personal, self._spec.learning_rate)
        trainer = CorrectedEngine(
            engine, self._spec, personal, StepCorrection(self._spec, self._spec.ditto, self._base)
        )
        for features, targets in steps:
            trainer.train_step(features, targets)
        return trainer.parameters()
