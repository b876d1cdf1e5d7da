"""Tell how many of a demo's labels are from the cache of earlier commands.

The run's labeller cannot count them, because the demo fills the same cache just before it. So compare the cache before
and after the command.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.labeller.cache import answers_by_image
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import StoredImages, load_dataset
from fedbus.preparing.checks.run_data import ReadSources

_CACHING_PROVIDERS = ("model", "openai")
_SAMPLE = 20


class ReusedLabels(NamedTuple):
    """How many of the users' photos got their labels from the file ``cache``."""

    photos: int
    total: int
    cache: Path


class EarlierLabels:
    """The labeller's cache as it is now. Create this before the command labels anything."""

    def __init__(self, labelling: LabellingSpec) -> None:
        self._path = LabellerSettings().cache
        self._model = labelling.model
        self._before = answers_by_image(self._path, self._model) if labelling.provider in _CACHING_PROVIDERS else {}

    def knows_most_of(self, dataset: Path) -> bool:
        """Return whether the labeller has seen most photos of a dataset before, judging by a sample."""
        if not self._before:
            return False
        photos = StoredImages(load_dataset(dataset, verify=False))
        sample = photos[:: max(1, len(photos) // _SAMPLE)]
        known = sum(image_digest(photo) in self._before for photo in sample)
        return 2 * known > len(sample)

    def reused_for(self, data: ReadSources) -> ReusedLabels | None:
        """Return how many of the users' photos needed no new answer, or None if all did."""
        if not self._before:
            return None
        photos = users_photos(data)
        reused = self.count_reused(photos)
        return ReusedLabels(reused, len(photos), self._path) if reused else None

    def count_reused(self, photos: Iterable[NDArray[np.uint8]]) -> int:
        """Return how many of the labelled photos needed no new answer."""
        after = answers_by_image(self._path, self._model)
        # With other classes or another prompt, a known photo gets a further answer.
        reused = {digest for digest, count in self._before.items() if after.get(digest) == count}
        return sum(image_digest(photo) in reused for photo in photos)


def users_photos(data: ReadSources) -> StoredImages:
    """Return the photos that belong to a user. Each is read when it is asked for."""
    # A dataset keeps the examples that it has read, so the copy frees them together with the result.
    return StoredImages(replace(data.users), [index for indices in data.owned for index in indices])
