"""Encode and decode a shard, or a held-out set, as the bytes of a safetensors object."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load, save

from fedbus.bus.process.large_files import joined
from fedbus.data.errors import UserDatasetError
from fedbus.data.image_format import MAX_SIDE
from fedbus.data.wording import size_text

MEDIA_TYPE = "application/x-safetensors"
MAX_BYTES = 1 << 30
"""Maximum bytes of a user's examples, all of which a tab holds in memory."""
MAX_HELD_OUT_BYTES = 16 << 30
"""Maximum bytes of examples with labels, such as a test set. These are 114,000 photos of 224 × 224 pixels."""
MAX_CHANNELS = 4
"""Maximum number of colour channels of an image, including transparency."""
TENSOR_ERRORS = (SafetensorError, ValueError, KeyError, TypeError, AttributeError)
"""Exceptions of safetensors for malformed bytes, and for types that numpy lacks (bfloat16, float8)."""
HEADER_BYTES = 4_096
"""Bytes at the start of an object that contain its header. That of two tensors takes less than 200."""
_LENGTH_BYTES = 8
"""Bytes of the integer before a safetensors header, which is its length."""
_LABELS = "labels"
_TYPES = {"U8": "u1", "F32": "<f4", "I32": "<i4", "I64": "<i8"}
"""The types of examples and labels, by their names in a safetensors header."""


class Form(NamedTuple):
    """The tensor of one form of examples: its type, its number of axes, and its shape as error messages show it."""

    dtype: np.dtype[Any]
    axes: int
    shape: str


FORMS = {
    "images": Form(np.dtype(np.uint8), 4, "[n, height, width, channels]"),
    "vectors": Form(np.dtype(np.float32), 2, "[n, values]"),
    "tokens": Form(np.dtype(np.int32), 2, "[n, tokens]"),
}
"""Forms of examples by the name of their tensor."""


def form_name(examples: NDArray[Any]) -> str:
    """Return the form of the examples by type and number of axes: `images`, `vectors` or `tokens`.

    Unknown arrays count as `images`. Later checks reject them with a message about images.
    """
    for name, form in FORMS.items():
        if examples.dtype == form.dtype and examples.ndim == form.axes:
            return name
    return "images"


def encode_examples(examples: NDArray[Any], labels: NDArray[np.int64] | None = None) -> bytes:
    """Encode examples and optional int64 labels [n].

    Examples are uint8 images [n, height, width, channels], float32 vectors [n, values] or int32 tokens [n, tokens].
    Equal arguments give equal bytes.

    Raises UserDatasetError if there are no examples, an array has another type or shape or exceeds the limits, or a
    value is not finite.
    """
    name = form_name(examples)
    tensors: dict[str, NDArray[Any]] = {name: np.ascontiguousarray(examples)}
    if labels is not None:
        tensors[_LABELS] = np.ascontiguousarray(labels)
    _check(name, tensors)
    return bytes(save(tensors))


def encode_blocks(
    name: str, shape: tuple[int, ...], blocks: Iterable[NDArray[Any]], labels: NDArray[np.int64] | None = None
) -> bytes | memoryview:
    """Return the bytes of `encode_examples` for examples that come in blocks. `shape` is that of all together.

    Many bytes go into a mapped file, so only one block is in memory. safetensors itself needs all at once, twice.
    """
    dtype = FORMS[name].dtype
    size = dtype.itemsize * math.prod(shape)
    if not size:
        raise UserDatasetError(f"there are no {name}")
    _check_size(size, has_labels=labels is not None)
    # safetensors puts the widest type first, and pads its header to the width of that.
    tensors = {}
    of_labels = b""
    if labels is not None:
        of_labels = labels.astype("<i8").tobytes()
        tensors[_LABELS] = {"dtype": "I64", "shape": shape[:1], "data_offsets": [0, len(of_labels)]}
    (type_name,) = (key for key, known in _TYPES.items() if np.dtype(known) == dtype)
    tensors[name] = {"dtype": type_name, "shape": shape, "data_offsets": [len(of_labels), len(of_labels) + size]}
    header = json.dumps(tensors, separators=(",", ":")).encode()
    header += b" " * (-len(header) % _LENGTH_BYTES)

    def checked(block: NDArray[Any]) -> memoryview:
        _check(name, {name: block})
        return np.ascontiguousarray(block).data.cast("B")

    start = len(header).to_bytes(_LENGTH_BYTES, "little") + header + of_labels
    return joined(chain([start], map(checked, blocks)), size)


def decode_examples(
    content: bytes | memoryview, name: str | None = "images"
) -> tuple[NDArray[Any], NDArray[np.int64] | None]:
    """Return the examples of the form `name` (`images`, `vectors` or `tokens`) and the labels int64 [n], if any.

    With the name None, every form is accepted. The examples in a memoryview, such as a mapped file, are not copied.

    Raises UserDatasetError if the bytes are malformed, have examples of another form, or exceed the limits.
    """
    try:
        tensors = tensor_views(content) if isinstance(content, memoryview) else load(content)
    except TENSOR_ERRORS as error:
        raise UserDatasetError(f"not a valid safetensors object: {error}") from error
    if not name:
        name = next((form for form in FORMS if form in tensors), "images")
    _check(name, tensors)
    return tensors[name], tensors.get(_LABELS)


def tensor_views(content: memoryview) -> dict[str, NDArray[Any]]:
    """Return the tensors of a safetensors object without copying them. Raise `TENSOR_ERRORS` if it is malformed."""
    header, data_start = _header_of(content[:HEADER_BYTES].tobytes())
    header.pop("__metadata__", None)
    tensors = {}
    for name, tensor in header.items():
        first, end = tensor["data_offsets"]
        if not 0 <= first <= end <= len(content) - data_start:
            raise ValueError(f"the tensor {name} is not inside the file")
        data = content[data_start + first : data_start + end]
        tensors[name] = np.frombuffer(data, _TYPES[tensor["dtype"]]).reshape(tensor["shape"])
    return tensors


def _header_of(start: bytes) -> tuple[Any, int]:
    """Return the header in an object's first bytes, and the position after it."""
    end = _LENGTH_BYTES + int.from_bytes(start[:_LENGTH_BYTES], "little")
    return json.loads(start[_LENGTH_BYTES:end]), end


def count_examples(start: bytes) -> int | None:
    """Return the number of examples from an object's first `HEADER_BYTES`, or None if they are no valid header."""
    try:
        header, _ = _header_of(start)
        (name,) = FORMS.keys() & header.keys()
        return int(header[name]["shape"][0])
    except (*TENSOR_ERRORS, IndexError):
        return None


def _check_size(size: int, *, has_labels: bool) -> None:
    limit = MAX_HELD_OUT_BYTES if has_labels else MAX_BYTES
    if size > limit:
        owner = "a test set" if has_labels else "a user"
        raise UserDatasetError(f"the examples of {owner} can have at most {size_text(limit)}, not {size_text(size)}")


def _check(name: str, tensors: dict[str, NDArray[Any]]) -> None:
    """Raise UserDatasetError unless the tensors are valid examples of the form `name`, with optional labels."""
    if name not in tensors or not tensors.keys() <= {name, _LABELS}:
        raise UserDatasetError(f"expected the tensors {name} and optionally labels, found {sorted(tensors)[:5]}")
    examples = tensors[name]
    labels = tensors.get(_LABELS)
    dtype, axes, shape = FORMS[name]
    if examples.dtype != dtype or examples.ndim != axes or not examples.size:
        raise UserDatasetError(f"{name} must be {dtype} {shape}, not {examples.dtype} {examples.shape}")
    _check_size(examples.nbytes, has_labels=labels is not None)
    if name == "images" and (max(examples.shape[1:3]) > MAX_SIDE or examples.shape[3] > MAX_CHANNELS):
        raise UserDatasetError(f"images of shape {examples.shape} exceed {MAX_SIDE} pixels or {MAX_CHANNELS} channels")
    if name == "vectors" and not np.isfinite(examples).all():
        raise UserDatasetError("the vectors have a value that is not finite")
    if labels is not None and (labels.dtype != np.int64 or labels.shape != (len(examples),)):
        raise UserDatasetError(f"labels must be int64 [{len(examples)}], not {labels.dtype} {labels.shape}")
