"""Read images and labels from IDX files, in which MNIST, Fashion-MNIST, EMNIST and similar datasets are published."""

from __future__ import annotations

import math
import re
import struct
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.data.compression import READ_ERRORS, read_unpacked
from fedbus.data.dataset import ExampleEntry
from fedbus.data.errors import IdxError, reading
from fedbus.data.examples import Examples
from fedbus.data.formats.part_names import TEST, TRAIN
from fedbus.data.wording import some_of

_UNSIGNED_BYTE = 0x08
_MAX_BYTES = 256 * 1024 * 1024
"""Maximum size of an uncompressed file. The largest file of Fashion-MNIST has 60,000 images of 784 bytes, or 47 MB."""
_IMAGES = re.compile(r"(?P<start>.*)images(?P<rank>[-.]idx)3(?P<end>-ubyte(\.gz)?)")
"""Name of a file with images, such as train-images-idx3-ubyte.gz. Some copies have a dot before "idx"."""


def read_idx(path: Path, *, rank: int) -> NDArray[np.uint8]:
    """Return the uint8 array of an IDX file. The file is gzip-compressed if its name ends in .gz.

    Raises IdxError if the file cannot be read, is not IDX, has another type or rank, has more than 256 MiB, or does not
    have the length that its header gives.
    """
    with reading(path, IdxError, *READ_ERRORS):
        content = read_unpacked(path, _MAX_BYTES + 1)
    if len(content) > _MAX_BYTES:
        raise IdxError(f"{path} has more than {_MAX_BYTES} bytes")
    # The header has two zeros, the type, the rank, and four bytes for the length of each axis.
    header = 4 + 4 * rank
    if len(content) < header or content[:2] != b"\0\0":
        raise IdxError(f"{path} is not an IDX file")
    if content[2] != _UNSIGNED_BYTE or content[3] != rank:
        raise IdxError(f"{path} has type {content[2]:#04x} and rank {content[3]}, expected type 0x08 and rank {rank}")
    shape = struct.unpack(f">{rank}I", content[4:header])
    # With one axis of length zero, the product is zero even if another axis is too long for numpy.
    if math.prod(shape) != len(content) - header or max(shape) > _MAX_BYTES:
        raise IdxError(f"{path} has {len(content) - header} values, but {math.prod(shape)} according to its header")
    return np.frombuffer(content, dtype=np.uint8, offset=header).reshape(shape).copy()


def is_mnist_images(path: Path) -> bool:
    """Return whether a file has the name of an IDX file with images."""
    return _IMAGES.fullmatch(path.name) is not None and path.is_file()


def read_mnist_folder(folder: Path) -> dict[str, Examples]:
    """Return the images of a folder under the keys `TRAIN` and `TEST`. A file and its .gz copy count as one.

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
    name = _IMAGES.fullmatch(images.name)
    assert name is not None
    # The labels of train-images-idx3-ubyte are in train-labels-idx1-ubyte.
    labels = images.with_name(f"{name['start']}labels{name['rank']}1{name['end']}")
    if not labels.is_file():
        raise IdxError(f"{labels.name}, the labels of {images.name}, is not in {images.parent}")
    pixels = read_idx(images, rank=3)
    classes = read_idx(labels, rank=1).tolist()
    if len(pixels) != len(classes) or not classes:
        raise IdxError(f"{images} has {len(pixels)} images, and {labels.name} has {len(classes)} labels")
    start = name["start"] or "image-"
    entries = [
        ExampleEntry(id=f"{start}{index:05d}", source=f"{images.name} {index}", label=str(label))
        for index, label in enumerate(classes)
    ]
    return Examples(pixels[..., None], entries)
