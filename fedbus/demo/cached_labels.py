"""Tell how many of a demo's labels are from the cache of earlier commands.

The run's labeller cannot count them, because the demo fills the same cache just before it. So compare the cache before
and after the command.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.sources import image_digest
from fedbus.agents.core.schemas.run_config import LabellingSpec, RunConfig
from fedbus.agents.labeller.cache import answers_by_image
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import StoredImages, load_dataset
from fedbus.data.wording import number_of
from fedbus.preparing.checks.run_data import read_sources
from fedbus.requests.sources import RunSources

_CACHING_PROVIDERS = ("model", "openai")
_SAMPLE = 20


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

    def in_words(self, photos: Iterable[NDArray[np.uint8]]) -> str:
        """Return a line on those of the labelled photos that needed no new answer, or "" if all did."""
        if not self._before:
            return ""
        after = answers_by_image(self._path, self._model)
        # With other classes or another prompt, a known photo gets a further answer.
        reused = {digest for digest, count in self._before.items() if after.get(digest) == count}
        are_reused = [image_digest(photo) in reused for photo in photos]
        if not any(are_reused):
            return ""
        share = f"{sum(are_reused):,} of the users' {number_of(len(are_reused), 'photos')}"
        return f"The labeller's answers for {share} came from its cache, {self._path}."


def users_photos(config: RunConfig, sources: RunSources) -> Iterator[NDArray[np.uint8]]:
    """Yield the photos that belong to a user. Nothing is read before the first is asked for."""
    data = read_sources(config, sources, verify_model=False)
    for indices in data.owned:
        yield from StoredImages(data.users, indices)
