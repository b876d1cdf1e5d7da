"""Provide the loss of a training step: the default cross-entropy, or an adapter for a user-defined loss function.

The step always calls its loss with logits and with class probabilities as targets. A loss of torch, or one that a
person wrote, may expect class numbers or float64 instead. A trial call shows what it accepts.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

import torch
from torch import Tensor
from torch.overrides import TorchFunctionMode

from fedbus.artifacts.building.diagnosis import user_location
from fedbus.artifacts.building.outputs import OutputForm
from fedbus.artifacts.building.torch_internals import FakeTensor, disable_current_modes, tree_map_only
from fedbus.artifacts.errors import ExportError

Loss = Callable[[Tensor, Tensor], Tensor]
"""Computes a scalar from outputs and targets, both float32 [n, ..., classes]."""


def prepare_loss(loss: object, outputs: Tensor, *, smoothing: float, form: OutputForm | None = None) -> Loss:
    """Return the function that computes the loss from outputs and targets, which are probabilities.

    `loss` is a function, a module or a class of modules such as ``torch.nn.CrossEntropyLoss``. If it accepts only class
    numbers as targets, it gets the most probable class. `outputs` is an example of the model's logits.

    `form` describes what the user's module returns, such as probabilities, or a single score for two classes. The loss
    was written for these outputs, so `form.loss` wraps it in a function that converts the logits back.

    Raises:
        ExportError: the loss fails, does not return a single number, or takes class numbers and there is label
            smoothing, which they cannot represent.
    """
    if isinstance(loss, type):
        # Create an instance of the class.
        loss = _call_loss(loss, loss)
    if not callable(loss):
        raise ExportError(f"a loss is a function of outputs and targets, not a {type(loss).__name__}")
    form = form or OutputForm()
    function = form.loss(loss)
    targets = torch.nn.functional.one_hot(outputs.argmax(-1), outputs.shape[-1]).float()
    try:
        value = _call_loss(loss, function, outputs, targets)
    except ExportError as error:
        if form.single is not None:
            # The model has a single score for two classes, so its loss already gets one target for each example.
            raise
        # Some losses accept only class numbers.
        function = _loss_of_classes(function)
        try:
            value = _call_loss(loss, function, outputs, targets)
        except ExportError:
            # Report the first failure, because probabilities are the documented targets.
            raise error from None
        if smoothing:
            raise ExportError(
                f"the loss {_loss_name(loss)} takes class numbers, so it cannot be used with label smoothing",
                hint="leave out --label-smoothing, or use a loss of probabilities: torch.nn.CrossEntropyLoss()",
            ) from None
    _check_value(loss, value)
    return _in_float32(function)


def _check_value(loss: object, value: object) -> None:
    """Raise ExportError unless the result of the loss is a single number."""
    if not isinstance(value, Tensor) or value.numel() != 1:
        returned = f"a tensor of shape {list(value.shape)}" if isinstance(value, Tensor) else type(value).__name__
        raise ExportError(
            f"the loss {_loss_name(loss)} returns {returned}, not a single number",
            hint="return the mean over the batch, as reduction='mean' does",
        )


def _in_float32(loss: Loss) -> Loss:
    """Wrap a loss so that it computes in float32, and returns a tensor without axes."""

    def compute(outputs: Tensor, targets: Tensor) -> Tensor:
        with _Float32():
            value = loss(outputs, targets)
        return value.float().reshape(())

    return compute


class _Float32(TorchFunctionMode):
    """Passes float64 tensors to torch's functions as float32. Class weights from numpy are float64.

    GPUs do not compute in float64, and torch rejects some combinations of both types.
    """

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        args, kwargs = tree_map_only(Tensor, _to_float32, (args, kwargs or {}))
        return func(*args, **kwargs)


def _to_float32(value: Tensor) -> Tensor:
    if value.dtype != torch.float64:
        return value
    # During tracing, computed values are fake tensors, and their cast must become part of the graph. Constants are real
    # tensors. Tracing is suspended to convert them at once, so that no float64 enters the graph.
    with nullcontext() if isinstance(value, FakeTensor) else disable_current_modes():
        return value.float()


def _loss_of_classes(loss: Callable[..., Any]) -> Loss:
    return lambda outputs, targets: loss(outputs, targets.argmax(-1))


def _call_loss(loss: object, function: Callable[..., Any], *arguments: Tensor) -> Any:
    """Call a function on behalf of `loss`, and turn any exception into an ExportError that names this loss."""
    try:
        with _Float32():
            return function(*arguments)
    except Exception as error:
        # A user's function may raise any exception. Its own message explains the failure best.
        raise ExportError(
            f"the loss {_loss_name(loss)} fails{user_location(error)}: {type(error).__name__}: {str(error).strip()}",
            hint="a loss takes outputs and targets. Targets are class probabilities in the shape of the outputs",
        ) from error


def _loss_name(loss: object) -> str:
    return str(getattr(loss, "__name__", type(loss).__name__))


def cross_entropy(outputs: Tensor, targets: Tensor) -> Tensor:
    """Return the mean cross-entropy of logits [n, ..., classes] for soft targets.

    The sum of a target row is the weight of that row in the mean.
    """
    # Written out, because onnxruntime's GPU backends run the LogSoftmax operator on the CPU.
    shifted = outputs - outputs.amax(-1, keepdim=True).detach()
    log_probabilities = shifted - shifted.exp().sum(-1, keepdim=True).log()
    return -(targets * log_probabilities).sum() / targets.sum()
