"""Convert the arguments of ``fedbus.Model`` and of its inputs to Python's own numbers and strings, or explain why not.

The values that a program passes often come from numpy, pandas or torch, such as ``y.max() + 1`` or ``numpy.unique(y)``.
They are recognised by their methods, without importing these libraries. `what` names the argument in error messages.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from contextlib import suppress
from enum import Enum, EnumMeta

from fedbus.artifacts.errors import ExportError
from fedbus.data.wording import short

_MAX_CLASSES = 1 << 24
"""The classes of a language model are its token ids, and float32 represents no larger ones exactly."""


def whole_number(value: object, what: str, *, least: int = 1, most: int, hint: str = "") -> int:
    """Return a count as an int. Raise ExportError unless it is a whole number from `least` to `most`."""
    if isinstance(value, tuple) and len(value) == 1:
        # The shape of one example, as in X.shape[1:].
        value = value[0]
    number = _number(value)
    if number is None or number != int(number):
        raise ExportError(f"{what} must be a whole number, not {describe_value(value)}", hint=hint)
    if not least <= number <= most:
        raise ExportError(f"{what} must be from {least:,} to {most:,}, not {int(number):,}", hint=hint)
    return int(number)


def decimal_numbers(value: object, what: str) -> float | tuple[float, ...]:
    """Return one number, or a tuple of several. Raise ExportError for anything else."""
    single = _number(value)
    if single is not None:
        return single
    # Items that are not numbers are dropped here, which the comparison of the lengths then detects.
    converted = map(_number, items_of(value) or ())
    numbers = tuple(number for number in converted if number is not None)
    if not numbers or len(numbers) < len(items_of(value) or ()):
        raise ExportError(f"{what} must be a number, or one for each channel, not {describe_value(value)}")
    return numbers


def class_names(value: object) -> int | tuple[str, ...]:
    """Return the number of classes, or their names in the order of the model's outputs.

    Raise ExportError if the value is neither, or if its order is unknown.
    """
    # An array with a single class is a list of names, and not a number.
    if getattr(value, "ndim", 0) == 0 and _number(value) is not None:
        return whole_number(value, "the number of classes", least=0, most=_MAX_CLASSES)
    if isinstance(value, set | frozenset):
        raise ExportError("the classes are a set, which has no order", hint="pass a list, such as sorted(classes)")
    if isinstance(value, EnumMeta):
        members: list[Enum] = list(value)
        value = [member.value if isinstance(member.value, str) else member.name for member in members]
    if isinstance(value, Mapping):
        value = _in_order(value)
    names = [_class_name(item) for item in items_of(value) or ()]
    if items_of(value) is None or None in names:
        raise ExportError(
            f"the classes must be a number or a list of names, not {describe_value(value)}",
            hint="as in classes=['cat', 'dog']",
        )
    # An array with repetitions is probably the labels of all examples.
    if hasattr(value, "tolist") and len(set(names)) < len(names):
        raise ExportError(
            f"the classes are {len(names):,} values, of which only {len(set(names)):,} are different",
            hint="pass each class once, as in classes=numpy.unique(labels)",
        )
    return tuple(name for name in names if name is not None)


def items_of(value: object) -> list[object] | None:
    """Return the items of a list, an array or a column, or None for a value without items."""
    if isinstance(value, str | bytes):
        return None
    items = value.tolist() if hasattr(value, "tolist") else value
    return list(items) if isinstance(items, Iterable) else None


def describe_value(value: object) -> str:
    """Return a value for a message, in one short line."""
    if isinstance(value, type):
        return f"the class {value.__name__}"
    return short(" ".join(repr(value).split()))


def _number(value: object) -> int | float | None:
    """Return a finite number of any library as a Python number, and None for anything else."""
    if hasattr(value, "item") and not isinstance(value, int | float):
        # Arrays with several items have no single value: numpy raises ValueError, and torch RuntimeError.
        with suppress(ValueError, RuntimeError):
            value = value.item()
    is_number = isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value)
    return value if is_number else None  # type: ignore[return-value]


def _class_name(item: object) -> str | None:
    """Return a class as datasets name it: 1.0 is the class 1. Return None if it is missing or no name."""
    if isinstance(item, str | bool):
        return str(item)
    number = _number(item)
    if number is None:
        return None
    return str(int(number) if number == int(number) else number)


def _in_order(names: Mapping[object, object]) -> list[object]:
    """Return the class names of a mapping from index to name, or from name to index."""
    # Try the mapping as it is, and then inverted. Indices may be strings, as they are in JSON.
    for by_index in (dict(names), {index: name for name, index in names.items()}):
        ordered = {int(str(index)): name for index, name in by_index.items() if str(index).isdecimal()}
        if sorted(ordered) == list(range(len(names))):
            return [ordered[index] for index in range(len(names))]
    raise ExportError(
        f"the classes are a dictionary without the indices 0 to {len(names) - 1}: {describe_value(names)}",
        hint="pass a list of the names in the order of the model's outputs",
    )
