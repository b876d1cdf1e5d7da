"""Translate between the outputs of a user-defined model and the logits that a training step needs, one for each class.

The model may end with a softmax or a sigmoid, or have only one output for two classes.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal

import torch
from torch import Tensor
from torch.nn import functional
from torch.overrides import TorchFunctionMode

from fedbus.artifacts.errors import ExportError

Activation = Literal["softmax", "sigmoid"]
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
_SUM_TOLERANCE = 1e-3
"""Outputs are probabilities if their sum is this close to 1. That is far above rounding errors, and hardly chance."""


@dataclass(frozen=True)
class OutputForm:
    """The form of a model's outputs. The default is a logit for each class.

    Logarithms of probabilities, as ``torch.nn.LogSoftmax`` returns them, are logits too.

    Attributes:
        activation: the function that turns logits into the outputs, if these are probabilities.
        single: None if the model has an output for each class. A binary classifier may have only one output, which
            scores the second class. `single` is then the shape of that output for one example, () or (1,).
    """

    activation: Activation | None = None
    single: tuple[int, ...] | None = None

    def logits(self, call: Callable[[], Tensor]) -> Tensor:
        """Return logits [n, ..., classes] for the outputs that `call` computes."""
        values: Tensor = call() if self.activation is None else self._before_activation(call)
        if self.single is None:
            return values
        values = values.reshape(-1)
        # The softmax of (0, x) is the sigmoid of x.
        return torch.stack([torch.zeros_like(values), values], 1)

    def _before_activation(self, call: Callable[[], Tensor]) -> Tensor:
        """Return the input of the model's last softmax or sigmoid, which is more exact than inverting its result."""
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
        """Wrap the user's `loss` in a function that takes logits and targets, as the training step passes them.

        The wrapper converts both back to the form of the model's own outputs, which `loss` was written for. But a torch
        loss that expects logits or log-probabilities gets those, even if the model returns probabilities.
        """

        def compute(values: Tensor, targets: Tensor) -> Any:
            if self.single is not None:
                values = values[:, 1].reshape(-1, *self.single)
                targets = targets[:, 1].reshape(-1, *self.single)
            if self.activation is not None and not takes_logits(loss):
                values = values.softmax(-1) if self.activation == "softmax" else values.sigmoid()
            elif self.activation is not None and _is_log_likelihood(loss):
                values = values.log_softmax(-1)
            if values.ndim > 2 and (_is_cross_entropy(loss) or _is_log_likelihood(loss)):
                # torch expects the classes on the second axis. Class numbers have no such axis.
                values = values.movedim(-1, 1)
                if targets.ndim > 2:
                    targets = targets.movedim(-1, 1)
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
    last = _last_operator(outputs)
    has_single_output = classes == 2 and outputs.shape in ((examples,), (examples, 1))
    if has_single_output:
        if last.startswith("Softmax") and bool((outputs == 1).all()):
            raise ExportError("the softmax of the model's only output is always 1", hint="leave out the softmax")
        # One column of a softmax over two classes is a sigmoid too.
        is_probability = last.startswith(("Sigmoid", "Softmax"))
        return OutputForm("sigmoid" if is_probability else None, single=tuple(outputs.shape[1:]))
    if outputs.ndim < 2 or outputs.shape[-1] != classes:
        # The shape is wrong. The build reports that afterwards, in `check_outputs`.
        return OutputForm()
    are_logarithms = last.startswith("LogSoftmax")
    probabilities = outputs.exp() if are_logarithms else outputs
    sums_are_one = ((probabilities.sum(-1) - 1).abs() < _SUM_TOLERANCE).all()
    is_distribution = bool((probabilities >= 0).all() and sums_are_one)
    if "Softmax" in last and not is_distribution and outputs.isfinite().all():
        raise ExportError(
            "the model ends with a softmax over another axis than that of its classes",
            hint="leave out the softmax, or pass dim=-1 to it",
        )
    if last.startswith("Sigmoid"):
        return OutputForm("sigmoid")
    if is_distribution and not are_logarithms:
        return OutputForm("softmax")
    return OutputForm()


def _last_operator(outputs: Tensor) -> str:
    """Return the name of the last gradient function before any `_VIEWS`, such as "SoftmaxBackward0", or else ""."""
    step = outputs.grad_fn
    while step is not None and step.name().startswith(_VIEWS):
        # Go to the gradient function of this operator's first input.
        step = step.next_functions[0][0]
    return "" if step is None else step.name()


class _LastActivation(TorchFunctionMode):
    """Records the argument and the result of the latest softmax or sigmoid function."""

    argument: Tensor
    result: Tensor | None = None

    def __torch_function__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        result = func(*args, **(kwargs or {}))
        if func in _ACTIVATIONS and args:
            self.argument = args[0]
            self.result = result
        elif args and args[0] is self.result and _works_in_place(func):
            # The probabilities were changed in place, so the recorded argument no longer gives them.
            self.result = None
        return result


def _works_in_place(function: Any) -> bool:
    """Return whether a function of torch is named like `mul_`, and unlike `mul` or `__mul__`."""
    name: str = getattr(function, "__name__", "")
    return name.removesuffix("__").endswith("_")
