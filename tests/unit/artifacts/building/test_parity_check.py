"""The comparison with torch accepts sensitive models such as MobileNets, and still finds a wrong step for them."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.losses import cross_entropy
from fedbus.artifacts.building.step.parity_check import TOLERANCE, TorchSteps, check_parity
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.manifest import STEP, artifact_paths
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.train_mode import parse_mode

WIDTH = 8


class Waves(nn.Sequential):
    """As in a MobileNet with random weights, each step multiplies a difference in the parameters by hundreds."""

    def __init__(self) -> None:
        super().__init__(nn.Linear(WIDTH, WIDTH), nn.Linear(WIDTH, 3))

    def forward(self, input: torch.Tensor) -> torch.Tensor:
        logits: torch.Tensor = self[1]((100 * self[0](input)).sin())
        return logits


def test_a_sensitive_model_is_compared_step_by_step(tmp_path: Path) -> None:
    torch.manual_seed(0)
    module, options = Waves(), BuildOptions("full", "momentum", engines=(STEP,))
    manifest = build_artifacts(Model(module, Vectors(WIDTH), 3), options, tmp_path, command="test")
    assert (manifest.build.max_update_error or 1) < TOLERANCE

    paths, inputs = artifact_paths(manifest, tmp_path), np.random.default_rng(0).standard_normal((5, WIDTH), np.float32)
    engine = StepEngine(manifest, {role: paths[role] for role in manifest.engines[STEP]})
    model = TrainableModel(module, parse_mode("full"), seed=0).eval()
    steps = TorchSteps(model, [tensor.name for tensor in manifest.trainable], cross_entropy, options, inputs)
    assert steps.rounding_error > 10 * TOLERANCE, "torch cannot repeat its own steps"
    assert check_parity(engine, steps, inputs).update < TOLERANCE
    # Only the engine gets this rate.
    steps.rate *= 1.01
    with pytest.raises(SelfCheckError, match=r"differs from torch.* by 0\.01\b"):
        check_parity(engine, steps, inputs)


def test_the_noise_on_the_parameters_does_not_ruin_a_pretrained_model() -> None:
    torch.manual_seed(0)
    # Weight decay leaves such layers: tiny weights, whose results a batch norm enlarges again.
    linear, norm = nn.Linear(WIDTH, 3, bias=False), nn.BatchNorm1d(3, eps=1e-12)
    nn.init.normal_(linear.weight, std=1e-4)
    norm.running_var = torch.full((3,), WIDTH * 1e-8)
    model = TrainableModel(nn.Sequential(linear, norm), parse_mode("full"), seed=0).eval()
    inputs = np.random.default_rng(0).standard_normal((5, WIDTH), np.float32)
    steps = TorchSteps(model, list(dict(model.plain_parameters())), cross_entropy, BuildOptions("full"), inputs)
    assert steps.losses[0] < 10
    assert (steps.start != steps.initial).all()
