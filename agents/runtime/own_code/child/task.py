"""Define what a training function gets, and check what it returns. Simulations and sites share this."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Vector = NDArray[np.float32]
    Shapes = Mapping[str, tuple[int, ...]]

ONLY_ARRAYS = "fedbus averages arrays of fixed shapes, so it cannot train a model of bytes, such as XGBoost's trees"


class WrongResult(Exception):
    """A function of the user returned something of the wrong form. The arguments are a message and a hint."""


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


def split(parameters: Vector, shapes: Shapes, dtypes: Mapping[str, str]) -> dict[str, NDArray[Any]]:
    """Return the tensors of a vector. Integers are rounded to the nearest value of their type."""
    arrays, start = {}, 0
    for name, shape in shapes.items():
        values, dtype = parameters[start : start + math.prod(shape)], np.dtype(dtypes.get(name, "float32"))
        if dtype.kind != "f":
            low, high = (0, 1) if dtype.kind == "b" else (np.iinfo(dtype).min, np.iinfo(dtype).max)
            values = np.rint(values, dtype=np.float64).clip(float(low), float(high))
        arrays[name], start = values.astype(dtype, copy=False).reshape(shape), start + len(values)
    return arrays


def as_array(name: str, value: Any) -> NDArray[Any]:
    """Return real numbers as a numpy array. They can be a torch tensor on any device."""
    if hasattr(value, "detach"):
        value = value.detach().cpu()
        value = (value.float() if str(value.dtype) == "torch.bfloat16" else value).numpy()
    array = np.asarray(value)
    if array.dtype.kind == "S":
        raise WrongResult(f"{name} holds bytes", ONLY_ARRAYS)
    if array.dtype.kind not in "biuf" or array.itemsize > 8:
        raise WrongResult(f"{name} is a {type(value).__name__} without real numbers", "use numbers, arrays or tensors")
    return array


def joined(arrays: Mapping[str, Any], shapes: Shapes) -> Vector:
    """Return the model's tensors as one vector. Other names, such as those of frozen layers, are left out."""
    vector = np.empty(sum(map(math.prod, shapes.values())), np.float32)
    for name, target in split(vector, shapes, {}).items():
        array = as_array(name, arrays[name]) if name in arrays else None
        if array is None or array.shape != target.shape:
            found = f"no {name}" if array is None else f"{name} {array.shape}"
            raise WrongResult(
                f"the training function returned {found}, and the model has {name} {target.shape}",
                "return every tensor with the name and the shape that it has in the first model",
            )
        with np.errstate(over="ignore"):
            target[...] = array
        if array.dtype.kind in "iu":
            _check_integers(name, array, target)
    return vector


def _check_integers(name: str, integers: NDArray[Any], floats: Vector) -> None:
    """Refuse integers that float32 has changed. It holds all of them only up to 2**24."""
    changed = integers[integers.astype(np.longdouble) != floats]
    if changed.size:
        raise WrongResult(
            f"{name} has the integer {changed[0]}, which would become {int(np.float32(changed[0]))} as a float32",
            f"a model holds integers up to {2**24:,}; keep dates, ids and seeds in the code, or pass them with --param",
        )


def first_model(arrays: Any) -> dict[str, Any]:
    """Return the ``parameters``, ``shapes`` and ``dtypes`` of named arrays, or of a single one."""
    if hasattr(arrays, "shape"):
        arrays = {"parameters": arrays}
    if not isinstance(arrays, Mapping):
        raise WrongResult(f"the first model is a {type(arrays).__name__}", "use a dict of arrays, such as a state_dict")
    arrays = {str(name): as_array(name, value) for name, value in arrays.items()}
    shapes = {name: array.shape for name, array in arrays.items()}
    vector = joined(arrays, shapes)
    if not len(vector):
        raise WrongResult("the first model is empty", f"give it its arrays; {ONLY_ARRAYS}")
    for name, values in split(vector, shapes, {}).items():
        if not np.isfinite(values).all():
            raise WrongResult(
                f"the first model has {values[~np.isfinite(values)][0]} in {name}",
                "give it finite float32 values, such as -1e30 in a mask, or leave a constant tensor out of the model",
            )
    return {"parameters": vector, "shapes": shapes, "dtypes": {name: each.dtype.name for name, each in arrays.items()}}


def checked_result(result: Any, task: UserTask, *, has_control: bool) -> tuple[Vector, Vector | None]:
    """Return the parameters and the state in the result of a training function, or raise WrongResult."""
    trained, state = result if isinstance(result, tuple) and len(result) == 2 else (result, None)
    count = sum(map(math.prod, task.shapes.values()))
    if isinstance(trained, Mapping):
        trained = joined(trained, task.shapes)
    if not _is_vector(trained) or len(trained) != count:
        found = f"{trained.dtype} {trained.shape}" if isinstance(trained, np.ndarray) else type(trained).__name__
        tensors = [f"{name} {shape}" for name, shape in task.shapes.items()]
        listed = ", ".join(tensors[:5]) + (f" and {len(tensors) - 5} more" if tensors[5:] else "")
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
