"""The messages between gateway and clients: JSON text frames, and binary frames for the bytes of updates.

A client first sends ``hello``, and the gateway answers ``welcome``. Each ``ready`` requests one or more tasks, also
while the client still works on another. Messages name a task by its lease. A client sends a finished task in one frame
if its update is small (``update``). Otherwise it sends ``upload.begin``, chunks from the offset in ``upload.offset``,
and ``upload.commit``. The gateway answers ``upload.accepted`` or ``upload.rejected``. After a lost connection the
client sends ``hello`` with its leases and ``upload.begin`` again, and continues at the offset in the reply. A client
that will not return sends ``leave``.

The docstrings and descriptions of the messages are part of the published protocol.
"""

from __future__ import annotations

import struct
from typing import Annotated, Literal

from pydantic import FailFast, Field

from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.protection import Seals
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import Count, Loss, UpdateMetrics
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Frozen, Name, Sha256, ShortText, optional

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

LeaseId = Annotated[
    str, Field(min_length=1, max_length=250, pattern=r"^[A-Za-z0-9._-]+$", description="the lease of the task")
]
UploadNumber = Annotated[int, Field(ge=0, lt=WHOLE_UPDATE_NUMBER, description="the client's number for the upload")]
_SEALS_DESCRIPTION = (
    "only with secure aggregation: the encrypted seed of each helper's mask, in the order of the spec's helpers"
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
    protocol: int = Field(description=f"protocol version: {PROTOCOL_VERSION}. The gateway refuses every other one")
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
    protection: bool = optional(False, "the client supports secure aggregation; others get no task of a run with it")
    visitor: bool = optional(
        False, "the client trains only its own examples: it gets places in rounds of visitors, and no other task"
    )
    class_sums: bool = optional(False, "the client can send class sums; other clients get no task of such a run")
    weights: bool = optional(False, "the client applies a task's weights; other clients get the task without them")
    own_examples_in: Name | None = optional(
        None,
        "a run in whose rounds the client trains its own examples in its first task; it gets that task before other "
        "clients, and more time until one of them backs it up",
    )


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
