"""Convert between WebSocket frames and the messages of ``messages.py``.

A text frame has JSON: one message, or from the gateway also an array of them. A binary frame of a client begins with
``CHUNK_HEADER``, a little-endian u32 and u64, and has one of two forms:

- a *chunk* of a large update: the upload's number, the offset in bytes, and then the chunk's bytes;
- a *whole* small update: ``WHOLE_UPDATE_NUMBER``, the size of the JSON, and then the JSON and the update's bytes.

A binary frame of the gateway is an object without a header. Clients are not trusted, so sizes are checked before
anything is parsed.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from typing import Literal

from pydantic import BaseModel, TypeAdapter, ValidationError

from fedbus.agents.core.client_protocol.messages import (
    CHUNK_HEADER,
    MAX_CHUNK_BYTES,
    MAX_TEXT_BYTES,
    WHOLE_UPDATE_NUMBER,
    ClientMessage,
    Hello,
    ProtocolError,
    ServerMessage,
    Welcome,
    WholeUpdate,
)
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import MAX_EXAMPLES_PER_USER, MAX_SHORT_TEXT, Frozen

_SHORT_TEXT = 4_096
"""Messages of up to this many characters are parsed quickly, whatever they contain. Longer ones are checked first."""
_MAX_COLONS, _MAX_COMMAS = 1_000, MAX_EXAMPLES_PER_USER + 2_000
"""Maximum numbers of colons and commas in a message. No valid message has more, and the parser needs time to reject
each unknown field or entry."""
_LONG_NUMBER = re.compile(r"(?<![0-9])[0-9]{65}")
"""The start of a number with more digits than any name or digest. The time to parse a number grows with the square of
its digits."""
_LONG_ENTRY = 500
"""Only entries with more characters are searched for such a number. A shorter number is still parsed quickly."""
_CLIENT_PARSER: TypeAdapter[ClientMessage] = TypeAdapter(ClientMessage)
_WHOLE_UPDATE_PARSER = TypeAdapter(WholeUpdate)
_SERVER_PARSER: TypeAdapter[ServerMessage] = TypeAdapter(ServerMessage)
_SERVER_BATCH: TypeAdapter[list[ServerMessage]] = TypeAdapter(list[ServerMessage])


class _AnyHello(BaseModel):
    """The fields that a ``hello`` has in every version."""

    type: Literal["hello"]
    protocol: int
    token: str = ""
    client: str


def parse_client_message(text: str) -> ClientMessage:
    """Parse a text frame of a client. A ``hello`` of another version keeps what is needed to refuse it.

    Raises:
        ProtocolError: ``too_large`` for more than ``MAX_TEXT_BYTES``, ``bad_message`` if it is not a message of the
            protocol.
    """
    if _SHORT_TEXT < len(text) <= MAX_TEXT_BYTES:
        _reject_slow_json(text)
    try:
        return _parse(_CLIENT_PARSER, text)
    except ProtocolError as error:
        if error.code == "bad_message":
            with contextlib.suppress(ValidationError):
                hello = _AnyHello.model_validate_json(text)
                if hello.protocol != PROTOCOL_VERSION:
                    return Hello(**hello.model_dump(), engine="")
        raise


def parse_server_message(text: str) -> ServerMessage:
    """Parse a text frame of the gateway with one message; raises as ``parse_client_message`` does."""
    return _parse(_SERVER_PARSER, text)


def parse_server_messages(text: str) -> list[ServerMessage]:
    """Parse a text frame of the gateway with any number of messages; raises as ``parse_client_message`` does."""
    return _parse(_SERVER_BATCH, text) if text.startswith("[") else [_parse(_SERVER_PARSER, text)]


def frames_of(messages: Iterable[Frozen | bytes], *, several: bool) -> Iterator[str | bytes]:
    """Encode messages and the bytes of objects as WebSocket frames, in order.

    Each object is a binary frame. If the client accepts ``several`` messages in one frame, consecutive messages share
    one. No message follows ``welcome`` in its frame, because clients expect a single message as the reply to ``hello``.
    """
    frame: list[str] = []
    size = 0
    for message in messages:
        if isinstance(message, bytes):
            if frame:
                yield _joined(frame)
            yield message
            frame = []
            size = 0
            continue
        text = message.model_dump_json()
        # ``size`` counts characters. Half the limit leaves room for those that take several bytes.
        if frame and (not several or size + len(text) > MAX_TEXT_BYTES // 2):
            yield _joined(frame)
            frame = []
            size = 0
        frame.append(text)
        # After ``welcome``, the frame counts as full.
        size += MAX_TEXT_BYTES if isinstance(message, Welcome) else len(text) + 1
    if frame:
        yield _joined(frame)


def _joined(texts: list[str]) -> str:
    return texts[0] if len(texts) == 1 else f"[{','.join(texts)}]"


def _parse[T](adapter: TypeAdapter[T], text: str | bytes) -> T:
    if isinstance(text, str) and len(text.encode(errors="surrogatepass")) > MAX_TEXT_BYTES:
        raise ProtocolError("too_large", f"a text message may have at most {MAX_TEXT_BYTES} bytes")
    try:
        return adapter.validate_json(text)
    except ValidationError as error:
        raise ProtocolError("bad_message", describe_error(error)[:MAX_SHORT_TEXT]) from None


def _reject_slow_json(text: str) -> None:
    """Reject a message of more than ``_SHORT_TEXT`` characters that would take long to parse."""
    if text.count(":") > _MAX_COLONS or text.count(",") > _MAX_COMMAS:
        raise ProtocolError("bad_message", "it has too many fields or entries")
    if any(len(part) > _LONG_ENTRY and _LONG_NUMBER.search(part) for part in text.split(",")):
        raise ProtocolError("bad_message", "a number has too many digits")


def parse_whole(frame: bytes) -> tuple[WholeUpdate, memoryview] | None:
    """Parse a binary frame with a whole update; return None if the frame is a chunk.

    Raises:
        ProtocolError: ``bad_message`` if the JSON part is invalid, ``too_large`` if it is incomplete, or if it or the
            update is too large.
    """
    if len(frame) < CHUNK_HEADER.size:
        return None
    number, json_size = CHUNK_HEADER.unpack_from(frame)
    if number != WHOLE_UPDATE_NUMBER:
        return None
    start = CHUNK_HEADER.size
    if json_size > min(MAX_TEXT_BYTES, len(frame) - start):
        raise ProtocolError(
            "too_large", f"the JSON part of an update may have at most {MAX_TEXT_BYTES} bytes, and must be in its frame"
        )
    text = frame[start : start + json_size]
    data = memoryview(frame)[start + json_size :]
    if json_size > _SHORT_TEXT:
        # Latin-1 decodes any bytes, and keeps the ASCII characters that the check counts.
        _reject_slow_json(text.decode("latin-1"))
    if len(data) > MAX_CHUNK_BYTES:
        raise ProtocolError("too_large", f"send an update of more than {MAX_CHUNK_BYTES} bytes in chunks")
    return _parse(_WHOLE_UPDATE_PARSER, text), data


def encode_whole(update: WholeUpdate, data: bytes | memoryview) -> bytes:
    """Return the binary frame for a finished task."""
    text = update.model_dump_json().encode()
    return b"".join((CHUNK_HEADER.pack(WHOLE_UPDATE_NUMBER, len(text)), text, data))


def parse_chunk(frame: bytes) -> tuple[int, int, memoryview]:
    """Return the upload number, the offset in bytes and the data of a binary frame.

    Raises:
        ProtocolError: ``bad_chunk`` if the header is incomplete, or the data are empty or larger than 512 KiB.
    """
    size = len(frame) - CHUNK_HEADER.size
    if not 0 < size <= MAX_CHUNK_BYTES:
        raise ProtocolError("bad_chunk", f"a chunk must have 1 to {MAX_CHUNK_BYTES} bytes, not {max(size, 0)}")
    upload, offset = CHUNK_HEADER.unpack_from(frame)
    return upload, offset, memoryview(frame)[CHUNK_HEADER.size :]


def encode_chunk(upload: int, offset: int, data: bytes | memoryview) -> bytes:
    """Return the binary frame for ``data`` at ``offset`` of an upload."""
    return CHUNK_HEADER.pack(upload, offset) + data
