"""Find exact and near duplicates in folders of images, also between a training set and a held-out set.

Exact duplicates have the same SHA-256. Near duplicates have perceptual hashes (64 bits, from the discrete cosine
transform in `imagehash`) that differ in few bits, and a similar mean colour, which the hash ignores.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, count
from pathlib import Path
from typing import Literal

import imagehash
import numpy as np
from numpy.typing import NDArray
from PIL import Image

from fedbus.bus.process.digests import sha256_of
from fedbus.bus.schemas.values import Frozen
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.file_access import files_below
from fedbus.data.images.decoding import open_upright

DEFAULT_DISTANCE = 6
"""Maximum number of different bits. Unrelated images differ in about 32 of 64, re-encoded or resized ones in 0 to 4."""
_COLOUR_DISTANCE = 40.0
"""Maximum difference between the mean values (0 to 255) of two images in any colour channel."""
_BLOCK_IMAGES = 512
"""Number of images that are compared with all later ones in one step. It bounds the memory for the distances."""


class DuplicateImage(Frozen):
    """An image of a group of duplicates.

    `distance` is the number of bits in which its perceptual hash differs from that of the image to keep.
    """

    folder: str
    path: str
    sha256: str
    width: int
    height: int
    distance: int


class DuplicateGroup(Frozen):
    """Images that are each a duplicate of at least one other in the group. The first is the one to keep.

    `across` is true if they are in more than one of the searched folders.
    """

    kind: Literal["exact", "near"]
    across: bool
    images: tuple[DuplicateImage, ...]


class Unreadable(Frozen):
    """A file that was not compared, with the reason."""

    folder: str
    path: str
    reason: str


class DuplicateReport(Frozen):
    """Result of `find_duplicates`."""

    distance: int
    compared: int
    groups: tuple[DuplicateGroup, ...]
    unreadable: tuple[Unreadable, ...]


@dataclass(frozen=True)
class _Fingerprint:
    """The properties of an image that are compared.

    Attributes:
        folder: index of its folder among the searched ones.
        bits: its perceptual hash.
        colour: its mean red, green and blue.
    """

    image: DuplicateImage
    folder: int
    bits: int
    colour: tuple[float, float, float]

    @property
    def order(self) -> tuple[int, int, str]:
        """Sort key that puts the image to keep first: by the earliest folder, then the most pixels, then the path."""
        return self.folder, -self.image.width * self.image.height, self.image.path


def find_duplicates(
    folders: Sequence[Path],
    *,
    distance: int = DEFAULT_DISTANCE,
    progress: Callable[[int], None] = lambda done: None,
) -> DuplicateReport:
    """Return groups of duplicates. Hashes of near duplicates differ in at most `distance` bits (0 to 32).

    Not all images of a group need be duplicates of each other. The image to keep is the largest image of the group in
    the first of the `folders` that has any of them. `progress` is called with the number of files read so far.

    Raises PreparationError if a folder does not exist or the distance is out of range.
    """
    if not 0 <= distance <= 32:
        raise PreparationError(f"the distance must be 0 to 32 bits, not {distance}")
    for folder in folders:
        if not folder.is_dir():
            raise PreparationError(f"{folder} is not a folder", hint="name folders with images")
    images: list[_Fingerprint] = []
    unreadable = []
    for done, (folder_index, path, problem) in enumerate(_files(folders), 1):
        try:
            if problem:
                raise ImageFileError(problem)
            images.append(_fingerprint(folders, folder_index, path))
        except ImageFileError as error:
            name = path.relative_to(folders[folder_index]).as_posix()
            unreadable.append(Unreadable(folder=str(folders[folder_index]), path=name, reason=error.message))
        progress(done)
    groups = [_group(members) for members in _clusters(images, distance)]
    return DuplicateReport(distance=distance, compared=len(images), groups=tuple(groups), unreadable=tuple(unreadable))


def move_duplicates(report: DuplicateReport) -> list[tuple[Path, Path]]:
    """Move all images except the first of each group out of their folders, and return (old path, new path) of each.

    An image in FOLDER goes to FOLDER.duplicates, with the same path below it. Existing files are not overwritten. The
    image gets a number in its name instead.
    """
    moved = []
    for group in report.groups:
        for image in group.images[1:]:
            folder = Path(image.folder).absolute()
            source = folder / image.path
            wanted = folder.with_name(f"{folder.name}.duplicates") / image.path
            wanted.parent.mkdir(parents=True, exist_ok=True)
            numbered = (wanted.with_name(f"{wanted.stem}.{number}{wanted.suffix}") for number in count(1))
            target = next(path for path in chain([wanted], numbered) if not os.path.lexists(path))
            shutil.move(source, target)
            moved.append((source, target))
    return moved


def _files(folders: Sequence[Path]) -> Iterator[tuple[int, Path, str]]:
    """Yield the folder's index, the path and the problem of each file. The problem is empty for a regular file.

    A file that can be reached by several paths is yielded once.
    """
    seen = set()
    for folder_index, folder in enumerate(folders):
        for path, problem in files_below(folder):
            if problem:
                yield folder_index, path, problem
            elif path.is_symlink() and not path.exists():
                yield folder_index, path, "broken link"
            elif path.is_file() and (real := path.resolve()) not in seen:
                seen.add(real)
                yield folder_index, path, ""


def _fingerprint(folders: Sequence[Path], folder_index: int, path: Path) -> _Fingerprint:
    """Read an image, or raise ImageFileError. Its `distance` stays 0 until `_group` knows the image to keep."""
    image, (width, height) = open_upright(path)
    small = np.asarray(image.resize((8, 8), Image.Resampling.BOX), dtype=np.float64)
    red, green, blue = (float(value) for value in small.mean(axis=(0, 1)))
    bits = int(str(imagehash.phash(image)), 16)
    folder = folders[folder_index]
    name = path.relative_to(folder).as_posix()
    found = DuplicateImage(
        folder=str(folder), path=name, sha256=sha256_of(path), width=width, height=height, distance=0
    )
    return _Fingerprint(found, folder_index, bits, (red, green, blue))


def _clusters(images: Sequence[_Fingerprint], distance: int) -> list[list[_Fingerprint]]:
    """Return the groups of images that are connected by pairs of duplicates, each with the image to keep first."""
    # This is union-find: images with the same root are in one group.
    parent = list(range(len(images)))

    def root(index: int) -> int:
        while parent[index] != index:
            parent[index] = parent[parent[index]]
            index = parent[index]
        return index

    for first, second in _pairs(images, distance):
        parent[root(first)] = root(second)
    clusters: dict[int, list[_Fingerprint]] = {}
    for index, image in enumerate(images):
        clusters.setdefault(root(index), []).append(image)
    groups = [members for members in clusters.values() if len(members) > 1]
    for members in groups:
        members.sort(key=lambda image: image.order)
    return sorted(groups, key=lambda members: members[0].order)


def _pairs(images: Sequence[_Fingerprint], distance: int) -> Iterator[tuple[int, int]]:
    """Yield the indices of pairs of duplicates, enough to connect all images of each group."""
    first_of: dict[str, int] = {}
    for index, fingerprint in enumerate(images):
        earlier = first_of.setdefault(fingerprint.image.sha256, index)
        if earlier != index:
            yield earlier, index
    # Each exact copy is now connected with the first one, so only the first ones need to be compared with each other.
    indices = np.array(sorted(first_of.values()), dtype=np.int64)
    bits = np.array([images[index].bits for index in indices], dtype=np.uint64)
    colours = np.array([images[index].colour for index in indices], dtype=np.float64).reshape(-1, 3)
    for start in range(0, len(indices), _BLOCK_IMAGES):
        yield from _near_pairs(indices, bits, colours, start, distance)


def _near_pairs(
    indices: NDArray[np.int64], bits: NDArray[np.uint64], colours: NDArray[np.float64], start: int, distance: int
) -> Iterator[tuple[int, int]]:
    """Yield index pairs of near duplicates. The first image is in the block at `start`, the second follows it."""
    block = slice(start, start + _BLOCK_IMAGES)
    close = np.bitwise_count(bits[block, None] ^ bits[None, start:]) <= distance
    for row, column in zip(*np.nonzero(close), strict=True):
        first = start + row
        second = start + column
        if first < second and np.abs(colours[first] - colours[second]).max() <= _COLOUR_DISTANCE:
            yield int(indices[first]), int(indices[second])


def _group(members: Sequence[_Fingerprint]) -> DuplicateGroup:
    kept = members[0].bits
    return DuplicateGroup(
        kind="exact" if len({member.image.sha256 for member in members}) == 1 else "near",
        across=len({member.folder for member in members}) > 1,
        images=tuple(
            member.image.model_copy(update={"distance": (member.bits ^ kept).bit_count()}) for member in members
        ),
    )
