"""OpenVINO computes the frozen layers of large encoders, and runs say so for their replays."""

from __future__ import annotations

import multiprocessing
import warnings
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.learning.features import RememberedFeatures
from fedbus.agents.core.schemas.events import ModelEvaluated
from fedbus.agents.runtime.engines import EngineUnavailableError, choose, open_engine, open_remembering
from fedbus.artifacts.engines import runtimes
from fedbus.artifacts.engines.step import StepEngine
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.recording.files import RecordingContent, load_recording, record
from fedbus.data.dataset import DatasetManifest, ExampleEntry, write_dataset
from fedbus.data.image_format import ImageFormat
from fedbus.replays.outcome import Difference
from fedbus.replays.replay import replay_run
from fedbus.replays.scoring import recorded_held_out
from fedbus.requests.sources import RunSources
from fedbus.simulation.simulate import SimulationOptions, simulate
from tests.conftest import BuiltOnce
from tests.support import small_encoders, small_vit
from tests.support.resolving import resolve_settings

needs_runtime = pytest.mark.skipif(not runtimes.machine_runtime(), reason="needs OpenVINO, VNNI and bfloat16")
ENCODER = "fedbus.artifacts.engines.openvino_encoder"
DEADLINE_S = 60


@pytest.fixture(autouse=True)
def small_models_count_as_large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runtimes, "MIN_PARAMETERS", 0)


@pytest.fixture
def vit(built_once: BuiltOnce) -> Path:
    return small_vit.small_vit_artifacts(built_once)


def engine_of(folder: Path, *, callers: int = 1) -> StepEngine:
    manifest = load_manifest(folder)
    engine = StepEngine(manifest, artifact_paths(manifest, folder))
    assert engine.use_fastest_runtime(callers)
    return engine


def remembering(folder: Path, *, threads: int = 1) -> RememberedFeatures:
    manifest = load_manifest(folder)
    choice = choose(offered=manifest.engines)
    return open_remembering(manifest, artifact_paths(manifest, folder), choice=choice, threads=threads)


def in_onnxruntime(folder: Path, pixels: NDArray[np.float32]) -> NDArray[np.float32]:
    manifest = load_manifest(folder)
    return open_engine(manifest, artifact_paths(manifest, folder), with_runtime=False).features(pixels)


@needs_runtime
def test_a_vit_has_the_features_of_transformers_also_with_fewer_patches(vit: Path) -> None:
    engine = engine_of(vit)
    features = engine.features(small_vit.PIXELS)
    assert small_vit.error_of(features, thinning=1) < 0.04
    assert not np.array_equal(features, in_onnxruntime(vit, small_vit.PIXELS))
    assert small_vit.error_of(engine.thinned_features(small_vit.PIXELS, 4), thinning=4) < 0.04


@needs_runtime
@pytest.mark.parametrize("name", small_encoders.ENCODERS)
def test_other_encoders_have_the_features_of_transformers(built_once: BuiltOnce, name: str) -> None:
    source, folder = small_encoders.small_encoder(built_once, name)
    features = engine_of(folder).features(small_encoders.PIXELS)
    assert small_encoders.error_of(features, source) < 0.05
    assert not np.array_equal(features, in_onnxruntime(folder, small_encoders.PIXELS))


@needs_runtime
def test_features_depend_on_the_runtime_but_not_on_batch_or_threads(vit: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = engine_of(vit).features(small_vit.PIXELS)
    assert np.array_equal(remembering(vit, threads=2).features(small_vit.PIXELS[::-1]), expected[::-1])
    with ThreadPoolExecutor(3) as pool:
        alone = pool.map(engine_of(vit, callers=2).features, small_vit.PIXELS[:, None])
    assert np.array_equal(np.concatenate(list(alone)), expected)

    # The cache has the runtime's features now.
    monkeypatch.setattr(runtimes, "machine_runtime", lambda: None)
    assert np.array_equal(remembering(vit).features(small_vit.PIXELS), in_onnxruntime(vit, small_vit.PIXELS))


@needs_runtime
def test_a_simulations_forked_worker_computes_features_after_a_labeller(vit: Path) -> None:
    inherited = engine_of(vit)
    expected = inherited.features(small_vit.PIXELS)
    engine_of(vit, callers=2).features(small_vit.PIXELS)

    def work() -> None:
        for engine in (inherited, engine_of(vit)):
            assert np.array_equal(engine.features(small_vit.PIXELS), expected)

    worker = multiprocessing.get_context("fork").Process(target=work, daemon=True)
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        worker.start()
    worker.join(DEADLINE_S)
    worker.kill()
    assert worker.exitcode == 0


def test_onnxruntime_takes_over_if_openvino_fails_or_computes_other_features(
    vit: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    # This also runs on processors that lack the instructions.
    monkeypatch.setattr(runtimes, "machine_runtime", lambda: "openvino 1")
    if find_spec("openvino"):
        monkeypatch.setattr(f"{ENCODER}._gelu", lambda values: values * values)
    assert np.array_equal(engine_of(vit).features(small_vit.PIXELS), in_onnxruntime(vit, small_vit.PIXELS))
    assert "openvino 1" in caplog.text


def recorded_run(artifacts: Path, folder: Path) -> RecordingContent:
    """Simulate a round on random photos."""
    classes = load_manifest(artifacts).model.classes
    image = ImageFormat(size=small_vit.SIDE, channels=3)
    header = DatasetManifest(name="noise", licence="MIT", notice="", image=image, classes=classes)
    for seed, name in enumerate(("users", "held_out")):
        photos = np.random.default_rng(seed).integers(0, 256, (10, image.size, image.size, 3), np.uint8)
        entries = [ExampleEntry(id=f"{name}-{n}", source="", label=label) for n, label in enumerate(2 * classes)]
        write_dataset(folder / name, header, entries, photos)
    config = resolve_settings({"users": 2, "images_per_user": 5, "rounds": 1}, Path()).config
    sources = RunSources(artifacts, folder / "users")
    run = simulate("run", config, sources, SimulationOptions(workers=1, keeps_updates=True))
    run_to_end(record(run.bus, "run", folder / "run.jsonl", include="all"))
    return load_recording(folder / "run.jsonl")


def runtimes_of(recording: RecordingContent) -> set[str | None]:
    payloads = (stored.event.data for stored in recording.events)
    return {data.runtime for data in payloads if isinstance(data, ModelEvaluated)}


def differences(recording: RecordingContent) -> list[Difference]:
    with recorded_held_out(recording) as held_out:
        assert held_out is not None
        return replay_run(recording.events, recording.objects, held_out=held_out).differences


@pytest.mark.parametrize("recorded", [None, "onnxruntime 1.19.2 with avx2"])
def test_int8_of_another_onnxruntime_is_neither_scored_again_nor_taken_from_the_cache(
    recorded: str | None, vit: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(runtimes, "machine_runtime", lambda: None)
    with monkeypatch.context() as earlier:
        earlier.setattr("fedbus.agents.runtime.engines.onnx_runtime", lambda _: recorded)
        older = recorded_run(vit, tmp_path / "older")
        older_key = remembering(vit)._frozen.digest
    with pytest.raises(EngineUnavailableError, match=recorded or "unknown version"):
        differences(older)
    assert replay_run(older.events, older.objects).differences == []
    assert remembering(vit)._frozen.digest != older_key
    assert differences(recorded_run(vit, tmp_path / "newer")) == []


@needs_runtime
def test_a_replay_evaluates_with_the_runs_runtime_or_says_that_it_lacks_it(
    vit: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as without_runtime:
        without_runtime.setattr(runtimes, "machine_runtime", lambda: None)
        older = recorded_run(vit, tmp_path / "older")
    newer = recorded_run(vit, tmp_path / "newer")
    assert runtimes_of(older) == {runtimes.onnx_runtime(load_manifest(vit))}
    assert runtimes_of(newer) == {runtimes.machine_runtime()}
    assert differences(older) == differences(newer) == []

    monkeypatch.setattr("fedbus.replays.scoring.machine_runtime", lambda: "openvino 1")
    with pytest.raises(EngineUnavailableError, match=runtimes.machine_runtime()):
        differences(newer)
    assert replay_run(newer.events, newer.objects).differences == []
