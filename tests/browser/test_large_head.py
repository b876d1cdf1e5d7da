"""A tab trains a large linear head with the fastest corrections as a native client does."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
from playwright.async_api import Browser

from fedbus.agents.core.schemas.corrections import NOT_PREDICTED
from tests.browser.test_engine_agreement import delta_of, harness
from tests.conftest import BuiltOnce
from tests.support.large_head import corrections_task, large_head_artifacts, trained_natively

pytestmark = pytest.mark.asyncio(loop_scope="session")


async def test_a_tab_with_threads_agrees_with_a_native_client(
    chromium: Browser, harness_page: Path, built_once: BuiltOnce
) -> None:
    folder = large_head_artifacts(built_once)
    # The steps of this many epochs exceed the limit of pending rows.
    recorded = corrections_task(folder, epochs=12, skips_unlabelled=True)
    (tab,) = await harness(chromium, harness_page, recorded, engine="vit-wasm", isolated=True, threads=2)
    native = trained_natively(folder, recorded)
    skipped = [index for index, value in enumerate(tab["metrics"]["predictions"]) if value == NOT_PREDICTED]
    assert skipped == [0, 2, 4]
    assert tab["metrics"]["trained_images"] == native.metrics.trained_images == 12 * 2 * 7
    # The engines round to int8 in different ways.
    assert tab["metrics"]["losses"] == pytest.approx(native.metrics.losses, rel=0.03)
    difference = np.linalg.norm(delta_of(tab) - native.delta)
    assert difference < 0.05 * np.linalg.norm(native.delta)
    with_half_the_patches = trained_natively(folder, corrections_task(folder, epochs=12, corrections="fast"))
    assert difference < np.linalg.norm(delta_of(tab) - with_half_the_patches.delta) / 2
