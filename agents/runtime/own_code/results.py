"""Turn a reply of own code into an update, and check its values. Sites and simulations share this."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.limits import largest_magnitude
from fedbus.agents.runtime.own_code.source import OwnCodeError
from fedbus.artifacts.code_manifest import CodeTensor
from fedbus.artifacts.manifest import TrainableTensor

_COUNTER = (), "int64"


def _dtype(tensor: TrainableTensor) -> str:
    return tensor.dtype if isinstance(tensor, CodeTensor) else "float32"


def layout_of(tensors: Sequence[TrainableTensor]) -> dict[str, Any]:
    """Return the ``shapes`` and ``dtypes`` with which the child splits the parameters."""
    return {
        "shapes": {tensor.name: tensor.shape for tensor in tensors},
        "dtypes": {tensor.name: _dtype(tensor) for tensor in tensors},
    }


def update_in(
    reply: Mapping[str, Any], base: NDArray[np.float32], tensors: Sequence[TrainableTensor], *, has_control: bool
) -> tuple[NDArray[np.float32], bytes | None]:
    """Return the update and the new state in the reply of ``train``, or raise OwnCodeError."""
    delta, state = reply["parameters"], reply["state"]
    if has_control and state is not None and len(state) != len(delta):
        raise OwnCodeError(f"with scaffold, train must return a state of {len(delta)} values", problem="wrong_shape")
    with np.errstate(all="ignore"):
        delta -= base
    for tensor in tensors:
        # The batch norms of torch count their steps, and a thousand steps exceed the limit of an update's values.
        # The arrays of Flower's NumPyClient have numbers as names.
        name = tensor.name
        if name.endswith("num_batches_tracked") or (name.isdigit() and (tensor.shape, _dtype(tensor)) == _COUNTER):
            delta[tensor.span] = 0
    return delta, None if state is None else state.tobytes()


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
                hint="look for gaps or huge values in the data, or ask the coordinator for a lower learning rate",
                problem="not_finite",
            )
    worst = max(tensors, key=lambda tensor: largest_magnitude(delta[tensor.span]))
    raise OwnCodeError(
        f"training has changed a value of {worst.name} by {largest_magnitude(delta):.4g}, and a round of {users:,} "
        f"takes up to {bound:.4g}; the more take part, the lower this limit is",
        hint="standardise the inputs, or lower the learning rate; leave counters out of the parameters",
        problem="too_large",
    )
