"""Make photos of Tux Paint's birds as phones take them. Each has another background, place, size and angle."""

from __future__ import annotations

import io
from collections.abc import Sequence
from pathlib import Path

import numpy as np

from benchmarks.phone_photos import STAMPS, photo, pictures_root, wallpapers
from benchmarks.visitors.rounds import Labelled
from fedbus.artifacts.manifest import load_manifest
from fedbus.artifacts.model_input import input_of
from fedbus.data.images.decoding import read_image

_BY_CLASS = {
    7: "rooster",
    8: "chicken_profile hen",
    9: "nandou ostrich",
    18: "magpie",
    23: "vulture",
    24: "owl",
    84: "albino_peahen peacock",
    86: "guineafowl helmeted_guineafowl",
    90: "adelaide-rosella rainbow-lorikeet",
    91: "cuckoo",
    96: "tucan",
    97: "drake duck",
    99: "gander",
    130: "pink_flamingo",
    131: "heron_greatblue heron_greatblue_flying",
    134: "crowned_crane",
    144: "pelican",
    145: "little-penguin magellanic_penguin penguin",
    146: "seagull silver-gull",
}
CLASSES = {bird: index for index, birds in _BY_CLASS.items() for bird in birds.split()}
"""The nearest class of ImageNet for each bird that has one. They are model-labelled, from the birds' names."""


def bird_photos(count: int, seed: int) -> list[tuple[bytes, int]]:
    """Return JPEG files with their classes."""
    random = np.random.default_rng(seed)
    photos = []
    all_birds = sorted((pictures_root() / STAMPS).glob("animals/birds/*.png"))
    birds = [path for path in all_birds if path.stem in CLASSES]
    for number in random.permutation(count):
        bird = birds[number % len(birds)]
        file = io.BytesIO()
        behind = wallpapers()[random.integers(len(wallpapers()))]
        photo(bird, behind, random, tilt=45, smallest=0.5).save(file, "JPEG", quality=90)
        photos.append((file.getvalue(), CLASSES[bird.stem]))
    return photos


def decoded(photos: Sequence[tuple[bytes, int]], artifacts: Path) -> Labelled:
    """Return photos as a model takes them."""
    form = input_of(load_manifest(artifacts, verify=False))
    images = [read_image(io.BytesIO(file), form.image, form.resizing) for file, _ in photos]
    return np.stack(images), np.array([label for _, label in photos])
