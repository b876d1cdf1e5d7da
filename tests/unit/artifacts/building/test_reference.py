"""Steps with torch, to which every build compares its graphs, say why a result is not finite."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import Tensor, nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.losses import cross_entropy
from fedbus.artifacts.building.not_finite import find_origin
from fedbus.artifacts.building.step.parity_check import largest
from fedbus.artifacts.building.step.torch_reference import TorchReference
from fedbus.artifacts.building.trainable_model import TrainableModel
from fedbus.artifacts.errors import SelfCheckError
from fedbus.artifacts.manifest import STEP
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.train_mode import parse_mode


class Between(nn.Module):
    """Two linear layers with a function between them."""

    def __init__(self, function: Callable[[Tensor], Tensor]) -> None:
        super().__init__()
        self.first, self.last, self.function = nn.Linear(3, 4), nn.Linear(4, 2), function

    def forward(self, vectors: Tensor) -> Tensor:
        logits: Tensor = self.last(self.function(self.first(vectors)))
        return logits


def take_step(function: Callable[[Tensor], Tensor], rate: float = 0.1) -> None:
    torch.manual_seed(0)
    model = TrainableModel(Between(function), parse_mode("full"), seed=0).eval()
    named = dict(model.plain_parameters())
    start = torch.cat([value.detach().reshape(-1) for value in named.values()])
    reference = TorchReference(model, list(named), cross_entropy, BuildOptions("full", learning_rate=rate), start)
    inputs = torch.randn(3, 3)
    reference.outputs(inputs)
    for _ in range(3):
        reference.step(inputs, torch.eye(2)[[0, 1, 0]])


@pytest.mark.parametrize(
    ("function", "rate", "cause"),
    [
        (lambda x: x.log(), 0.1, r"the logarithm of 0 or of a negative number in test_reference.py, line \d+: `.*log"),
        (lambda x: (0 * x).sqrt(), 0.1, r"in torch too: the gradient of sqrt at 0 in test_reference.py, line \d+"),
        (lambda x: x, 1e30, r"training diverges in step 2 with the learning rate 1e\+30"),
    ],
)
def test_a_result_that_is_not_finite_is_explained(
    function: Callable[[Tensor], Tensor], rate: float, cause: str
) -> None:
    with pytest.raises(SelfCheckError, match=cause) as caught:
        take_step(function, rate)
    assert caught.value.hint


def test_infinities_that_reach_no_result_do_not_count() -> None:
    values = torch.zeros(2, 2)
    mask = torch.tensor([[0.0, -torch.inf], [0.0, 0.0]])
    assert find_origin(lambda: [(values + mask).softmax(-1)]) is None
    origin = find_origin(lambda: [(values + mask).softmax(-1) / values])
    assert origin is not None
    assert origin.cause.startswith("a division by 0")


def test_nan_is_the_largest_difference() -> None:
    assert np.isnan(largest([0.1, float("nan")]))


@pytest.mark.large
def test_a_gradient_that_torch_hides_behind_a_relu_is_hidden_in_the_step_too(tmp_path: Path) -> None:
    model = Model(Between(lambda x: x.relu().sqrt()), Vectors(3), 2)
    build = build_artifacts(model, BuildOptions("full", engines=(STEP,)), tmp_path, command="test").build
    assert build.max_update_error is not None
    assert build.max_update_error < 1e-5
