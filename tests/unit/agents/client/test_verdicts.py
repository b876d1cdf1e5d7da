"""Log lines of a client about rejected updates. Late and duplicate ones are no warnings."""

from __future__ import annotations

import logging

import pytest
from websockets.asyncio.server import ServerConnection, serve

from fedbus.agents.client.runner import Client
from fedbus.agents.client.trainer import Progress
from fedbus.agents.core.client_protocol.frames import parse_whole
from fedbus.agents.core.client_protocol.messages import Assignment, ErrorMessage, UploadRejected, Welcome
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.runtime.address import Address
from fedbus.bus.process.tasks import background
from tests.conftest import wait_for
from tests.support.builders import assigned


class ImmediateTrainer:
    """Returns a fixed update."""

    engine = "at once"

    def keep(self, data: bytes) -> None:
        """Ignore the object."""

    async def prepare(self, task: TaskAssigned) -> None:
        """Download nothing."""

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        metrics = UpdateMetrics(predictions=(1,), examples=1, mismatched_images=0, trained_images=0)
        return TaskUpload(b"update", metrics)


@pytest.mark.parametrize(
    ("code", "level"), [("stale", logging.INFO), ("duplicate", logging.INFO), ("norm", logging.WARNING)]
)
async def test_only_a_rejected_update_is_logged_as_a_warning(
    code: str, level: int, caplog: pytest.LogCaptureFixture
) -> None:
    async def gateway(socket: ServerConnection) -> None:
        await socket.recv()
        await socket.send(Welcome(heartbeat_s=5, lease_s=5).model_dump_json())
        await socket.send(Assignment(lease="one", task=assigned("u0")).model_dump_json())
        async for frame in socket:
            if isinstance(frame, bytes) and (whole := parse_whole(frame)) is not None:
                verdict = UploadRejected(lease="one", upload=whole[0].upload, code=code, reason="the task was over")
                await socket.send(verdict.model_dump_json())

    caplog.set_level(logging.INFO)
    async with serve(gateway, "127.0.0.1", 0) as server:
        port = next(iter(server.sockets)).getsockname()[1]
        client = Client(Address(f"http://127.0.0.1:{port}"), "native", ImmediateTrainer())
        async with background(client.run()):
            await wait_for(lambda: "update of u0" in caplog.text)
    records = [record for record in caplog.records if "u0" in record.getMessage()]
    assert [record.levelno for record in records] == [level]
    assert client.accepted == 0


async def test_a_message_that_crosses_the_end_of_its_task_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    async def gateway(socket: ServerConnection) -> None:
        await socket.recv()
        await socket.send(Welcome(heartbeat_s=5, lease_s=5).model_dump_json())
        for code in ("unknown_lease", "too_many"):
            await socket.send(ErrorMessage(code=code, message="refused").model_dump_json())
        await socket.wait_closed()

    caplog.set_level(logging.INFO)
    async with serve(gateway, "127.0.0.1", 0) as server:
        port = next(iter(server.sockets)).getsockname()[1]
        async with background(Client(Address(f"http://127.0.0.1:{port}"), "native", ImmediateTrainer()).run()):
            await wait_for(lambda: "too_many" in caplog.text)
    assert "unknown_lease" not in caplog.text
