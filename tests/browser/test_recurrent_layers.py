"""Chromium runs the loops of recurrent layers with the same results as the native engine."""

import numpy as np
import pytest

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Text
from tests.browser.recorded import recorded_examples, run_natively
from tests.browser.test_engine_agreement import delta_of, harness
from tests.browser.test_every_engine import BATCHES, TOLERANCE
from tests.unit.artifacts.zoo import MODULES

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large, pytest.mark.timeout(600)]


@pytest.mark.parametrize("engine", ["ort-wasm", "ort-webgpu"])
@pytest.mark.full
async def test_an_lstm_gives_the_same_update_on_every_engine(chromium_for_engine, harness_page, tmp_path, engine):
    build_artifacts(Model(MODULES["LSTM"]().module, Text(12), 30), BuildOptions("full"), tmp_path, command="tests")
    windows = np.random.default_rng(0).integers(0, 30, (5, 12), np.int32)
    recorded = recorded_examples(tmp_path, windows, [1, 2, 3, 4, 5], kind="text", **BATCHES)
    native, _ = run_natively(recorded, tmp_path, "onnxruntime")
    assert np.linalg.norm(native.delta) > 0
    (answer,) = await harness(chromium_for_engine, harness_page, recorded, engine=engine)
    assert answer["metrics"]["predictions"] == list(native.metrics.predictions)
    assert np.linalg.norm(delta_of(answer) - native.delta) < TOLERANCE * np.linalg.norm(native.delta)
