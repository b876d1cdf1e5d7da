"""A round completes although some clients do nothing, decline tasks or fail, also under many names."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.client_protocol import declined_tasks, runs
from fedbus.agents.core.client_protocol.messages import (
    Assignment,
    ErrorMessage,
    Ping,
    Pong,
    ProgressMessage,
    Ready,
    TaskFailed,
    TaskRevoked,
    UploadAccepted,
    UploadBegin,
    UploadRejected,
)
from fedbus.agents.core.schemas.events import RoundClosed, RoundFailed, UpdateRejected, UpdateSubmitted
from fedbus.bus.client import Bus
from tests.broker.gateway.conftest import PARAMETERS, Gateway, Talk, decided, serving, talking, update
from tests.conftest import wait_for


async def keep_pinging(talk: Talk, received: list[object], pretended: Sequence[str] = ()) -> None:
    """Send pings, and progress of the ``pretended`` leases until the first one is revoked."""
    while True:
        for lease in pretended if not received else ():
            await talk.send(ProgressMessage(lease=lease, phase="train", images_seen=1))
        await talk.send(Ping())
        while not isinstance(message := await talk.receive(), Pong):
            received.append(message)
        await asyncio.sleep(0.05)


@pytest.mark.parametrize("pretends", [False, True])
async def test_a_round_at_quorum_1_completes_although_a_client_takes_all_tasks_and_does_none(
    bus: Bus, tmp_path: Path, pretends: bool
) -> None:
    async with serving(bus, tmp_path) as gateway, talking(gateway, "pings") as idle, talking(gateway, "works") as works:
        await gateway.assign("u0", "u1", deadline_s=2.0)
        held = {(await idle.task()).lease for _ in range(2)}
        received: list[object] = []
        pinging = asyncio.create_task(keep_pinging(idle, received, sorted(held) if pretends else ()))
        try:
            for _ in range(2):
                assert isinstance(await works.upload((await works.task()).lease, update()), UploadAccepted)
            await wait_for(lambda: sum(isinstance(message, TaskRevoked) for message in received) == 2)
        finally:
            pinging.cancel()
            await asyncio.gather(pinging, return_exceptions=True)
        assert {message.lease for message in received if isinstance(message, TaskRevoked)} == held
        assert [event.client for event in await gateway.events(UpdateSubmitted)] == ["works", "works"]
        closed = await decided(gateway)
        assert isinstance(closed, RoundClosed)
        assert (closed.reason, closed.accepted) == ("all", 2)


async def test_the_first_update_of_a_task_with_two_clients_is_accepted(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path) as gateway, talking(gateway, "slow") as slow, talking(gateway, "other") as other:
        await gateway.assign("u0", deadline_s=2.0)
        first = await slow.task()
        second = await other.task()
        assert first.task == second.task
        assert isinstance(await slow.upload(first.lease, update()), UploadAccepted)
        assert (await other.receive_a(TaskRevoked)).lease == second.lease
        assert [event.client for event in await gateway.events(UpdateSubmitted)] == ["slow"]


async def test_a_third_client_gets_a_task_on_which_two_do_nothing(bus: Bus, tmp_path: Path) -> None:
    async with (
        serving(bus, tmp_path) as gateway,
        talking(gateway, "pings") as one,
        talking(gateway, "pings-too") as two,
        talking(gateway, "works") as works,
    ):
        await gateway.assign("u0", deadline_s=2.0)
        first = await one.task()
        assert (await two.task()).task == first.task
        assert isinstance(await works.upload((await works.task()).lease, update()), UploadAccepted)
        assert (await one.receive_a(TaskRevoked)).reason == "the task took too long; other clients do it now"


async def test_after_a_restart_other_clients_soon_get_the_tasks_of_clients_that_do_not_reconnect(
    bus: Bus, tmp_path: Path
) -> None:
    async with serving(bus, tmp_path, lease_s=75.0) as gateway:
        await gateway.assign("u0", "u1")
        async with talking(gateway, "killed") as killed:
            held = {(await killed.task()).task.user for _ in range(2)}
    async with serving(bus, tmp_path, lease_s=75.0) as gateway, talking(gateway, "other") as other:
        await other.send(Ready())
        await other.send(Ready())
        assert {(await other.receive_a(Assignment)).task.user for _ in range(2)} == held


@pytest.mark.parametrize("rejected", [False, True])
async def test_a_task_that_all_clients_decline_is_abandoned_and_fails_the_round_with_the_reason(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rejected: bool
) -> None:
    """The same applies if the run rejects every update. That does not ban the clients."""
    monkeypatch.setattr(declined_tasks, "FIRST_DELAY_S", 0.05)
    monkeypatch.setattr(declined_tasks, "MIN_OPEN_S", 0.0)
    reason = "NaN" if rejected else "unknown encoding int4"
    async with (
        serving(bus, tmp_path, max_rejections=1) as gateway,
        talking(gateway, "one") as one,
        talking(gateway, "two") as two,
    ):
        await gateway.assign("u0")
        declined = 0

        async def decline(talk: Talk) -> None:
            nonlocal declined
            while True:
                lease = (await talk.task()).lease
                if rejected:
                    assert isinstance(
                        await talk.upload(lease, np.full(PARAMETERS, np.nan, "<f4").tobytes()), UploadRejected
                    )
                else:
                    await talk.send(TaskFailed(lease=lease, reason=reason))
                declined += 1

        both = [asyncio.create_task(decline(talk)) for talk in (one, two)]
        try:

            async def abandoned() -> bool:
                return "refused" in [event.code for event in await gateway.events(UpdateRejected)]

            await wait_for(abandoned)
        finally:
            for task in both:
                task.cancel()
            await asyncio.gather(*both, return_exceptions=True)
        assert declined == declined_tasks.MIN_DECLINES
        *before, last = await gateway.events(UpdateRejected)
        assert [event.code for event in before] == ["nonfinite"] * runs.MAX_REJECTIONS * rejected
        assert (last.code, last.user) == ("refused", "u0")
        failed = await decided(gateway)
        assert isinstance(failed, RoundFailed)
        assert reason in failed.reason


async def test_a_client_that_declines_everything_under_many_names_takes_no_task_from_a_working_one(
    gateway: Gateway,
) -> None:
    await gateway.assign("u0", "u1")
    async with talking(gateway, "works") as works:
        held = await works.task()
        for number in range(2 * declined_tasks.MIN_DECLINES):
            async with talking(gateway, f"declines-{number}") as bad:
                await bad.send(TaskFailed(lease=(await bad.task()).lease, reason="no"))
        assert isinstance(await works.upload(held.lease, update()), UploadAccepted)
        assert isinstance(await works.upload((await works.task()).lease, update()), UploadAccepted)
    assert await gateway.events(UpdateRejected) == []


async def test_a_token_at_one_address_is_banned_after_many_rejections_and_few_of_them_are_published(
    bus: Bus, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(declined_tasks, "OTHERS_DELAY_S", 0.01)
    async with (
        serving(bus, tmp_path, join_token="secret", max_address_rejections=12) as gateway,
        talking(gateway, "works", token="secret") as works,
    ):
        await gateway.assign("u0", "u1", "u2")
        assert isinstance(await works.upload((await works.task()).lease, update()), UploadAccepted)
        await works.task()
        rejected = 0
        for number in range(10):
            async with talking(gateway, f"name{number}", token="secret", welcome=False) as bad:
                if isinstance(await bad.receive(), ErrorMessage):
                    break
                for _ in range(4):
                    lease = (await bad.task()).lease
                    await bad.send(UploadBegin(lease=lease, upload=1, size=1, sha256="0" * 64))
                    assert isinstance(await bad.receive(), UploadRejected)
                    rejected += 1
        assert rejected == 12
        assert len(await gateway.events(UpdateRejected)) == runs.MAX_REJECTIONS
