"""Folders give photos their true classes, unless they match only by chance."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from fedbus.data.dataset import DatasetManifest, ExampleEntry
from fedbus.data.image_format import ImageFormat
from fedbus.data.true_classes import classes_of_folders

NUMBERED = [f"class{number}" for number in range(20)]
CLASSES = ("apple", "Granny Smith", "crane (2)", "crane (3)", "cucumber, cuke", "robin", "jay", *NUMBERED)


def labels(folders: Sequence[str], classes: Sequence[str] = CLASSES, user: str | None = None) -> list[str]:
    photos = [ExampleEntry(id=folder, source=f"{folder}/1.jpg", user=user) for folder in folders]
    manifest = DatasetManifest.model_construct(image=ImageFormat(size=8, channels=1), classes=classes, entries=photos)
    return list(classes_of_folders(manifest).labels.values())


def test_the_deepest_folder_with_a_single_class_counts() -> None:
    folders = ["Fruit/Apple/Granny-Smith", "Fruit/Apple/Pink-Lady", "Vegetables/Cucumber", "Vegetables/Leek", "crane"]
    assert labels(folders) == ["Granny Smith", "apple", "cucumber, cuke"]


def test_neither_a_folder_around_all_photos_nor_an_owner_is_a_class() -> None:
    assert labels(["robin/apple", "robin/jay", "robin/leek"]) == ["apple", "jay"]
    assert labels(["anna/apple", "robin/jay", "robin/leek"], user="robin") == ["apple", "jay"]


@pytest.mark.parametrize(
    ("matching", "others", "classes", "counted"),
    [(1, 0, 20, 0), (2, 1, 20, 2), (2, 2, 20, 0), (2, 99, 3, 2), (4, 4, 20, 0), (5, 45, 20, 5), (5, 46, 20, 0)],
)
def test_a_few_matches_among_other_folders_are_chance(matching: int, others: int, classes: int, counted: int) -> None:
    folders = [*NUMBERED[:matching], *(f"place{number}" for number in range(others))]
    assert len(labels(folders, NUMBERED[:classes])) == counted
