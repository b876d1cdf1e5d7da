"""The label provider ``model``, an image classifier that runs on this machine and needs no key."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from itertools import chain
from typing import TYPE_CHECKING

from fedbus.agents.core.labels.labels import Answer, UserLabels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.sources import Images, image_digest
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.cache import AnswerCache, open_cache
from fedbus.agents.labeller.providers import FreeProvider, LoadImages, check_provider
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.cores import available_cores

if TYPE_CHECKING:
    from fedbus.agents.labeller.image_classifier import ImageClassifier

_BATCH = 4
"""Images that one core classifies together. Larger batches are not faster, and show less progress."""


class ModelLabeller:
    """Ask an image classifier about images, and cache its answers."""

    def __init__(self, classifier: ImageClassifier, cache: AnswerCache, on_answers: Callable[[int], None]) -> None:
        self._classifier, self._cache, self._on_answers = classifier, cache, on_answers

    async def answers(self, images: Images) -> list[Answer]:
        """Return the class of each image, uint8 [height, width, channels]. Equal images are classified once."""
        digests = [image_digest(image) for image in images]
        by_digest = dict(zip(digests, images, strict=True))
        answers = self._cache.find(by_digest)
        if answers:
            self._on_answers(len(answers))
        new = [digest for digest in by_digest if digest not in answers]
        at_once = _BATCH * available_cores()
        for start in range(0, len(new), at_once):
            group = new[start : start + at_once]
            batches = [[by_digest[digest] for digest in group[at : at + _BATCH]] for at in range(0, len(group), _BATCH)]
            given = await asyncio.gather(*(asyncio.to_thread(self._classifier.classify, batch) for batch in batches))
            classified = dict(zip(group, chain(*given), strict=True))
            self._cache.keep(classified)
            self._on_answers(len(classified))
            answers |= classified
        return [answers[digest] for digest in digests]


class ModelProvider(FreeProvider):
    """Labels from an image classifier on this machine."""

    users_at_once = 1
    """Users share the cores, so labelling several at once is not faster."""

    def __init__(self, labeller: ModelLabeller, load: LoadImages, matcher: LabelMatcher) -> None:
        self._labeller, self._load, self._matcher = labeller, load, matcher

    async def label(self, user: UserShard) -> UserLabels:
        """Return the most probable class of each of the user's images, if the classifier is sure enough."""
        return settle(await self._labeller.answers(await self._load(user.shard)), self._matcher)


@contextlib.asynccontextmanager
async def model_labeller(
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    on_answers: Callable[[int], None] = lambda _: None,
) -> AsyncIterator[ModelLabeller]:
    """Load the model, and yield a labeller for these classes.

    Args:
        on_answers: called with the number of images in a batch when they are classified, and with that of all images
            that the cache knows.

    Raises:
        LabelModelError: a package is missing, or the model cannot be loaded or knows none of the classes.
        LabellingError: the cache cannot be used.
    """

    def load() -> ImageClassifier:
        check_provider(spec.provider, settings, model=spec.model)
        from fedbus.agents.labeller.image_classifier import ImageClassifier

        return ImageClassifier(spec.model, classes, settings.min_probability)

    # In a thread, because the heartbeats continue meanwhile.
    classifier = await asyncio.to_thread(load)
    with open_cache(settings.cache, model=spec.model, prompt=classifier.version) as cache:
        yield ModelLabeller(classifier, cache, on_answers)
