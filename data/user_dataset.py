"""Encode and decode a shard, or a held-out set, as the bytes of a safetensors object."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from safetensors import SafetensorError
from safetensors.numpy import load, save

from fedbus.data.errors import UserDatasetError
from fedbus.data.image_format import MAX_SIDE

MEDIA_TYPE = "application/x-safetensors"
MAX_BYTES = 1 << 30
"""Maximum bytes of a user dataset."""
MAX_CHANNELS = 4
"""Maximum number of colour channels of an image, including transparency."""
TENSOR_ERRORS = (SafetensorError, ValueError, KeyError, TypeError, AttributeError)
"""Exceptions of safetensors for malformed bytes, and for types that numpy lacks (bfloat16, float8)."""
HEADER_BYTES = 4_096
"""Bytes at the start of an object that contain its header. That of two tensors takes less than 200."""
_LENGTH_BYTES = 8
"""Bytes of the integer before a safetensors header, which is its length."""
_LABELS = "labels"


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


def decode_examples(content: bytes, name: str | None = "images") -> tuple[NDArray[Any], NDArray[np.int64] | None]:
    """Return the examples of the form `name` (`images`, `vectors` or `tokens`) and the labels int64 [n], if any.

    With the name None, every form is accepted.

    Raises UserDatasetError if the bytes are malformed, have examples of another form, or exceed the limits.
    """
    if len(content) > MAX_BYTES:
        raise UserDatasetError(f"a user dataset can have at most {MAX_BYTES} bytes, not {len(content)}")
    try:
        tensors = load(content)
    except TENSOR_ERRORS as error:
        raise UserDatasetError(f"not a valid safetensors object: {error}") from error
    if not name:
        name = next((form for form in FORMS if form in tensors), "images")
    _check(name, tensors)
    return tensors[name], tensors.get(_LABELS)


def count_examples(start: bytes) -> int | None:
    """Return the number of examples from an object's first `HEADER_BYTES`, or None if they are no valid header."""
    length = int.from_bytes(start[:_LENGTH_BYTES], "little")
    try:
        header = json.loads(start[_LENGTH_BYTES : _LENGTH_BYTES + length])
        (name,) = FORMS.keys() & header.keys()
        return int(header[name]["shape"][0])
    except (*TENSOR_ERRORS, IndexError):
        return None


def _check(name: str, tensors: dict[str, NDArray[Any]]) -> None:
    """Raise UserDatasetError unless the tensors are valid examples of the form `name`, with optional labels."""
    if name not in tensors or not tensors.keys() <= {name, _LABELS}:
        raise UserDatasetError(f"expected the tensors {name} and optionally labels, found {sorted(tensors)[:5]}")
    examples = tensors[name]
    labels = tensors.get(_LABELS)
    dtype, axes, shape = FORMS[name]
    if examples.dtype != dtype or examples.ndim != axes or not examples.size:
        raise UserDatasetError(f"{name} must be {dtype} {shape}, not {examples.dtype} {examples.shape}")
    if examples.nbytes > MAX_BYTES:
        raise UserDatasetError(f"{name} of shape {examples.shape} exceed 1 GiB")
    if name == "images" and (max(examples.shape[1:3]) > MAX_SIDE or examples.shape[3] > MAX_CHANNELS):
        raise UserDatasetError(f"images of shape {examples.shape} exceed {MAX_SIDE} pixels or {MAX_CHANNELS} channels")
    if name == "vectors" and not np.isfinite(examples).all():
        raise UserDatasetError("the vectors have a value that is not finite")
    if labels is not None and (labels.dtype != np.int64 or labels.shape != (len(examples),)):
        raise UserDatasetError(f"labels must be int64 [{len(examples)}], not {labels.dtype} {labels.shape}")
