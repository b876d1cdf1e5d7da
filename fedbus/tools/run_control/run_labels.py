"""Read the photos of a run's users, each with its label and with what the labeller has found."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.photo_labels import Opinion, Opinions, UserPhotos
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.interface import EventBus, stored_events
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.subjects import filter_of
from fedbus.data.user_dataset import decode_examples


class LabelledPhoto(NamedTuple):
    """One of the users' photos.

    Attributes:
        file: its path below the folder of photos.
        pixels: as the model and the labeller have seen it, [height, width, channels].
        label: the index of its class in the run, or None if it has no label.
        is_by_person: whether that label is from a class folder or a correction.
    """

    file: str
    pixels: NDArray[np.uint8]
    label: int | None
    is_by_person: bool
    opinion: Opinion


async def labelled_photos(bus: EventBus, started: RunStarted, dataset: RunDataset) -> AsyncIterator[LabelledPhoto]:
    """Yield the photos that have been labelled so far. Only runs whose dataset has a ``name`` know their files.

    Raises:
        ObjectMissingError: the photos were deleted, or are not in the recording.
    """
    users = {user.user: user for user in dataset.users}
    async for stored in stored_events(bus, filter_of(ImagesLabelled, run=started.run)):
        labelled = stored.event.data
        assert isinstance(labelled, ImagesLabelled)
        user = users.pop(labelled.user, None)
        if user is None or user.photos is None:
            continue
        photos = await read_document(bus, user.photos, UserPhotos)
        images, _ = decode_examples(await bus.objects.get(user.examples))
        opinions = await _opinions(bus, labelled)
        for index, label in enumerate(labelled.labels):
            is_by_person = label is not None and label == photos.true_labels[index]
            yield LabelledPhoto(photos.files[index], images[index], label, is_by_person, opinions[index])


async def _opinions(bus: EventBus, labelled: ImagesLabelled) -> tuple[Opinion, ...]:
    if labelled.opinions is None:
        return tuple(Opinion(guess=label, probability=None, doubt=None) for label in labelled.labels)
    return (await read_document(bus, labelled.opinions, Opinions)).photos
