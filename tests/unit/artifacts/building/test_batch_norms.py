"""Batch norms that have never seen an example train as in torch's training mode."""

from __future__ import annotations

import copy
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pytest
import torch
from torch import nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.step.batch_norms import normalise_batch, untrained_statistics
from fedbus.artifacts.building.step.trace import export_graph
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import STEP, ArtifactManifest, artifact_paths
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.weights import read_weights

STATISTICS = ["norm.running_mean", "norm.running_var"]
RATE, DECAY = 0.1, 0.5


class Net(nn.Module):
    """Two layers that share a batch norm, under two names."""

    def __init__(self) -> None:
        super().__init__()
        self.first, self.norm, self.last = nn.Linear(4, 3), nn.BatchNorm1d(3), nn.Linear(3, 3)
        self.again = self.norm

    def forward(self, vectors: torch.Tensor) -> torch.Tensor:
        logits: torch.Tensor = self.last(self.again(self.norm(self.first(vectors)).relu()))
        return logits


@dataclass
class Built:
    net: Net
    loss: nn.Module
    manifest: ArtifactManifest
    paths: dict[str, Path]

    def engine(self) -> StepEngine:
        engine = StepEngine(self.manifest, {role: self.paths[role] for role in self.manifest.engines[STEP]})
        engine.begin(np.fromfile(self.paths["trainable"], "<f4"), RATE)
        return engine


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Built:
    torch.manual_seed(0)
    folder = tmp_path_factory.mktemp("norms")
    net, loss = Net(), nn.CrossEntropyLoss(weight=torch.tensor([1.0, 5.0, 2.0]))
    options = BuildOptions("full", "momentum", weight_decay=DECAY, engines=(STEP,))
    manifest = build_artifacts(Model(net, Vectors(4), 3, loss=loss), options, folder, command="test")
    return Built(net, loss, manifest, dict(artifact_paths(manifest, folder)))


def test_running_statistics_are_the_last_trained_tensors(built: Built) -> None:
    assert [tensor.name for tensor in built.manifest.trainable][-2:] == STATISTICS
    assert built.manifest.train_on == "all"
    assert built.manifest.build.fixed_norms is None
    assert built.manifest.model.parameters_total == built.manifest.trainable_count


def test_three_steps_equal_those_of_torch_in_training_mode(built: Built) -> None:
    engine, net = built.engine(), copy.deepcopy(built.net).train()
    velocity = [torch.zeros_like(parameter) for parameter in net.parameters()]
    generator = np.random.default_rng(0)
    for batch in (4, 6, 4):
        vectors = generator.standard_normal((batch, 4), dtype=np.float32)
        labels = generator.integers(0, 3, batch)
        loss = built.loss(net(torch.from_numpy(vectors)), nn.functional.one_hot(torch.from_numpy(labels), 3).float())
        gradients = torch.autograd.grad(loss, list(net.parameters()))
        with torch.no_grad():
            for parameter, moving, gradient in zip(net.parameters(), velocity, gradients, strict=True):
                moving.mul_(0.9).add_(gradient)
                parameter.sub_(RATE * moving).mul_(1 - RATE * DECAY)
        assert engine.train_step(vectors, labels) == pytest.approx(loss.item(), rel=1e-5)
    weights = read_weights(built.manifest, built.paths, engine.parameters())
    expected = net.state_dict()
    for name in [tensor.name for tensor in built.manifest.trainable]:
        np.testing.assert_allclose(weights[name], expected[name], rtol=1e-4, atol=1e-5, err_msg=name)
    # The prediction uses the running statistics, as in eval mode.
    np.testing.assert_allclose(engine.predict(vectors), net.eval()(torch.from_numpy(vectors)).detach(), atol=1e-5)


def test_a_single_example_is_normalised_with_the_running_statistics(built: Built) -> None:
    engine, vectors = built.engine(), np.ones((1, 4), np.float32)
    before = engine.parameters()
    logits = torch.from_numpy(engine.predict(vectors))
    expected = built.loss(logits, torch.tensor([[0.0, 1.0, 0.0]]))
    assert engine.train_step(vectors, np.array([1])) == pytest.approx(expected.item(), rel=1e-5)
    after = engine.parameters()
    assert np.array_equal(after[-6:], before[-6:])
    assert not np.array_equal(after[:-6], before[:-6])


def test_a_negative_variance_counts_as_zero(built: Built) -> None:
    engine = built.engine()
    parameters = engine.parameters()
    parameters[-3:] = -0.5
    engine.begin(parameters, RATE)
    assert np.isfinite(engine.predict(np.ones((2, 4), np.float32))).all()


@pytest.mark.parametrize("shape", [(5, 3), (4, 3, 2), (1, 3, 4, 2), (2, 3, 2, 2, 2)])
def test_a_batch_is_normalised_as_in_torch(shape: tuple[int, ...]) -> None:
    torch.manual_seed(0)
    values, weight, bias, mean, variance = torch.randn(shape), *torch.rand(4, 3)
    results = normalise_batch(values, weight, bias, mean, variance, 0.2, 1e-3)
    expected = nn.functional.batch_norm(values, mean, variance, weight, bias, training=True, momentum=0.2, eps=1e-3)
    # torch updates the running statistics in place.
    torch.testing.assert_close(results, (expected, mean, variance))


def test_statistics_that_have_seen_examples_stay_fixed() -> None:
    net = Net()
    assert list(untrained_statistics(export_graph(net, torch.zeros(2, 4)))) == STATISTICS
    net.norm.running_mean = torch.tensor([0.0, 0.1, 0.0])
    assert not untrained_statistics(export_graph(net, torch.zeros(2, 4)))
