"""A task of each type gives the same predictions and updates on every native and browser engine as in torch."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from numpy.typing import NDArray
from playwright.async_api import Browser

from fedbus.agents.core.learning.task import run_task
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.engines import engines
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import ORT_TRAINING, STEP, ReducedAs, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.declared_model import Model, Text, Vectors
from fedbus.artifacts.sources.image_classifier import load_base
from tests.browser.recorded import ARTIFACTS, RecordedTask, recorded_examples, recorded_task, run_natively, shallow_base
from tests.browser.test_engine_agreement import delta_of, harness
from tests.browser.torch_engine import TorchEngine
from tests.unit.artifacts.optimizers import DecoupledSgd

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.timeout(600)]

TOLERANCE = 2e-5
"""Largest norm of the difference of two updates, relative to that of torch's."""
REDUCED_TOLERANCE = 1e-2
"""The same for an int8 backbone. Engines can round a value between two quantization levels differently."""
RATE = 0.1
IN_CHROMIUM = {"ort-wasm": STEP, "ort-webgpu": STEP, "ort-training": ORT_TRAINING}
"""Browser engines, and the manifest's engine whose files they open."""
SLOW_ON_GPU = {("image-classification", "ort-webgpu"), ("text", "ort-webgpu")}
"""Pairs of task type and engine that CI leaves out. An emulated GPU compiles their shaders for up to a minute."""
BATCHES: dict[str, Any] = {"learning_rate": RATE, "epochs": 2, "select": "all", "batch_size": 4, "augmentations": 0}


@dataclass(frozen=True)
class Case:
    """A task, the folder of its artifacts, and the torch module that they were built from."""

    recorded: RecordedTask
    artifacts: Path
    module: torch.nn.Module


@pytest.fixture(scope="session")
def cases(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Case]:
    """Return one case for each task type. The images use the shipped artifacts, the others a new small model."""
    generator = np.random.default_rng(4)
    torch.manual_seed(4)
    vectors = generator.normal(size=(11, 6)).astype(np.float32)
    windows = generator.integers(0, 7, (11, 5), np.int32)
    perceptron = torch.nn.Sequential(torch.nn.Linear(6, 8), torch.nn.Tanh(), torch.nn.Linear(8, 3))
    letters = torch.nn.Sequential(torch.nn.Embedding(7, 8), torch.nn.LayerNorm(8), torch.nn.Linear(8, 7))
    cases = {
        "image-classification": Case(recorded_task(images=4), ARTIFACTS, load_base(str(ARTIFACTS / "base")).module)
    }
    for model, examples in ((Model(perceptron, Vectors(6), classes=3), vectors), (Model(letters, Text(5), 7), windows)):
        folder = tmp_path_factory.mktemp(model.input.kind)
        build_artifacts(model, BuildOptions("full"), folder, command="tests")
        classes = generator.integers(0, 3, len(examples))
        labels = [int(label) if index % 4 else None for index, label in enumerate(classes)]
        recorded = recorded_examples(folder, examples, labels, kind=model.input.kind, **BATCHES)
        cases[model.input.kind] = Case(recorded, folder, model.module)
    return cases


def by_torch(case: Case) -> tuple[list[int], NDArray[np.float32]]:
    """Return torch's predictions and update."""
    manifest, rate = load_manifest(case.artifacts), case.recorded.spec.learning_rate
    engine = TorchEngine(manifest, case.module, lambda tensors: DecoupledSgd(tensors, rate, 0.0))
    kind = open_task_type(manifest.kind, manifest.model)
    result = run_task(case.recorded.inputs, kind, engine, lambda done: None, time.monotonic)
    return list(result.metrics.predictions), result.delta


def natively(case: Case) -> Iterator[tuple[str, list[int], NDArray[np.float32]]]:
    """Yield the name, predictions and update of every native engine that is available and has files for the case."""
    offered = load_manifest(case.artifacts).engines
    for name, maker in engines().items():
        if maker.opens in offered and maker.rejection_reason() is None:
            result, _ = run_natively(case.recorded, case.artifacts, name)
            yield f"{name}, native", list(result.metrics.predictions), result.delta


@pytest.mark.large
@pytest.mark.parametrize("slow", [set(), SLOW_ON_GPU], ids=["all", "quick"])
@pytest.mark.in_ci("quick")
async def test_every_engine_does_what_torch_does(
    cases: dict[str, Case],
    chromium_with_gpu: Browser,
    harness_page: Path,
    capsys: pytest.CaptureFixture[str],
    slow: set[tuple[str, str]],
) -> None:
    expected = {kind: by_torch(case) for kind, case in cases.items()}
    assert all(np.linalg.norm(update) > 0 for _, update in expected.values())
    results = [(kind, *result) for kind, case in cases.items() for result in natively(case)]
    for name, files in IN_CHROMIUM.items():
        tasks = {
            kind: case.recorded
            for kind, case in cases.items()
            if files in load_manifest(case.artifacts).engines and (kind, name) not in slow
        }
        answers = await harness(chromium_with_gpu, harness_page, *tasks.values(), engine=name)
        for kind, answer in zip(tasks, answers, strict=True):
            results.append((kind, f"{name}, Chromium", answer["metrics"]["predictions"], delta_of(answer)))
    rows: list[tuple[str, str, bool, float]] = []
    for kind, name, predictions, delta in results:
        expected_predictions, update = expected[kind]
        difference = float(np.linalg.norm(delta - update) / np.linalg.norm(update))
        rows.append((kind, name, predictions == expected_predictions, difference))
    rows.sort(key=lambda row: row[0])
    with capsys.disabled():
        print(f"\n{'task type':22}{'engine':26}{'predictions':14}relative difference of the update from torch's")
        for kind, name, same, difference in rows:
            print(f"{kind:22}{name:26}{'same' if same else 'DIFFERENT':14}{difference:.1e}")
    assert {name for _, name, *_ in rows} >= {"onnxruntime, native", "ort-wasm, Chromium", "ort-webgpu, Chromium"}
    assert all(same and difference < TOLERANCE for _, _, same, difference in rows)


@pytest.mark.large
@pytest.mark.full
async def test_with_webgpu_only_shape_computations_run_on_the_cpu(
    cases: dict[str, Case], chromium_with_gpu: Browser, harness_page: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    recorded = cases["image-classification"].recorded
    on_cpu = await harness(chromium_with_gpu, harness_page, recorded, engine="ort-webgpu", placement=True)
    with capsys.disabled():
        print(f"\non the CPU with ort-webgpu: {on_cpu}")
    assert on_cpu.keys() == {"predict", "step"}
    for operators in on_cpu.values():
        assert operators.keys() <= {"Shape", "Squeeze", "Unsqueeze", "Gather", "Concat", "Reshape", "Cast"}
        assert sum(operators.values()) < 10


@pytest.mark.large
@pytest.mark.parametrize("stored", ["float16", "int8"])
@pytest.mark.parametrize("engine", ["ort-wasm", "ort-webgpu"])
@pytest.mark.in_ci("ort-wasm-int8")
async def test_a_reduced_backbone_gives_the_same_update_on_every_engine(
    chromium_for_engine: Browser, harness_page: Path, tmp_path: Path, stored: ReducedAs, engine: str
) -> None:
    options = BuildOptions("head", engines=(STEP,), backbone_dtype=stored)
    build_artifacts(shallow_base(1), options, tmp_path, command="tests")
    recorded = recorded_task(tmp_path, images=8)
    native, _ = run_natively(recorded, tmp_path, "onnxruntime")
    assert np.linalg.norm(native.delta) > 0
    (answer,) = await harness(chromium_for_engine, harness_page, recorded, engine=engine)
    assert answer["metrics"]["predictions"] == list(native.metrics.predictions)
    difference = np.linalg.norm(delta_of(answer) - native.delta) / np.linalg.norm(native.delta)
    print(f"{stored}, {engine}: {difference:.1e}")
    assert difference < REDUCED_TOLERANCE
    if engine == "ort-webgpu":
        on_cpu = await harness(chromium_for_engine, harness_page, recorded, engine=engine, placement=True)
        print(f"on the CPU with ort-webgpu: {on_cpu}")
        assert ("QuantizeLinear" in on_cpu["prefix"]) == (stored == "int8")


@pytest.mark.large
@pytest.mark.full
async def test_a_task_whose_graphics_card_is_lost_ends_on_the_cpu_with_the_same_update(
    cases: dict[str, Case], chromium_with_gpu: Browser, harness_page: Path
) -> None:
    recorded = cases["vectors"].recorded
    (usual,) = await harness(chromium_with_gpu, harness_page, recorded, engine="ort-wasm")
    answer = await harness(chromium_with_gpu, harness_page, recorded, lose_device=True)
    assert answer["last"]["type"] == "done", answer["last"]
    first, last = answer["reasons"]
    assert first == "ort-webgpu: it was requested"
    assert last.startswith("ort-wasm")
    assert "the GPU was lost" in last
    assert answer["last"]["delta"] == usual["delta"]


@pytest.mark.large
@pytest.mark.parametrize("steps", [100, 1_000])
@pytest.mark.full
async def test_many_steps_leak_no_gpu_buffers(
    cases: dict[str, Case], chromium_with_gpu: Browser, harness_page: Path, steps: int
) -> None:
    recorded, folder = cases["vectors"].recorded, cases["vectors"].artifacts
    examples = np.tile(recorded.examples, (2, 1))[:10]
    few, many = (
        recorded_examples(folder, examples, [0, 1] * 5, kind="vectors", **BATCHES | {"batch_size": 1, "epochs": epochs})
        for epochs in (1, steps // 10)
    )
    before, after = await harness(chromium_with_gpu, harness_page, few, many, engine="ort-webgpu")
    assert after["metrics"]["trained_images"] == steps
    assert 0 < after["buffers"] <= before["buffers"] + 5
