"""The native client with a real gateway: it completes its tasks even if the gateway is lost meanwhile."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from fedbus.agents.client import runner, uploader
from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.client.objects import ClientObjects, GatewayUnreachableError
from fedbus.agents.client.runner import Client
from fedbus.agents.client.trainer import EngineTrainer, MalformedObjectError, SyntheticTrainer
from fedbus.agents.client.trainer import Progress as OnProgress
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import Progress, RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.agents.runtime.address import Address
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type
from tests.broker.gateway.conftest import METRICS, Gateway, serving, update
from tests.conftest import wait_for
from tests.support.builders import ANY_REF

LARGE = bytes(range(251)) * 9_000


class ScriptedTrainer:
    """Returns the same update for every task, once ``may_finish`` is set."""

    engine = "scripted"

    def __init__(self) -> None:
        self.started = asyncio.Event()
        self.may_finish = asyncio.Event()

    def keep(self, data: bytes) -> None:
        """Ignore objects that the gateway pushes."""

    async def prepare(self, task: TaskAssigned) -> None:
        """Do nothing, because no object is needed."""

    async def run(self, task: TaskAssigned, progress: OnProgress) -> TaskUpload:
        self.started.set()
        await self.may_finish.wait()
        return TaskUpload(update(), METRICS)


class CountingTrainer(EngineTrainer):
    """Counts its tasks."""

    tried = 0

    async def run(self, task: TaskAssigned, progress: OnProgress) -> TaskUpload:
        self.tried += 1
        return await super().run(task, progress)


@contextlib.asynccontextmanager
async def cache(gateway: Gateway, folder: Path) -> AsyncIterator[ClientObjects]:
    objects = ClientObjects(Address(gateway.url), folder / "cache")
    try:
        yield objects
    finally:
        await objects.close()


async def submitted(gateway: Gateway, count: int) -> list[UpdateSubmitted]:
    """Wait for this many updates with one reader. Polling would reach the broker's limit of consumers."""
    found: list[UpdateSubmitted] = []
    async with asyncio.timeout(20), gateway.bus.follow(events_of_type("update.submitted", gateway.run)) as items:
        async for item in items:
            if isinstance(item, Stored):
                found.append(item.event.data)
            if len(found) >= count:
                break
    return await gateway.events(UpdateSubmitted)


async def test_a_client_does_one_task_after_another(gateway: Gateway) -> None:
    users = [f"u{index}" for index in range(12)]
    await gateway.assign(*users)
    trainer = ScriptedTrainer()
    trainer.may_finish.set()
    client = Client(Address(gateway.url), "native", trainer)
    async with background(client.run()):
        found = await submitted(gateway, len(users))
    assert {event.user for event in found} == set(users)
    assert {event.engine for event in found} == {"scripted"}


async def test_a_client_downloads_for_a_task_that_arrives_while_it_trains(gateway: Gateway) -> None:
    prepared: asyncio.Queue[str] = asyncio.Queue()

    class PreparingTrainer(ScriptedTrainer):
        async def prepare(self, task: TaskAssigned) -> None:
            prepared.put_nowait(task.user)

    trainer = PreparingTrainer()
    await gateway.assign("u0")
    async with asyncio.timeout(20), background(Client(Address(gateway.url), "native", trainer).run()):
        await trainer.started.wait()
        await gateway.assign("u1")
        assert await prepared.get() == "u1"


async def test_a_client_reports_that_it_begins_a_task_and_that_a_long_upload_advances(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(uploader, "REPORT_EVERY_S", 0.0)
    trainer = ScriptedTrainer()
    async with gateway.bus.subscribe_live(Progress) as reports, asyncio.timeout(20):
        await gateway.assign("u0")
        async with background(Client(Address(gateway.url), "native", trainer).run()):
            begun = await anext(reports)
            assert (begun.user, begun.phase, begun.images_seen) == ("u0", "predict", 0)
            trainer.may_finish.set()
            uploading = await anext(reports)
            await submitted(gateway, 1)
    assert (uploading.phase, uploading.images_seen) == ("upload", len(METRICS.predictions))


@pytest.mark.parametrize("hangs", [False, True])
async def test_a_client_repeats_its_report_during_a_long_step_but_not_for_an_engine_that_hangs(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch, hangs: bool
) -> None:
    monkeypatch.setattr(runner, "REPEAT_EVERY_S", 0.01)
    monkeypatch.setattr(runner, "LONGEST_STEP_S", 0.0 if hangs else 60.0)
    trainer = ScriptedTrainer()
    async with gateway.bus.subscribe_live(Progress) as reports, asyncio.timeout(20):
        await gateway.assign("u0")
        async with background(Client(Address(gateway.url), "native", trainer).run()):
            first = await anext(reports)
            if not hangs:
                assert await anext(reports) == first
            trainer.may_finish.set()
            await submitted(gateway, 1)
        if hangs:
            last = first.model_copy(update={"user": "last"})
            await gateway.bus.publish_live(last)
            assert await anext(reports) == last


async def test_a_client_uploads_its_update_after_a_restart_of_the_gateway(bus: Bus, tmp_path: Path) -> None:
    trainer = ScriptedTrainer()
    async with contextlib.AsyncExitStack() as stack:
        async with serving(bus, tmp_path) as gateway:
            port = int(gateway.url.rsplit(":", 1)[1])
            await gateway.assign("u0")
            client = Client(Address(gateway.url), "native", trainer)
            await stack.enter_async_context(background(client.run()))
            await asyncio.wait_for(trainer.started.wait(), 20)
        trainer.may_finish.set()
        async with serving(bus, tmp_path, port=port) as again:
            (found,) = await submitted(again, 1)
    assert (found.user, found.client) == ("u0", "native")


async def test_another_client_immediately_gets_the_task_of_a_stopped_one(bus: Bus, tmp_path: Path) -> None:
    stopped, ready = ScriptedTrainer(), ScriptedTrainer()
    ready.may_finish.set()
    async with serving(bus, tmp_path, lease_s=600.0) as gateway:
        await gateway.assign("u0")
        async with background(Client(Address(gateway.url), "one", stopped).run()):
            await asyncio.wait_for(stopped.started.wait(), 20)
        async with background(Client(Address(gateway.url), "two", ready).run()):
            (found,) = await submitted(gateway, 1)
    assert found.client == "two"


async def test_a_client_with_a_wrong_token_stops_with_the_reason(bus: Bus, tmp_path: Path) -> None:
    async with serving(bus, tmp_path, join_token="secret") as gateway:
        client = Client(Address(gateway.url, "wrong"), "native", ScriptedTrainer())
        with pytest.raises(GatewayRefusedError, match="token"):
            await asyncio.wait_for(client.run(), 20)


async def test_a_client_declines_a_task_with_an_invalid_spec_and_continues(gateway: Gateway, tmp_path: Path) -> None:
    await gateway.assign("u0")
    async with cache(gateway, tmp_path) as objects:
        trainer = CountingTrainer(objects)
        client = Client(Address(gateway.url), "native", trainer)
        async with background(client.run()):
            # The spec of these tasks is an image shard, so the client declines each one and requests the next.
            await wait_for(lambda: trainer.tried > 1, within_s=20)
            await gateway.bus.publish(RunFinished(run="shop", status="cancelled", rounds=0))
    assert await gateway.events(UpdateSubmitted) == []


async def test_a_synthetic_client_needs_a_valid_spec(gateway: Gateway, tmp_path: Path) -> None:
    async with cache(gateway, tmp_path) as objects:
        with pytest.raises(MalformedObjectError, match="not a TaskSpec"):
            await SyntheticTrainer(objects).prepare((await gateway.assign("u0"))[0])


async def test_an_object_is_downloaded_once(gateway: Gateway, tmp_path: Path) -> None:
    ref = await gateway.bus.objects.put(LARGE)
    async with cache(gateway, tmp_path) as objects:
        assert await objects.get(ref) == LARGE
        assert await objects.get(ref) == LARGE
        assert objects.downloaded_bytes == len(LARGE)
    async with cache(gateway, tmp_path) as another:
        assert await another.get(ref) == LARGE
        assert another.downloaded_bytes == 0


@pytest.mark.usefixtures("http")
async def test_a_missing_object_is_reported(gateway: Gateway, tmp_path: Path) -> None:
    assert gateway.dataset.truth is not None
    missing = gateway.base.model_copy(update={"sha256": "0" * 64, "name": "sha256-" + "0" * 64})
    async with cache(gateway, tmp_path) as objects:
        for ref in (missing, gateway.dataset.truth):
            with pytest.raises(ObjectMissingError):
                await objects.get(ref)


async def test_an_unreachable_gateway_is_reported_after_all_attempts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fedbus.agents.client.objects.MAX_IDLE_ATTEMPTS", 2)
    objects = ClientObjects(Address("http://127.0.0.1:9"), tmp_path)
    try:
        with pytest.raises(GatewayUnreachableError):
            await objects.get(ANY_REF)
    finally:
        await objects.close()
