"""Native and third-party clients in protected runs, with real agents and helpers."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import pytest_asyncio
from websockets.asyncio.client import ClientConnection

import fedbus
from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client, Work
from fedbus.agents.client.settings import REFUSED_RUN
from fedbus.agents.client.trainer import EngineTrainer, SyntheticTrainer, TaskGivenUpError, TaskTrainer
from fedbus.agents.core.client_protocol.messages import Ready
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.privacy.client_uploads import TaskUpload, masked_bytes
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    SealsChecked,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import blank_metrics
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime.address import Address
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.tokens import new_token
from fedbus.dashboard.routes import with_dashboard
from fedbus.starting.begin import start_run
from tests.broker.agents_at_work import events, of, running, until_event, until_events
from tests.broker.gateway.conftest import JOIN
from tests.broker.gateway.documented_protection import ProtectedClient, RunRefused, checked_statements, masked
from tests.conftest import wait_for
from tests.support.resolving import resolve_settings
from tests.support.small_data import sources
from tests.vectors.protection import protection_cases

HELPERS = ("own", "north")
SMALL = {"users": 3, "rounds": 1, "examples_per_user": 4, "strategy": "fedavg"}
MASKS = {"protection": {"helpers": HELPERS, "noise": 0, "min_users": 2}}
SAME_BITS = {"equal_weights": True, "over_norm": "clip"}
"""With these settings, a plain run has the model of a protected run without noise."""
CLIP_NORM = 0.75
"""About half of the updates have a larger norm."""


@dataclass
class System:
    """Agents, gateway and two helpers in this process."""

    bus: Bus
    address: Address
    objects: ClientObjects
    pins: dict[str, str]

    async def start(self, run: str, **settings: Any) -> None:
        await start_run(self.bus, run, resolve_settings(SMALL | settings, Path()).config, sources())
        await self.bus.publish(RoundStarted(run=run, round=1))

    async def models(self, run: str, count: int = 1) -> list[ModelPublished]:
        return await until_events(self.bus, run, ModelPublished, count=count)

    async def events(self, run: str, kind: Any) -> list[Any]:
        return of(await events(self.bus, run), kind)

    def client(self, name: str, trainer: TaskTrainer) -> contextlib.AbstractAsyncContextManager[object]:
        return background(Client(self.address, name, trainer).run())


@pytest_asyncio.fixture
async def system(nats: EmbeddedServer, bus: Bus, tmp_path: Path) -> AsyncIterator[System]:
    places = {"spool_dir": tmp_path / "spool", "data_dir": tmp_path / "data", "static_dir": tmp_path}
    settings = GatewaySettings.model_validate({"port": 0, "join_token": JOIN, "chunk_bytes": 16_384, **places})
    tokens = {name: new_token("help", helper=name) for name in HELPERS}
    for _, record in tokens.values():
        await bus.tokens.put(record)
    folders = {name: HelperFolder(tmp_path / name, name) for name in HELPERS}
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(running(nats, "labeller", "dispatcher", "aggregator"))
        url = await stack.enter_async_context(running_gateway(bus, settings, with_dashboard))
        for name, (token, _) in tokens.items():
            await stack.enter_async_context(background(Helper(partial(Address, url, token), folders[name]).serve()))
        objects = ClientObjects(Address(url, JOIN), tmp_path / "cache")
        stack.push_async_callback(objects.close)
        yield System(bus, Address(url, JOIN), objects, dict([folders["north"].pin.split(":")]))


# A client that was written from docs/reference/protocol.md


def test_the_documented_client_has_the_bytes_and_the_refusals_of_the_vectors() -> None:
    vectors = protection_cases()
    for case in vectors["masking"]:
        metrics, seeds = case["metrics"], [bytes.fromhex(seed) for seed in case["seeds"]]
        report = 1 - metrics["mismatched_images"] / metrics["examples"], metrics["loss_last"] or 0
        assert masked(np.array(case["update"], "f4"), case["clip_norm"], *report, seeds).hex() == case["upload"]
    diverged = np.array([1, np.nan], "f4")
    assert masked(diverged, 1, 1, 0, ()) == masked_bytes(diverged, blank_metrics(None), 1, ())
    for case in vectors["tasks"]:
        spec, demands = json.loads(case["spec"]), case["policy"]
        del demands["requires_protection"]
        # This client takes part in no plain run.
        with pytest.raises(RunRefused) if case["refusal"] or "protection" not in spec else contextlib.nullcontext():
            checked_statements(case["task"], spec, **demands)


async def test_documented_uploads_count_a_bad_seal_is_left_out_and_garbage_fails_the_round(system: System) -> None:
    await system.start("shop", rounds=2, **MASKS)
    client = ProtectedClient(system.address.url, JOIN, "stranger", pins=system.pins)
    await client.connect()
    tasks = []
    for index in range(6):
        lease = await client.request_task()
        tasks.append(client.tasks[lease])
        data, metrics, seals = await client.work(tasks[-1])
        seals = seals[::-1] if index == 0 else seals
        data = os.urandom(len(data)) if index == 5 else data
        assert (await client.upload(lease, data, metrics, seals))["type"] == "upload.accepted"
    failed = (await until_event(system.bus, "shop", RoundFailed)).event.data
    await client.leave()
    assert isinstance(failed, RoundFailed)
    assert (failed.round, failed.code) == (2, "unusable_sum")

    checks = await system.events("shop", SealsChecked)
    assert [check.bad for check in checks] == [(tasks[0]["user"],)] * 2 + [()] * 2
    plan, (published,) = (await system.events("shop", RoundPlanned))[0], await system.models("shop")
    base, model = [
        np.frombuffer(await system.bus.objects.get(ref), "<f4") for ref in (plan.base_model, published.model)
    ]
    deltas = [np.random.default_rng(task["seed"]).normal(0, 1e-3, base.size) for task in tasks[1:3]]
    np.testing.assert_allclose(model - base, np.mean(deltas, axis=0), atol=1e-6)
    assert published.privacy is not None
    assert (published.updates, published.privacy.accuracy, published.privacy.loss) == (2, 0.75, 2.0)


# Native clients


async def test_a_client_refuses_a_run_once_and_others_complete_it(
    system: System, caplog: pytest.LogCaptureFixture
) -> None:
    careful = SyntheticTrainer(system.objects, policy=ClientPolicy(pins=system.pins))
    async with system.client("careful", careful):
        await system.start("plain")
        await wait_for(lambda: "careful refuses the run" in caplog.text)
        await system.start("protected", **MASKS)
        await system.models("protected")
        async with system.client("other", SyntheticTrainer(system.objects)):
            await system.models("plain")
    assert caplog.text.count(f"{REFUSED_RUN} plain: the run plain has no secure aggregation") == 1
    assert {update.client for update in await system.events("plain", UpdateSubmitted)} == {"other"}
    assert not await system.events("plain", UpdateRejected)


class RecordingTrainer(SyntheticTrainer):
    """Keeps all its results."""

    def __init__(self, objects: ClientObjects) -> None:
        super().__init__(objects)
        self.results: list[tuple[TaskAssigned, TaskUpload]] = []

    async def run(self, task: TaskAssigned, progress: Any) -> TaskUpload:
        self.results.append((task, await super().run(task, progress)))
        return self.results[-1][1]


class CutSocket:
    """Loses its connection after the first chunk of an upload."""

    def __init__(self, socket: ClientConnection) -> None:
        self._socket = socket

    async def send(self, frame: str | bytes) -> None:
        await self._socket.send(frame)
        if isinstance(frame, bytes):
            self._socket.transport.abort()


class OnceCutClient(Client):
    """Loses its connection during its first upload."""

    was_cut = False

    async def _upload(self, socket: Any, work: Work, finished: TaskUpload) -> None:
        socket, self.was_cut = socket if self.was_cut else CutSocket(socket), True
        await super()._upload(socket, work, finished)


async def test_a_resumed_upload_keeps_its_seeds_and_a_repeated_task_gets_new_ones(system: System) -> None:
    trainer = RecordingTrainer(system.objects)
    await system.start("shop", **MASKS)
    async with background(OnceCutClient(system.address, "cut", trainer).run()):
        await system.models("shop")
    task, first = trainer.results[0]
    (update,) = (update for update in await system.events("shop", UpdateSubmitted) if update.user == task.user)
    assert (await system.bus.objects.get(update.update), update.seals) == (first.data, first.seals)
    again = await trainer.run(task, lambda _: None)
    assert (np.frombuffer(again.data, "<u8") != np.frombuffer(first.data, "<u8")).all()


@pytest.mark.large
async def test_a_protected_run_without_noise_has_the_models_of_a_plain_run_and_of_a_simulation(system: System) -> None:
    settings = SMALL | {"users": 12, "rounds": 2, "examples_per_user": 10, "max_update_norm": CLIP_NORM}
    digests = {}
    async with system.client("native", EngineTrainer(system.objects)):
        for run, own in (("protected", MASKS), ("plain", SAME_BITS)):
            await system.start(run, **settings, **own)
            digests[run] = [published.model.sha256 for published in await system.models(run, 2)]
    with pytest.warns(fedbus.ProtectionWarning):
        simulation = await asyncio.to_thread(fedbus.simulate, settings | MASKS, workers=1)
    digests["simulated"] = [
        event.data.model.sha256 for event in simulation.events() if isinstance(event.data, ModelPublished)
    ]
    norms = [update.norm for update in await system.events("plain", UpdateSubmitted)]
    print(digests, f"{sum(norm > CLIP_NORM for norm in norms)} of {len(norms)} updates were clipped")
    assert min(norms) < CLIP_NORM < max(norms)
    assert digests["protected"] == digests["plain"] == digests["simulated"]


# Clients that leave

USERS = 30
LEAVING = ("user-003", "user-013", "user-023")


class Tab(Client):
    """Takes one task. If it is of a user in ``LEAVING``, the client vanishes at ``moment``."""

    def __init__(self, system: System, name: str, trainer: TaskTrainer, moment: str) -> None:
        super().__init__(system.address, name, trainer, says_goodbye=False)
        self._moment, self._has_asked, self._gone = moment, False, asyncio.Event()

    async def visit(self) -> None:
        async with background(self.run()):
            await self._gone.wait()

    def _request_tasks(self) -> None:
        if not self._has_asked:
            self._has_asked = True
            self._outbox.put_nowait(Ready())

    def _leaves(self, work: Work, moment: str) -> bool:
        return moment == self._moment and work.assignment.task.user in LEAVING

    async def _train_one(self, work: Work) -> None:
        def progress(now: TaskProgress) -> None:
            if now.phase == "train":
                raise TaskGivenUpError("the client is gone")

        if self._leaves(work, "during training"):
            with pytest.raises(TaskGivenUpError):
                await self._trainer.run(work.assignment.task, progress)
        elif not self._leaves(work, "before training"):
            await super()._train_one(work)
            return
        self._gone.set()

    async def _upload(self, socket: Any, work: Work, finished: TaskUpload) -> None:
        try:
            await super()._upload(CutSocket(socket) if self._leaves(work, "during upload") else socket, work, finished)
        finally:
            if work.assignment.task.user in LEAVING:
                self._gone.set()


@pytest.mark.large
@pytest.mark.parametrize(
    ("moment", "is_replaced"),
    [*product(("before training", "during training", "during upload"), (False, True)), ("after upload", False)],
)
@pytest.mark.full
async def test_a_tenth_of_the_clients_leave_and_the_model_is_that_of_a_plain_run_with_the_same_users(
    system: System, moment: str, is_replaced: bool
) -> None:
    counted = USERS if is_replaced or moment == "after upload" else USERS - len(LEAVING)
    settings = {
        "users": USERS,
        "examples_per_user": 2,
        "max_update_norm": CLIP_NORM,
        "quorum": {"fraction": counted / USERS},
        "training": {"select": "all"},
    }
    trainer, results = EngineTrainer(system.objects), []
    for run, own in (("protected", MASKS), ("plain", SAME_BITS)):
        async with contextlib.AsyncExitStack() as stack:
            await system.start(run, **settings, **own)
            tabs = [Tab(system, f"{run}-{index}", trainer, moment) for index in range(USERS)]
            for tab in tabs:
                await stack.enter_async_context(background(tab.visit()))
            await wait_for(lambda tabs=tabs: sum(tab._gone.is_set() for tab in tabs) == len(LEAVING), within_s=60)
            if is_replaced:
                await stack.enter_async_context(system.client(f"{run}-late", trainer))
            (published,) = await system.models(run)
        users = {update.user for update in await system.events(run, UpdateSubmitted)}
        assert (published.updates, len(users), users.isdisjoint(LEAVING)) == (counted, counted, counted < USERS)
        results.append(published.model.sha256)
    print(f"left {moment}, replaced: {is_replaced}; {counted} users; protected and plain: {results}")
    assert results[0] == results[1]
