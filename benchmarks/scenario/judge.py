"""Score models of the main job on one split of the example photos, against a labeller and against the truth."""

from __future__ import annotations

import asyncio
import tomllib
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.labels import Answer
from fedbus.agents.core.learning.interfaces import Engine
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.providers import model_labeller
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.data.dataset import HELD_OUT, USERS, load_dataset
from fedbus.data.unseen_things import thing_of, unseen_photos

GROUPS = ("users' photos", "same things", "unseen things")
OWN, SAME, UNSEEN = range(len(GROUPS))
TRUE_CLASSES: dict[str, list[str]] = tomllib.loads(Path(__file__).with_name("true_classes.toml").read_text())
"""The first names of the true classes, for each thing that has a class in ImageNet."""


class Labels(NamedTuple):
    """A labeller's best class for each photo, and whether it is sure enough for that to become the label."""

    classes: NDArray[np.int64]
    is_sure: NDArray[np.bool_]


class Judge:
    """Knows the users' photos and the held-out ones in the folder ``data``, in this order.

    Attributes:
        groups: the index in ``GROUPS`` for each photo.
        features: the results of the frozen layers, which the cache shares with simulated runs.
        base: the parameters of the base model's head.
    """

    def __init__(self, artifacts: Path, data: Path) -> None:
        self._manifest = load_manifest(artifacts, verify=False)
        self._paths = artifact_paths(self._manifest, artifacts)
        users = load_dataset(data / USERS)
        held_out = load_dataset(data / HELD_OUT)
        self.images = np.concatenate([users.images, held_out.images])
        self.groups = np.repeat([OWN, SAME], [len(users), len(held_out)])
        for index in unseen_photos(users.manifest.images, held_out.manifest.images):
            self.groups[len(users) + index] = UNSEEN
        things = [thing_of(photo) or "" for photo in (*users.manifest.images, *held_out.manifest.images)]
        self._is_true = true_classes(things, self._manifest.model.classes)
        self.base = np.fromfile(self._paths["trainable"], np.float32)
        self.engine = self._open_engine()
        with ThreadPoolExecutor() as pool:
            parts = pool.map(self._features_of, np.array_split(self.images, available_cores()))
            self.features = np.concatenate(list(parts))

    def labels(self, labelling: LabellingSpec) -> Labels:
        """Return what a labeller says about the photos."""
        classes = self._manifest.model.classes

        async def ask() -> list[Answer]:
            async with model_labeller(classes, labelling, LabellerSettings()) as labeller:
                return await labeller.answers(self.images)

        answers = asyncio.run(ask())
        best = [classes.index(answer.text) for answer in answers]
        return Labels(np.array(best), np.array([not answer.failure for answer in answers]))

    def predictions(self, head: NDArray[np.float32]) -> NDArray[np.int64]:
        """Return the class that the model with this head predicts for each photo."""
        self.engine.begin(head, None)
        return np.asarray(self.engine.predict(self.features).argmax(1))

    def figures(self, predictions: NDArray[np.int64], labels: Labels) -> list[float]:
        """Return the agreement with the labels in each group, and then the true accuracy in each."""
        is_right = self._is_true[np.arange(len(predictions)), predictions]
        agreement = self._shares(predictions == labels.classes, among=labels.is_sure)
        return agreement + self._shares(is_right, among=np.asarray(self._is_true.any(axis=1)))

    def _shares(self, hits: NDArray[np.bool_], among: NDArray[np.bool_]) -> list[float]:
        return [float(hits[among & (self.groups == group)].mean()) for group in (OWN, SAME, UNSEEN)]

    def _open_engine(self) -> Engine:
        return open_remembering(self._manifest, self._paths, choice=choose(offered=self._manifest.offered))

    def _features_of(self, images: NDArray[np.uint8]) -> NDArray[np.float32]:
        # Engines are not thread-safe, so each thread opens its own.
        engine = self._open_engine()
        task_type = open_task_type(self._manifest.kind, self._manifest.model)
        return np.concatenate([engine.features(task_type.inputs(image[None])) for image in images])


def true_classes(things: Sequence[str], classes: Sequence[str]) -> NDArray[np.bool_]:
    """Return whether each class is true for each thing, [things, classes]."""
    # A class has synonyms after commas. If two classes share a name, as bird and machine do, the first one is meant.
    first_names = [name.split(",")[0].split(" (")[0] for name in classes]
    is_true = np.zeros((len(things), len(classes)), np.bool_)
    for row, thing in enumerate(things):
        for name in TRUE_CLASSES.get(thing, ()):
            is_true[row, first_names.index(name)] = True
    return is_true
