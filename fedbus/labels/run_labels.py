"""Read the photos of a run's users, each with its label and with what the labeller has found."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.photo_labels import Answer, Answers, UserPhotos
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.interface import EventBus, get_large, stored_events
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
        answer: the labeller's own, even if it is unsure, or a person has chosen another class.
        is_in_class_folder: whether a folder gives it a true label, which a correction may have replaced.
    """

    file: str
    pixels: NDArray[np.uint8]
    label: int | None
    is_by_person: bool
    answer: Answer
    is_in_class_folder: bool = False


async def labelled_photos(bus: EventBus, started: RunStarted, dataset: RunDataset) -> AsyncIterator[LabelledPhoto]:
    """Yield the photos that have been labelled so far. Only runs whose dataset has a ``name`` know their files.

    Raises:
        ObjectMissingError: the photos were deleted, or are not in the recording.
    """
    photos_of = {user.user: user.photos for user in dataset.users}
    async for stored in stored_events(bus, filter_of(ImagesLabelled, run=started.run)):
        event = stored.event.data
        assert isinstance(event, ImagesLabelled)
        # Only the first labels of a user count.
        ref = photos_of.pop(event.user, None)
        if ref is None:
            continue
        photos = await read_document(bus, ref, UserPhotos)
        answers = await _answers(bus, event)
        images, _ = decode_examples(await get_large(bus.objects, event.shard))
        reviewed = set(photos.reviewed)
        for index, (image, answer) in enumerate(zip(images, answers, strict=True)):
            label = event.labels[index]
            is_by_person = label is not None and label == photos.true_labels[index]
            in_class_folder = is_by_person and index not in reviewed
            yield LabelledPhoto(photos.files[index], image, label, is_by_person, answer, in_class_folder)


async def _answers(bus: EventBus, event: ImagesLabelled) -> tuple[Answer, ...]:
    if event.answers is None:
        return tuple(Answer(guess=label) for label in event.labels)
    return (await read_document(bus, event.answers, Answers)).photos
