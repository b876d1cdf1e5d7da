"""Simulations with the engine torch end with the model of onnxruntime, except for rounding."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, UpdateSubmitted
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.engines import engines
from fedbus.artifacts.building.build import build_artifacts
from fedbus.artifacts.manifest import STEP, load_manifest
from fedbus.artifacts.options import BuildOptions
from fedbus.artifacts.sources.image_classifier import load_base
from fedbus.artifacts.torch_engine.engine import TorchEngine
from fedbus.bus.errors import FedbusError
from fedbus.cli.main import app
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from tests.support.resolving import resolve_settings
from tests.support.small_data import sources
from tests.unit.simulation.test_simulate import events_of

PERCEPTRON = DEFAULT_ARTIFACTS.with_name("perceptron")
ALL = {"select": "all", "batch_size": 4}


def simulated(artifacts: Path, settings: dict[str, Any], **options: Any) -> SimulatedBus:
    config = resolve_settings({"users": 3, "images_per_user": 6, "rounds": 2, **settings}, Path()).config
    return simulate("trial", config, sources(artifacts), SimulationOptions(**{"workers": 1, **options}))


def change_of(run: SimulatedBus) -> Any:
    last, first = (run.bus.objects.read(model) for model in (run.finished.final_model, run.started.base_model))
    return np.frombuffer(last, "<f4") - np.frombuffer(first, "<f4")


def assert_alike(found: SimulatedBus, expected: SimulatedBus) -> None:
    assert np.linalg.norm(change_of(found) - change_of(expected)) < 1e-4 * np.linalg.norm(change_of(expected))
    losses = [[data.updated.loss for data in events_of(run, ModelEvaluated)] for run in (found, expected)]
    assert losses[0] == pytest.approx(losses[1], rel=1e-4)


@pytest.mark.parametrize(
    ("artifacts", "settings"),
    [
        pytest.param(DEFAULT_ARTIFACTS, {}, id="default"),
        pytest.param(PERCEPTRON, {"training": ALL | {"momentum": 0.5, "proximal": 1.0}}, id="momentum and FedProx"),
        pytest.param(PERCEPTRON, {"training": ALL, "strategy": "scaffold"}, id="SCAFFOLD"),
        pytest.param(PERCEPTRON, {"training": ALL | {"ditto": 0.5}}, id="Ditto"),
        pytest.param(
            PERCEPTRON, {"training": ALL | {"personal": [load_manifest(PERCEPTRON).trainable[-1].name]}}, id="FedPer"
        ),
    ],
)
def test_a_run_ends_as_with_onnxruntime_and_names_its_engine(
    artifacts: Path, settings: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = simulated(artifacts, settings)
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 0.0)
    monkeypatch.setattr("os.fork", lambda: pytest.fail("CUDA does not survive a fork"))
    run = simulated(artifacts, settings, device="cpu", workers=2)
    assert_alike(run, expected)
    assert {data.engine for data in events_of(run, UpdateSubmitted)} == {f"torch/{torch.__version__} native, cpu"}


@pytest.mark.large
def test_frozen_layers_run_once_for_the_same_examples(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("fedbus.agents.runtime.feature_store.cache_folder", lambda: tmp_path)
    options, folder = BuildOptions("head", engines=(STEP,)), tmp_path / "head"
    base = load_base(str(DEFAULT_ARTIFACTS / "base"))
    # Each frozen layer adds seconds to the build.
    del base.model.vit.layers[1:]
    build_artifacts(base, options, folder, command="test")
    first = simulated(folder, {"training": ALL}, engine="torch")
    assert_alike(first, simulated(folder, {"training": ALL}))
    monkeypatch.setattr(TorchEngine, "features", lambda *_: pytest.fail("the features are known"))
    assert simulated(folder, {"training": ALL}, engine="torch").finished == first.finished


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"engine": "pytorch"}, "--engine onnxruntime or torch"),
        ({"engine": "cuda"}, "use --device cuda"),
        ({"device": "gpu"}, "use cuda, cuda:N"),
        ({"device": "cuda:99"}, "CUDA.*omit --device"),
        ({"device": "phones,slow=0.2"}, "use --devices phones,slow=0.2"),
        ({"device": "trace.csv"}, "use --devices trace.csv"),
        ({"devices": "cuda:0"}, "use --device cuda:0"),
        ({"devices": "GPU", "engine": "torch"}, "use --device cuda"),
        ({"engine": "onnxruntime", "device": "cpu"}, "only the engine torch"),
    ],
)
def test_a_wrong_engine_or_device_is_refused_with_what_to_write(options: dict[str, str], said: str) -> None:
    with pytest.raises(FedbusError, match=said):
        fedbus.simulate(**options)
    with pytest.raises(FedbusError, match=said):
        CliRunner().invoke(app, ["simulate", *(f"--{k}={v}" for k, v in options.items())], catch_exceptions=False)


def test_a_missing_torch_is_reported_with_its_installation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "torch", None)
    with pytest.raises(FedbusError, match=r"(?s)needs the package torch.*install.* torch"):
        fedbus.simulate(device="cuda")


def test_a_training_function_takes_no_device() -> None:
    with pytest.raises(FedbusError, match="replaces the engine"):
        fedbus.simulate(device="cpu", train=lambda parameters, task: parameters)


def test_clients_do_not_have_the_engine() -> None:
    assert "torch" not in engines()
