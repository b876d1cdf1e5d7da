"""Read Fashion-MNIST from the files that the Debian package dataset-fashion-mnist installs.

`python -m fedbus.data.fashion_mnist` builds the two sample datasets of fedbus from them.
"""

from __future__ import annotations

import argparse
from dataclasses import dataclass
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.data.dataset import ExampleEntry
from fedbus.data.errors import SourceMissingError
from fedbus.data.examples import Examples, write_examples
from fedbus.data.formats.mnist import read_idx

DEFAULT_SOURCE = Path("/usr/share/datasets/fashion-mnist")
CLASSES = ("t-shirt", "trouser", "pullover", "dress", "coat", "sandal", "shirt", "sneaker", "bag", "ankle boot")
_FILES = {"train": "train", "test": "t10k"}
DIRECTORY = Path(__file__).parent / "fashion_mnist"
USERS = DIRECTORY / "users"
HELD_OUT = DIRECTORY / "held_out"
NOTICE = "Fashion-MNIST, Copyright (c) 2017 Zalando SE, https://tech.zalando.com; MIT License"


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


def split_examples(split: str, source: Path) -> Examples:
    """Return a split as `load_split` does, with an entry for each image."""
    content = load_split(split, source)
    entries = [
        ExampleEntry(id=f"{split}-{index:05d}", source=f"{split} image {index}", label=CLASSES[label])
        for index, label in enumerate(content.labels.tolist())
    ]
    return Examples(content.images, entries, CLASSES)


def build(directory: Path, source: Path = DEFAULT_SOURCE) -> None:
    """Write the users' dataset (training images 40,000 to 41,999) and the held-out one (test images 2,000 to 3,999)."""
    for folder, split, first in (("users", "train", 40_000), ("held_out", "test", 2_000)):
        examples = split_examples(split, source).at(range(first, first + 2_000))
        name = f"fashion-mnist {folder.replace('_', ' ')}"
        write_examples(directory / folder, examples, name=name, licence="MIT", notice=f"{NOTICE}, see NOTICE")


def main() -> None:
    """Build both dataset folders with the options of the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--source", type=Path, default=DEFAULT_SOURCE, help="folder of the Fashion-MNIST IDX files")
    parser.add_argument("--directory", type=Path, default=DIRECTORY, help="folder for the two dataset folders")
    arguments = parser.parse_args()
    build(arguments.directory, arguments.source)


if __name__ == "__main__":
    main()
