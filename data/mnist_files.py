"""Read images and labels from IDX files, in which MNIST, Fashion-MNIST, EMNIST and similar datasets are published."""

from __future__ import annotations

import re
from pathlib import Path

from fedbus.data.dataset import ImageEntry
from fedbus.data.errors import IdxError
from fedbus.data.examples import Examples
from fedbus.data.files import some_of
from fedbus.data.idx import read_idx
from fedbus.data.part_names import TEST, TRAIN

_IMAGES = re.compile(r"(?P<start>.*)images(?P<rank>[-.]idx)3(?P<end>-ubyte(\.gz)?)")
"""Name of a file with images, such as train-images-idx3-ubyte.gz. Some copies have a dot before "idx"."""


def is_mnist_images(path: Path) -> bool:
    """Return whether a file has the name of an IDX file with images."""
    return _IMAGES.fullmatch(path.name) is not None and path.is_file()


def read_mnist_folder(folder: Path) -> dict[str, Examples]:
    """Return the training and the test images of a folder, by part. A file may be there packed and unpacked.

    Raises IdxError if the folder has several datasets, as that of EMNIST does, and the errors of `read_mnist`.
    """
    files = {path.name.removesuffix(".gz"): path for path in sorted(filter(is_mnist_images, folder.iterdir()))}
    training = [path for path in files.values() if "train" in path.name]
    others = [path for path in files.values() if path not in training]
    if len(training) > 1 or len(others) > 1:
        raise IdxError(
            f"{folder} has several datasets: {some_of(list(files))}",
            hint="prepare one file of training images, and name that of its test images with --held-out",
        )
    return {part: read_mnist(paths[0]) for part, paths in ((TRAIN, training), (TEST, others)) if paths}


def read_mnist(images: Path) -> Examples:
    """Return the images of a file, with the labels of the file beside it. The classes are "0", "1" and so on.

    Raises IdxError if a file is missing or malformed, or if the numbers of images and labels differ.
    """
    found = _IMAGES.fullmatch(images.name)
    assert found is not None
    labels = images.with_name(f"{found['start']}labels{found['rank']}1{found['end']}")
    if not labels.is_file():
        raise IdxError(f"{labels.name}, the labels of {images.name}, is not in {images.parent}")
    pixels, classes = read_idx(images, rank=3), read_idx(labels, rank=1).tolist()
    if len(pixels) != len(classes) or not classes:
        raise IdxError(f"{images} has {len(pixels)} images, and {labels.name} has {len(classes)} labels")
    start = found["start"] or "image-"
    entries = [
        ImageEntry(id=f"{start}{index:05d}", source=f"{images.name} {index}", label=str(label))
        for index, label in enumerate(classes)
    ]
    return Examples(pixels[..., None], entries)
