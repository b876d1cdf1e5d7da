"""The kernels for Vision Transformers give exact integer products, and the features of torch, in each browser."""

from __future__ import annotations

import hashlib
import json
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import pytest_asyncio
from playwright.async_api import Browser

from fedbus.agents.core.learning.task import TaskInputs, run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import FROM_IMAGES
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.manifest import ENCODER_PREFIX, VIT_PREFIX, artifact_paths, load_manifest
from fedbus.system.chromium import WIDE_VECTORS
from tests.browser.conftest import launched, serve
from tests.browser.in_firefox import RESULT, printed_in_firefox
from tests.browser.recorded import recorded_examples
from tests.browser.test_engine_agreement import delta_of, harness
from tests.conftest import BuiltOnce
from tests.support import small_encoders
from tests.support.small_vit import PIXELS, SIDE, error_of, small_vit_artifacts

pytestmark = pytest.mark.asyncio(loop_scope="session")

_random = np.random.default_rng(0)
_ONES, _SIGNS, _PLACE = np.ones(128), _random.choice([-1, 1], 128), np.arange(128)
_ROUNDED_UP = np.where(_PLACE < 60, 25.51, 24.53)
"""Both halves of these activations have the largest length, and rounding makes each value larger."""
_HALF_ROWS = [_ONES, _ROUNDED_UP, _ROUNDED_UP * _SIGNS, 1e9 * (_PLACE < 4), 1e-9 * _SIGNS, 0 * _ONES, _PLACE % 4 < 2]
ROWS = np.array([sign * row for row in (*_HALF_ROWS, *_random.standard_t(2, (9, 128))) for sign in (1, -1)], "<f4")
_HALF_WEIGHTS = [20 * _ONES, 20 * _SIGNS, 63 * (_PLACE < 12), 0 * _ONES, *_random.integers(-20, 21, (4, 128))]
WEIGHTS = np.array([sign * column for column in _HALF_WEIGHTS for sign in (1, -1)], np.int64)
"""Columns with the largest length, with the largest values, and random ones."""
PANEL = (WEIGHTS + 64).astype(np.uint8).reshape(16, 32, 4).transpose(1, 0, 2).tobytes() + np.ones(16, "<f4").tobytes()
THINNINGS = (1, 2, 4)
BROWSERS = [pytest.param("chromium", marks=pytest.mark.full), "chromium with the flag", "firefox"]


def files_of(folder: Path, role: str, pixels: np.ndarray) -> dict[str, bytes]:
    """Return what ``harness/vit.ts`` loads for the artifacts in a folder."""
    files = {"rows": ROWS.tobytes(), "panel": PANEL, "pixels": pixels.tobytes()}
    files["manifest"] = (folder / "manifest.json").read_bytes()
    files["weights"] = artifact_paths(load_manifest(folder), folder)[role].read_bytes()
    return files


def refs_of(files: dict[str, bytes]) -> dict[str, dict[str, Any]]:
    return {name: {"sha256": hashlib.sha256(body).hexdigest(), "size": len(body)} for name, body in files.items()}


@pytest_asyncio.fixture(scope="module", loop_scope="session", params=BROWSERS)
async def answer(
    request: pytest.FixtureRequest, harness_page: Path, built_once: BuiltOnce, tmp_path_factory: pytest.TempPathFactory
) -> dict[str, Any]:
    """Return what ``harness/vit.ts`` computes in a browser."""
    files = files_of(small_vit_artifacts(built_once), VIT_PREFIX, PIXELS)
    refs = refs_of(files)
    call = f"window.harness({json.dumps({'vit': refs})})"
    page = shutil.copytree(harness_page, tmp_path_factory.mktemp("vit") / "page", ignore=shutil.ignore_patterns("ort*"))
    (page / "print.js").write_text(
        f"dump(`{RESULT}${{await {call}.catch((error) => JSON.stringify(`${{error}}`))}}\\n`)"
    )
    (page / "print.html").write_text((page / "harness.html").read_text() + "<script type=module src=print.js></script>")
    async with serve(page, {refs[name]["sha256"]: body for name, body in files.items()}, isolated=True) as site:
        if request.param == "firefox":
            return await printed_in_firefox(f"{site.url}/print.html", tmp_path_factory.mktemp("profile"))
        # The optimizing compiler makes the wide vectors. Without Liftoff, it compiles from the start.
        flags = f"{WIDE_VECTORS} --no-liftoff" if "flag" in request.param else "--js-flags=--liftoff"
        async with launched("--disable-gpu", flags) as browser:
            tab = await browser.new_page()
            await tab.goto(f"{site.url}/harness.html")
            return json.loads(await tab.evaluate(call))


@pytest.mark.in_ci("chromium with the flag")
async def test_activations_are_rounded_within_their_limits(answer: dict[str, Any]) -> None:
    activations, rows = np.array(answer["activations"]), ROWS.astype(np.float64)

    def lengths(values: np.ndarray) -> np.ndarray:
        return np.sqrt(np.square(values).reshape(-1, 32, 2, 2).sum((1, 3)).max(1))

    scales = np.maximum(np.abs(rows).max(1) / 127, lengths(rows) / 200).clip(1e-30)
    assert np.abs(activations - rows / scales[:, None]).max() <= 0.5001
    assert (activations.min(), activations.max()) == (-127, 127)
    assert 203.7 < lengths(activations).max() <= 204


@pytest.mark.in_ci("chromium with the flag")
async def test_every_variant_of_the_integer_product_is_exact(answer: dict[str, Any]) -> None:
    exact = np.array(answer["activations"], np.int64) @ WEIGHTS.T
    # Each of the two sums of 16 bits comes close to its limit.
    assert (exact.min(), exact.max()) == (-2 * 32_600, 2 * 32_600)
    assert answer["integers"] == [[exact.ravel().tolist()]] * 4


async def test_both_variants_of_the_float_product_give_the_same_bits(answer: dict[str, Any]) -> None:
    (narrow,), (wide,) = answer["floats"]
    rows, panel = ROWS.astype(np.float64), ROWS[:16].reshape(128, 16)
    assert narrow == wide
    assert (np.abs(np.reshape(wide, (-1, 16)) - rows @ panel) <= 1e-5 * np.abs(rows) @ np.abs(panel)).all()


@pytest.mark.parametrize("thinning", THINNINGS)
async def test_features_agree_with_torch_for_any_threads_and_batch(answer: dict[str, Any], thinning: int) -> None:
    features = answer["features"][THINNINGS.index(thinning)]
    assert error_of(features["alone"], thinning=thinning) < 0.04
    assert features["together"] == features["alone"]
    assert answer["answers"] == 8, "two further threads load, and take part in three passes"


@pytest.mark.parametrize("name", small_encoders.ENCODERS)
async def test_other_encoders_agree_with_torch_for_any_threads_and_batch(
    chromium: Browser, harness_page: Path, built_once: BuiltOnce, name: str
) -> None:
    source, folder = small_encoders.small_encoder(built_once, name)
    files = files_of(folder, ENCODER_PREFIX, small_encoders.PIXELS)
    refs = refs_of(files)
    async with serve(harness_page, {refs[key]["sha256"]: body for key, body in files.items()}, isolated=True) as site:
        tab = await chromium.new_page()
        await tab.goto(f"{site.url}/harness.html")
        features = json.loads(await tab.evaluate("command => window.harness(command)", {"vit": refs}))["features"][0]
        await tab.close()
    assert small_encoders.error_of(features["alone"], source) < 0.04
    assert features["together"] == features["alone"]


async def test_a_tab_trains_a_head_on_dinov2_with_the_kernels_as_a_native_client_does(
    chromium: Browser, harness_page: Path, built_once: BuiltOnce
) -> None:
    _, folder = small_encoders.small_encoder(built_once, "dinov2")
    images = _random.integers(0, 256, (3, small_encoders.SIDE, small_encoders.SIDE, 3), np.uint8)
    recorded = recorded_examples(
        folder, images, (0, 1, 2), learning_rate=0.001, epochs=1, augmentations=0, select="all"
    )
    (tab,) = await harness(chromium, harness_page, recorded, engine="encoder-wasm")
    manifest = load_manifest(folder)
    paths, kind = artifact_paths(manifest, folder), open_task_type(manifest.kind, manifest.model)
    engine, base = (
        open_remembering(manifest, paths, choice=choose(offered=manifest.engines)),
        np.fromfile(paths["trainable"], "<f4"),
    )
    native = run_task(TaskInputs(recorded.task, recorded.spec, images, base), kind, engine, lambda _: None, lambda: 0.0)
    # The engines round to int8 in different ways.
    assert np.linalg.norm(delta_of(tab) - native.delta) < 0.06 * np.linalg.norm(native.delta)


async def test_a_tab_without_isolation_makes_fast_corrections_as_a_native_client_does(
    chromium: Browser, harness_page: Path, built_once: BuiltOnce
) -> None:
    folder, images = small_vit_artifacts(built_once), _random.integers(0, 256, (5, SIDE, SIDE, 3), np.uint8)
    manifest = load_manifest(folder)
    paths, kind = artifact_paths(manifest, folder), open_task_type(manifest.kind, manifest.model)
    engine, base = open_remembering(manifest, paths, choice=choose()), np.fromfile(paths["trainable"], "<f4")
    engine.begin(base, None)
    logits = engine.predict(engine.features(kind.inputs(images)))
    labels = (*logits[:2].argmin(1).tolist(), *logits[2:].argmax(1).tolist())
    recorded = recorded_examples(
        folder, images, labels, learning_rate=0.001, epochs=1, augmentations=6, corrections="fast"
    )
    recorded = replace(recorded, task=recorded.task.model_copy(update={"seed": FROM_IMAGES}))
    (tab,) = await harness(chromium, harness_page, recorded)

    def difference(corrections: str) -> float:
        spec = recorded.spec.model_copy(update={"corrections": corrections})
        native = run_task(TaskInputs(recorded.task, spec, images, base), kind, engine, lambda _: None, lambda: 0.0)
        assert tab["metrics"]["trained_images"] == native.metrics.trained_images == 2 * 7
        return np.linalg.norm(delta_of(tab) - native.delta) / np.linalg.norm(native.delta)

    assert len(tab["metrics"]["losses"]) == 2 + 1
    # The engines round to int8 in different ways.
    assert difference("fast") < min(0.06, difference("exact") / 2)
