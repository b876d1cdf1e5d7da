"""Split the bytes that a client has sent into HTTP requests and WebSocket frames, without any byte left over."""

from __future__ import annotations

import io
from collections.abc import Generator, Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from websockets.frames import Frame


class Request(NamedTuple):
    method: str
    target: str
    headers: dict[str, str]
    body: bytes


@dataclass
class Traffic:
    """``frames`` have their plain content, which a client masks on the wire."""

    requests: list[Request] = field(default_factory=list)
    frames: list[Frame] = field(default_factory=list)

    @classmethod
    def of(cls, directions: Iterable[bytes | bytearray]) -> Traffic:
        """Parse what a proxy has kept. The server's directions are left out."""
        traffic = cls()
        for sent in directions:
            if not sent.startswith(b"HTTP/"):
                traffic._read_connection(io.BytesIO(sent), len(sent))
        return traffic

    def _read_connection(self, stream: io.BytesIO, size: int) -> None:
        is_websocket = False
        while stream.tell() < size:
            if is_websocket:
                self.frames.append(_frame_in(stream))
            else:
                self.requests.append(_request_in(stream))
                is_websocket = "upgrade" in self.requests[-1].headers


def _request_in(stream: io.BytesIO) -> Request:
    method, target, version = stream.readline().decode().split()
    assert version == "HTTP/1.1"
    headers = {}
    for line in iter(stream.readline, b"\r\n"):
        name, value = line.decode().removesuffix("\r\n").split(": ", 1)
        assert name.lower() not in headers
        headers[name.lower()] = value
    return Request(method, target, headers, stream.read(int(headers.get("content-length", 0))))


def _frame_in(stream: io.BytesIO) -> Frame:
    def read_exactly(size: int) -> Generator[None, None, bytes]:
        yield from ()
        data = stream.read(size)
        assert len(data) == size
        return data

    try:
        next(Frame.parse(read_exactly, mask=True))
    except StopIteration as parsed:
        return parsed.value
    raise AssertionError("the parser waits for further bytes")
