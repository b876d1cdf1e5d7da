"""Builds write the frozen layers of ViTs for the browser's kernels, and native engines can skip patches."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from safetensors.torch import load_file

from fedbus.artifacts.building.step.encoders import read_encoder
from fedbus.artifacts.encoders.panels import _ZERO_POINT, BLOCK, PANEL, role_of_panels, to_panels
from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.engines.thinned import thinned_prefix
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.manifest import STEP_VIT, VIT_PREFIX, artifact_paths, load_manifest
from tests.conftest import BuiltOnce
from tests.support.small_vit import PIXELS, error_of, small_vit, small_vit_artifacts


def from_panels(panels: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """Return the integers [outputs, blocks, 128] and scales [outputs, blocks, 1] of a stored matrix."""
    # A block has PANEL * BLOCK bytes of weights, and then its scales.
    # ``groups`` is [panels, outputs, blocks, groups, 4].
    groups = panels[..., : PANEL * BLOCK].unflatten(2, (-1, PANEL, 4)).permute(0, 3, 1, 2, 4)
    scales = panels[..., PANEL * BLOCK :].contiguous().view(torch.float32).transpose(1, 2)
    return groups.flatten(3).flatten(0, 1).float() - _ZERO_POINT, scales.flatten(0, 1)[..., None]


@pytest.fixture
def folder(built_once: BuiltOnce) -> Path:
    return small_vit_artifacts(built_once)


def test_weights_stay_within_the_limits_for_sums_of_16_bits() -> None:
    torch.manual_seed(0)
    # Equal magnitudes reach the limit of the length, and outliers that of a single weight.
    matrix = torch.cat([torch.randn(15, 256).sign(), torch.zeros(1, 256), torch.randn(16, 256) ** 5])
    integers, scales = from_panels(torch.from_numpy(to_panels(matrix.numpy())))
    assert integers.abs().max() == 63
    assert integers.reshape(-1, 32, 2, 2).square().sum((1, 3)).max() == 160**2
    assert ((integers * scales - matrix.reshape(integers.shape)).abs() <= 0.501 * scales).all()


def test_the_file_has_the_frozen_layers(folder: Path) -> None:
    manifest = load_manifest(folder)
    assert manifest.engines[STEP_VIT] == (VIT_PREFIX, "predict", "step")
    tensors = load_file(artifact_paths(manifest, folder)[VIT_PREFIX])
    expected = small_vit().vit.layers[1].attention.o_proj.weight.detach()
    stored = torch.mul(*from_panels(tensors["1.out"])).flatten(1)[:, : expected.shape[1]]
    assert (stored - expected).norm() < 0.02 * expected.norm()


@pytest.mark.parametrize(
    "change",
    [
        {},
        {"model_type": "deit"},
        {"hidden_act": "relu"},
        {"num_attention_heads": 4},
        {"num_hidden_layers": 3},
        # This passes all checks but the comparison of the features.
        {"num_hidden_layers": 1},
    ],
    ids=str,
)
def test_only_layers_that_the_kernels_compute_get_a_file(folder: Path, change: dict[str, Any]) -> None:
    weights = load_file(folder / "exact_weights.safetensors")
    model, pixels = small_vit(), torch.from_numpy(PIXELS)
    features = model.vit(pixels).last_hidden_state[:, 0]
    encoder = read_encoder(weights, model.config.to_dict() | change, pixels, features)
    assert (encoder and role_of_panels(encoder)) == (None if change else VIT_PREFIX)


def test_the_native_engine_skips_the_black_squares_of_a_chessboard(folder: Path) -> None:
    manifest = load_manifest(folder)
    features = StepEngine(manifest, artifact_paths(manifest, folder)).thinned_features(PIXELS)
    assert error_of(features, thinning=2) < 0.04
    assert error_of(features, thinning=1) > 0.1


def test_a_thinning_of_four_keeps_the_even_rows_and_columns(folder: Path) -> None:
    manifest = load_manifest(folder)
    model = thinned_prefix(artifact_paths(manifest, folder)["prefix"], manifest.images, thinning=4)
    (features,) = InferenceSession(model).run(None, {INPUTS: PIXELS})
    assert error_of(features, thinning=4) < 0.04
    assert error_of(features, thinning=2) > 0.1


def test_a_summed_step_goes_as_far_as_single_small_steps(folder: Path) -> None:
    paths = artifact_paths(manifest := load_manifest(folder), folder)
    engine, base, labels = StepEngine(manifest, paths), np.fromfile(paths["trainable"], "<f4"), np.arange(5)
    features = engine.features(PIXELS)
    engine.begin(base, 1e-4)
    for at in labels:
        engine.train_step(features[[at]], labels[[at]])
    single = engine.parameters() - base
    engine.begin(base, 1e-4)
    engine.train_summed(features[:4], labels[:4])
    engine.train_step(features[4:], labels[4:])
    assert np.linalg.norm(engine.parameters() - base - single) < 0.02 * np.linalg.norm(single)
