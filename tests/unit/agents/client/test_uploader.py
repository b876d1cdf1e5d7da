from __future__ import annotations

import asyncio
import hashlib

import pytest
from websockets.asyncio.client import connect
from websockets.asyncio.server import ServerConnection, serve

from fedbus.agents.client.uploader import Uploader
from fedbus.agents.core.client_protocol.messages import UploadBegin, UploadRejected
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.results import UpdateMetrics


async def test_the_verdict_on_a_large_update_may_take_longer_than_other_answers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("fedbus.agents.client.uploader.REPLY_S", 0)
    metrics = UpdateMetrics(predictions=(1,), examples=1, mismatched_images=0, trained_images=0)
    uploader, update = Uploader(), TaskUpload(bytes(20_000_000), metrics)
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
