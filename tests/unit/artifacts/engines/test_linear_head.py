"""A large linear head trains as with the model's own step, and the fastest corrections skip what they may."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from fedbus.agents.core.schemas.corrections import NOT_PREDICTED, SHORTCUTS
from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.engines.head_graphs import MAX_PENDING_ROWS
from fedbus.artifacts.engines.linear_head import LinearHeadEngine, has_large_linear_head
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from tests.conftest import BuiltOnce
from tests.support.large_head import LABELS, corrections_task, large_head_artifacts, trained_natively


@pytest.fixture
def folder(built_once: BuiltOnce) -> Path:
    return large_head_artifacts(built_once)


@pytest.mark.parametrize("rows", [1, 7, MAX_PENDING_ROWS, MAX_PENDING_ROWS + 1])
def test_pending_steps_give_the_results_of_the_models_own_step(folder: Path, rows: int) -> None:
    manifest = load_manifest(folder)
    paths = artifact_paths(manifest, folder)
    head = open_engine(manifest, paths)
    assert isinstance(head, LinearHeadEngine)
    plain = StepEngine(manifest, paths)
    features = np.random.default_rng(0).standard_normal((rows, *head.spec.features), np.float32)
    labels = np.arange(rows)
    for engine in (head, plain):
        engine.begin(np.fromfile(paths["trainable"], "<f4"), 0.05)
    np.testing.assert_array_equal(head.predict(features), plain.predict(features))
    for _ in range(2):
        assert head.train_summed(features, labels) == pytest.approx(plain.train_summed(features, labels), rel=1e-4)
        assert head.train_step(features, labels) == pytest.approx(plain.train_step(features, labels), rel=1e-4)
        np.testing.assert_allclose(head.parameters(), plain.parameters(), atol=1e-5)
    np.testing.assert_allclose(head.predict(features), plain.predict(features), atol=1e-4)


@pytest.mark.parametrize("change", [{"kind": "adamw"}, {"weight_decay": 0.1}, {"clip_norm": 1.0}])
def test_other_optimizers_keep_the_models_own_step(folder: Path, change: dict[str, Any]) -> None:
    manifest = load_manifest(folder)
    optimizer = manifest.optimizer.model_copy(update=change)
    assert not has_large_linear_head(manifest.model_copy(update={"optimizer": optimizer}))


@pytest.mark.parametrize("labels", [LABELS, (None,) * len(LABELS)])
def test_skipping_unlabelled_images_changes_only_their_predictions(
    folder: Path, labels: tuple[int | None, ...]
) -> None:
    skipping = trained_natively(folder, corrections_task(folder, labels, skips_unlabelled=True))
    complete = trained_natively(folder, corrections_task(folder, labels))
    np.testing.assert_array_equal(skipping.delta, complete.delta)
    expected = np.where([label is None for label in labels], NOT_PREDICTED, complete.metrics.predictions)
    assert skipping.metrics == complete.metrics.model_copy(update={"predictions": tuple(expected)})


def test_each_kind_of_corrections_has_its_own_cached_copies(folder: Path) -> None:
    results = [trained_natively(folder, corrections_task(folder, corrections=name)) for name in SHORTCUTS]
    assert len({result.delta.tobytes() for result in results}) == len(SHORTCUTS)
