"""Turn the replies of own code into an update and into scores. Sites and simulations share this."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.schemas.real_users import ScoreSums, UserSums
from fedbus.agents.core.schemas.results import MAX_METRICS
from fedbus.agents.runtime.own_code.source import OwnCodeError
from fedbus.artifacts.code_manifest import CodeTensor
from fedbus.artifacts.manifest import TrainableTensor

_LARGEST = float(np.finfo(np.float32).max)
_COUNTER = (), "int64"


def _dtype(tensor: TrainableTensor) -> str:
    return tensor.dtype if isinstance(tensor, CodeTensor) else "float32"


def layout_of(tensors: Sequence[TrainableTensor]) -> dict[str, Any]:
    """Return the ``shapes`` and ``dtypes`` with which the child splits the parameters."""
    return {"shapes": {it.name: it.shape for it in tensors}, "dtypes": {it.name: _dtype(it) for it in tensors}}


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


def finite_means(reply: Mapping[str, Any]) -> dict[str, float]:
    """Return the means in the reply of ``evaluate`` that are defined."""
    return {name: mean for name, mean in reply.get("means", {}).items() if abs(mean) <= _LARGEST}


def sums_of(means: dict[str, float], examples: int) -> UserSums:
    """Return the sums of a user with these means, or raise OwnCodeError."""
    try:
        return UserSums(parts=(ScoreSums(examples=examples, means=means),))
    except ValidationError:
        raise OwnCodeError(
            f"evaluate returned too many means, or an invalid name: {list(means)[: MAX_METRICS + 1]}",
            hint=f"return at most {MAX_METRICS}; a name is a letter and up to 63 letters, digits, spaces or _./@-",
            problem="wrong_shape",
        ) from None
