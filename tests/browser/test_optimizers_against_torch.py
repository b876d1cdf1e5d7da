"""Learning rate, weight decay and gradient clipping have the same effect in Chromium as in torch."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any, Literal

import numpy as np
import pytest
from playwright.async_api import Browser

from fedbus.agents.core.learning.task import run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.ort_training.building.optimizer_graph import build_optimizer
from fedbus.artifacts.sources.image_classifier import load_base
from tests.browser.recorded import ARTIFACTS, recorded_task
from tests.browser.test_engine_agreement import delta_of, harness
from tests.browser.torch_engine import TorchEngine
from tests.unit.artifacts.optimizers import DecoupledSgd, OrtAdamW

pytestmark = pytest.mark.asyncio(loop_scope="session")

MODEL = load_manifest(ARTIFACTS)
KIND = open_task_type(MODEL.kind, MODEL.model)
Kind = Literal["sgd", "adamw"]
SETTINGS: list[tuple[float, float, float | None]] = [(0.01, 0.0, None), (0.03, 0.0, None), (0.03, 0.5, 0.2)]
"""Learning rate (divided by 10 for AdamW), weight decay and clip norm."""


@pytest.mark.large
@pytest.mark.parametrize("kind", ["sgd", "adamw"])
@pytest.mark.in_ci("adamw")
async def test_rate_decay_and_clipping_take_effect_as_in_torch(
    chromium: Browser, harness_page: Path, kind: Kind
) -> None:
    settings = [(rate if kind == "sgd" else rate / 10, decay, clip) for rate, decay, clip in SETTINGS]
    recorded = [
        recorded_task(
            # The task's learning rate replaces this one.
            optimizer=build_optimizer(kind, learning_rate=1.0, weight_decay=decay, clip_norm=clip),
            stateless=kind == "sgd",
            learning_rate=rate,
        )
        for rate, decay, clip in settings
    ]
    answers = await harness(chromium, harness_page, *recorded, engine="ort-training")
    changes = []
    for task, answer, (rate, decay, clip) in zip(recorded, answers, settings, strict=True):
        reference = DecoupledSgd if kind == "sgd" else OrtAdamW

        def make(tensors: list[Any], of: Any = reference, at: float = rate, shrink: float = decay) -> Any:
            return of(tensors, at, shrink)

        engine = TorchEngine(MODEL, load_base(str(ARTIFACTS / "base")).module, make, clip)
        expected = run_task(task.inputs, KIND, engine, lambda done: None, time.monotonic)
        assert expected.metrics.mismatched_images > 0
        changes.append(np.linalg.norm(expected.delta))
        # AdamW divides by the gradient's magnitude, which amplifies rounding errors of tiny gradients. So compare norms
        # instead of single parameters.
        assert np.linalg.norm(delta_of(answer) - expected.delta) < 1e-3 * changes[-1]
    # The settings change the update by far more than the tolerance.
    assert changes[1] > 1.5 * changes[0]
    assert abs(changes[2] / changes[1] - 1) > 0.05
