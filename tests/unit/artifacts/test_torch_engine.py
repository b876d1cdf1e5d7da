"""The engine torch computes what onnxruntime computes, and keeps its tensors on the device.

No test has a GPU. The device ``meta`` stands in for one: its tensors have no values that an operator could read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import numpy as np
import onnx
import pytest
import torch
from torch import nn
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from transformers import BertConfig, BertModel

from fedbus.artifacts.building.build import Buildable, build_artifacts
from fedbus.artifacts.default_task import DEFAULT_DIRECTORY
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.errors import EngineError
from fedbus.artifacts.manifest import STEP, ArtifactManifest, artifact_paths, load_manifest
from fedbus.artifacts.model_specs import TargetScale
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Vectors
from fedbus.artifacts.sources.text_models import load_text_classifier
from fedbus.artifacts.torch_engine.device import DeviceError, bytes_per_call, computing, describe, open_device
from fedbus.artifacts.torch_engine.engine import TorchEngine
from fedbus.artifacts.torch_engine.graph import OperatorUnknownError
from tests.conftest import BuiltOnce
from tests.unit.artifacts.building.test_batch_norms import Net
from tests.unit.artifacts.building.test_loops import Sensors
from tests.unit.artifacts.shared_builds import int8_artifacts
from tests.unit.artifacts.test_text_classifier import SIZES, with_tokenizer
from tests.unit.artifacts.zoo import MODULES, hugging_face

CPU, META, RATE = torch.device("cpu"), torch.device("meta"), 0.01
PERCEPTRON = DEFAULT_DIRECTORY.with_name("perceptron")
STEPS = ({0: 4, 1: 4, 2: 4}, {2: 4, 1: 3, 0: 4}, {2: 4})
"""The batch size of each user in each step."""


def bert(folder: Path) -> Buildable:
    config = BertConfig(hidden_size=16, num_hidden_layers=1, num_attention_heads=2, intermediate_size=8, **SIZES)
    BertModel(config).save_pretrained(folder)
    return load_text_classifier(str(with_tokenizer(folder)), classes=("ham", "spam"), tokens=8, frozen=False)


def prices(_: Path) -> Buildable:
    net = nn.Sequential(nn.Linear(4, 8), nn.ELU(), nn.Linear(8, 1))
    return Model(net, Vectors(4), ["60", "100", "140"], quantity=TargetScale(mean=100, deviation=20))


def norms(_: Path) -> Buildable:
    return Model(Net(), Vectors(4), 3, loss=nn.CrossEntropyLoss(weight=torch.tensor([1.0, 5.0, 2.0])))


def signals(_: Path) -> Buildable:
    layers = nn.Unflatten(1, (2, 16)), nn.Conv1d(2, 4, 4, padding=2), nn.LeakyReLU(), nn.MaxPool1d(2), nn.AvgPool1d(2)
    return Model(nn.Sequential(*layers, nn.Softplus(), nn.Flatten(), nn.Linear(16, 3)), Vectors(32), 3)


def module(name: str) -> Callable[[Path], Buildable]:
    return lambda _: MODULES[name]()


def pretrained(name: str) -> Callable[[Path], Buildable]:
    return lambda folder: hugging_face(name, folder)


def options(mode: str = "full", **changes: Any) -> BuildOptions:
    return BuildOptions(mode, engines=(STEP,), **changes)


SHIPPED = {"ViT with LoRA": DEFAULT_DIRECTORY, "perceptron": PERCEPTRON}
BUILT = {
    **{name: (module(name), options()) for name in MODULES},
    **{name: (pretrained(name), options()) for name in ("ConvNext", "ResNet", "GPT2")},
    "AdamW": (module("logistic regression"), options(optimizer="adamw", weight_decay=0.1, label_smoothing=0.1)),
    "clipped and proximal": (module("logistic regression"), options(clip_norm=0.5, proximal=0.5)),
    "batch norm, momentum and own loss": (norms, options(optimizer="momentum")),
    "regression": (prices, options()),
    "signals": (signals, options()),
    "BERT": (bert, options()),
    "bidirectional GRU": (lambda _: Model(Sensors("bidirectional GRU"), Vectors(10), 3), options()),
    "frozen ResNet": (pretrained("ResNet"), options("head")),
    "float16": (pretrained("ViT"), options("last-1", backbone_dtype="float16")),
}
Artifacts = tuple[ArtifactManifest, dict[str, Path]]


def artifacts_in(folder: Path) -> Artifacts:
    manifest = load_manifest(folder)
    paths = artifact_paths(manifest, folder)
    return manifest, {role: paths[role] for role in manifest.engines[STEP]}


FURTHER = {
    "logistic regression",
    "convolutions",
    "wide convolutions",
    "attention",
    "LSTM",
    "GRU",
    "ConvNext",
    "ResNet",
    "GPT2",
    "BERT",
    "frozen ResNet",
    "float16",
    "clipped and proximal",
    "signals",
}
"""Architectures and options that only ``make test-full`` builds."""


@pytest.fixture(
    scope="module",
    params=[
        *SHIPPED,
        pytest.param("int8", marks=pytest.mark.large),
        *(pytest.param(name, marks=pytest.mark.full if name in FURTHER else pytest.mark.large) for name in BUILT),
    ],
)
def artifacts(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, built_once: BuiltOnce
) -> Artifacts:
    if request.param in SHIPPED:
        return artifacts_in(SHIPPED[request.param])
    if request.param == "int8":
        return artifacts_in(int8_artifacts(built_once))
    make, chosen = BUILT[request.param]

    def build(folder: Path) -> None:
        torch.manual_seed(0)
        build_artifacts(make(tmp_path_factory.mktemp("base")), chosen, folder, command="test")

    return artifacts_in(built_once(f"torch engine {request.param}", build))


def base_of(artifacts: Artifacts) -> Any:
    return np.fromfile(artifacts[1]["step"].with_name("trainable.f32"), "<f4")


def batch(manifest: ArtifactManifest, count: int, seed: int) -> tuple[Any, Any]:
    """Return random inputs and labels."""
    random, shape = np.random.default_rng(seed), (count, *manifest.model.input_shape)
    inputs = random.integers(0, 12, shape) if hasattr(manifest.model, "tokens") else random.normal(size=shape)
    *positions, classes = manifest.step.outputs
    return inputs.astype(np.float32), random.integers(0, classes, (count, *positions))


def train(engine: TorchEngine, artifacts: Artifacts, features: Callable[[Any], Any]) -> list[dict[int, float]]:
    """Take the steps of all users, and return their losses."""
    engine.begin(base_of(artifacts), RATE, 3)
    losses = []
    for number, sizes in enumerate(STEPS):
        inputs, labels = zip(*(batch(artifacts[0], n, 10 * number + user) for user, n in sizes.items()), strict=True)
        losses.append(dict(zip(sizes, engine.train_step([*sizes], [*map(features, inputs)], labels), strict=True)))
    return losses


def distance(found: Any, expected: Any) -> float:
    return float(np.linalg.norm(found - expected) / np.linalg.norm(expected))


def test_users_in_one_call_get_the_results_of_onnxruntime(artifacts: Artifacts) -> None:
    manifest, base = artifacts[0], base_of(artifacts)
    engine, alone = TorchEngine(*artifacts, CPU), StepEngine(*artifacts)
    losses = train(engine, artifacts, alone.features)
    for user, parameters in enumerate(engine.parameters()):
        alone.begin(base, RATE)
        for number, sizes in enumerate(STEPS):
            if user in sizes:
                inputs, labels = batch(manifest, sizes[user], 10 * number + user)
                assert losses[number][user] == pytest.approx(alone.train_step(alone.features(inputs), labels), rel=1e-4)
        assert distance(parameters - base, alone.parameters() - base) < 1e-3
    alone.begin(base, None)
    for count in (5, 1, 5):
        features = alone.features(inputs := batch(manifest, count, count)[0])
        # In int8, a difference in the last digit can round an activation to the next byte.
        assert distance(engine.features(inputs), features) < (1e-2 if manifest.step.reduced else 1e-4)
        assert distance(engine.predict(features), alone.predict(features)) < 1e-4


class LikeAGpu(TorchDispatchMode):
    """Rejects operators with tensors of two devices, and counts the copies between the CPU and ``meta``."""

    def __init__(self) -> None:
        super().__init__()
        self.copies = Counter[str]()

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        kwargs = kwargs or {}
        if func is torch.ops.aten._to_copy.default and kwargs.get("device", args[0].device) != args[0].device:
            self.copies[kwargs["device"].type] += 1
            return torch.zeros(args[0].shape, dtype=args[0].dtype, device=kwargs["device"])
        devices = {value.device for value in tree_leaves((args, kwargs)) if isinstance(value, torch.Tensor)}
        assert len(devices) <= 1, func
        return func(*args, **kwargs)


def test_a_step_sends_only_its_batches_to_the_device_and_waits_only_for_the_losses(artifacts: Artifacts) -> None:
    manifest = artifacts[0]
    inputs, labels = batch(manifest, 2, 0)
    with LikeAGpu() as gpu:
        engine = TorchEngine(*artifacts, META)
        engine.begin(base_of(artifacts), RATE, 3)
        features = engine.features(inputs)
        assert engine.predict(features).shape == (2, *manifest.step.outputs)
        engine.train_step([0, 2], [features] * 2, [labels] * 2)
        gpu.copies.clear()
        engine.train_step([0, 1, 2], [features] * 3, [labels] * 3)
        assert gpu.copies == {"meta": 2 + bool(manifest.step.state), "cpu": 1}
        assert engine.parameters().shape == (3, manifest.trainable_count)


def test_the_graphs_share_their_frozen_weights_on_the_device() -> None:
    graphs = TorchEngine(*artifacts_in(DEFAULT_DIRECTORY), CPU)._graphs
    predict, step = (
        {value.data_ptr() for value in graphs[role]._fixed.values() if value.nbytes > 4096}
        for role in ("predict", "step")
    )
    assert len(predict & step) >= 12


class Scarce(TorchDispatchMode):
    """Runs out of memory in products of matrices with more rows or users than a limit."""

    def __init__(self, most: int) -> None:
        super().__init__()
        self.most = most

    def __torch_dispatch__(self, func: Any, types: Any, args: Any = (), kwargs: Any = None) -> Any:
        if func in (torch.ops.aten.bmm.default, torch.ops.aten.mm.default) and len(args[0]) > self.most:
            raise torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 2.00 GiB")
        return func(*args, **(kwargs or {}))


def test_calls_get_smaller_when_the_memory_runs_out(caplog: pytest.LogCaptureFixture) -> None:
    artifacts = artifacts_in(PERCEPTRON)
    engine, (inputs, _) = TorchEngine(*artifacts, CPU), batch(artifacts[0], 5, 0)
    train(engine, artifacts, engine.features)
    parameters, outputs = engine.parameters(), engine.predict(inputs)
    assert engine.most_users(4) > 1
    with Scarce(2):
        train(engine, artifacts, engine.features)
        np.testing.assert_allclose(engine.predict(inputs), outputs, atol=1e-5)
    np.testing.assert_allclose(engine.parameters(), parameters, atol=1e-6)
    assert engine.most_users(4) == 1
    assert "users per call are now 1" in caplog.text
    with Scarce(0), pytest.raises(DeviceError, match=r"too small.*--batch-size"):
        train(engine, artifacts, engine.features)


def test_arrays_that_do_not_fit_the_model_never_reach_the_device() -> None:
    artifacts = artifacts_in(PERCEPTRON)
    engine, (inputs, labels) = TorchEngine(*artifacts, CPU), batch(artifacts[0], 2, 0)
    engine.begin(base_of(artifacts), RATE, 1)
    for features, wrong in ((inputs, labels + 100), (inputs, labels[:1]), (inputs[..., :3], labels)):
        with pytest.raises(EngineError):
            engine.train_step([0], [features], [wrong])


def test_unknown_operators_and_attributes_are_refused_by_name(tmp_path: Path) -> None:
    manifest, files = artifacts_in(PERCEPTRON)
    model = onnx.load(files["step"])
    model.graph.node.append(onnx.helper.make_node("Det", ["features"], ["a"]))
    model.graph.node.append(onnx.helper.make_node("Conv", ["features", "a"], ["b"], auto_pad="SAME_UPPER"))
    onnx.save(model, tmp_path / "step.onnx")
    with pytest.raises(OperatorUnknownError, match="Conv with auto_pad, Det"):
        TorchEngine(manifest, files | {"step": tmp_path / "step.onnx"}, CPU)


def test_tf32_is_off_only_while_the_engine_computes() -> None:
    with computing(CPU):
        assert torch.backends.cudnn.conv.fp32_precision == torch.backends.cuda.matmul.fp32_precision == "ieee"
    assert torch.backends.cudnn.allow_tf32


def test_a_gpu_is_found_by_its_number_and_half_of_its_free_memory_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    answers = {"device_count": 2, "get_device_name": "A100", "mem_get_info": (700, 4000)}
    for name, answer in (answers | {"memory_reserved": 500, "memory_allocated": 200}).items():
        monkeypatch.setattr(torch.cuda, name, lambda *_, answer=answer: answer)
    monkeypatch.setattr(torch.backends.cuda, "is_built", lambda: True)
    assert describe(torch.device("cuda:1")).endswith("native, cuda:1 A100")
    assert bytes_per_call(torch.device("cuda")) == 500
    monkeypatch.setattr(torch, "ones", Mock(side_effect=RuntimeError("no kernel image is available\nFor debugging")))
    with pytest.raises(DeviceError, match=r"cannot compute on cuda:1: no kernel image is available\ninstall"):
        open_device("cuda:1")
    with pytest.raises(DeviceError, match="finds 2 GPUs with CUDA, so there is no cuda:2"):
        open_device("cuda:2")
