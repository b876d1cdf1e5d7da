"""Upload updates to the gateway. After a lost connection, a large one resumes at the offset that the gateway names.

A small update travels in one frame. For a large one, the client sends ``UploadBegin``, the chunks and ``UploadCommit``,
and the gateway acknowledges the received bytes with ``UploadOffset``. In both cases, the gateway's last reply is its
*verdict*: ``UploadAccepted`` or ``UploadRejected``.
"""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import Callable

from fedbus.agents.client.handshake import REPLY_S, Socket
from fedbus.agents.core.client_protocol.frames import encode_chunk, encode_whole
from fedbus.agents.core.client_protocol.messages import (
    ErrorMessage,
    ProgressMessage,
    ServerMessage,
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadOffset,
    UploadRejected,
    WholeUpdate,
)
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.bus.process.crash_points import crash_point

CHUNK_WINDOW = 4
"""Chunks that are sent ahead of the gateway's acknowledgement, so that the latency does not limit the speed."""
SLOWEST_STORE = 1e6
"""Bytes a second that a busy gateway is expected to check and store. Heartbeats detect a lost connection earlier."""
REPORT_EVERY_S = 1.0
"""Seconds between two reports that a long upload advances. The round stays open meanwhile."""
FIRST_PAUSE_S = 1.0
"""Seconds before an upload begins again that the gateway could not take. The pause doubles with each attempt."""
LAST_PAUSE_S = 8.0
"""Seconds of the longest such pause."""
_BEGIN_AGAIN = frozenset({"spool", "busy", "unknown_upload", "upload_number", "bad_offset", "incomplete"})
"""Codes of errors after which a new ``upload.begin`` can succeed. The gateway then names the offset to continue at.

With ``spool``, the gateway's disk is full, and with ``busy``, it has not read ``round.planned`` yet. The other codes
mean that both sides disagree about an upload: its number is unknown or in use, or a chunk is misplaced or missing."""


class Uploader:
    """Uploads of one client. Each has a number, unique across connections, which the gateway's replies repeat."""

    def __init__(self) -> None:
        self._number = 0
        self._replies: dict[int, asyncio.Queue[ServerMessage]] = {}

    def forget(self) -> None:
        """Forget all uploads in progress, because the replies to them are lost with the connection."""
        self._replies.clear()

    def receive(self, message: UploadOffset | UploadAccepted | UploadRejected) -> None:
        """Pass a reply of the gateway to its upload."""
        if (replies := self._replies.get(message.upload)) is not None:
            replies.put_nowait(message)

    def receive_error(self, error: ErrorMessage) -> None:
        """Pass an error of the gateway to the upload that it ends, which would otherwise wait for its verdict."""
        # With "unknown_lease", the task no longer belongs to this client, so its upload ends without a verdict.
        if error.upload in self._replies and error.code in (*_BEGIN_AGAIN, "unknown_lease"):
            self._replies[error.upload].put_nowait(error)

    async def upload(
        self,
        socket: Socket,
        lease: str,
        finished: TaskUpload,
        *,
        chunk_bytes: int,
        is_revoked: Callable[[], bool],
    ) -> UploadAccepted | UploadRejected | None:
        """Send one update and return the gateway's verdict, or None if the task was revoked meanwhile.

        While the gateway is busy or its disk is full, the upload begins again after growing pauses.

        Args:
            socket: the connection to the gateway.
            lease: id under which the gateway gave the task to this client.
            finished: the update and its metrics.
            chunk_bytes: maximum size of a chunk. Smaller updates are sent whole.
            is_revoked: returns whether the client must stop working on the task. This ends an upload in chunks.

        Raises:
            TimeoutError: the gateway did not answer in time.
            websockets.ConnectionClosed: the connection was lost. Another call for the same lease resumes an upload
                in chunks, and repeats any other.
        """
        pause_s = FIRST_PAUSE_S
        while True:
            reply = await self._attempt(socket, lease, finished, chunk_bytes, is_revoked)
            if isinstance(reply, UploadAccepted | UploadRejected):
                return reply
            if not (isinstance(reply, ErrorMessage) and reply.code in _BEGIN_AGAIN):
                return None
            await asyncio.sleep(pause_s)
            if is_revoked():
                return None
            pause_s = min(LAST_PAUSE_S, 2 * pause_s)

    async def _attempt(
        self, socket: Socket, lease: str, finished: TaskUpload, chunk_bytes: int, is_revoked: Callable[[], bool]
    ) -> ServerMessage:
        """Send an update under a new number, and return the gateway's last reply."""
        self._number += 1
        number = self._number
        size = len(finished.data)
        replies: asyncio.Queue[ServerMessage] = asyncio.Queue()
        self._replies[number] = replies
        wait_s = REPLY_S + size / SLOWEST_STORE

        # 1. Send a small update whole, or announce a large one.
        if size <= chunk_bytes:
            digest = hashlib.sha256(finished.data).hexdigest()
            whole = WholeUpdate(
                lease=lease, upload=number, sha256=digest, metrics=finished.metrics, seals=finished.seals
            )
            await socket.send(encode_whole(whole, finished.data))
            crash_point("client.update_sent")
            reply = await _next(replies, wait_s)
        else:
            digest = (await asyncio.to_thread(hashlib.sha256, finished.data)).hexdigest()
            await socket.send(UploadBegin(lease=lease, upload=number, size=size, sha256=digest).model_dump_json())
            reply = await _next(replies, wait_s)
            crash_point("client.upload_begun")

        # 2. Only a large update gets offsets as replies. Keep a window of chunks ahead of them, and commit at the end.
        sent = reply.offset if isinstance(reply, UploadOffset) else size
        committed = False
        reported_at = time.monotonic()
        while isinstance(reply, UploadOffset) and not is_revoked():
            acknowledged = reply.offset
            if not committed and time.monotonic() - reported_at >= REPORT_EVERY_S:
                reported_at = time.monotonic()
                await socket.send(_progress(lease, finished).model_dump_json())
            while sent < size and sent - acknowledged < CHUNK_WINDOW * chunk_bytes:
                await socket.send(encode_chunk(number, sent, memoryview(finished.data)[sent : sent + chunk_bytes]))
                sent = min(size, sent + chunk_bytes)
                crash_point("client.chunk_sent")
            if sent >= size and not committed:
                committed = True
                commit = UploadCommit(lease=lease, upload=number, metrics=finished.metrics, seals=finished.seals)
                await socket.send(commit.model_dump_json())
                crash_point("client.committed")
            reply = await _next(replies, wait_s)
        self._replies.pop(number, None)
        return reply


async def _next(replies: asyncio.Queue[ServerMessage], wait_s: float) -> ServerMessage:
    async with asyncio.timeout(wait_s):
        return await replies.get()


def _progress(lease: str, finished: TaskUpload) -> ProgressMessage:
    """Return the report that a trained task is being uploaded."""
    metrics = finished.metrics
    return ProgressMessage(
        lease=lease,
        phase="upload",
        images_seen=len(metrics.predictions),
        mismatched_images=metrics.mismatched_images,
        trained_images=metrics.trained_images,
        loss=metrics.loss_last,
    )
