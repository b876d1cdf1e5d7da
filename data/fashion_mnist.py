"""Read Fashion-MNIST from the files that the Debian package dataset-fashion-mnist installs.

`python -m fedbus.data.fashion_mnist` builds the two sample datasets of fedbus from them.
"""

from __future__ import annotations

import argparse
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.data.dataset import DatasetManifest, ImageEntry, write_dataset
from fedbus.data.errors import SourceMissingError
from fedbus.data.formats.mnist import read_idx
from fedbus.data.image_format import ImageFormat

DEFAULT_SOURCE = Path("/usr/share/datasets/fashion-mnist")
CLASSES = ("t-shirt", "trouser", "pullover", "dress", "coat", "sandal", "shirt", "sneaker", "bag", "ankle boot")
_FILES = {"train": "train", "test": "t10k"}
DIRECTORY = Path(__file__).parent / "fashion_mnist"
USERS, HELD_OUT = DIRECTORY / "users", DIRECTORY / "held_out"
_NOTICE = "Fashion-MNIST, Copyright (c) 2017 Zalando SE, https://tech.zalando.com; MIT License, see NOTICE"


@dataclass(frozen=True)
class FashionMnist:
    """One split: images uint8 [n, 28, 28, 1] and labels int64 [n] of the ten CLASSES."""

    images: NDArray[np.uint8]
    labels: NDArray[np.int64]


def load_split(split: str, source: Path = DEFAULT_SOURCE) -> FashionMnist:
    """Return the "train" (60,000 images) or "test" (10,000) split, in its published order.

    Raises SourceMissingError if a file is missing and IdxError if one is malformed.
    """
    files = {kind: _find(source, f"{_FILES[split]}-{kind}-ubyte") for kind in ("images-idx3", "labels-idx1")}
    images = read_idx(files["images-idx3"], rank=3)[..., None]
    labels = read_idx(files["labels-idx1"], rank=1).astype(np.int64)
    return FashionMnist(images, labels)


def _find(source: Path, name: str) -> Path:
    for candidate in (source / f"{name}.gz", source / name):
        if candidate.is_file():
            return candidate
    raise SourceMissingError(
        f"{name}.gz is not in {source}",
        hint="install the Debian package dataset-fashion-mnist (apt install dataset-fashion-mnist) "
        "or pass the folder that holds the four IDX files with --source",
    )


def build(directory: Path, source: Path = DEFAULT_SOURCE) -> None:
    """Write the users' dataset (training images 40,000 to 41,999) and the held-out one (test images 2,000 to 3,999)."""
    _write(directory / "users", "fashion-mnist users", "train", slice(40_000, 42_000), source)
    _write(directory / "held_out", "fashion-mnist held out", "test", slice(2_000, 4_000), source)


def _write(directory: Path, name: str, split: str, part: slice, source: Path) -> None:
    content = load_split(split, source)
    header = DatasetManifest(
        name=name, licence="MIT", notice=_NOTICE, image=ImageFormat(size=28, channels=1), classes=CLASSES
    )
    entries = [
        ImageEntry(id=f"{split}-{index:05d}", source=f"{split} image {index}", label=CLASSES[content.labels[index]])
        for index in range(part.start, part.stop)
    ]
    write_dataset(directory, header, entries, content.images[part])


def main() -> None:
    """Build both dataset folders with the options of the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path, default=DEFAULT_SOURCE, help="folder of the Fashion-MNIST IDX files")
    parser.add_argument("--directory", type=Path, default=DIRECTORY, help="folder for the two dataset folders")
    arguments = parser.parse_args()
    build(arguments.directory, arguments.source)


if __name__ == "__main__":
    main()
