"""Read the photos of a run's users, each with its label and with what the labeller has found."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from itertools import islice
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.doubt import doubts_of
from fedbus.agents.core.schemas.events import ImagesLabelled, RunStarted
from fedbus.agents.core.schemas.photo_labels import Answer, Answers, UserPhotos
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.interface import EventBus, get_large, stored_events
from fedbus.bus.recording.documents import read_document
from fedbus.bus.schemas.subjects import filter_of
from fedbus.data.user_dataset import decode_examples


class Opinion(NamedTuple):
    """The labeller's best class for a photo, even if it is unsure, or a person has chosen another.

    Its ``probability`` and the result of ``doubts_of`` are None if the labeller has no probabilities.
    """

    guess: int | None
    probability: float | None
    doubt: float | None
    runners_up: tuple[int, ...] = ()
    """Its other likely classes, the likeliest first."""


class LabelledPhoto(NamedTuple):
    """One of the users' photos.

    Attributes:
        file: its path below the folder of photos.
        pixels: as the model and the labeller have seen it, [height, width, channels].
        label: the index of its class in the run, or None if it has no label.
        is_by_person: whether that label is from a class folder or a correction.
        is_in_class_folder: whether a folder gives it a true label, which a correction may have replaced.
    """

    file: str
    pixels: NDArray[np.uint8]
    label: int | None
    is_by_person: bool
    opinion: Opinion
    is_in_class_folder: bool = False


class _LabelledUser(NamedTuple):
    event: ImagesLabelled
    photos: UserPhotos
    answers: tuple[Answer, ...]


async def labelled_photos(bus: EventBus, started: RunStarted, dataset: RunDataset) -> AsyncIterator[LabelledPhoto]:
    """Yield the photos that have been labelled so far. Only runs whose dataset has a ``name`` know their files.

    Raises:
        ObjectMissingError: the photos were deleted, or are not in the recording.
    """
    users = [user async for user in _labelled_users(bus, started, dataset)]
    answers = [answer for user in users for answer in user.answers]
    true_labels = [label for user in users for label in user.photos.true_labels]
    doubts = iter(await asyncio.to_thread(doubts_of, answers, true_labels, len(dataset.classes)))
    for user in users:
        images, _ = decode_examples(await get_large(bus.objects, user.event.shard))
        reviewed = set(user.photos.reviewed)
        for index, doubt in enumerate(islice(doubts, len(images))):
            label = user.event.labels[index]
            answer = user.answers[index]
            probability = next((share for of_class, share in answer.probabilities if of_class == answer.guess), None)
            is_by_person = label is not None and label == user.photos.true_labels[index]
            ranked = sorted(answer.probabilities, key=lambda pair: pair[1], reverse=True)
            runners_up = tuple(of_class for of_class, _ in ranked if of_class != answer.guess)
            opinion = Opinion(answer.guess, probability, doubt, runners_up)
            in_class_folder = is_by_person and index not in reviewed
            yield LabelledPhoto(user.photos.files[index], images[index], label, is_by_person, opinion, in_class_folder)


async def _labelled_users(bus: EventBus, started: RunStarted, dataset: RunDataset) -> AsyncIterator[_LabelledUser]:
    photos_of = {user.user: user.photos for user in dataset.users}
    async for stored in stored_events(bus, filter_of(ImagesLabelled, run=started.run)):
        event = stored.event.data
        assert isinstance(event, ImagesLabelled)
        # Only the first labels of a user count.
        photos = photos_of.pop(event.user, None)
        if photos is not None:
            yield _LabelledUser(event, await read_document(bus, photos, UserPhotos), await _answers(bus, event))


async def _answers(bus: EventBus, event: ImagesLabelled) -> tuple[Answer, ...]:
    if event.answers is None:
        return tuple(Answer(guess=label) for label in event.labels)
    return (await read_document(bus, event.answers, Answers)).photos
