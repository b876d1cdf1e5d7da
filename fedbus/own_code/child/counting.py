"""Count the examples in what a user's ``load`` returns: two parts, the training examples and the held-out ones.

The counts weigh a site in the average, so an ambiguous form is refused, and the user can state the counts instead.
The length of ``(x, y)``, of a dict of columns or of a DataLoader is not its number of examples. A list can hold either
examples or columns. The other part helps to decide: both have the same columns, but rarely equally many examples.
"""

from __future__ import annotations

import numbers
from collections.abc import Sized
from typing import Any

from .wrong_result import WrongResult

MAX_COLUMNS = 8
"""Most items of a list or tuple that is taken for columns, as in ``(x, y)``. A longer one is taken for examples."""
_STATE_THEM = "state both numbers, as in: return training, held_out, (1000, 200)"
_TEXTS = (str, bytes)


class _Ambiguous(Exception):
    """A part does not show its number of examples. The argument describes the part."""


def counted(result: Any) -> tuple[list[Any], list[int]]:
    """Return the training part and the held-out part of a result of ``load``, and their numbers of examples."""
    if not isinstance(result, (tuple, list)) or len(result) not in (2, 3):
        raise WrongResult(
            f"load returned a {type(result).__name__} that is not two things with a length",
            "return the training examples and the test examples, such as two tables or lists",
        )
    training, held_out = result[:2]
    if len(result) == 3:
        return [training, held_out], _stated(result[2])
    try:
        _check_parts(training, held_out)
        return [training, held_out], [_count(training, held_out), _count(held_out, training)]
    except _Ambiguous as error:
        raise WrongResult(f"load returned {error}, so the number of examples is unclear", _STATE_THEM) from None


def _check_parts(training: Any, held_out: Any) -> None:
    """Refuse inputs and labels in place of the two parts, and a plain list of batches."""
    inputs = _shape(training)
    if len(inputs) > 1 and _shape(held_out) == inputs[:1]:
        raise _Ambiguous("rows and one value for each, which look like inputs and labels, and not like two parts")
    if isinstance(training, (tuple, list)) and len(training) > MAX_COLUMNS and _look_like_batches(training):
        raise _Ambiguous(f"a list of {len(training):,} arrays, which can be batches or examples")


def _look_like_batches(items: Any) -> bool:
    """Return whether a list of arrays may be batches instead of examples.

    That is so if all have one shape but for the length of the last, or if all are equal matrices that are not square.
    Square arrays of one size are taken for images, and arrays of many lengths for sequences.
    """
    *shapes, last = map(_shape, items)
    usual = shapes[0]
    if len(usual) < 2 or any(shape != usual for shape in shapes):
        return False
    if last != usual:
        return last[1:] == usual[1:]
    return len(usual) == 2 and usual[0] != usual[1]


def _shape(value: Any) -> tuple[int, ...]:
    return tuple(getattr(value, "shape", ()))


def _stated(counts: Any) -> list[int]:
    """Validate and return the two counts that ``load`` states as its third result."""
    is_pair = isinstance(counts, (tuple, list)) and len(counts) == 2
    are_whole = is_pair and all(isinstance(count, numbers.Integral) for count in counts)
    if not are_whole or min(counts) < 0:
        raise WrongResult("the third result of load is not a pair of whole numbers from 0", _STATE_THEM)
    return [int(count) for count in counts]


def _count(part: Any, other: Any) -> int:
    """Return the number of examples in a part. ``other`` is the corresponding value of the other part, or None."""
    if not _is_collection(part):
        raise _Ambiguous(f"a {type(part).__name__} in place of examples")
    # The user's libraries are not imported, so arrays, DataLoaders and batched datasets are told by their attributes.
    if getattr(part, "shape", None):
        return _length(part)
    if hasattr(part, "batch_sampler"):
        return _count_in_loader(part)
    if hasattr(part, "keys"):
        return _count_in_mapping(part, other)
    if isinstance(part, (tuple, list)):
        return _count_in_sequence(part, other)
    if getattr(part, "batch_size", None) or hasattr(part, "_batch_size"):
        raise _Ambiguous(f"a {type(part).__name__} of batches")
    return len(part)


def _is_collection(value: Any) -> bool:
    """Return whether a value can hold examples. An array without dimensions is a single number."""
    return isinstance(value, Sized) and not isinstance(value, _TEXTS) and getattr(value, "shape", None) != ()


def _count_in_loader(loader: Any) -> int:
    """Return the number of examples that a DataLoader of torch yields."""
    # The sampler comes first, because it may select only some of the dataset.
    sampler = getattr(loader.batch_sampler, "sampler", loader.sampler)
    for source in (sampler, loader.dataset):
        if isinstance(source, Sized):
            return len(source)
    raise _Ambiguous("a DataLoader without a length")


def _count_in_mapping(part: Any, other: Any) -> int:
    """Return the number of examples in a dict of columns."""
    names = list(part.keys())
    if not names:
        return 0
    other_names = list(other.keys()) if hasattr(other, "keys") else []
    if other_names and not set(names) & set(other_names):
        raise _Ambiguous("two dicts with different keys, which can name columns or examples")
    if not other_names and len(names) > MAX_COLUMNS:
        raise _Ambiguous(f"a dict with {len(names):,} keys, which can name columns or examples")
    # A single value, such as the name of the site, is no column.
    columns = [name for name in names if _is_collection(part[name])]
    return _common_count([_count(part[name], other[name] if name in other_names else None) for name in columns])


def _count_in_sequence(part: Any, other: Any) -> int:
    """Return the number of examples in a list or tuple. A long one holds examples, and a short one columns."""
    first_items = part[:MAX_COLUMNS]
    if not any(map(_is_collection, first_items)):
        return len(part)
    if all(map(_is_record, first_items)):
        return _count_of_items(part)
    other_length = len(other) if isinstance(other, (tuple, list)) else 0
    if max(len(part), other_length) > MAX_COLUMNS:
        # One part is too long to be columns, and both have the same form, so both hold examples.
        if len(part) == other_length:
            _check_widths(part, other)
        return _count_of_items(part)
    if other_length not in (0, len(part)):
        raise _Ambiguous(f"lists of {len(part)} and {other_length} collections, which can be columns or examples")
    columns = [index for index, item in enumerate(part) if _is_collection(item)]
    return _common_count([_count(part[index], other[index] if other_length else None) for index in columns])


def _check_widths(part: Any, other: Any) -> None:
    """Refuse two equally long lists that may be many columns.

    Columns have one length in the training part, and another in the held-out part. Examples would have the same width
    in both parts, or varying widths.
    """
    ours = set(map(_length, filter(_is_collection, part)))
    theirs = set(map(_length, filter(_is_collection, other)))
    if len(ours) == len(theirs) == 1 and ours != theirs:
        raise _Ambiguous(f"two lists of {len(part):,} collections, which can be columns or examples")


def _length(collection: Any) -> int:
    # A sparse matrix refuses `len`.
    return int(collection.shape[0]) if getattr(collection, "shape", None) else len(collection)


def _is_record(item: Any) -> bool:
    """Return whether an item is one example, such as ``(pixels, label)`` or ``{"text": "…", "label": 1}``."""
    if isinstance(item, dict):
        values = list(item.values())
        has_label = any(isinstance(value, numbers.Number) for value in values)
        return has_label or not any(map(_is_collection, values))
    if isinstance(item, (tuple, list)) and len(item) <= MAX_COLUMNS:
        # A record mixes collections and single values.
        return {_is_collection(value) for value in item} == {True, False}
    return False


def _count_of_items(items: Any) -> int:
    """Return the length of a list of examples, unless its items look like batches: rows with a label for each."""
    first = items[0]
    if isinstance(first, (tuple, list)) and len(first) == 2:
        inputs, labels = map(_shape, first)
        if len(inputs) > 1 and labels == inputs[:1]:
            raise _Ambiguous(f"a list of {len(items):,} pairs, which can be batches or examples")
    return len(items)


def _common_count(counts: list[int]) -> int:
    """Return the length that all columns share. Raise ``_Ambiguous`` if they differ, or if there is no column."""
    if len(set(counts)) != 1:
        raise _Ambiguous(f"columns of the lengths {counts[:MAX_COLUMNS]}")
    return counts[0]
