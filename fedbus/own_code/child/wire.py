"""Carry the messages of ``messages.py`` over a socket.

A message travels as the length of its head (8 bytes, little-endian), the head as JSON, and the raw bytes of its arrays.
Unlike a pickle, this works between any two versions of Python and numpy, and does not copy a model.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypedDict

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray

_LENGTH_BYTES = 8
_MESSAGE_TYPES: dict[str, type[Message]] = {}
"""Every subclass of ``Message`` by its name, so that the receiver can rebuild a message from its head."""


class Message:
    """The base of the dataclasses that can travel. Each field is a JSON value, an array, or another message."""

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        _MESSAGE_TYPES[cls.__name__] = cls


class _Head(TypedDict):
    """A message without the contents of its arrays.

    Attributes:
        arrays: the numpy type and the shape of each array.
        parts: the fields that are messages. The contents of their arrays follow those of ``arrays``.
    """

    type: str
    values: dict[str, object]
    arrays: dict[str, tuple[str, Sequence[int]]]
    parts: dict[str, _Head]


def _taken_apart(message: Message) -> tuple[_Head, list[NDArray[Any]]]:
    """Return the head of a message, and its arrays in the order in which they travel."""
    head: _Head = {"type": type(message).__name__, "values": {}, "arrays": {}, "parts": {}}
    arrays = []
    arrays_of_parts = []
    for name, value in vars(message).items():
        if isinstance(value, np.ndarray):
            head["arrays"][name] = (value.dtype.str, value.shape)
            arrays.append(value)
        elif isinstance(value, Message):
            head["parts"][name], inner_arrays = _taken_apart(value)
            arrays_of_parts += inner_arrays
        else:
            head["values"][name] = value
    return head, arrays + arrays_of_parts


class Wire:
    """One end of a connection.

    Args:
        check: called before each transfer, and after each timeout of the socket. A timeout alone ends nothing, so
            ``check`` has to raise an error to stop the wait, for example at a time limit.
    """

    def __init__(self, connection: socket.socket, check: Callable[[], None] = lambda: None) -> None:
        self._socket = connection
        self._check = check

    def send(self, message: Message) -> None:
        """Send a message. A contiguous array is not copied."""
        head, arrays = _taken_apart(message)
        text = json.dumps(head).encode()
        length = len(text).to_bytes(_LENGTH_BYTES, "little")
        self._move(self._socket.send, memoryview(length + text))
        for array in arrays:
            self._move(self._socket.send, _bytes_of(array))

    def receive(self) -> Message:
        """Return the next message. Raise ConnectionError if the other end is closed."""
        length = int.from_bytes(self._read_bytes(_LENGTH_BYTES), "little")
        text = self._read_bytes(length).decode()
        return self._read_message(json.loads(text))

    def _read_message(self, head: _Head) -> Message:
        fields = head["values"]
        for name, (dtype, shape) in head["arrays"].items():
            fields[name] = self._read_array(dtype, shape)
        for name, part in head["parts"].items():
            fields[name] = self._read_message(part)
        return _MESSAGE_TYPES[head["type"]](**fields)

    def _read_array(self, dtype: str, shape: Sequence[int]) -> NDArray[Any]:
        array = np.empty(shape, dtype)
        self._move(self._socket.recv_into, _bytes_of(array))
        return array

    def _read_bytes(self, count: int) -> bytearray:
        content = bytearray(count)
        self._move(self._socket.recv_into, memoryview(content))
        return content

    def _move(self, transfer: Callable[[memoryview], int], rest: memoryview) -> None:
        """Send or receive all bytes of a buffer. ``transfer`` moves some of them, and returns their number."""
        while rest:
            self._check()
            try:
                count = transfer(rest)
            except socket.timeout:
                continue
            if not count:
                raise ConnectionResetError
            rest = rest[count:]


def _bytes_of(array: NDArray[Any]) -> memoryview:
    return array.ravel().view(np.uint8).data
