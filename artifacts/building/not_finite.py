"""Find the operator and the line of a model's code that first compute infinity or NaN.

The computation is repeated while each of torch's operators is watched. If an operator gets finite inputs and returns
infinity or NaN, it is the origin. If an input was not finite already, the result inherits that input's origin.
"""

from __future__ import annotations

import re
import warnings
from collections.abc import Callable, Iterable, Sequence
from traceback import FrameSummary, extract_stack
from typing import Any, NamedTuple

import torch
from torch import Tensor

from fedbus.artifacts.building.diagnosis import frames_in, innermost_user_location
from fedbus.artifacts.building.torch_internals import TorchDispatchMode, current_autograd_node, tree_leaves

_GRADIENT_NODE = re.compile(r"(\w+?)Backward\d*$")
"""Finds the operator in the name of an autograd node, such as `SqrtBackward0`."""
_REASONS = {
    "log": "the logarithm of 0 or of a negative number",
    "sqrt": "the square root of a negative number",
    "rsqrt": "1 / sqrt(x) of 0 or of a negative number",
    "div": "a division by 0",
    "reciprocal": "a division by 0",
    "exp": "exp(x) of a large number",
}
"""Descriptions of operators whose result is not finite for some finite inputs."""
_ADVICE = {"exp": "subtract the largest value first, as torch.softmax does"}
_CLAMP_HINT = "keep its argument away from such values, as x.clamp(min=1e-6) does"
_STEEP_AT_ZERO = ("sqrt", "rsqrt", "log", "pow", "div")
"""Operators whose gradient can be infinite at 0."""


class NotFiniteOrigin(NamedTuple):
    """The cause of a result that is not finite, with its location in the user's code, and how to avoid it."""

    cause: str
    hint: str


def find_origin(compute: Callable[[], Sequence[Tensor]]) -> NotFiniteOrigin | None:
    """Return why a result of `compute` is not finite, or None if all results are finite.

    `compute` may also calculate gradients. Infinities that do not reach a result, such as those in the mask of an
    attention layer, do not count.
    """
    recorder = _Recorder()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        # In this mode, torch stores for each gradient which line of the forward pass it belongs to.
        with torch.autograd.set_detect_anomaly(True, check_nan=False), recorder:
            results = compute()
    broken = [result for result in results if not _is_finite(result)]
    return recorder.origin_of(broken[:1]) if broken else None


class _Recorder(TorchDispatchMode):
    """Runs operators and records the origin of every tensor that is not finite."""

    def __init__(self) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        # Origins are stored by the address of a tensor's memory, so that its views have the same one.
        self._origins: dict[int, NotFiniteOrigin] = {}
        self._kept: list[Tensor] = []

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        inputs = [value for value in tree_leaves((args, kwargs)) if isinstance(value, Tensor)]
        # An operator can change its input in place, so look at it before.
        broken = [value for value in inputs if not _is_finite(value)]
        results = func(*args, **(kwargs or {}))
        outputs = [value for value in tree_leaves(results) if isinstance(value, Tensor)]
        new = [value for value in outputs if not _is_finite(value)]
        if new:
            origin = self.origin_of(broken) or _current_origin(func)
            for value in new:
                self._origins[value.untyped_storage().data_ptr()] = origin
            # Keep the tensors alive, so that no other tensor gets their address.
            self._kept += new
        return results

    def origin_of(self, values: Iterable[Tensor]) -> NotFiniteOrigin | None:
        """Return the recorded origin of the first of these tensors that has one."""
        origins = (self._origins.get(value.untyped_storage().data_ptr()) for value in values)
        return next((origin for origin in origins if origin), None)


def _is_finite(value: Tensor) -> bool:
    return not value.is_floating_point() or bool(value.isfinite().all())


def _current_origin(operator: Any) -> NotFiniteOrigin:
    """Describe the operator that is running, or the one whose gradient is being computed."""
    # There is a node only during the backward pass. The stack then does not show the model's code, so the frames come
    # from the traceback that torch stored during the forward pass.
    node = current_autograd_node()
    name = operator.overloadpacket.__name__
    cause = _REASONS.get(name, f"the operator {name}")
    if node is None:
        frames: Sequence[FrameSummary] = extract_stack()
    else:
        metadata: Any = node.metadata
        stack = "\n".join(metadata.get("traceback_") or [])
        frames = frames_in(stack)
        if gradient := _GRADIENT_NODE.match(node.name()):
            name = gradient[1].lower()
            cause = f"the gradient of {name}"
            if name in _STEEP_AT_ZERO:
                cause += " at 0"
    return NotFiniteOrigin(cause + innermost_user_location(frames), _ADVICE.get(name, _CLAMP_HINT))
