"""Exchange messages over a socket. Each has a length, JSON of that length, and the raw bytes of named arrays."""

from __future__ import annotations

import contextlib
import json
import socket
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np


class Wire:
    """One end of a connection. It calls ``check`` before each transfer, and after each timeout of the socket."""

    def __init__(self, connection: socket.socket, check: Callable[[], None] = lambda: None) -> None:
        self._socket, self._check = connection, check

    def send(self, message: Mapping[str, Any]) -> None:
        """Send JSON values and arrays. A contiguous array is not copied."""
        arrays = {name: value for name, value in message.items() if isinstance(value, np.ndarray)}
        values = {name: value for name, value in message.items() if name not in arrays}
        head = json.dumps([values, [(name, each.dtype.str, each.shape) for name, each in arrays.items()]]).encode()
        for array in (np.frombuffer(len(head).to_bytes(8, "little") + head, np.uint8), *arrays.values()):
            self._move(self._socket.send, array)

    def receive(self) -> dict[str, Any]:
        """Return the next message. Raise ConnectionError if the other end is closed."""
        values, arrays = json.loads(self._read("u1", self._read("<u8", 1).item()).tobytes())
        return {**values, **{name: self._read(dtype, shape) for name, dtype, shape in arrays}}

    def _read(self, dtype: str, shape: Any) -> Any:
        array = np.empty(shape, dtype)
        self._move(self._socket.recv_into, array)
        return array

    def _move(self, transfer: Callable[[memoryview], int], array: Any) -> None:
        rest = memoryview(array.ravel().view(np.uint8))
        while rest:
            self._check()
            with contextlib.suppress(socket.timeout):
                if not (count := transfer(rest)):
                    raise ConnectionResetError
                rest = rest[count:]
