"""The results of frozen layers are computed once for the same inputs."""

from __future__ import annotations

from pathlib import Path
from typing import Any, cast

import numpy as np

from fedbus.agents.core.learning.features import FrozenLayers, RememberedFeatures
from fedbus.agents.core.learning.interfaces import Copies, Tensor
from fedbus.agents.runtime.feature_store import SharedFeatures


class Frozen:
    """An engine whose frozen layers double their inputs. It counts the examples."""

    begin = predict = train_step = parameters = None

    def __init__(self, *, has_layers: bool = True) -> None:
        self.computed, self._has_layers = 0, has_layers

    def features(self, inputs: Tensor) -> Tensor:
        self.computed += len(inputs)
        return 2 * inputs if self._has_layers else inputs


def remembering(store: Path, digest: bytes = b"layers") -> tuple[RememberedFeatures, Frozen]:
    engine = Frozen()
    return RememberedFeatures(cast(Any, engine), FrozenLayers(digest, (2,), SharedFeatures(store))), engine


def test_an_example_is_computed_once_in_whatever_batch_it_comes(tmp_path: Path) -> None:
    remembered, engine = remembering(tmp_path / "features.sqlite")
    inputs = np.arange(8, dtype=np.float32).reshape(4, 2)
    np.testing.assert_array_equal(remembered.features(inputs[:3]), 2 * inputs[:3])
    np.testing.assert_array_equal(remembered.features(inputs[::-1]), 2 * inputs[::-1])
    assert engine.computed == 4


def test_another_process_finds_the_results_of_the_same_layers(tmp_path: Path) -> None:
    inputs = np.ones((1, 2), np.float32)
    remembering(tmp_path / "features.sqlite")[0].features(inputs)
    for digest, computed in ((b"layers", 0), (b"others", 1)):
        remembered, engine = remembering(tmp_path / "features.sqlite", digest)
        np.testing.assert_array_equal(remembered.features(inputs), 2 * inputs)
        assert engine.computed == computed


def test_copies_whose_features_are_known_are_not_made_again(tmp_path: Path) -> None:
    remembered, _ = remembering(tmp_path / "features.sqlite")
    made: list[int] = []

    def make() -> Tensor:
        made.append(1)
        return np.ones((3, 2), np.float32)

    for _ in range(2):
        np.testing.assert_array_equal(remembered.recall(Copies(b"photo", make)), np.full((3, 2), 2))
    assert len(made) == 1


def test_a_model_without_frozen_layers_gets_its_inputs_back() -> None:
    engine, inputs = RememberedFeatures(cast(Any, Frozen(has_layers=False)), None), np.ones(2, np.float32)
    assert engine.features(inputs) is engine.features(inputs) is inputs


def test_large_examples_are_converted_once_for_each_conversion(tmp_path: Path) -> None:
    photos = np.ones((3, 128), np.uint8)
    converted: list[int] = []

    def convert(examples: Tensor) -> Tensor:
        converted.append(len(examples))
        return examples[:, :2].astype(np.float32)

    for conversion, examples, count in [(b"a", photos, 1), (b"a", photos, 1), (b"b", photos, 2), (b"a", 2 * photos, 3)]:
        layers = FrozenLayers(b"layers", (2,), SharedFeatures(tmp_path / "features.sqlite"), conversion)
        features = RememberedFeatures(cast(Any, Frozen()), layers).of_stored(examples, convert)
        np.testing.assert_array_equal(features, 2 * examples[:, :2])
        assert len(converted) == count
