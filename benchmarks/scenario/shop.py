"""Lay out the fruit and vegetables of the Grocery Store Dataset as the main job takes them.

Source: Klasson, Zhang and Kjellström 2019, github.com/marcusklasson/GroceryStoreDataset (MIT). Its authors took and
labelled the photos. The layouts keep their split, and hide the classes of the training photos.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Callable
from pathlib import Path

from fedbus.data.formats.part_names import TEST, TRAIN

HELP = "the folder dataset/ of github.com/marcusklasson/GroceryStoreDataset"
DEPARTMENTS = ("Fruit", "Vegetables")
IMAGENET_NAMES = {
    "Banana": "banana",
    "Brown-Cap-Mushroom": "mushroom",
    "Cabbage": "head cabbage",
    "Cucumber": "cucumber",
    "Granny-Smith": "Granny Smith",
    "Lemon": "lemon",
    "Orange": "orange",
    "Pepper": "bell pepper",
    "Pineapple": "pineapple",
    "Pomegranate": "pomegranate",
    "Zucchini": "zucchini",
}
"""The shop's folders that have a class in ImageNet."""


def imagenet_class(photo: Path) -> str | None:
    """Return the class in ImageNet of a photo's path below its department, if it has one."""
    return next((IMAGENET_NAMES[folder] for folder in photo.parts if folder in IMAGENET_NAMES), None)


def coarse_class(photo: Path) -> str:
    """Return which of the 34 coarse classes a photo's path below its department names."""
    return photo.parts[0]


def photos_of(dataset: Path, part: str, class_of: Callable[[Path], str | None]) -> dict[Path, str]:
    """Return the class of each photo of a part that has one, in a random order that is always the same."""
    found = []
    for department in DEPARTMENTS:
        folder = dataset.resolve() / part / department
        for photo in sorted(folder.rglob("*.jpg")):
            if name := class_of(photo.relative_to(folder)):
                found.append((photo, name))
    if not found:
        raise SystemExit(f"{dataset / part} has no photos of fruit. Name {HELP}.")
    random.Random(0).shuffle(found)
    return dict(found)


def lay_out(dataset: Path, folder: Path, class_of: Callable[[Path], str | None]) -> Path:
    """Link the photos into a flat ``train/`` and into ``test/CLASS/`` of a new folder, and return that."""
    links = {}
    for photo in photos_of(dataset, TRAIN, class_of):
        neutral_name = hashlib.sha256(photo.name.encode()).hexdigest()[:12]
        links[folder / TRAIN / f"{neutral_name}.jpg"] = photo
    for photo, name in photos_of(dataset, TEST, class_of).items():
        links[folder / TEST / name / photo.name] = photo
    for link, photo in links.items():
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(photo)
    return folder
