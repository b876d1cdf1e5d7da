"""Check that an exported training step behaves like torch, before a build publishes its files.

Both take the same three steps. Further checks cover what this comparison misses: the model's initial weights, and
unusual batches.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from copy import copy
from functools import cached_property, partial
from typing import NamedTuple

import numpy as np
import torch
from numpy.typing import NDArray

from fedbus.artifacts.building.losses import Loss
from fedbus.artifacts.building.step.torch_reference import TorchReference, plain_tensors
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.options import BuildOptions

# Largest accepted relative difference for steps in float32. Summing float32 values in another order changes results by
# about 1e-6. A wrong graph or a swapped tensor changes them by far more.
TOLERANCE = 1e-3
FLOAT16_TOLERANCE = 0.05
"""Largest accepted relative difference for steps in float16. This format has three significant digits, and a model as
deep as ViT-base loses one of them."""
# Batch sizes of the compared steps.
_BATCH_SIZES = (3, 5, 3)
_PERTURBATIONS = (2e-2, 2e-3, 2e-4, 2e-5)
"""Standard deviations of the noise on the parameters. The comparison uses the first one that does not ruin the model.
Smaller ones are needed for models such as a pretrained MobileNet, whose batch norms divide by tiny variances. The
largest noise raises its loss to 1e9."""
_MOST_GROWTH = 30.0
"""The noise ruins a model if its largest output exceeds this value, and is this many times as large as before."""
_INPUT_JITTER = 1e-6
"""Relative change of the inputs that shows how much rounding errors change torch's own steps."""
_ROUNDING_FACTOR = 4.0
"""Largest accepted difference in the parameters, as a multiple of the one that rounding errors cause in torch."""
_MAX_ROUNDING_ERROR = 0.05
"""Largest accepted relative difference in the parameters, however sensitive the model is."""


class MaskedGradientError(SelfCheckError):
    """The exported step computes infinity or NaN, and torch does not.

    If an operator after a ReLU has an infinite gradient at 0, as sqrt has, torch replaces it by 0. The step multiplies
    it by 0, which gives NaN.
    """

    @classmethod
    def explained(cls) -> MaskedGradientError:
        """Return the error with its message and hint."""
        return cls(
            "the exported step computes infinity or NaN where torch does not",
            hint="some gradient is infinite, such as that of sqrt at 0, and torch ignores it: "
            "keep the operator's argument away from 0, as x.clamp(min=1e-6) does",
        )


class StepAgreement(NamedTuple):
    """Relative differences between an engine and torch.

    `outputs` is the largest difference in an output, relative to the largest output. `loss` is the largest relative
    difference in the loss of three steps. `update` is the L2 norm of the difference in the parameters after these
    steps, relative to their change.
    """

    outputs: float
    loss: float
    update: float


class TorchSteps:
    """Outputs of torch, and three training steps that it took, to compare several engines with them.

    The steps start from random parameters near those of the model, which is not changed.

    Attributes:
        initial: the model's own parameters, with which every run begins, float32 [n].
        start: the parameters before the first step, float32 [n].
        outputs: the outputs for `inputs` with these parameters.
        labels: the class indices of each step's examples. These are the first of `inputs`.
        losses: the loss before each step.
        reference: the trainer in torch that took the steps. Its `parameters` are those after the last step.
        path: empty if each step continues from torch's previous one. In a result of `along`, it lists the engine's
            parameters from which each step began instead.
    """

    def __init__(
        self,
        model: TrainableModel,
        order: Sequence[str],
        loss: Loss,
        options: BuildOptions,
        inputs: NDArray[np.float32],
    ) -> None:
        """Take the steps.

        `order` lists the trained parameters in the order of the flat parameter buffer. `inputs` needs at least as many
        examples as the largest batch. Raises SelfCheckError when a result is not finite.
        """
        self._generator = np.random.default_rng(options.seed)
        named = plain_tensors(model)
        self.initial = torch.cat([named[name].detach().reshape(-1) for name in order])
        # LoRA's B is initially zero, which makes the gradient of A zero. So start from perturbed parameters.
        noise = self._generator.standard_normal(len(self.initial), dtype=np.float32)
        self.rate = options.learning_rate
        smoothing = options.label_smoothing
        self._new_reference = partial(TorchReference, model, order, loss, options)
        examples = torch.from_numpy(inputs)
        # Use the largest noise that keeps the outputs small, absolutely or compared with those of the unchanged model.
        for deviation in _PERTURBATIONS:
            self.start = self.initial + deviation * torch.from_numpy(noise)
            self.reference = self._new_reference(self.start)
            self.outputs = self.reference.outputs(examples).numpy()
            scaled_peak = np.abs(self.outputs).max() / _MOST_GROWTH
            if scaled_peak <= 1:
                break
            initial_peak = float(self._new_reference(self.initial).outputs(examples).abs().max())
            if scaled_peak <= initial_peak:
                break
        classes = self.outputs.shape[-1]
        self.labels = []
        self.losses = []
        self.path: list[torch.Tensor] = []
        self._steps: list[tuple[torch.Tensor, torch.Tensor]] = []
        for batch in _BATCH_SIZES:
            # A classifier has one label for each example, and a language model one for each position of a text.
            labels = self._generator.integers(0, classes, (batch, *self.outputs.shape[1:-1]))
            onehot = torch.nn.functional.one_hot(torch.from_numpy(labels), classes).float()
            targets = (1 - smoothing) * onehot + smoothing / classes
            step = (torch.from_numpy(inputs[:batch]), targets)
            self.labels.append(labels)
            self.losses.append(self.reference.step(*step))
            self._steps.append(step)

    def take_first_step(self, inputs: NDArray[np.float32] | None = None) -> None:
        """Take a step from `initial`, with the first batch or with these inputs and its targets.

        Raises SelfCheckError with the cause when a result is not finite.
        """
        examples, targets = self._steps[0]
        examples = examples if inputs is None else torch.from_numpy(inputs)
        self._new_reference(self.initial).step(examples, targets[: len(examples)])

    def update_error(self, parameters: NDArray[np.float32]) -> float:
        """Return the difference between parameters after the same steps and torch's, relative to their change."""
        comparable = self.reference.comparable.numpy()
        learned = self.reference.layout.learned
        expected = np.where(comparable, (self.reference.parameters - self.start).numpy(), 0)
        error = np.where(comparable, parameters - self.start.numpy(), 0) - expected
        # The first `learned` values are weights, and the rest are running statistics of batch norms. The statistics
        # change more and would hide an error in the weights, so compare the two parts separately.
        return largest(
            _relative_error(float(np.linalg.norm(error[part])), float(np.linalg.norm(expected[part])))
            for part in (slice(learned), slice(learned, None))
        )

    @cached_property
    def rounding_error(self) -> float:
        """The `update_error` of torch's own steps after a change of the inputs as small as a rounding error."""
        jittered, _ = self._repeat(_INPUT_JITTER)
        return self.update_error(jittered.parameters.numpy())

    def along(self, trainer: StepEngine, features: NDArray[np.float32]) -> TorchSteps:
        """Return the same steps, each taken from the parameters that the engine has before it.

        Their `reference` has the sum of the changes, so that a rounding error of one step cannot grow in the next.
        """
        steps = copy(self)
        # The copy must compute this cached property again.
        vars(steps).pop("rounding_error", None)
        steps.path = []
        trainer.begin(self.start.numpy(), self.rate)
        for labels in self.labels:
            steps.path.append(torch.from_numpy(trainer.parameters()))
            trainer.train_step(features[: len(labels)], labels)
        steps.reference, steps.losses = steps._repeat(change=0.0)
        return steps

    def _repeat(self, change: float) -> tuple[TorchReference, list[float]]:
        """Take the steps again after a random relative change of the inputs. Return the result and the losses."""
        repeated = self._new_reference(self.start)
        losses = []
        for number, (examples, targets) in enumerate(self._steps):
            noise = torch.from_numpy(self._generator.standard_normal(examples.shape, dtype=np.float32))
            # With a path, take the step from the engine's parameters, and add only its change to the sum so far.
            accumulated = repeated.parameters
            before = self.path[number] if self.path else accumulated
            repeated.parameters = before
            losses.append(repeated.step(examples * (1 + change * noise), targets))
            repeated.parameters += accumulated - before
        return repeated, losses


def check_parity(
    trainer: StepEngine, expected: TorchSteps, features: NDArray[np.float32], *, tolerance: float = TOLERANCE
) -> StepAgreement:
    """Compare an engine's outputs and three training steps with torch. Return the largest differences.

    `features` are the engine's, for the inputs of `expected`. Raises SelfCheckError when a difference exceeds
    `tolerance`, or when a result is not finite.
    """
    trainer.begin(expected.start.numpy(), expected.rate)
    difference = np.abs(trainer.predict(features) - expected.outputs).max()
    outputs = _relative_error(difference, np.abs(expected.outputs).max())
    loss_errors = []
    for labels, loss in zip(expected.labels, expected.losses, strict=True):
        engine_loss = trainer.train_step(features[: len(labels)], labels)
        loss_errors.append(_relative_error(abs(engine_loss - loss), abs(loss)))
    update = expected.update_error(trainer.parameters())
    agreement = StepAgreement(outputs, largest(loss_errors), update)
    if not np.isfinite(agreement).all():
        raise MaskedGradientError.explained()
    if largest(agreement) <= tolerance:
        return agreement

    # The gradients of ReLU6 or max pooling jump, so a tiny rounding error can change an update by more than the
    # tolerance. Accept the difference if rounding changes torch's own update about as much.
    only_update_differs = outputs <= tolerance and agreement.loss <= tolerance
    if only_update_differs and update <= _MAX_ROUNDING_ERROR and update <= _ROUNDING_FACTOR * expected.rounding_error:
        return agreement
    # In deep models with new batch norms, each step multiplies the rounding errors of the one before. Then torch
    # cannot repeat its own three steps. So compare once more, with torch starting each step where the engine does.
    if not expected.path and outputs <= tolerance and expected.rounding_error > tolerance:
        return check_parity(trainer, expected.along(trainer, features), features, tolerance=tolerance)
    raise SelfCheckError(
        f"the training step differs from torch: outputs by {outputs:.2g}, loss by {agreement.loss:.2g}, "
        f"parameters after three steps by {update:.2g}",
        hint="check whether the model's results are random (random numbers, or dropout that ignores self.training) "
        "or depend on the batch size; if not, report a bug with its code",
    )


def largest(values: Iterable[float]) -> float:
    """Return the largest value, or NaN if one of them is NaN. Python's `max` would ignore a NaN."""
    return float(np.max(list(values)))


def _relative_error(difference: float, magnitude: float) -> float:
    return float(difference / max(float(magnitude), 1e-9))


def check_first_step(trainer: StepEngine, expected: TorchSteps, features: NDArray[np.float32]) -> None:
    """Raise SelfCheckError with the cause unless a step from the model's own parameters is finite.

    `check_parity` does not cover this, because it begins with perturbed parameters. `features` are the engine's, for
    the inputs of `expected`.
    """
    if _first_step_is_finite(trainer, expected, features[: len(expected.labels[0])]):
        return
    # If torch fails too, its error names the cause. Otherwise, the fault is in the exported step.
    try:
        expected.take_first_step()
    except SelfCheckError as error:
        raise SelfCheckError(
            f"with the model's initial weights, {error.message}",
            hint=f"begin with other weights, such as random ones instead of zeros, or {error.hint}",
        ) from None
    raise MaskedGradientError.explained()


def find_weak_spots(trainer: StepEngine, expected: TorchSteps, inputs: NDArray[np.float32]) -> list[str]:
    """Return a warning for each unusual batch with which the first step is not finite.

    The build continues, because the users' data may never contain such a batch.
    """
    batches = {
        "an example whose values are all 0": np.concatenate([inputs[:1], np.zeros_like(inputs[:1])]),
        "a batch of one example": inputs[:1],
    }
    return [
        f"training fails with {name}: {_describe_cause(expected, batch)}"
        for name, batch in batches.items()
        if not _first_step_is_finite(trainer, expected, trainer.features(batch))
    ]


def _first_step_is_finite(trainer: StepEngine, expected: TorchSteps, features: NDArray[np.float32]) -> bool:
    trainer.begin(expected.initial.numpy(), expected.rate)
    loss = trainer.train_step(features, expected.labels[0][: len(features)])
    return bool(np.isfinite(loss) and np.isfinite(trainer.parameters()).all())


def _describe_cause(expected: TorchSteps, inputs: NDArray[np.float32]) -> str:
    """Repeat the first step in torch with these inputs, and return why its result is not finite."""
    # The user's module may raise any exception for such a batch.
    with suppress(Exception):
        try:
            expected.take_first_step(inputs)
        except SelfCheckError as error:
            return error.message
    return "the loss or its gradient is not finite"
