"""Read and write safetensors files without torch, and without copying tensors that stay as they are."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from safetensors import safe_open
from safetensors.numpy import save_file

_LENGTH_BYTES = 8
"""A file has this many bytes with the length of its JSON header, then the header, and then the data."""
_STORED_AS = {"F32": "<f4", "F16": "<f2", "BF16": "<u2"}
"""numpy has no bfloat16, which is the upper half of a float32."""


class StoredTensor(NamedTuple):
    """A tensor's type as safetensors names it, its shape, and its bytes in the file."""

    dtype: str
    shape: list[int]
    offset: int
    length: int


def stored_tensors(path: Path) -> dict[str, StoredTensor]:
    """Return the tensors of a file by name. Raises SafetensorError if it is damaged."""
    # The library checks the header, but does not tell the offsets.
    with safe_open(path, "np"), path.open("rb") as stream:
        header = json.loads(stream.read(int.from_bytes(stream.read(_LENGTH_BYTES), "little")))
        data_start = stream.tell()
    header.pop("__metadata__", None)
    tensors = {}
    for name, entry in header.items():
        start, end = entry["data_offsets"]
        tensors[name] = StoredTensor(entry["dtype"], entry["shape"], data_start + start, end - start)
    return tensors


class MappedTensors:
    """The tensors of a file that is mapped into memory, so that only the parts in use are read.

    Raises:
        SafetensorError: the file is damaged.
    """

    def __init__(self, path: Path) -> None:
        self.stored = stored_tensors(path)
        self._bytes = np.asarray(np.memmap(path, np.uint8, "r"))

    def floats(self, name: str, rows: Any = ...) -> NDArray[np.float32]:
        """Return a tensor, or these rows of it, as float32. Raises KeyError if it is missing, or has no floats."""
        dtype, shape, offset, length = self.stored[name]
        values = self._bytes[offset : offset + length].view(_STORED_AS[dtype]).reshape(shape)[rows]
        if dtype == "BF16":
            values = (values.astype(np.uint32) << 16).view(np.float32)
        return np.require(values, np.float32, "A")


def write_tensors(path: Path, tensors: Mapping[str, NDArray[Any]]) -> None:
    """Write a file that others can read too."""
    save_file({name: np.ascontiguousarray(values) for name, values in tensors.items()}, path)
    # safetensors creates files that only their owner can read.
    path.chmod(0o644)
