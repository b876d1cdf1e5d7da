"""Adapt the outputs and the loss function of a user's model to the training step, which has logits and soft targets.

The model may return probabilities, or only one output for two classes. Its loss may take class numbers as targets.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass
from typing import Any, Literal

import torch
from torch import Tensor
from torch._subclasses import FakeTensor
from torch.nn import functional
from torch.overrides import TorchFunctionMode
from torch.utils._python_dispatch import _disable_current_modes
from torch.utils._pytree import tree_map_only

from fedbus.artifacts.building.diagnosis import user_location
from fedbus.artifacts.errors import ExportError

Activation = Literal["softmax", "sigmoid"]
Loss = Callable[[Tensor, Tensor], Tensor]
"""Computes a scalar from outputs and targets, both float32 [n, ..., classes]."""
_ACTIVATIONS = (
    torch.softmax, functional.softmax, Tensor.softmax, torch.special.softmax,
    torch.sigmoid, Tensor.sigmoid, torch.special.expit,
)  # fmt: skip
_VIEWS = ("View", "Squeeze", "Unsqueeze", "Select", "Reshape", "Flatten", "Alias", "Slice", "Clone", "Clamp")
"""Beginnings of the names of gradient functions after which probabilities are still probabilities."""
_PROBABILITY_MARGIN = 1e-6
"""Distance of a probability from 0 and 1 from which on its logit stays constant. The logit of 1 is infinite."""
_MIN_PROBABILITY = 1e-30
"""Probability below which its logarithm stays constant. The logarithm of 0 is infinite."""


@dataclass(frozen=True)
class OutputForm:
    """The form of a model's outputs. The default is a logit for each class.

    Logarithms of probabilities, as ``torch.nn.LogSoftmax`` returns them, are logits too.

    Attributes:
        activation: the function that turns logits into the outputs, if these are probabilities.
        single: the shape of one example's output, () or (1,), if two classes share it. It belongs to the second class.
    """

    activation: Activation | None = None
    single: tuple[int, ...] | None = None

    def logits(self, call: Callable[[], Tensor]) -> Tensor:
        """Return logits [n, ..., classes] for the outputs that `call` computes."""
        values: Tensor = call() if self.activation is None else self._before_activation(call)
        if self.single is None:
            return values
        values = values.reshape(-1)
        return torch.stack([torch.zeros_like(values), values], 1)

    def _before_activation(self, call: Callable[[], Tensor]) -> Tensor:
        last = _LastActivation()
        with last:
            outputs = call()
        if outputs is last.result:
            return last.argument
        # The model changes its probabilities afterwards, as the mean of an ensemble does.
        if self.activation == "softmax":
            return outputs.clamp(min=_MIN_PROBABILITY).log()
        return outputs.clamp(_PROBABILITY_MARGIN, 1 - _PROBABILITY_MARGIN).logit()

    def loss(self, loss: Callable[..., Any]) -> Callable[[Tensor, Tensor], Any]:
        """Return a loss of logits and targets that passes the model's own outputs and their targets to `loss`.

        If a torch loss expects logits or log-probabilities, it gets them instead of probabilities.
        """

        def compute(values: Tensor, targets: Tensor) -> Any:
            if self.single is not None:
                values, targets = (both[:, 1].reshape(-1, *self.single) for both in (values, targets))
            if self.activation is not None and not takes_logits(loss):
                values = values.softmax(-1) if self.activation == "softmax" else values.sigmoid()
            elif self.activation is not None and _is_log_likelihood(loss):
                values = values.log_softmax(-1)
            if values.ndim > 2 and (_is_cross_entropy(loss) or _is_log_likelihood(loss)):
                # torch expects the classes on the second axis. Class numbers have no such axis.
                values, targets = values.movedim(-1, 1), targets.movedim(-1, 1) if targets.ndim > 2 else targets
            return loss(values, targets)

        return compute


def takes_logits(loss: object) -> bool:
    """Return whether a loss is known to be wrong for probabilities. None stands for the default, the cross-entropy."""
    binary = isinstance(loss, torch.nn.BCEWithLogitsLoss) or loss is functional.binary_cross_entropy_with_logits
    return loss is None or binary or _is_cross_entropy(loss) or _is_log_likelihood(loss)


def _is_cross_entropy(loss: object) -> bool:
    return isinstance(loss, torch.nn.CrossEntropyLoss) or loss is functional.cross_entropy


def _is_log_likelihood(loss: object) -> bool:
    return isinstance(loss, torch.nn.NLLLoss) or loss is functional.nll_loss


def output_form(outputs: object, examples: int, classes: int) -> OutputForm:
    """Return the form of a model's outputs for a batch. Their gradient function shows the model's last operator.

    Raises ExportError if the model ends with a softmax over another axis than that of the classes.
    """
    if not isinstance(outputs, Tensor) or not outputs.is_floating_point():
        return OutputForm()
    step = outputs.grad_fn
    while step is not None and step.name().startswith(_VIEWS):
        step = step.next_functions[0][0]
    last = "" if step is None else step.name()
    activation: Activation | None = "sigmoid" if last.startswith("Sigmoid") else None
    if classes == 2 and outputs.shape in ((examples,), (examples, 1)):
        if last.startswith("Softmax") and bool((outputs == 1).all()):
            raise ExportError("the softmax of the model's only output is always 1", hint="leave out the softmax")
        return OutputForm("sigmoid" if last.startswith("Softmax") else activation, tuple(outputs.shape[1:]))
    if outputs.ndim < 2 or outputs.shape[-1] != classes:
        return OutputForm()
    probabilities = outputs.exp() if last.startswith("LogSoftmax") else outputs
    is_distribution = bool((probabilities >= 0).all() and ((probabilities.sum(-1) - 1).abs() < 1e-3).all())
    if "Softmax" in last and not is_distribution and outputs.isfinite().all():
        raise ExportError(
            "the model ends with a softmax over another axis than that of its classes",
            hint="leave out the softmax, or pass dim=-1 to it",
        )
    return OutputForm(activation or ("softmax" if is_distribution and probabilities is outputs else None))


class _LastActivation(TorchFunctionMode):
    """Records the argument and the result of the latest softmax or sigmoid function."""

    argument: Tensor
    result: Tensor | None = None

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = func(*args, **(kwargs or {}))
        if func in _ACTIVATIONS and args:
            self.argument, self.result = args[0], result
        elif args and args[0] is self.result and getattr(func, "__name__", "").removesuffix("__").endswith("_"):
            # The model changes the result in place.
            self.result = None
        return result


def prepare_loss(loss: object, outputs: Tensor, *, smoothing: float, form: OutputForm | None = None) -> Loss:
    """Return the function that computes the loss from outputs and targets, which are probabilities.

    `loss` is a function, a module or a class of modules such as ``torch.nn.CrossEntropyLoss``. If it accepts only class
    numbers as targets, it gets the most probable class. `outputs` is an example of the model's logits. The loss gets
    them in the `form` in which the user's module returns them.

    Raises:
        ExportError: the loss fails, does not return a single number, or takes class numbers and there is label
            smoothing, which they cannot represent.
    """
    if isinstance(loss, type):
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
            raise
        # Some losses accept only class numbers.
        function = _loss_of_classes(function)
        try:
            value = _call_loss(loss, function, outputs, targets)
        except ExportError:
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
    # During tracing, only constants are ordinary tensors. Convert them now, not in the graph.
    with nullcontext() if isinstance(value, FakeTensor) else _disable_current_modes():
        return value.float()


def _loss_of_classes(loss: Callable[..., Any]) -> Loss:
    return lambda outputs, targets: loss(outputs, targets.argmax(-1))


def _call_loss(loss: object, function: Callable[..., Any], *arguments: Tensor) -> Any:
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
