"""Tasks, leases and updates of real clients, and how the gateway reports errors."""

from __future__ import annotations

import asyncio
from pathlib import Path

import numpy as np
import pytest
from websockets.asyncio.client import connect

from fedbus.agents.core.client_protocol import presence
from fedbus.agents.core.client_protocol.frames import encode_chunk
from fedbus.agents.core.client_protocol.messages import (
    MAX_SLOTS,
    Assignment,
    ErrorMessage,
    Hello,
    Leave,
    Ping,
    Pong,
    Ready,
    TaskFailed,
    TaskRevoked,
    UploadAccepted,
    UploadBegin,
    UploadCommit,
    UploadOffset,
    UploadRejected,
)
from fedbus.agents.core.schemas.events import RoundClosed, UpdateRejected, UpdateSubmitted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.bus.client import Bus
from tests.broker.gateway.conftest import METRICS, PARAMETERS, Gateway, Talk, serving, talking, update
from tests.support.builders import config


async def test_a_client_gets_a_task_and_its_update_is_accepted(gateway: Gateway) -> None:
    (task,) = await gateway.assign("u0")
    async with talking(gateway) as talk:
        assignment = await talk.task()
        assert assignment.task == task
        assert isinstance(await talk.upload(assignment.lease, update()), UploadAccepted)
    (submitted,) = await gateway.events(UpdateSubmitted)
    assert (submitted.user, submitted.client, submitted.base_model) == ("u0", "one", gateway.base.sha256)
    assert submitted.metrics == METRICS
    assert await gateway.bus.objects.get(submitted.update) == update()


async def test_two_clients_get_different_tasks(gateway: Gateway) -> None:
    await gateway.assign("u0", "u1")
    async with talking(gateway, "one") as one, talking(gateway, "two") as two:
        first, second = await one.task(), await two.task()
        assert {first.task.user, second.task.user} == {"u0", "u1"}


async def test_a_waiting_client_gets_a_task_that_is_published_later(gateway: Gateway) -> None:
    async with talking(gateway) as talk:
        await talk.send(Ready())
        await gateway.assign("u0")
        assert isinstance(await talk.receive(), Assignment)


@pytest.mark.parametrize(
    ("data", "metrics", "code"),
    [
        (
            update()[:-4] + b"\x00\x00\xc0\x7f",
            METRICS,
            "nonfinite",
        ),
        *((update(value), METRICS, "magnitude") for value in (1e30, 1.07e8, 2.0**31, 1024.001)),
        (update(), METRICS.model_copy(update={"examples": 3}), "metrics"),
        (update(), METRICS.model_copy(update={"predictions": (1, 0)}), "metrics"),
        (update(), METRICS.model_copy(update={"predictions": (1, 0, 3)}), "metrics"),
        (update(), METRICS.model_copy(update={"mismatched_images": 0}), "metrics"),
        (update(), METRICS.model_copy(update={"trained_images": 8}), "metrics"),
    ],
)
async def test_an_invalid_update_is_rejected_and_another_client_gets_the_task(
    gateway: Gateway, data: bytes, metrics: UpdateMetrics, code: str
) -> None:
    await gateway.assign("u0")
    async with talking(gateway, "bad") as bad, talking(gateway, "good") as good:
        answer = await bad.upload((await bad.task()).lease, data, metrics)
        assert isinstance(answer, UploadRejected)
        assert answer.code == code
        again = await good.task()
        assert again.task.user == "u0"
        assert isinstance(await good.upload(again.lease, update()), UploadAccepted)
    (rejected,) = await gateway.events(UpdateRejected)
    assert (rejected.code, rejected.client) == (code, "bad")
    assert [event.client for event in await gateway.events(UpdateSubmitted)] == ["good"]


@pytest.mark.parametrize("size", [4 * PARAMETERS - 4, 4 * PARAMETERS + 4, 0])
async def test_an_update_with_a_wrong_size_is_rejected_before_its_upload(gateway: Gateway, size: int) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        lease = (await talk.task()).lease
        await talk.send(UploadBegin(lease=lease, upload=1, size=size, sha256="0" * 64))
        assert (await talk.receive_a(UploadRejected)).code == "size"
    assert [event.code for event in await gateway.events(UpdateRejected)] == ["size"]


async def test_an_update_with_a_wrong_digest_is_rejected(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        answer = await talk.upload((await talk.task()).lease, update(), sha256="0" * 64)
        assert isinstance(answer, UploadRejected)
        assert answer.code == "digest"


async def test_an_update_above_the_runs_norm_is_rejected(bus: Bus, tmp_path: Path) -> None:
    limit = float(np.sqrt(PARAMETERS)) * 0.25
    limited = config().model_copy(update={"max_update_norm": limit * 1.0001})
    async with serving(bus, tmp_path, limited) as gateway, talking(gateway) as talk:
        await gateway.assign("u0", "u1")
        accepted = await talk.upload((await talk.task()).lease, update(0.25))
        rejected = await talk.upload((await talk.task()).lease, update(0.2501), upload=1)
    assert isinstance(accepted, UploadAccepted)
    assert isinstance(rejected, UploadRejected)
    assert rejected.code == "norm"


async def test_closing_a_round_revokes_its_tasks_and_late_updates_are_stale(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        lease = (await talk.task()).lease
        await gateway.bus.publish(
            RoundClosed(run="shop", round=1, reason="deadline", accepted=0, missing=1, rejected=0, through=1)
        )
        assert (await talk.receive_a(TaskRevoked)).lease == lease
        await talk.send(UploadBegin(lease=lease, upload=1, size=4 * PARAMETERS, sha256="0" * 64))
        assert (await talk.receive_a(UploadRejected)).code == "stale"
    assert [event.code for event in await gateway.events(UpdateRejected)] == ["stale"]


async def test_another_client_gets_a_task_that_one_cannot_do(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway, "one") as one, talking(gateway, "two") as two:
        await one.send(TaskFailed(lease=(await one.task()).lease, reason="no\x1b[31m memory"))
        assert (await two.task()).task.user == "u0"


async def test_other_clients_immediately_get_the_tasks_of_a_client_that_leaves(bus: Bus, tmp_path: Path) -> None:
    async with (
        serving(bus, tmp_path, lease_s=600.0) as gateway,
        talking(gateway) as talk,
        talking(gateway, "two") as other,
    ):
        await gateway.assign("u0", "u1")
        held = {(await talk.task()).task.user for _ in range(2)}
        await talk.send(Leave())
        assert await talk.closed_with() == 1000
        assert {(await other.task()).task.user for _ in range(2)} == held


async def test_another_client_gets_the_task_of_a_lost_client_after_its_lease(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, lease_s=0.5) as gateway:
        await gateway.assign("u0")
        async with talking(gateway, "lost") as lost:
            first = await lost.task()
        async with talking(gateway, "other") as other:
            second = await other.task()
        assert second.task == first.task
        assert second.lease != first.lease


@pytest.mark.parametrize("cut", [0, 1, 399_999, 400_000, 1_000_001, 4 * PARAMETERS])
async def test_an_interrupted_upload_continues_at_its_offset(gateway: Gateway, cut: int) -> None:
    await gateway.assign("u0")
    data = update(0.5)
    async with talking(gateway) as talk:
        lease = (await talk.task()).lease
        await talk.send_bytes(data, await talk.begin(lease, data), until=cut)
    async with talking(gateway, resume=(lease,)) as talk:
        assert await talk.begin(lease, data) == cut
        await talk.send_bytes(data, cut)
        await talk.send(UploadCommit(lease=lease, upload=1, metrics=METRICS))
        assert isinstance(await talk.receive(), UploadAccepted)


async def test_an_upload_continues_after_a_restart_of_the_gateway(bus: Bus, tmp_path: Path) -> None:
    data = update(0.5)
    async with serving(bus, tmp_path) as gateway:
        await gateway.assign("u0")
        async with talking(gateway) as talk:
            lease = (await talk.task()).lease
            await talk.send_bytes(data, await talk.begin(lease, data), until=500_001)
    async with serving(bus, tmp_path) as gateway, talking(gateway, resume=(lease,)) as talk:
        assert await talk.begin(lease, data) == 500_001
        await talk.send_bytes(data, 500_001)
        await talk.send(UploadCommit(lease=lease, upload=1, metrics=METRICS))
        assert isinstance(await talk.receive(), UploadAccepted)


async def test_a_client_that_asks_again_learns_that_its_update_was_accepted(gateway: Gateway) -> None:
    """The connection may be lost between the commit and its answer."""
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        lease = (await talk.task()).lease
        assert isinstance(await talk.upload(lease, update()), UploadAccepted)
    async with talking(gateway, resume=(lease,)) as talk:
        await talk.send(UploadBegin(lease=lease, upload=2, size=4 * PARAMETERS, sha256="0" * 64))
        assert isinstance(await talk.receive(), UploadAccepted)
    assert len(await gateway.events(UpdateSubmitted)) == 1


async def test_a_client_cannot_upload_for_the_task_of_another(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway, "one") as one, talking(gateway, "two") as two:
        lease = (await one.task()).lease
        await two.send(UploadBegin(lease=lease, upload=1, size=4 * PARAMETERS, sha256="0" * 64))
        assert (await two.receive_a(ErrorMessage)).code == "unknown_lease"


async def test_a_new_connection_replaces_an_older_one_with_the_same_name(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway, "one") as first:
        lease = (await first.task()).lease
        async with talking(gateway, "one", resume=(lease,)) as second:
            assert await first.closed_with() == 4001
            assert isinstance(await second.upload(lease, update()), UploadAccepted)


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("not json", "bad_message"),
        ("{}", "bad_message"),
        ('{"type": "upload.begin"}', "bad_message"),
        ('{"type": "ready", "more": 1}', "bad_message"),
        ('{"type": "' + "x" * 330_000 + '"}', "too_large"),
        (b"", "bad_chunk"),
        (b"short", "bad_chunk"),
        (encode_chunk(7, 0, b"x"), "unknown_upload"),
    ],
)
async def test_a_malformed_message_gets_an_error_and_the_connection_stays_open(
    gateway: Gateway, message: str | bytes, code: str
) -> None:
    async with talking(gateway) as talk:
        await talk.send(message)
        assert (await talk.receive_a(ErrorMessage)).code == code
        await talk.send(Ping())
        assert isinstance(await talk.receive(), Pong)


@pytest.mark.parametrize(("offset", "code"), [(1, "bad_offset"), (0, "too_large")])
async def test_a_chunk_with_a_wrong_offset_or_size_is_refused(gateway: Gateway, offset: int, code: str) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        data = update()
        lease = (await talk.task()).lease
        await talk.begin(lease, data)
        if code == "too_large":
            offset = await talk.send_bytes(data)
        await talk.send(encode_chunk(1, offset, b"x"))
        assert (await talk.receive_a(ErrorMessage)).code == code


async def test_repeated_errors_close_only_their_own_connection(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, max_errors=3) as gateway, talking(gateway, "other") as other:
        async with talking(gateway, "bad") as bad:
            for _ in range(3):
                await bad.send("nonsense")
                assert isinstance(await bad.receive(), ErrorMessage)
            assert await bad.closed_with() == 1008
        await other.send(Ping())
        assert isinstance(await other.receive(), Pong)


async def test_a_client_is_banned_after_repeated_rejections(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, max_rejections=2) as gateway:
        await gateway.assign("u0", "u1", "u2")
        async with talking(gateway, "good") as good:
            assert isinstance(await good.upload((await good.task()).lease, update()), UploadAccepted)
        async with talking(gateway, "bad") as bad:
            for _ in range(2):
                lease = (await bad.task()).lease
                await bad.send(UploadBegin(lease=lease, upload=1, size=1, sha256="0" * 64))
                assert isinstance(await bad.receive(), UploadRejected)
            assert await bad.closed_with() == 1008
        async with talking(gateway, "bad", welcome=False) as bad:
            error = await bad.receive_a(ErrorMessage)
            assert error.code == "shut_out"
            assert 0 < int(error.message.removesuffix(" s").rpartition(" in ")[2]) <= 60


async def test_a_client_can_have_or_request_a_limited_number_of_tasks(gateway: Gateway) -> None:
    async with talking(gateway) as talk:
        await talk.send(Ready(tasks=MAX_SLOTS - 1))
        await talk.send(Ready())
        await talk.send(Ready())
        assert (await talk.receive_a(ErrorMessage)).code == "too_many"


@pytest.mark.parametrize(
    ("hello", "code"),
    [
        (Hello(protocol=PROTOCOL_VERSION, token="wrong", client="c", engine="e"), "token"),
        (Hello(protocol=PROTOCOL_VERSION, client="c", engine="e"), "token"),
        (Ping(), "hello"),
    ],
)
async def test_an_invalid_hello_is_refused(bus: Bus, tmp_path: Path, hello: Hello | Ping | str, code: str) -> None:
    async with serving(bus, tmp_path, join_token="secret") as gateway, connect(gateway.socket_url) as socket:
        talk = Talk(socket)
        await talk.send(hello)
        assert (await talk.receive_a(ErrorMessage)).code == code
        assert await talk.closed_with() == 1008


async def test_a_second_hello_is_refused(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, join_token="secret") as gateway, talking(gateway, token="secret") as talk:
        await talk.send(Hello(protocol=PROTOCOL_VERSION, token="secret", client="one", engine="e"))
        assert (await talk.receive_a(ErrorMessage)).code == "twice"


async def test_a_connection_without_hello_is_closed(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(presence, "HELLO_S", 0.2)
    async with connect(gateway.socket_url) as socket:
        assert await Talk(socket).closed_with() == 1008


async def test_simultaneous_uploads_are_accepted(gateway: Gateway) -> None:
    users = [f"u{index}" for index in range(8)]
    await gateway.assign(*users)

    async def client(name: str) -> None:
        async with talking(gateway, name) as talk:
            assert isinstance(await talk.upload((await talk.task()).lease, update(0.1)), UploadAccepted)

    async with asyncio.TaskGroup() as group:
        for user in users:
            group.create_task(client(f"client-{user}"))
    assert {event.user for event in await gateway.events(UpdateSubmitted)} == set(users)


async def test_each_chunk_is_acknowledged(gateway: Gateway) -> None:
    await gateway.assign("u0")
    async with talking(gateway) as talk:
        data = update()
        lease = (await talk.task()).lease
        await talk.begin(lease, data)
        await talk.send(encode_chunk(1, 0, data[:10]))
        await talk.send(encode_chunk(1, 10, data[10:30]))
        offsets = [(await talk.receive_a(UploadOffset)).offset for _ in range(2)]
        assert offsets == [10, 30]
