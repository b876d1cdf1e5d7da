"""A tab and a native client train a run with each method of clients, and get the model of the simulated run."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import pytest_asyncio
from numpy.typing import NDArray
from playwright.async_api import Browser

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client
from fedbus.agents.client.trainer import EngineTrainer, Progress
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig, StragglerSpec
from fedbus.agents.runtime.address import Address
from fedbus.bus.process.tasks import background
from fedbus.data.dataset import load_dataset
from fedbus.simulation.simulate import SimulationOptions, simulate
from fedbus.starting.begin import start_run
from tests.browser.conftest import WAIT_MS
from tests.browser.recorded import ARTIFACTS, recorded_examples, run_natively
from tests.browser.recorded import USERS as USERS_DATA
from tests.browser.system import TOKEN, System, whole_system
from tests.browser.tabs import state, tab
from tests.browser.test_engine_agreement import delta_of, harness
from tests.support.builders import config
from tests.support.small_data import sources

pytestmark = pytest.mark.asyncio(loop_scope="session")

TOLERANCE = 1e-4
"""Largest norm of the difference of two models, relative to the change in the run. Engines round differently."""
ROUNDS, USERS = 3, 4
METHODS: dict[str, dict[str, Any]] = {
    "momentum": {"momentum": 0.9, "weight_decay": 0.01},
    "fedprox": {"proximal": 1.0, "stragglers": StragglerSpec(fraction=0.5)},
    "scaffold": {},
    "fedper": {"personal": ("classifier",)},
    "ditto": {"ditto": 1.0},
}


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def system(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[System]:
    async with whole_system(tmp_path_factory.mktemp("system"), client_page) as running:
        yield running


class PatientTrainer(EngineTrainer):
    """Begins to train when ``may_train`` is set, so that a fast client leaves some tasks to a slower one."""

    def __init__(self, objects: ClientObjects) -> None:
        super().__init__(objects)
        self.may_train = asyncio.Event()

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        await self.may_train.wait()
        return await super().run(task, progress)


def config_of(method: str) -> RunConfig:
    """Return the settings of a run in which each user takes several steps in each round."""
    plain = config(rounds=ROUNDS, users=USERS)
    steps = {"select": "all", "batch_size": 5, "augmentations": 0, "epochs": 2, "learning_rate": 0.02}
    changes = {
        "images_per_user": 10,
        "training": plain.training.model_copy(update=steps | METHODS[method]),
        "strategy": "scaffold" if method == "scaffold" else "fedavg",
    }
    return plain.model_copy(update=changes)


@pytest.mark.large
@pytest.mark.parametrize("method", METHODS)
@pytest.mark.in_ci("scaffold")
async def test_a_tab_and_a_native_client_get_the_model_of_the_simulation(
    system: System, chromium: Browser, tmp_path: Path, method: str
) -> None:
    settings = config_of(method)
    context = await chromium.new_context()
    context.set_default_timeout(WAIT_MS)
    async with system.gateway() as url, tab(context, url, f"client=tab-{method}&autostart=1") as page:
        await state(page, "waiting")
        objects = ClientObjects(Address(url, TOKEN), tmp_path)
        trainer = PatientTrainer(objects)
        async with background(Client(Address(url, TOKEN), f"native-{method}", trainer).run()):
            await start_run(system.bus, method, settings, sources())
            await system.bus.publish(RoundStarted(run=method, round=1))
            await system.events_until(method, UpdateSubmitted)
            trainer.may_train.set()
            events = await system.events_until(method, RunFinished)
        await objects.close()
    await context.close()
    updates = [event for event in events if isinstance(event, UpdateSubmitted)]
    assert {update.client for update in updates} == {f"tab-{method}", f"native-{method}"}
    tasks = [event for event in events if isinstance(event, TaskAssigned)]
    keeps_state = settings.keeps_user_state
    assert {task.state is not None for task in tasks if task.round > 1} == {keeps_state}
    assert {update.state is not None for update in updates} == {keeps_state}

    simulated = await asyncio.to_thread(simulate, method, settings, sources(), SimulationOptions(workers=1))
    final, expected = events[-1].final_model, simulated.finished.final_model
    assert final is not None
    assert expected is not None
    model = vector(await system.bus.objects.get(final))
    same = vector(simulated.bus.objects.contents[expected.sha256])
    change = np.linalg.norm(same - vector((ARTIFACTS / "trainable.f32").read_bytes()))
    difference = np.linalg.norm(model - same) / change
    print(f"{method}: {difference:.1e} of a change of {change:.2f}")
    assert difference < TOLERANCE


@pytest.mark.large
@pytest.mark.parametrize("engine", ["ort-wasm", "ort-webgpu", "ort-training"])
@pytest.mark.in_ci("ort-wasm")
async def test_each_engine_of_the_browser_gets_corrected_parameters(
    chromium_for_engine: Browser, harness_page: Path, engine: str
) -> None:
    corrections = {"momentum": 0.9, "weight_decay": 0.01, "proximal": 1.0}
    examples = load_dataset(USERS_DATA).images[:10]
    steps = {"select": "all", "batch_size": 5, "augmentations": 0, "epochs": 3, "learning_rate": 0.02}
    plain, corrected = (
        recorded_examples(ARTIFACTS, examples, [index % 10 for index in range(10)], **steps, **more)
        for more in ({}, corrections)
    )
    native, _ = run_natively(corrected)
    without, answer = await harness(chromium_for_engine, harness_page, plain, corrected, engine=engine)
    change = np.linalg.norm(native.delta)
    assert np.linalg.norm(delta_of(answer) - native.delta) < TOLERANCE * change
    assert np.linalg.norm(delta_of(without) - native.delta) > 0.1 * change


def vector(data: bytes) -> NDArray[np.float32]:
    return np.frombuffer(data, "<f4")
