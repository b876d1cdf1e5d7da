"""Read the parameters in a checkpoint of onnxruntime's training API, without the training build."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from struct import error as OutsideError
from typing import Any

import numpy as np
from numpy.typing import NDArray

from fedbus.artifacts.errors import ModelExportError

EXPORT_ROLES = ("eval_model", "checkpoint")
"""Roles of the files that contain the whole model: its graph and its parameters."""
# A checkpoint is a FlatBuffer:
# https://github.com/microsoft/onnxruntime/blob/v1.19.2/onnxruntime/core/flatbuffers/schema.
# Its root table refers to the module's state, which has two vectors of tensors. A field of a table is addressed by its
# offset in the vtable, which is 4 + 2 * its position in the schema.
_IDENTIFIER = b"ODTC"
# The field of the root table.
_MODULE_STATE = 6
# The fields of the module's state.
_TRAINABLE_TENSORS = 4
_FROZEN_TENSORS = 6
# The fields of a tensor.
_NAME = 4
_DIMS = 8
_DATA_TYPE = 10
_RAW_DATA = 12
_FLOAT = 1
"""The value of the field `_DATA_TYPE` for float32."""


def read_checkpoint(path: Path) -> dict[str, NDArray[np.float32]]:
    """Return all parameters by name, the trainable ones first.

    Raises:
        ModelExportError: the file is missing, damaged or not a checkpoint, or a parameter is not float32.
    """
    # Imported here, so that it is loaded only when a checkpoint is read.
    from flatbuffers.table import Table

    try:
        content = path.read_bytes()
        # A FlatBuffer begins with four bytes for the position of its root table, and four for its identifier.
        if content[4:8] != _IDENTIFIER:
            raise ValueError("the file identifier is missing")
        root = Table(content, int.from_bytes(content[:4], "little"))
        state = _inner(root, _MODULE_STATE)
        parameters = dict(map(_tensor, _tables(state, _TRAINABLE_TENSORS)))
        parameters.update(map(_tensor, _tables(state, _FROZEN_TENSORS)))
        return parameters
    except (OSError, ValueError, TypeError, OutsideError) as error:
        raise ModelExportError(f"the checkpoint cannot be read: {error}", hint="build the artifacts again") from None


def _field_offset(table: Any, field: int) -> int:
    """Return the position of a required field within its table. Raise ValueError if it is absent."""
    offset: int = table.Offset(field)
    if not offset:
        raise ValueError(f"a table has no field {field}")
    return offset


def _inner(table: Any, field: int) -> Any:
    """Return the table that a field refers to."""
    return type(table)(table.Bytes, table.Indirect(table.Pos + _field_offset(table, field)))


def _tables(table: Any, field: int) -> Iterator[Any]:
    """Yield the tables of a vector. FlatBuffers omits empty vectors, so a missing field yields nothing."""
    offset = table.Offset(field)
    if offset:
        start = table.Vector(offset)
        for index in range(table.VectorLen(offset)):
            yield type(table)(table.Bytes, table.Indirect(start + 4 * index))


def _tensor(table: Any) -> tuple[str, NDArray[np.float32]]:
    """Return the name and the values of a tensor. One without dimensions is a scalar."""
    from flatbuffers.number_types import Int32Flags, Int64Flags, Uint8Flags

    name = table.String(table.Pos + _field_offset(table, _NAME)).decode()
    if table.Get(Int32Flags, table.Pos + _field_offset(table, _DATA_TYPE)) != _FLOAT:
        raise ValueError(f"{name} is not float32")
    dims = table.GetVectorAsNumpy(Int64Flags, _field_offset(table, _DIMS)) if table.Offset(_DIMS) else ()
    values = table.GetVectorAsNumpy(Uint8Flags, _field_offset(table, _RAW_DATA)).view("<f4")
    # astype copies. A view would keep the whole file in memory.
    return name, values.reshape(tuple(dims)).astype(np.float32)
