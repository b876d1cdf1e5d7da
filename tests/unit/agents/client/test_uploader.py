from __future__ import annotations

import asyncio
import hashlib

import pytest
from websockets.asyncio.client import connect
from websockets.asyncio.server import ServerConnection, serve

from fedbus.agents.client.uploader import CHUNK_WINDOW, Uploader
from fedbus.agents.core.client_protocol.frames import parse_chunk, parse_client_message, parse_whole
from fedbus.agents.core.client_protocol.messages import (
    ErrorMessage,
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadOffset,
    UploadRejected,
)
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.results import UpdateMetrics

METRICS = UpdateMetrics(predictions=(1,), examples=1, mismatched_images=0, trained_images=0)
CHUNK = 7
UPDATE = bytes(range(100))


async def test_the_verdict_on_a_large_update_may_take_longer_than_other_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("fedbus.agents.client.uploader.REPLY_S", 0)
    uploader, update = Uploader(), TaskUpload(bytes(20_000_000), METRICS)
    verdict = UploadRejected(lease="one", upload=1, code="stale", reason="the task was over")
    begun: asyncio.Future[UploadBegin] = asyncio.Future()

    async def gateway(socket: ServerConnection) -> None:
        begun.set_result(UploadBegin.model_validate_json(await socket.recv()))
        await (await socket.ping())
        uploader.receive(verdict)

    async with serve(gateway, "127.0.0.1", 0) as server:
        port = next(iter(server.sockets)).getsockname()[1]
        async with connect(f"ws://127.0.0.1:{port}", proxy=None) as socket:
            assert await uploader.upload(socket, "one", update, chunk_bytes=1024, is_revoked=lambda: False) == verdict
    assert begun.result().sha256 == hashlib.sha256(update.data).hexdigest()


class Gateway:
    """Has ``stored`` bytes of an update, and answers the first beginnings with these error codes."""

    def __init__(self, stored: bytes = b"", errors: tuple[str, ...] = ()) -> None:
        self.uploader = Uploader()
        self.stored = stored
        self.frames: list[object] = []
        self.acknowledges = True
        self._errors = [*errors]

    async def send(self, frame: str | bytes) -> None:
        message = parse_client_message(frame) if isinstance(frame, str) else parse_whole(frame) or parse_chunk(frame)
        self.frames.append(message)
        match message:
            case UploadBegin() if self._errors:
                self.uploader.receive_error(ErrorMessage(code=self._errors.pop(0), message="no", upload=message.upload))
            case UploadBegin():
                # A late reply to an earlier attempt must not count.
                self.uploader.receive(UploadAccepted(lease="other", upload=message.upload + 1))
                self.uploader.receive(UploadOffset(upload=message.upload, offset=len(self.stored)))
            case (upload, offset, chunk):
                assert offset == len(self.stored)
                self.stored += chunk
                if self.acknowledges:
                    self.uploader.receive(UploadOffset(upload=upload, offset=len(self.stored)))
            case UploadCommit(upload=upload) | (object(upload=upload), _):
                self.uploader.receive(UploadAccepted(lease="one", upload=upload))

    async def take(self, update: bytes = UPDATE, *, is_revoked: bool = False) -> UploadAccepted | UploadRejected | None:
        finished = TaskUpload(update, METRICS)
        return await self.uploader.upload(self, "one", finished, chunk_bytes=CHUNK, is_revoked=lambda: is_revoked)

    def count(self, kind: type) -> int:
        return sum(isinstance(frame, kind) for frame in self.frames)


@pytest.mark.parametrize("stored", [0, 10, 99, 100])
async def test_an_upload_resumes_at_the_offset_of_the_gateway_and_commits_once(stored: int) -> None:
    gateway = Gateway(UPDATE[:stored])
    assert await gateway.take() == UploadAccepted(lease="one", upload=1)
    assert (gateway.stored, gateway.count(UploadCommit)) == (UPDATE, 1)
    assert isinstance(gateway.frames[-1], UploadCommit)


@pytest.mark.parametrize(("size", "beginnings"), [(CHUNK, 0), (CHUNK + 1, 1)])
async def test_an_update_of_one_chunk_travels_whole(size: int, beginnings: int) -> None:
    gateway = Gateway()
    assert await gateway.take(UPDATE[:size])
    assert gateway.count(UploadBegin) == beginnings


async def test_only_a_window_of_chunks_is_ahead_of_the_gateway(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fedbus.agents.client.uploader.REPLY_S", 0)
    gateway = Gateway(UPDATE[:10])
    gateway.acknowledges = False
    with pytest.raises(TimeoutError):
        await gateway.take()
    assert len(gateway.stored) == 10 + CHUNK_WINDOW * CHUNK


@pytest.mark.parametrize(
    ("errors", "is_revoked", "beginnings", "stored"),
    [
        (("spool", "busy", "unknown_upload", "upload_number", "bad_offset", "incomplete"), False, 7, UPDATE),
        (("busy", "unknown_lease"), False, 2, b""),
        (("busy",), True, 1, b""),
        ((), True, 1, b""),
    ],
)
async def test_an_upload_begins_again_while_its_task_lasts(monkeypatch, errors, is_revoked, beginnings, stored) -> None:
    monkeypatch.setattr("fedbus.agents.client.uploader.FIRST_PAUSE_S", 0)
    gateway = Gateway(errors=errors)
    verdict = await gateway.take(is_revoked=is_revoked)
    assert verdict == (UploadAccepted(lease="one", upload=beginnings) if stored else None)
    assert (gateway.count(UploadBegin), gateway.stored) == (beginnings, stored)
