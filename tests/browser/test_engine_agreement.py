"""Chromium and the native engine get the same batches, predictions and, within a tolerance, updates for a task."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray
from playwright.async_api import Browser

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.ort_training.building.optimizer_graph import build_optimizer
from tests.browser.conftest import serve
from tests.browser.recorded import ARTIFACTS, RecordedTask, recorded_task, run_natively, shallow_base
from tests.conftest import needs_ort_training

pytestmark = pytest.mark.asyncio(loop_scope="session")

TOLERANCE = 1e-5
"""Largest difference in a parameter's change, relative to the largest change."""
SPLIT_TOLERANCE = 1e-4
"""The same for a model with a separate backbone, after two epochs."""


async def harness(
    browser: Browser,
    page: Path,
    *recorded: RecordedTask,
    engine: str = "",
    isolated: bool = False,
    threads: int = 1,
    cycles: int = 0,
    placement: bool = False,
    lose_device: bool = False,
) -> Any:
    """Run tasks in the harness page and return its answer. Fail if the page logs an error, such as a CSP violation."""
    objects = {digest: body for task in recorded for digest, body in task.objects.items()}
    async with serve(page, objects, isolated=isolated) as site:
        context = await browser.new_context()
        tab = await context.new_page()
        logged: list[str] = []
        tab.on("console", lambda message: logged.append(message.text) if message.type == "error" else None)
        await tab.goto(f"{site.url}/harness.html")
        assert await tab.evaluate("document.body.dataset.isolated") == str(isolated).lower()
        tasks = [task.task.model_dump(mode="json") for task in recorded]
        command = {
            "tasks": tasks,
            "threads": threads,
            "engine": engine,
            "cycles": cycles,
            "placement": placement,
            "loseDevice": lose_device,
        }
        answer = json.loads(await tab.evaluate("command => window.harness(command)", command))
        await context.close()
        # Browsers request an icon, which the harness does not have.
        assert [line for line in logged if "404" not in line] == []
    return answer


@pytest.mark.parametrize("engine", [pytest.param("ort-training", marks=pytest.mark.large), "ort-wasm"])
@pytest.mark.parametrize(("isolated", "threads"), [pytest.param(False, 1, marks=pytest.mark.large), (True, 2)])
@pytest.mark.in_ci("True-2-ort-wasm", "True-2-ort-training")
async def test_a_task_in_chromium_agrees_with_the_native_engine(
    chromium: Browser, harness_page: Path, engine: str, isolated: bool, threads: int
) -> None:
    recorded = recorded_task()
    native, native_batches = run_natively(recorded)
    (answer,) = await harness(chromium, harness_page, recorded, engine=engine, isolated=isolated, threads=threads)

    metrics = answer["metrics"]
    assert native.metrics.mismatched_images > 0
    assert metrics["predictions"] == list(native.metrics.predictions)
    assert answer["batches"] == native_batches
    for name in ("examples", "mismatched_images", "trained_images"):
        assert metrics[name] == getattr(native.metrics, name)
    assert metrics["loss_last"] == pytest.approx(native.metrics.loss_last, rel=1e-5)
    difference = np.abs(delta_of(answer) - native.delta).max() / np.abs(native.delta).max()
    print(f"largest difference {difference:.2e} of the largest change")
    assert difference < TOLERANCE


@needs_ort_training
@pytest.mark.large
@pytest.mark.parametrize("mode", ["head", "last-1"])
@pytest.mark.full
async def test_a_split_model_in_chromium_agrees_with_the_native_engine(
    chromium: Browser, harness_page: Path, tmp_path: Path, mode: str
) -> None:
    """Both engines run the frozen backbone once for each image and train the rest on its activations."""
    base = shallow_base(1 if mode == "head" else 2)
    build_artifacts(base, BuildOptions(mode, learning_rate=0.03), tmp_path, command="tests")
    recorded = recorded_task(tmp_path, images=10, epochs=2)
    native, _ = run_natively(recorded, tmp_path)
    assert load_manifest(tmp_path).prefix is not None
    assert native.metrics.mismatched_images > 0
    for engine in ("ort-training", "ort-wasm"):
        (answer,) = await harness(chromium, harness_page, recorded, engine=engine)
        assert answer["metrics"]["predictions"] == list(native.metrics.predictions)
        assert answer["metrics"]["trained_images"] == native.metrics.trained_images
        assert np.abs(delta_of(answer) - native.delta).max() / np.abs(native.delta).max() < SPLIT_TOLERANCE


@pytest.mark.large
async def test_hundreds_of_get_load_train_cycles_do_not_hang(chromium: Browser, harness_page: Path) -> None:
    losses = await harness(chromium, harness_page, recorded_task(), engine="ort-training", cycles=400)
    assert len(losses) == 400
    assert losses[-1] < losses[0]


@pytest.mark.large
async def test_adam_is_reset_between_tasks(chromium: Browser, harness_page: Path) -> None:
    adam = build_optimizer("adamw", learning_rate=1e-3)
    recorded = recorded_task(optimizer=adam, stateless=False, learning_rate=1e-3)
    first, second = await harness(chromium, harness_page, recorded, recorded, engine="ort-training")
    assert np.abs(delta_of(first)).max() > 0
    assert first["delta"] == second["delta"]


@pytest.mark.large
async def test_a_round_with_another_learning_rate_takes_effect_in_the_same_engine(
    chromium: Browser, harness_page: Path
) -> None:
    tiny = recorded_task(learning_rate=3e-5)
    usual, slow, again = await harness(chromium, harness_page, recorded_task(), tiny, recorded_task())
    assert 0 < np.abs(delta_of(slow)).max() < 0.01 * np.abs(delta_of(usual)).max()
    assert again["delta"] == usual["delta"]


@pytest.mark.large
async def test_a_task_after_a_nan_model_is_trained_correctly(chromium: Browser, harness_page: Path) -> None:
    size = (ARTIFACTS / "trainable.f32").stat().st_size // 4
    broken = recorded_task(base=np.full(size, np.nan, "<f4").tobytes())
    usual, with_nan, again = await harness(chromium, harness_page, recorded_task(), broken, recorded_task())
    # JSON represents NaN as null.
    assert set(with_nan["delta"]) == {None}
    assert again["delta"] == usual["delta"]


def delta_of(answer: dict[str, Any]) -> NDArray[np.float32]:
    return np.array(answer["delta"], np.float32)
