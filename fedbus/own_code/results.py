"""Translate between a run's model and own code.

The code gets and returns whole parameters. A run needs an update: the trained parameters minus those of the round's
base model, with values that cannot overflow the round's fixed-point sum. The code can also return a *state*, which its
next call gets back.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.limits import largest_magnitude
from fedbus.artifacts.code_manifest import CodeTensor
from fedbus.artifacts.manifest import TrainableTensor
from fedbus.own_code.child.messages import Layout, TrainedModel
from fedbus.own_code.source import OwnCodeError


def _dtype(tensor: TrainableTensor) -> str:
    """Return the type in which the code expects a tensor. Only a model that the code has defined records one."""
    return tensor.dtype if isinstance(tensor, CodeTensor) else "float32"


def layout_of(tensors: Sequence[TrainableTensor]) -> Layout:
    """Return the shapes and types with which the child splits the parameters."""
    return Layout(
        shapes={tensor.name: tensor.shape for tensor in tensors},
        dtypes={tensor.name: _dtype(tensor) for tensor in tensors},
    )


def state_as_array(state: bytes | None) -> NDArray[np.uint8] | None:
    """Return a state from ``update_in`` in the form in which the next call passes it back to the code."""
    return np.frombuffer(state, np.uint8) if state else None


def update_in(
    trained: TrainedModel, base: NDArray[np.float32], tensors: Sequence[TrainableTensor], *, has_control: bool
) -> tuple[NDArray[np.float32], bytes | None]:
    """Return the update and the new state, or raise OwnCodeError. The update overwrites ``trained.parameters``.

    With ``has_control``, the run uses SCAFFOLD, and the state is a control variate with a value for each parameter.
    """
    delta = trained.parameters
    state = trained.state
    if has_control and state is not None and len(state) != len(delta):
        raise OwnCodeError(f"with scaffold, train must return a state of {len(delta)} values", problem="wrong_shape")
    # ``check_update`` reports a NaN or an infinity later, with the name of its tensor.
    with np.errstate(all="ignore"):
        delta -= base
    for tensor in tensors:
        # A step counter is left unchanged. It grows by 1 with each step, and would soon exceed the bound on values.
        if _counts_steps(tensor):
            delta[tensor.span] = 0
    return delta, None if state is None else state.tobytes()


def _counts_steps(tensor: TrainableTensor) -> bool:
    """Return whether a tensor is the step counter of a batch norm of torch."""
    if tensor.name.isdigit():
        # The arrays of Flower's NumPyClient have numbers as names, so only the form shows a counter.
        return tensor.shape == () and _dtype(tensor) == "int64"
    return tensor.name.endswith("num_batches_tracked")


def check_update(delta: NDArray[np.float32], tensors: Sequence[TrainableTensor], bound: float, users: int) -> None:
    """Raise OwnCodeError with the name of the tensor if a value of an update is not finite, or above ``bound``.

    Args:
        users: the number of users in a round. The bound falls with it, because their updates share one sum.
    """
    if largest_magnitude(delta) <= bound:
        return
    for tensor in tensors:
        values = delta[tensor.span]
        if not np.isfinite(values).all():
            raise OwnCodeError(
                f"training has left a NaN or an infinity in {tensor.name}: {values[~np.isfinite(values)][0]}",
                hint="look for missing or huge values in the data, or ask the coordinator for a lower learning rate",
                problem="not_finite",
            )
    worst = max(tensors, key=lambda tensor: largest_magnitude(delta[tensor.span]))
    raise OwnCodeError(
        f"training has changed a value of {worst.name} by {largest_magnitude(delta):.4g}, and a round of {users:,} "
        f"takes up to {bound:.4g}; the more take part, the lower this limit is",
        hint="standardise the inputs, or lower the learning rate; leave counters out of the parameters",
        problem="too_large",
    )
