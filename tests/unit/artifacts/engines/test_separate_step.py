"""Graphs with separate tensors and blocked convolutions compute what the artifacts' own graphs do."""

from __future__ import annotations

import platform
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from torch import nn

from fedbus.agents.runtime.engines import open_engine
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.engines import blocked_convolutions
from fedbus.artifacts.engines.batching import batch_users
from fedbus.artifacts.engines.blocked_convolutions import DOMAIN, block_size, with_blocked_convolutions
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.engines.separate_step import SeparateStepEngine, open_separate
from fedbus.artifacts.engines.sessions import InferenceSession, session_options
from fedbus.artifacts.engines.static_graph import Node, StaticGraph
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import STEP, OptimizerKind, artifact_paths
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Images, Model, Vectors


def test_a_model_with_a_million_values_trains_as_with_its_own_graphs(tmp_path: Path) -> None:
    torch.manual_seed(0)
    module = nn.Sequential(
        nn.Conv2d(1, 16, 3), nn.Tanh(), nn.Conv2d(16, 16, 3), nn.MaxPool2d(2), nn.Flatten(),
        nn.Linear(1600, 660), nn.Linear(660, 3),
    )  # fmt: skip
    options = BuildOptions("full", clip_norm=0.5, proximal=0.5, engines=(STEP,))
    manifest = build_artifacts(Model(module, Images(24, 1), 3), options, tmp_path, command="test")
    files = artifact_paths(manifest, tmp_path)
    base = np.frombuffer(files["trainable"].read_bytes(), np.float32)
    images = np.random.default_rng(0).random((4, 1, 24, 24), np.float32)
    labels = np.array([0, 1, 2, 1])
    plain = StepEngine(manifest, files)
    separate = open_engine(manifest, files)
    assert isinstance(separate, SeparateStepEngine)
    plain.begin(base, 0.1)
    separate.begin(base, None)
    assert np.array_equal(separate.predict(images), plain.predict(images))
    separate.begin(base, 0.1)
    np.testing.assert_allclose(separate.predict(images), plain.predict(images), atol=1e-5)

    sizes = (4, 1, 3)
    for size in sizes:
        loss = plain.train_step(images[:size], labels[:size])
        assert separate.train_step(images[:size], labels[:size]) == pytest.approx(loss, rel=1e-4)
    tolerance = 1e-4 * np.linalg.norm(plain.parameters() - base)
    assert np.linalg.norm(separate.parameters() - plain.parameters()) <= tolerance
    np.testing.assert_allclose(separate.predict(images), plain.predict(images), atol=1e-4)

    together = ManyUsersEngine(manifest, files)
    for users in (1, 2):
        together.begin(base, 0.1, users)
        for size in sizes:
            together.train_step(range(users), [images[:size]] * users, [labels[:size]] * users)
        assert np.linalg.norm(together.parameters()[-1] - plain.parameters()) <= tolerance


@pytest.mark.parametrize("optimizer", ["sgd", "momentum"])
@pytest.mark.in_ci("sgd")
def test_a_step_that_needs_the_whole_vector_stays_as_it_is(optimizer: OptimizerKind, tmp_path: Path) -> None:
    options = BuildOptions("full", optimizer=optimizer, engines=(STEP,))
    module = nn.Sequential(nn.Linear(100, 3), nn.BatchNorm1d(3))
    manifest = build_artifacts(Model(module, Vectors(100), 3), options, tmp_path, command="test")
    assert type(open_separate(manifest, artifact_paths(manifest, tmp_path))) is StepEngine


@pytest.mark.skipif(platform.machine() != "x86_64", reason="other processors may lack blocked convolutions")
@pytest.mark.parametrize(
    ("weight", "attributes", "side", "is_blocked"),
    [
        ((16, 32, 3, 3), {}, 38, True),
        ((48, 32, 5, 3), {"pads": [2, 1, 2, 1], "strides": [2, 2]}, 20, True),
        ((16, 32, 3, 3), {"dilations": [2, 2]}, 36, True),
        ((16, 32, 3, 3), {"strides": [2, 2]}, 19, False),
        ((12, 32, 3, 3), {}, 38, False),
        ((32, 16, 3, 3), {"group": 2}, 38, False),
    ],
)
def test_blocked_convolutions_have_the_results_of_ordinary_ones(
    weight: tuple[int, ...], attributes: dict[str, Any], side: int, is_blocked: bool
) -> None:
    inputs = {"images": (2, 32, 40, 40), "weight": weight, "bias": weight[:1]}
    node = Node("Conv", tuple(inputs), ("result",), attributes)
    ordinary = StaticGraph((node,), tuple(inputs), inputs | {"result": (2, weight[0], side, side)}, {}, {}, 18)
    blocked = with_blocked_convolutions(ordinary)
    assert any(node.kind == f"{DOMAIN}.Conv" for node in blocked.nodes) == is_blocked
    random = np.random.default_rng(0)
    feeds = {name: random.integers(8, size=shape).astype(np.float32) for name, shape in inputs.items()}
    results = []
    for graph in (ordinary, blocked):
        model = batch_users(graph, (), ["result"])
        results += InferenceSession(model.SerializeToString(), session_options(1)).run(None, feeds)
    assert np.array_equal(results[0], results[1])


def test_an_onnxruntime_without_blocked_operators_has_no_block_size(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocked_convolutions, "DOMAIN", "unknown.domain")
    assert block_size.__wrapped__() is None
