"""Define the contract of a user's ``train(parameters, task)``: the task that it gets, and the results it may return.

The contract is the same for a function that a simulation calls directly and for the file of ``--code``.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

from .tensors import joined
from .wrong_result import WrongResult

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Vector = NDArray[np.float32]

_LISTED_TENSORS = 5
"""Most tensors that an error message names."""


@dataclass(frozen=True)
class UserTask:
    """What a training function gets besides the parameters.

    Attributes:
        user: Name of the user or site.
        round: Number of the round, from 1. Sites evaluate the first model as round 0.
        seed: Seed for random choices. It differs between users and rounds. A live site mixes in its secret.
        labels: The class of each example, or None for examples without a label. Empty if a site's code has ``load``.
        learning_rate: Learning rate of the round. It falls in each round, unless ``training.learning_rate_decay``
            is 1.
        shapes: The name and shape of each trainable tensor, in the order in which the parameters contain them.
        state: What the function returned as the user's state in their previous task, or None.
        control: The server's control variate with the strategy ``scaffold``, or None if it is all zeros.
        params: The values of the setting ``params``, if the function is in the file of ``code``.
    """

    user: str
    round: int
    seed: int
    labels: tuple[int | None, ...]
    learning_rate: float
    # This provides ``examples`` on first use, and ``_split`` does so for ``arrays``.
    _decode: Callable[[], Any]
    state: Vector | None = None
    control: Vector | None = None
    shapes: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    params: Mapping[str, Any] = field(default_factory=dict)
    _split: Callable[[], dict[str, Any]] = dict

    @cached_property
    def examples(self) -> Any:
        """The user's examples: uint8 images [n, height, width, channels], float32 vectors or int32 tokens.

        If a site's code has ``load``, they are what it returned.
        """
        return self._decode()

    @cached_property
    def arrays(self) -> dict[str, NDArray[Any]]:
        """The parameters by name, with their original shapes and types. Those of type float32 are views, not copies."""
        return self._split()


def checked_result(result: Any, task: UserTask, *, has_control: bool) -> tuple[Vector, Vector | None]:
    """Return the parameters and the state in the result of a training function, or raise WrongResult.

    The function returns its parameters as a flat vector or as a dict of tensors, either alone or in a pair with the
    user's new state. ``has_control`` is true with SCAFFOLD, whose state is the user's control variate. A user who has
    no state yet must then return one.
    """
    if isinstance(result, tuple) and len(result) == 2:
        trained, state = result
    else:
        trained = result
        state = None
    count = sum(map(math.prod, task.shapes.values()))
    if isinstance(trained, Mapping):
        trained = joined(trained, task.shapes)
    if not _is_vector(trained) or len(trained) != count:
        found = f"{trained.dtype} {trained.shape}" if isinstance(trained, np.ndarray) else type(trained).__name__
        tensors = [f"{name} {shape}" for name, shape in task.shapes.items()]
        listed = ", ".join(tensors[:_LISTED_TENSORS])
        if len(tensors) > _LISTED_TENSORS:
            listed += f" and {len(tensors) - _LISTED_TENSORS} more"
        raise WrongResult(
            f"the training function returned {found}, and the model has float32 ({count},): {listed}",
            "return a dict of these tensors, or one numpy array with them, flattened, in the order of task.shapes",
        )
    if state is not None and not _is_vector(state):
        raise WrongResult(
            "the training function returned a state that is not a float32 vector",
            "return the parameters and a one-dimensional float32 array",
        )
    if has_control and state is None and task.state is None:
        raise WrongResult(
            f"the training function returned no state for {task.user}, and the strategy scaffold needs one",
            "return the parameters and the user's new control variate, or use another strategy",
        )
    return trained, state


def _is_vector(value: Any) -> bool:
    return isinstance(value, np.ndarray) and value.ndim == 1 and value.dtype == np.float32 and len(value) > 0
