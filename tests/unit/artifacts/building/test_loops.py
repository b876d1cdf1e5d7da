"""Recurrent layers as loops in the graph. Every build compares three training steps with torch."""

import numpy as np
import onnx
import pytest
import torch
from torch import nn

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.building.step.loops import RecurrentLayersAsLoops
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.manifest import artifact_paths
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors

LAYERS = {
    "LSTM": lambda: nn.LSTM(2, 12, 2, batch_first=True),
    "bidirectional GRU": lambda: nn.GRU(2, 6, bidirectional=True),
    "RNN without biases": lambda: nn.RNN(2, 12, bias=False, batch_first=True),
    "RNN with ReLU": lambda: nn.RNN(2, 12, nonlinearity="relu"),
}


class Sensors(nn.Module):
    def __init__(self, name):
        super().__init__()
        torch.manual_seed(0)
        self.cells, self.head = LAYERS[name](), nn.Linear(12, 3)

    def forward(self, vectors):
        steps = vectors.unflatten(1, (-1, 2))
        outputs, last = self.cells(steps if self.cells.batch_first else steps.transpose(0, 1))
        state = last[1] if isinstance(last, tuple) else last
        return self.head(outputs.mean(int(self.cells.batch_first)) + state[-1].mean(1, keepdim=True))


@pytest.mark.parametrize("name", LAYERS)
def test_a_loop_has_the_results_and_gradients_of_torch(name):
    model, vectors = Sensors(name), torch.randn(3, 10)
    with RecurrentLayersAsLoops():
        looped = model(vectors)
    found, expected = ((y, torch.autograd.grad(y.square().sum(), model.parameters())) for y in (looped, model(vectors)))
    torch.testing.assert_close(found, expected)


@pytest.mark.large
@pytest.mark.parametrize(
    ("name", "options"),
    [*((name, BuildOptions("full")) for name in LAYERS), ("LSTM", BuildOptions("head", backbone_dtype="int8"))],
)
@pytest.mark.in_ci("bidirectional GRU-options1", "LSTM-options4")
def test_a_long_sequence_is_a_small_graph_that_trains_as_in_torch(name, options, tmp_path):
    manifest = build_artifacts(Model(Sensors(name), Vectors(200), 3), options, tmp_path, command="test")
    assert manifest.build.max_update_error < 1e-4
    paths = artifact_paths(manifest, tmp_path)
    assert len(onnx.load(paths["step"]).graph.node) < 300
    engine = ManyUsersEngine(manifest, paths)
    assert (engine.most_users(2) == 1) == (options.mode == "full")
    engine.begin(np.fromfile(paths["trainable"], np.float32), 0.1, 1)
    features, labels = engine.features(np.ones((1, 200), np.float32)), np.array([1])
    assert engine.train_step([0], [features], [labels]) > engine.train_step([0], [features], [labels])
