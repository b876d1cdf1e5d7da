"""Provide the labels of a run from the sources that need no API.

The provider ``openai`` has its own module, because its package takes seconds to import.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.errors import LabellingError, LabelModelError, LabelsFileError, own_labeller_needed
from fedbus.agents.core.labels.labels import RawLabel, UserLabels, settle
from fedbus.agents.core.labels.matching import LabelMatcher
from fedbus.agents.core.labels.simulated import SimulatedLabeller
from fedbus.agents.core.labels.sources import Images, RecordedLabels, image_digest
from fedbus.agents.core.schemas.run_config import OWN_LABELLER, LabellingSpec
from fedbus.agents.core.schemas.run_dataset import UserShard
from fedbus.agents.labeller.cache import RawLabelCache, open_cache
from fedbus.agents.labeller.known_models import traits_of
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.agents.runtime.machine import available_cores
from fedbus.artifacts.errors import ExportError
from fedbus.bus.process.installation import install_command
from fedbus.bus.process.tasks import gather_or_cancel
from fedbus.bus.schemas.values import Ref
from fedbus.data.encodings import read_utf_8

LabelUser = Callable[[UserShard], Coroutine[Any, Any, UserLabels]]
LoadImages = Callable[[Ref], Awaitable[NDArray[np.uint8]]]
"""Function that reads a user's images: uint8 [n, height, width, channels]."""

_BATCH_SIZE = 4
"""Images that one core classifies together. Larger batches are not faster, and show less progress."""


def check_provider(name: str, settings: LabellerSettings, *, model: str = "") -> None:
    """Check that this machine has the key, the file or the model that a provider needs, before a run starts.

    Args:
        name: the provider. ``model`` can be followed by its model, as in ``model:OWNER/NAME``.
        settings: the labeller's settings on this machine.
        model: the model of the provider ``model`` if ``name`` does not have it.

    Raises:
        LabellingError: a key, a file, a package or the model is missing or invalid.
    """
    provider, _, named = name.partition(":")
    if provider == "model":
        _check_model(named or model)
    elif name == "openai":
        # Both calls raise an error if their setting is unusable.
        settings.api_key()
        settings.base_url()
    elif name == "recorded":
        read_recorded(settings.labels_file)


def unusable_providers(settings: LabellerSettings) -> dict[str, str]:
    """Return why the built-in labeller refuses every run of a provider until it restarts with other settings."""
    reasons: dict[str, str] = {OWN_LABELLER: own_labeller_needed().with_hint}
    # A file of labels may still be written or corrected.
    for provider in ["openai"] if settings.labels_file else ["openai", "recorded"]:
        try:
            check_provider(provider, settings)
        except LabellingError as error:
            reasons[provider] = error.with_hint
    return reasons


def _check_model(source: str) -> None:
    """Check that the packages for a model are installed and that it exists, without loading them."""
    # Imported here, because the client of the hub loads slowly.
    from fedbus.artifacts.siglip.files import has_both_encoders
    from fedbus.artifacts.sources.hub import check_exists, known_config

    model = str(Path(source).expanduser())
    missing = [package for package in ("torch", "transformers") if find_spec(package) is None]
    try:
        check_exists(model)
        if missing and traits_of(source).needs_torch and not has_both_encoders(known_config(model)):
            raise LabelModelError(
                f"the labeller {source!r} needs the package {missing[0]}, which comes with fedbus[export]",
                hint=install_command("fedbus[export]"),
            )
    except ExportError as error:
        raise LabelModelError(error.message, hint=error.hint) from None


async def _accept_any_cost(users: Sequence[UserShard]) -> None:
    """Accept any users, because their labels cost nothing."""


@dataclass(frozen=True)
class Provider:
    """Source of the labels of a run.

    Attributes:
        label: returns the labels of a user's examples, in their order. It raises a ``LabellingError`` if an operator
            has to change something first, and ``ApiUnavailableError`` if an API does not answer at the moment.
        users_at_once: number of users to label in parallel. Their labels are published together.
        prompt_version: version of the prompt, or None if the provider has no prompt.
        check_cost: raises ``CostLimitError`` if labelling these users is expected to cost more than the limit.
        notice: what the operator has to know about the labels, or an empty text.
        own_name: the name of an own labeller, which takes the place of the source in the run's settings.
        min_probability: the labeller's setting of this name, or None if the provider has no probabilities.
    """

    label: LabelUser
    users_at_once: int
    prompt_version: str | None = None
    check_cost: Callable[[Sequence[UserShard]], Awaitable[None]] = _accept_any_cost
    notice: str = ""
    own_name: str = ""
    min_probability: float | None = None


def truth_provider(labeller: SimulatedLabeller) -> Provider:
    """Return the provider of the dataset's own labels, some of them replaced at random."""

    async def label(user: UserShard) -> UserLabels:
        return labeller.label(user.user)

    # A label takes microseconds, so publishing many users together is what makes this provider fast.
    return Provider(label, users_at_once=10_000)


def recorded_provider(path: Path | None, load: LoadImages, matcher: LabelMatcher) -> Provider:
    """Return the provider of the raw labels in a file."""
    raw_labels = read_recorded(path)

    async def label(user: UserShard) -> UserLabels:
        return raw_labels.label(user.user, await load(user.examples), matcher)

    # The images of these users are in memory together.
    return Provider(label, users_at_once=64)


def labels_from(
    raw_labels: Callable[[Images], Awaitable[list[RawLabel]]], load: LoadImages, matcher: LabelMatcher
) -> LabelUser:
    """Return a function that gets the raw labels of a user's images, and matches them to the classes."""

    async def label(user: UserShard) -> UserLabels:
        return settle(await raw_labels(await load(user.examples)), matcher)

    return label


def read_recorded(path: Path | None) -> RecordedLabels:
    """Return the raw labels in ``FEDBUS_LABELS_FILE``. Raise LabelsFileError if it is not set or malformed."""
    if path is None:
        raise LabelsFileError("no file of recorded labels is given", hint="set FEDBUS_LABELS_FILE to its path")
    try:
        return RecordedLabels(read_utf_8(path).encode(), str(path))
    except UnicodeError as error:
        raise LabelsFileError(f"{path} is not JSON: {error}") from None
    except OSError as error:
        raise LabelsFileError(f"{path} cannot be read: {error.strerror}", hint="check FEDBUS_LABELS_FILE") from None


if TYPE_CHECKING:
    from fedbus.agents.labeller.classifiers import Classifier


class ModelLabeller:
    """Ask an image classifier about images, and cache its raw labels."""

    def __init__(self, classifier: Classifier, cache: RawLabelCache, on_labelled: Callable[[int], None]) -> None:
        self._classifier = classifier
        self._cache = cache
        self._on_labelled = on_labelled
        self.notice = classifier.notice

    async def raw_labels(self, images: Images) -> list[RawLabel]:
        """Return the class of each image, uint8 [height, width, channels]. Equal images are classified once."""
        digests = [image_digest(image) for image in images]
        # Indices, because the images of a test set may not fit into memory together.
        index_of = {digest: index for index, digest in enumerate(digests)}
        raw_labels = self._cache.find(index_of)
        if raw_labels:
            self._on_labelled(len(raw_labels))
        new = [digest for digest in index_of if digest not in raw_labels]
        batches = _batches(new)

        async def work() -> None:
            # Some images take longer than others, so each core takes the next batch when it is free.
            for batch in batches:
                pictures = [images[index_of[digest]] for digest in batch]
                found = await asyncio.to_thread(self._classifier.classify, pictures)
                classified = dict(zip(batch, found, strict=True))
                self._cache.keep(classified)
                self._on_labelled(len(classified))
                raw_labels.update(classified)

        await gather_or_cancel(work() for _ in range(available_cores()))
        return [raw_labels[digest] for digest in digests]


def _batches(digests: Sequence[str]) -> Iterator[Sequence[str]]:
    """Yield batches that shrink at the end, so that all cores finish at about the same time."""
    start = 0
    while start < len(digests):
        share = math.ceil((len(digests) - start) / available_cores())
        end = start + min(_BATCH_SIZE, share)
        yield digests[start:end]
        start = end


@contextlib.asynccontextmanager
async def model_labeller(
    classes: Sequence[str],
    spec: LabellingSpec,
    settings: LabellerSettings,
    on_labelled: Callable[[int], None] = lambda _: None,
    *,
    descriptions: Mapping[str, str] | None = None,
) -> AsyncIterator[ModelLabeller]:
    """Load the model, and yield a labeller for these classes.

    Args:
        on_labelled: called with the number of images in a batch when they are classified, and with that of all images
            that the cache knows.
        descriptions: what some classes look like, by name. Only a model that reads texts uses them.

    Raises:
        LabelModelError: a package is missing, or the model cannot be loaded or knows none of the classes.
        LabellingError: the cache cannot be used.
    """

    def load() -> Classifier:
        check_provider(spec.provider, settings, model=spec.model)
        from fedbus.agents.labeller.classifiers import open_classifier

        return open_classifier(spec.model, classes, settings.min_probability_of(spec.model), descriptions)

    # Loading takes long. In a thread, it does not block the agent's heartbeats.
    classifier = await asyncio.to_thread(load)
    with open_cache(settings.cache, model=spec.model, prompt=classifier.version) as cache:
        yield ModelLabeller(classifier, cache, on_labelled)
