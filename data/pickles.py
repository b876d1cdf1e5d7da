"""Read the numbers, texts and numpy arrays of a pickle without running any code that it names.

Even numpy's functions are replaced, because numpy trusts the state that a pickle gives to an array.
"""

from __future__ import annotations

import io
import pickle
import pickletools
from typing import Any

import numpy as np
from numpy.typing import NDArray

MAX_STEPS = 20_000_000
"""Most instructions of a pickle. An array takes about 30, and a list one for each value."""


class ForeignObjectError(pickle.UnpicklingError):
    """A pickle has an object that only the code of its class can restore. The message is the name of the class."""


class PickledArray:
    """A numpy array as a pickle describes it."""

    def __init__(self, shape: Any = (), dtype: Any = None, fortran: Any = False, content: Any = b"") -> None:
        self._state = (shape, dtype, fortran, content)

    def __setstate__(self, state: tuple[Any, ...]) -> None:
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
        return np.frombuffer(_as_bytes(content), dtype.restore()).reshape(shape, order="F" if fortran else "C")


class _PickledType:
    """The type of an array's values."""

    def __init__(self, name: str) -> None:
        self._name, self._order = name, "="

    def __setstate__(self, state: tuple[Any, ...]) -> None:
        self._order = state[1]

    def restore(self) -> np.dtype[Any]:
        dtype = np.dtype(f"{self._order}{self._name}")
        if dtype.kind not in "biufSU":
            raise ValueError(f"an array has values of the type {dtype}")
        return dtype


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        # A pickle can set attributes of what this returns, so each call creates another function.
        match module.replace("numpy._core", "numpy.core"), name:
            case ("numpy.core.multiarray", "_reconstruct") | ("numpy", "ndarray"):
                return lambda *_: PickledArray()
            case "numpy.core.multiarray", "scalar":
                return lambda dtype, content: PickledArray((), dtype, False, content)
            case "numpy.core.numeric", "_frombuffer":
                return lambda content, dtype, shape, order: PickledArray(shape, dtype, order == "F", content)
            case "numpy", "dtype":
                return lambda name, *_: _PickledType(name)
            case "_codecs", "encode":
                # Protocol 2 stores bytes as text. `_as_bytes` converts the content of arrays.
                return lambda text, _: text
            case "collections", "OrderedDict":
                return lambda: {}
        raise ForeignObjectError(f"{module}.{name}")


def load_pickle(content: bytes) -> Any:
    """Return the content of a pickle of Python 2 or 3, with a `PickledArray` for each array.

    Raises ForeignObjectError if it has other objects, and various built-in exceptions if it is damaged or too large.
    """
    # Python reserves memory for any length or index that a pickle claims, so the claims are checked first.
    for step, (instruction, argument, _) in enumerate(pickletools.genops(content)):
        if step >= MAX_STEPS:
            raise ValueError(f"it has more than {MAX_STEPS:,} single values")
        if instruction.name.endswith(("PUT", "FRAME")) and int(argument or 0) > len(content):
            raise ValueError("it is damaged")
    return _Unpickler(io.BytesIO(content), encoding="latin-1").load()


def _as_bytes(content: Any) -> Any:
    return content.encode("latin-1") if isinstance(content, str) else content
