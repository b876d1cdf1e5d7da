"""Convert between the named tensors of a user's model and the one float32 vector that fedbus averages.

The vector contains the flattened tensors in the order of ``shapes``. Tensors that do not fit raise ``WrongResult``.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import numpy as np

from .messages import FirstModel, Layout
from .wrong_result import ONLY_ARRAYS, WrongResult

if TYPE_CHECKING:
    from numpy.typing import NDArray

    Vector = NDArray[np.float32]
    Shapes = Mapping[str, tuple[int, ...]]


def split(parameters: Vector, shapes: Shapes, dtypes: Mapping[str, str]) -> dict[str, NDArray[Any]]:
    """Return the tensors of a vector. Integers are rounded to the nearest value of their type.

    A tensor without an entry in ``dtypes`` is float32. Such a tensor is a view, so writing to it changes the vector.
    """
    arrays = {}
    start = 0
    for name, shape in shapes.items():
        values = parameters[start : start + math.prod(shape)]
        dtype = np.dtype(dtypes.get(name, "float32"))
        if dtype.kind != "f":
            values = np.rint(values, dtype=np.float64).clip(*_range_of(dtype))
        arrays[name] = values.astype(dtype, copy=False).reshape(shape)
        start += len(values)
    return arrays


def _range_of(dtype: np.dtype[Any]) -> tuple[float, float]:
    """Return the lowest and the highest value of a boolean or integer type."""
    if dtype.kind == "b":
        return 0.0, 1.0
    limits = np.iinfo(dtype)
    return float(limits.min), float(limits.max)


def as_array(name: str, value: Any) -> NDArray[Any]:
    """Return real numbers as a numpy array. They can be a torch tensor on any device."""
    if hasattr(value, "detach"):
        value = value.detach().cpu()
        # numpy has no bfloat16.
        if str(value.dtype) == "torch.bfloat16":
            value = value.float()
        value = value.numpy()
    array = np.asarray(value)
    if array.dtype.kind == "S":
        raise WrongResult(f"{name} holds bytes", ONLY_ARRAYS)
    # Allow booleans, signed and unsigned integers, and floats, with up to 64 bits.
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
        # This writes into ``vector``. A value that is too large for float32 becomes infinite.
        with np.errstate(over="ignore"):
            target[...] = array
        if array.dtype.kind in "iu":
            _check_integers(name, array, target)
    return vector


def _check_integers(name: str, integers: NDArray[Any], floats: Vector) -> None:
    """Refuse integers that float32 has changed. It holds all of them only up to 2**24."""
    # numpy compares as float64, which rounds the largest integers too. Python compares these exactly.
    is_changed = np.asarray(integers != floats)
    is_large = np.abs(floats) >= 2**53
    is_changed[is_large] = integers[is_large].astype(object) != floats[is_large].astype(object)
    changed = integers[is_changed]
    if changed.size:
        raise WrongResult(
            f"{name} has the integer {changed[0]}, which would become {int(np.float32(changed[0]))} as a float32",
            f"a model holds integers up to {2**24:,}; keep dates, ids and seeds in the code, or pass them with --param",
        )


def first_model(arrays: Any) -> FirstModel:
    """Return the model that a run starts from, given named arrays or a single one."""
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
    dtypes = {name: array.dtype.name for name, array in arrays.items()}
    return FirstModel(vector, Layout(shapes, dtypes))
