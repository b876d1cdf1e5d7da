"""The training step for GPUs that compute in float16."""

from __future__ import annotations

from pathlib import Path

import onnx
import pytest
import torch
from onnx import TensorProto

from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import STEP, STEP_HALF, ArtifactManifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors


def built(first: torch.nn.Linear, folder: Path) -> ArtifactManifest:
    layers = torch.nn.Sequential(first, torch.nn.ReLU(), torch.nn.Linear(first.out_features, 3))
    options = BuildOptions("*.bias", engines=(STEP, STEP_HALF))
    return build_artifacts(Model(layers, Vectors(first.in_features), classes=3), options, folder, command="test")


@pytest.mark.large
def test_the_float16_step_has_float32_inputs_and_outputs_and_shares_the_weights_file(tmp_path: Path) -> None:
    manifest = built(torch.nn.Linear(60, 80), tmp_path)
    assert manifest.engines[STEP_HALF] == ("half_predict", "half_step", "weights")
    assert manifest.files["half_step"].size < manifest.files["weights"].size
    graph = onnx.load(tmp_path / "half_step.onnx").graph
    for value in (*graph.input, *graph.output):
        assert value.type.tensor_type.elem_type == TensorProto.FLOAT
    casts = [attribute.i for node in graph.node if node.op_type == "Cast" for attribute in node.attribute]
    assert TensorProto.FLOAT16 in casts


def test_a_model_with_values_beyond_float16_is_built_without_float16_files(tmp_path: Path) -> None:
    first = torch.nn.Linear(6, 8)
    first.weight.data[0] = 100_000
    manifest = built(first, tmp_path)
    assert {*manifest.engines} == {STEP}
    assert manifest.build.half_update_error is None
    assert not [path for path in tmp_path.iterdir() if path.name.startswith("half")]
