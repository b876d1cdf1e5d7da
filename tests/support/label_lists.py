"""Label lists with random photos, as a run would have written them."""

from __future__ import annotations

import base64
from collections.abc import AsyncIterator, Iterable, Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.dataset import Dataset, DatasetManifest, ExampleEntry, load_dataset, write_dataset
from fedbus.data.image_format import ImageFormat
from fedbus.labels.from_run import LabelledPhoto, fill_list
from fedbus.labels.label_list import LabelList
from fedbus.labels.listing import ListedRun

CLASSES = ("apple", "pear", "leek")
NAME = "shop"


def random_pixels(seed: int, side: int = 32) -> NDArray[np.uint8]:
    """Return a photo with smooth patches of colour. Other sides give the same photo in another size."""
    patches = np.random.default_rng(seed).integers(0, 256, (4, 4, 3), np.uint8)
    return np.asarray(Image.fromarray(patches).resize((side, side), Image.Resampling.BICUBIC))


def random_photos(count: int, classes: Sequence[str] = CLASSES, side: int = 32) -> list[LabelledPhoto]:
    """Return photos whose labels go through the classes in turn. They have probabilities, but no embeddings."""
    photos = []
    for number in range(count):
        label = number % len(classes)
        probability = 1 - number / count / 2
        probabilities = ((label, probability), ((label + 1) % len(classes), 1 - probability))
        answer = Answer(guess=label, probabilities=probabilities)
        photos.append(LabelledPhoto(f"train/{number:02}.jpg", random_pixels(number, side), label, False, answer))
    return photos


def grouped_photos(
    count: int, classes: Sequence[str] = CLASSES, side: int = 32, width: int = 32
) -> list[LabelledPhoto]:
    """Return photos whose true classes go in turn. Their embeddings show that, but the labeller prefers the first."""
    random = np.random.default_rng(0)
    centres = random.normal(size=(len(classes), width))
    photos = []
    for number in range(count):
        embedding = centres[number % len(classes)] + random.normal(0, 0.3, width)
        encoded = base64.b64encode((embedding / np.linalg.norm(embedding)).astype("<f2").tobytes()).decode()
        probability = round(random.uniform(0.5, 0.7), 3)
        probabilities = ((0, probability), (int(random.integers(1, len(classes))), 1 - probability))
        answer = Answer(guess=0, probabilities=probabilities, embedding=encoded)
        photos.append(LabelledPhoto(f"train/{number:02}.jpg", random_pixels(number, side), 0, False, answer))
    return photos


async def listed(
    photos: Iterable[LabelledPhoto],
    classes: Sequence[str] = CLASSES,
    *,
    run: int = 1,
    notes: list[str] | None = None,
    carries_over: bool = True,
) -> LabelList:
    """Write the list of the folder ``NAME`` for the run with this number. Later runs have higher numbers."""

    async def one_by_one() -> AsyncIterator[LabelledPhoto]:
        for photo in photos:
            yield photo

    labels = LabelList.of_folder(NAME)
    listed_run = ListedRun(name=f"run-{run}", started_at=run, classes=tuple(classes), carries_over=carries_over)
    await fill_list(labels, listed_run, one_by_one(), ([] if notes is None else notes).append)
    return labels


def with_originals(labels: LabelList, folder: Path, photos: Iterable[LabelledPhoto], size: tuple[int, int]) -> None:
    """Write the files from which a run has these photos, with this width and height."""
    for photo in photos:
        (folder / photo.file).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(photo.pixels).resize(size).save(folder / photo.file)
    with labels.opened() as store:
        store.set_folder(folder)


def dataset_of(folder: Path, photos: Sequence[LabelledPhoto], classes: Sequence[str] = CLASSES) -> Dataset:
    """Write the users' dataset of a run with these photos."""
    image = ImageFormat(size=len(photos[0].pixels), channels=3)
    header = DatasetManifest(name=NAME, licence="", notice="", image=image, classes=tuple(classes))
    entries = [ExampleEntry(id=photo.file, source=photo.file) for photo in photos]
    write_dataset(folder, header, entries, np.stack([photo.pixels for photo in photos]))
    return load_dataset(folder)
