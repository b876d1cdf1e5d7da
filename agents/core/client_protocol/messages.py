"""The messages between gateway and clients: JSON text frames, and binary frames for the bytes of updates.

A client first sends ``hello``, and the gateway answers ``welcome``. Each ``ready`` requests one or more tasks, also
while the client still works on another. A client sends a finished task in one frame if its update is small
(``update``). Otherwise it sends ``upload.begin``, chunks from the offset in ``upload.offset``, and ``upload.commit``.
The gateway answers ``upload.accepted`` or ``upload.rejected``. After a lost connection the client sends ``hello`` with
its leases and ``upload.begin`` again, and continues at the offset in the answer. A client that will not return sends
``leave``.

A *lease* is a client's right to do one task, and messages name the task by it. An *object* is a stored file, such as a
model. The docstrings and descriptions of the messages are part of the published protocol.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Iterable, Iterator
from typing import Annotated, Literal, TypeVar

from pydantic import FailFast, Field, TypeAdapter, ValidationError

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protection import Seals
from fedbus.agents.core.schemas.results import Count, Loss, UpdateMetrics
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import MAX_IMAGES_PER_USER, MAX_SHORT_TEXT, Frozen, Name, Sha256, ShortText, optional

T = TypeVar("T")
PROTOCOL_VERSION = 1
MAX_CHUNK_BYTES = 512 * 1024
"""Maximum bytes of an update in one frame. A lost connection costs at most one chunk."""
MAX_TEXT_BYTES = 320 * 1024
"""Maximum bytes of a text frame. The longest message has a label or prediction of up to 5 bytes for each example."""
MAX_GIVEN_BYTES = 64 * 1024
"""Bytes of the largest object that the gateway sends without a request. For larger ones, a request costs little in
comparison."""
MAX_SLOTS = 64
"""Maximum number of tasks that a client may have and wait for together."""
SILENT_HEARTBEATS = 3
"""Heartbeat intervals without a frame after which the other side counts as lost. Two pings may be late or lost."""
MIN_SPEED, MAX_SPEED = 1e-3, 1e6
"""Bounds of a plausible speed in GFLOP/s."""
CHUNK_HEADER = struct.Struct("<IQ")
"""Header of a binary frame: upload number (u32) and offset in bytes (u64), little-endian. The chunk's bytes follow."""
WHOLE_UPDATE_NUMBER = 2**32 - 1
"""This upload number marks a frame with a whole update. The header's second number is then the size of the JSON that
follows it. The update's bytes come after the JSON."""
MAX_FRAME_BYTES = CHUNK_HEADER.size + MAX_TEXT_BYTES + MAX_CHUNK_BYTES

_SHORT_TEXT = 4_096
"""Messages of up to this many characters are parsed quickly, whatever they contain. Longer ones are checked first."""
_MAX_COLONS, _MAX_COMMAS = 1_000, MAX_IMAGES_PER_USER + 2_000
"""Maximum numbers of colons and commas in a message. No valid message has more, and the parser needs time to reject
each unknown field or entry."""
_LONG_NUMBER = re.compile(r"(?<![0-9])[0-9]{65}")
"""The start of a number with more digits than any name or digest. The time to parse a number grows with the square of
its digits."""
_LONG_ENTRY = 500
"""Only entries with more characters are searched for such a number. A shorter number is still parsed quickly."""

LeaseId = Annotated[
    str, Field(min_length=1, max_length=250, pattern=r"^[A-Za-z0-9._-]+$", description="the lease of the task")
]
UploadNumber = Annotated[int, Field(ge=0, lt=WHOLE_UPDATE_NUMBER, description="the client's number for the upload")]
_SEALS_DESCRIPTION = (
    "only in protected runs: the encrypted seed of each helper's mask, in the order of the spec's helpers"
)


class ProtocolError(FedbusError):
    """A client's message violates the protocol, or the gateway cannot accept it now.

    ``error_codes.ERRORS`` states for each code whether the gateway closes the connection.
    """

    code = "protocol"

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Hello(Frozen):
    """First message of a client."""

    type: Literal["hello"] = "hello"
    protocol: int = Field(description="protocol version: 1")
    token: str = Field(default="", max_length=256, description="the join token")
    client: Name = Field(description="a name that the client keeps, also after a restart")
    engine: str = Field(max_length=64, description="library and version that train, for people to read")
    resume: Annotated[tuple[LeaseId, ...], FailFast()] = Field(
        default=(), max_length=MAX_SLOTS, description="leases that the client still works on"
    )
    speed: float | None = Field(
        default=None,
        ge=MIN_SPEED,
        le=MAX_SPEED,
        description="GFLOP/s in float32 products of 256 × 256 matrices with the engine and threads that train; "
        "slow devices get tasks last, and idle clients back them up sooner",
    )
    several: bool = optional(False, "the client accepts a text frame with several messages as a JSON array")
    objects: bool = optional(
        False,
        "the client accepts binary frames; each is an object that its next tasks need, so that it does not "
        "have to download it",
    )
    methods: bool = optional(
        False,
        "the client applies the settings of momentum, weight decay, proximal terms, control variates, "
        "personal parameters and stragglers; fedbus's own clients need this for runs that have one of them",
    )
    protection: bool = optional(False, "the client can mask updates; other clients get no task of a protected run")
    visitor: bool = optional(
        False, "the client trains only its own examples: it gets places in rounds of visitors, and no other task"
    )
    class_sums: bool = optional(False, "the client can send class sums; other clients get no task of such a run")


class Ready(Frozen):
    """The client requests tasks. It gets each as an ``assignment`` when one is available.

    After a lost connection the client has to request them again.
    """

    type: Literal["ready"] = "ready"
    tasks: int = optional(1, "number of additional tasks", ge=1, le=MAX_SLOTS)


class ProgressMessage(Frozen):
    """Progress of a task. The gateway does not answer it. A few per second are enough.

    Send one when you begin with a task, and then at least every ten seconds if you can. Without progress, another
    client gets the task after some time, and the round can fail at its deadline.
    """

    type: Literal["progress"] = "progress"
    lease: LeaseId
    phase: Literal["predict", "train", "upload"]
    images_seen: Count = Field(description="examples of the shard that were predicted")
    mismatched_images: Count = 0
    trained_images: Count = 0
    loss: Loss | None = None


class UploadBegin(Frozen):
    """The client announces an update for one of its tasks."""

    type: Literal["upload.begin"] = "upload.begin"
    lease: LeaseId
    upload: UploadNumber
    size: int = Field(ge=0, description="bytes of the encoded update")
    sha256: Sha256 = Field(description="digest of the encoded update")


class UploadCommit(Frozen):
    """The client has sent all bytes of the update, and reports the task's metrics."""

    type: Literal["upload.commit"] = "upload.commit"
    lease: LeaseId
    upload: UploadNumber
    metrics: UpdateMetrics
    seals: Seals = optional((), _SEALS_DESCRIPTION)


class WholeUpdate(Frozen):
    """A finished task in one binary frame: this JSON, followed by the encoded update of at most 512 KiB."""

    type: Literal["update"] = "update"
    lease: LeaseId
    upload: UploadNumber
    sha256: Sha256 = Field(description="digest of the encoded update")
    metrics: UpdateMetrics
    seals: Seals = optional((), _SEALS_DESCRIPTION)


class TaskFailed(Frozen):
    """The client cannot do this task. The gateway assigns it again, if possible to another client."""

    type: Literal["task.failed"] = "task.failed"
    lease: LeaseId
    reason: ShortText
    refuses_run: bool = optional(
        False,
        "the client does not take part in the task's run, and gets no more of its tasks on this connection; this "
        "counts neither against the client nor against the task",
    )


class Leave(Frozen):
    """The client will not return. Its tasks go to other clients immediately, and the gateway closes the connection."""

    type: Literal["leave"] = "leave"


class Ping(Frozen):
    """Heartbeat of the client, answered by ``pong``. WebSocket pings do not count, since browsers cannot send them."""

    type: Literal["ping"] = "ping"


class Welcome(Frozen):
    """The gateway accepts the client."""

    type: Literal["welcome"] = "welcome"
    protocol: int = Field(default=PROTOCOL_VERSION, description="protocol version of the gateway")
    heartbeat_s: float = Field(description="the gateway disconnects a client that is silent for three times as long")
    lease_s: float = Field(description="how long a disconnected client can resume its leases")
    chunk_bytes: int = Field(default=MAX_CHUNK_BYTES, description="recommended size of a chunk")
    resumed: tuple[LeaseId, ...] = Field(default=(), description="leases of hello.resume that the client still has")


class Assignment(Frozen):
    """The gateway assigns one task to the client, under a lease."""

    type: Literal["assignment"] = "assignment"
    lease: LeaseId
    task: TaskAssigned


class UploadOffset(Frozen):
    """Answer to ``upload.begin`` and to each chunk."""

    type: Literal["upload.offset"] = "upload.offset"
    upload: UploadNumber
    offset: int = Field(ge=0, description="bytes that the gateway has; the next chunk starts here")


class UploadAccepted(Frozen):
    """The gateway has stored the update, and the task is done."""

    type: Literal["upload.accepted"] = "upload.accepted"
    lease: LeaseId
    upload: UploadNumber


class UploadRejected(Frozen):
    """The gateway rejects the update, and the lease has ended."""

    type: Literal["upload.rejected"] = "upload.rejected"
    lease: LeaseId
    upload: UploadNumber
    code: str = Field(max_length=32)
    reason: ShortText


class TaskRevoked(Frozen):
    """The lease has ended, for example because its round closed. The client drops the task."""

    type: Literal["task.revoked"] = "task.revoked"
    lease: LeaseId
    reason: ShortText


class Pong(Frozen):
    """Answer to ``ping``."""

    type: Literal["pong"] = "pong"


class ErrorMessage(Frozen):
    """The gateway refuses a message of the client. It closes the connection after repeated errors."""

    type: Literal["error"] = "error"
    code: str = Field(max_length=32)
    message: ShortText
    lease: LeaseId | None = optional(None, "the lease that the refused message named")
    upload: UploadNumber | None = optional(None, "the upload that it named")


ClientMessage = Annotated[
    Hello | Ready | ProgressMessage | UploadBegin | UploadCommit | TaskFailed | Leave | Ping,
    Field(discriminator="type"),
]
ServerMessage = Annotated[
    Welcome | Assignment | UploadOffset | UploadAccepted | UploadRejected | TaskRevoked | Pong | ErrorMessage,
    Field(discriminator="type"),
]
_CLIENT_PARSER: TypeAdapter[ClientMessage] = TypeAdapter(ClientMessage)
_WHOLE_UPDATE_PARSER = TypeAdapter(WholeUpdate)
_SERVER_PARSER: TypeAdapter[ServerMessage] = TypeAdapter(ServerMessage)
_SERVER_BATCH: TypeAdapter[list[ServerMessage]] = TypeAdapter(list[ServerMessage])


def parse_client_message(text: str) -> ClientMessage:
    """Parse a text frame of a client.

    Raises:
        ProtocolError: ``too_large`` for more than ``MAX_TEXT_BYTES``, ``bad_message`` if it is not a message of the
            protocol.
    """
    if _SHORT_TEXT < len(text) <= MAX_TEXT_BYTES:
        _reject_slow_json(text)
    return _parse(_CLIENT_PARSER, text)


def parse_server_message(text: str) -> ServerMessage:
    """Parse a text frame of the gateway with one message; raises as ``parse_client_message`` does."""
    return _parse(_SERVER_PARSER, text)


def parse_server_messages(text: str) -> list[ServerMessage]:
    """Parse a text frame of the gateway with any number of messages; raises as ``parse_client_message`` does."""
    return _parse(_SERVER_BATCH, text) if text.startswith("[") else [_parse(_SERVER_PARSER, text)]


def frames_of(messages: Iterable[Frozen | bytes], *, several: bool) -> Iterator[str | bytes]:
    """Encode messages and the bytes of objects as WebSocket frames, in order.

    Each object is a binary frame. If the client accepts ``several`` messages in one frame, consecutive messages share
    one. No message follows ``welcome`` in its frame, because clients expect a single message as the answer to
    ``hello``.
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


def _parse(adapter: TypeAdapter[T], text: str | bytes) -> T:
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
    number, size = CHUNK_HEADER.unpack_from(frame)
    if number != WHOLE_UPDATE_NUMBER:
        return None
    start = CHUNK_HEADER.size
    if size > min(MAX_TEXT_BYTES, len(frame) - start):
        raise ProtocolError(
            "too_large", f"the JSON part of an update may have at most {MAX_TEXT_BYTES} bytes, and must be in its frame"
        )
    text = frame[start : start + size]
    data = memoryview(frame)[start + size :]
    if size > _SHORT_TEXT:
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
    return CHUNK_HEADER.pack(upload, offset) + bytes(data)
