"""Nothing leaves a site before its log has it, and the log has neither the token nor the content of an update."""

import errno
import hashlib
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from fedbus.agents.core.client_protocol.frames import encode_chunk, encode_whole
from fedbus.agents.core.client_protocol.messages import WholeUpdate
from fedbus.agents.core.schemas.events import UserJoined
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.runtime.gateway_connection import RequestRefusedError
from fedbus.sites.approvals.consent import PausedError
from fedbus.sites.connection import SiteGateway, SiteSocket
from fedbus.sites.records.full_disk import DiskFullError
from tests.support.builders import assigned

JOINED = UserJoined(run="heart", user="bern", examples=80)


def site_with(write_entry) -> tuple[SiteGateway, SiteSocket, AsyncMock]:
    """Return both ways to send, and the mock that gets all that leaves."""
    leave = AsyncMock()
    gateway = SiteGateway(None, write_entry)
    gateway.post = leave
    return gateway, SiteSocket(SimpleNamespace(send=leave), gateway), leave


async def test_the_log_has_each_frame_but_pings_and_chunks() -> None:
    entries = []
    _, socket, leave = site_with(entries.append)
    metrics = UpdateMetrics(predictions=(), examples=80, mismatched_images=0, trained_images=80)
    whole = WholeUpdate(lease="one", upload=1, sha256=hashlib.sha256(b"weights").hexdigest(), metrics=metrics)
    frames = [
        '{"type":"hello","token":"secret"}',
        '{"type":"ping"}',
        encode_chunk(2, 0, b"weights"),
        '{"type":"leave"}',
    ]
    await socket.for_update(assigned("bern", round=3), lambda: None).send(encode_whole(whole, b"weights"))
    for frame in frames:
        await socket.send(frame)
    assert entries == [
        {"to": "/ws", "message": whole.model_dump(mode="json") | {"size": 7}, "run": "run", "round": 3},
        {"to": "/ws", "message": {"type": "hello"}},
        {"to": "/ws", "message": {"type": "leave"}},
    ]
    assert [call.args[0] for call in leave.await_args_list[1:]] == frames


@pytest.mark.parametrize(("code", "raised"), [(errno.ENOSPC, DiskFullError), (errno.EACCES, PermissionError)])
async def test_a_message_that_cannot_be_logged_does_not_leave(code: int, raised: type[Exception]) -> None:
    gateway, socket, leave = site_with(Mock(side_effect=OSError(code, "cannot write")))
    for sending in (gateway.send(JOINED), gateway.send_summary(b"{}", lambda: None), socket.send('{"type":"leave"}')):
        with pytest.raises(raised):
            await sending
    leave.assert_not_awaited()


async def test_a_message_without_approval_is_not_logged_as_sent() -> None:
    entries = []
    gateway, socket, leave = site_with(entries.append)
    check = Mock(side_effect=PausedError("refused"))
    of_update = socket.for_update(assigned("bern"), check)
    for sending in (gateway.send(JOINED, check), gateway.send_summary(b"{}", check), of_update.send('{"type":"x"}')):
        with pytest.raises(PausedError):
            await sending
    assert (entries, leave.await_count) == ([], 0)


async def test_only_an_answer_that_is_no_longer_needed_may_be_refused() -> None:
    gateway, _, leave = site_with([].append)
    leave.side_effect = [RequestRefusedError(status, "no") for status in (409, 410, 400)]
    for _ in range(2):
        await gateway.send(JOINED)
    with pytest.raises(RequestRefusedError):
        await gateway.send(JOINED)
