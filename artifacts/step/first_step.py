"""Check that a run's first step is finite. The comparison with torch uses other parameters, and only random batches."""

from __future__ import annotations

from contextlib import suppress

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.step.parity_check import CheckedTrainer, MaskedGradientError, TorchSteps


def check_first_step(trainer: CheckedTrainer, expected: TorchSteps, features: NDArray[np.float32]) -> None:
    """Raise SelfCheckError with the cause unless a step from the model's own parameters is finite.

    `features` are the activations of the engine's frozen backbone for the inputs of `expected`.
    """
    if _is_finite(trainer, expected, features[: len(expected.labels[0])]):
        return
    try:
        expected.take_first_step()
    except SelfCheckError as error:
        raise SelfCheckError(
            f"with the model's initial weights, {error.message}",
            hint=f"begin with other weights, such as random ones instead of zeros, or {error.hint}",
        ) from None
    raise MaskedGradientError.explained()


def find_weak_spots(trainer: CheckedTrainer, expected: TorchSteps, inputs: NDArray[np.float32]) -> list[str]:
    """Return a warning for each unusual batch with which the first step is not finite.

    The build continues, because the users' data may never contain such a batch.
    """
    batches = {
        "an example whose values are all 0": np.concatenate([inputs[:1], np.zeros_like(inputs[:1])]),
        "a batch of one example": inputs[:1],
    }
    return [
        f"training fails with {name}: {_cause(expected, batch)}"
        for name, batch in batches.items()
        if not _is_finite(trainer, expected, trainer.features(batch))
    ]


def _is_finite(trainer: CheckedTrainer, expected: TorchSteps, features: NDArray[np.float32]) -> bool:
    trainer.begin(expected.initial.numpy(), expected.rate)
    loss = trainer.train_step(features, expected.labels[0][: len(features)])
    return bool(np.isfinite(loss) and np.isfinite(trainer.parameters()).all())


def _cause(expected: TorchSteps, inputs: NDArray[np.float32]) -> str:
    # The user's module may raise any exception for such a batch.
    with suppress(Exception):
        try:
            expected.take_first_step(inputs)
        except SelfCheckError as error:
            return error.message
    return "the loss or its gradient is not finite"
