"""The tests that every engine has to pass. New engines are included automatically."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pytest
from numpy.typing import NDArray

from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.core.learning.scores import losses
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.engines import choose, engines
from fedbus.artifacts.manifest import ArtifactManifest, artifact_paths, load_manifest
from fedbus.bus.errors import FedbusError

MANIFEST = load_manifest(DEFAULT_ARTIFACTS)
BASE = np.fromfile(DEFAULT_ARTIFACTS / MANIFEST.files["trainable"].path, "<f4").astype(np.float32)
KIND = open_task_type(MANIFEST.kind, MANIFEST.model)
IMAGES = np.random.default_rng(5).integers(0, 256, (4, 28, 28, 1), np.uint8)
LABELS = np.array([7, 0, 3, 7])
RATE = MANIFEST.optimizer.learning_rate


def open_named(name: str, manifest: ArtifactManifest, folder: Path) -> Engine:
    choice = choose(name, manifest.engines)
    paths = artifact_paths(manifest, folder)
    # Only the files that the engine names, because a client fetches no others.
    files = {role: paths[role] for role in choice.files(manifest)}
    return choice.maker.open(manifest, files, threads=1)


@pytest.fixture(params=engines(), scope="module")
def engine(request: pytest.FixtureRequest) -> Engine:
    """Open the engine with the bundled model, once for all tests: each task is independent of the previous one."""
    obstacle = engines()[request.param].rejection_reason()
    if obstacle is not None:
        pytest.skip(obstacle)
    return open_named(request.param, MANIFEST, DEFAULT_ARTIFACTS)


def features(engine: Engine, images: NDArray[np.uint8] = IMAGES) -> NDArray[np.float32]:
    return engine.features(KIND.inputs(images))


def train(engine: Engine, rate: float = RATE, *, steps: int = 2) -> NDArray[np.float32]:
    """Return the parameters after some steps from the base model."""
    engine.begin(BASE, rate)
    for _ in range(steps):
        engine.train_step(features(engine), LABELS)
    return engine.parameters()


def test_parameters_come_back_as_they_were_set(engine: Engine) -> None:
    other = np.arange(len(BASE), dtype=np.float32)
    for values in (BASE, other, BASE):
        engine.begin(values, None)
        assert np.array_equal(engine.parameters(), values)


def test_parameters_are_a_copy(engine: Engine) -> None:
    engine.begin(BASE, RATE)
    before = engine.parameters()
    engine.train_step(features(engine), LABELS)
    assert np.array_equal(before, BASE)


def test_prediction_returns_one_output_per_example_and_changes_nothing(engine: Engine) -> None:
    engine.begin(BASE, None)
    outputs = engine.predict(features(engine))
    assert outputs.shape == (4, len(MANIFEST.model.classes))
    assert outputs.dtype == np.float32
    assert np.array_equal(engine.predict(features(engine)), outputs)
    assert np.array_equal(engine.parameters(), BASE)


def test_predictions_do_not_depend_on_the_batch(engine: Engine) -> None:
    engine.begin(BASE, None)
    together = engine.predict(features(engine))
    alone = np.concatenate([engine.predict(features(engine, IMAGES[at : at + 1])) for at in range(4)])
    np.testing.assert_allclose(alone, together, rtol=1e-5, atol=1e-5)


def test_the_loss_is_that_of_the_task_type_with_label_smoothing(engine: Engine) -> None:
    engine.begin(BASE, RATE)
    outputs = engine.predict(features(engine))
    every = np.stack([losses(outputs, np.full(4, label)) for label in range(outputs.shape[1])])
    smoothing = MANIFEST.label_smoothing
    expected = (1 - smoothing) * losses(outputs, LABELS).mean() + smoothing * every.mean()
    assert engine.train_step(features(engine), LABELS) == pytest.approx(expected, rel=1e-5)


def test_training_steps_lower_the_loss(engine: Engine) -> None:
    engine.begin(BASE, RATE)
    losses = [engine.train_step(features(engine), LABELS) for _ in range(5)]
    assert losses[-1] < losses[0]


def test_the_first_step_is_proportional_to_the_learning_rate(engine: Engine) -> None:
    small, large = (train(engine, rate, steps=1) - BASE for rate in (0.01, 0.1))
    np.testing.assert_allclose(10 * small, large, atol=1e-5)
    assert np.abs(large).max() > 1e-3


def test_a_task_is_independent_of_the_previous_one(engine: Engine) -> None:
    first = train(engine)
    train(engine, 10 * RATE)
    assert np.array_equal(train(engine), first)


def test_two_engines_give_the_same_bits(engine: Engine, request: pytest.FixtureRequest) -> None:
    other = open_named(request.node.callspec.params["engine"], MANIFEST, DEFAULT_ARTIFACTS)
    assert np.array_equal(train(engine), train(other))


@pytest.mark.parametrize("rate", [0.0, -1.0, float("nan"), 1e-60])
def test_a_learning_rate_must_be_a_positive_float32(engine: Engine, rate: float) -> None:
    with pytest.raises(FedbusError):
        engine.begin(BASE, rate)


def test_arguments_that_do_not_fit_the_model_are_rejected(engine: Engine) -> None:
    with pytest.raises(FedbusError):
        engine.begin(BASE[:-1], RATE)
    engine.begin(BASE, RATE)
    with pytest.raises(FedbusError):
        engine.train_step(features(engine), LABELS[:-1])
    with pytest.raises(FedbusError):
        engine.features(KIND.inputs(IMAGES)[:, :, 1:])


def test_a_damaged_file_is_rejected(engine: Engine, tmp_path: Path, request: pytest.FixtureRequest) -> None:
    name = request.node.callspec.params["engine"]
    for file in MANIFEST.files_of(engines()[name].opens).values():
        (tmp_path / file.path).write_bytes(b"not a model")
    with pytest.raises(FedbusError):
        open_named(name, MANIFEST, tmp_path)
