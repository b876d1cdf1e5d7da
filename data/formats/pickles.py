"""Load a pickle of numpy arrays without running any code that the pickle names.

A pickle can call any function that it imports. `ArrayUnpickler` refuses all imports except those that arrays need, and
replaces even these, because numpy trusts the state that a pickle gives to an array. The replacements only record this
state. `PickledArray.restore` then builds the array with functions that check their arguments.
"""

from __future__ import annotations

import pickle
from typing import Any

import numpy as np
from numpy.typing import NDArray


class ForeignObjectError(pickle.UnpicklingError):
    """A pickle has an object that only the code of its class can restore. The message is the name of the class."""


class PickledArray:
    """A numpy array as a pickle describes it.

    Protocol 5 passes everything to the constructor, where `axes` is the order into which the axes are transposed.
    Earlier protocols create an empty array, and then call `__setstate__`.
    """

    def __init__(
        self, shape: Any = (), dtype: Any = None, fortran: Any = False, content: Any = b"", axes: Any = None
    ) -> None:
        self._state = (shape, dtype, fortran, content)
        self._axes = axes

    def __setstate__(self, state: tuple[Any, ...]) -> None:
        # The state ends with shape, dtype, fortran and content. The number of a version may precede them.
        self._state = state[-4:]

    def restore(self) -> NDArray[Any] | list[Any]:
        """Return the array, or the list of its values if they are Python objects.

        Raises ValueError if it is damaged, and ForeignObjectError if it has Python objects and several axes.
        """
        shape, dtype, fortran, content = self._state
        if isinstance(content, list):
            if len(shape) > 1:
                raise ForeignObjectError("arrays of the type object")
            return content
        if not isinstance(dtype, _PickledType):
            raise ValueError("an array has no type")
        array = np.frombuffer(_as_bytes(content), dtype.restore()).reshape(shape, order="F" if fortran else "C")
        return array if self._axes is None else array.transpose(self._axes)


class _PickledType:
    """The type of an array's values."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._byte_order = "="

    def __setstate__(self, state: tuple[Any, ...]) -> None:
        # numpy's state of a type begins with a version and the byte order. The rest is not trusted.
        self._byte_order = state[1]

    def restore(self) -> np.dtype[Any]:
        """Return the type. Raise ValueError unless it is one of truth values, real numbers or texts."""
        dtype = np.dtype(f"{self._byte_order}{self._name}")
        if dtype.kind not in "biufSU":
            raise ValueError(f"an array has values of the type {dtype}")
        return dtype


class ArrayUnpickler(pickle.Unpickler):
    """Loads a pickle of Python 2 or 3, with a `PickledArray` for each array."""

    def find_class(self, module: str, name: str) -> Any:
        """Return the replacement of something that the pickle imports, or raise ForeignObjectError."""
        # A pickle can set attributes of what this returns, and so could change a shared class or function for later
        # loads. Each call therefore creates a new function. numpy 2 has renamed `core` to `_core`.
        match module.replace("numpy._core", "numpy.core"), name:
            case ("numpy.core.multiarray", "_reconstruct") | ("numpy", "ndarray"):
                # Before protocol 5, an array starts empty, and gets its content through `__setstate__`.
                return lambda *_: PickledArray()
            case "numpy.core.multiarray", "scalar":
                # A single number of numpy becomes an array without axes.
                return lambda dtype, content: PickledArray((), dtype, False, content)
            case "numpy.core.numeric", "_frombuffer":
                # Protocol 5 passes the whole array in one call.
                return lambda data, dtype, shape, order, axes=None: PickledArray(shape, dtype, order == "F", data, axes)
            case "numpy", "dtype":
                return lambda name, *_: _PickledType(name)
            case "_codecs", "encode":
                # Protocol 2 stores bytes as text. `_as_bytes` converts the content of arrays.
                return lambda text, _: text
            case "collections", "OrderedDict":
                # A plain dict keeps the order too. The pickle adds the items afterwards.
                return lambda: {}
        raise ForeignObjectError(f"{module}.{name}")


def _as_bytes(content: Any) -> Any:
    return content.encode("latin-1") if isinstance(content, str) else content
