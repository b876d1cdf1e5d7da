"""Choose as many of a folder's photos as the job needs, and link them into ``train/`` and ``test/`` of a new folder.

Given the whole folder, the demo would read every photo and label all held-out ones, however few users it has.
"""

from __future__ import annotations

import hashlib
import math
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.errors import FedbusError
from fedbus.cli.shared.console import print_progress
from fedbus.cli.shared.preparation_progress import progress_of_steps
from fedbus.data.errors import PreparationError
from fedbus.data.file_access import files_below
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION
from fedbus.data.images.decoding import read_shape
from fedbus.data.images.image_sources import ImageSource, image_file
from fedbus.data.images.recognising import image_suffixes
from fedbus.data.phrases import SKIPPED_HIDDEN
from fedbus.data.preparing.folder_layout import parts_of_files
from fedbus.data.true_classes import classes_of_paths, spelling_hint
from fedbus.data.wording import number_of, printable, some_of
from fedbus.labels.known_photos import KnownPhotos
from fedbus.preparing.labels.photo_sides import Division
from fedbus.preparing.labels.true_labels import labels_of_folders
from fedbus.requests.data_defaults import DEFAULT_EXAMPLES, DEFAULT_USERS

TRAINED_PER_HELD_OUT = 4
"""A fifth of the photos is held out."""
MOST_TRAINED = 20_000
"""The most photos for training if no number of users is given. A thousand users would get as many."""
_SEED = 0
_NAME_END = 60
"""Characters that a renamed link keeps of its photo's name. With four bytes each, they still fit into a file name."""


class JobSize(NamedTuple):
    """The number of users, and of the photos of each. Without ``users``, the demo shares out all photos."""

    users: int | None
    examples: int = DEFAULT_EXAMPLES

    @property
    def trained(self) -> int:
        """The most photos for training."""
        return self.users * self.examples if self.users else MOST_TRAINED

    @property
    def held_out(self) -> int:
        """The most held-out photos."""
        return (self.users or DEFAULT_USERS) * math.ceil(self.examples / TRAINED_PER_HELD_OUT)


def own_photos(
    folder: Path, size: JobSize, classes: Sequence[str] = (), *, are_own_classes: bool = False
) -> tuple[Path, JobSize]:
    """Return a folder with links to a sample of the photos, and the size of the job for which they suffice.

    ``Division`` decides on the sides. Held-out photos always keep their folders. If some of these name ``classes``,
    only those are held out, because the demo would score no others. Training photos with a person's labels are chosen
    first, and those in class folders keep these too.

    Raises:
        PreparationError: the photos do not suffice for one user, or none can be held out.
    """
    root = folder.resolve()
    paths = _photos_in(root)
    if not paths:
        raise PreparationError(f"{folder} has no photos", hint="without PHOTOS=, you get examples")
    photos = [ImageSource(name, None, partial(image_file, root / path)) for name, path in paths.items()]
    parts = {found.part for found in parts_of_files(list(paths), classes).values()}
    is_divided = TRAIN in parts and not parts.isdisjoint((TEST, VALIDATION))
    if not is_divided and (root / TRAIN).is_dir() and (root / TEST).is_dir() and TEST not in parts:
        raise PreparationError(f"{folder} needs photos in both {TRAIN}/ and {TEST}/", hint="remove the empty one")
    notes: list[str] = []
    with progress_of_steps() as progress:
        known = KnownPhotos(root.name, photos, _SEED, progress)
        known.read_lists(classes, notes.append)
        test_size = partial(_test_size, size, are_own_classes=are_own_classes)
        training, test = Division(known, classes, are_own_classes, _SEED, notes.append, progress, test_size).sides(
            photos
        )
    for line in notes:
        print_progress(line)
    test = _scored(test, classes)[: size.held_out]

    if len(training) < size.examples or not test:
        photo_count = number_of(len(training), "photos", commas=False)
        raise PreparationError(
            f"{folder} has {photo_count} for training, and {len(test)} to hold out",
            hint=f"a user needs {size.examples}, and some more are held out; without PHOTOS=, you get examples",
        )
    if size.users and len(training) < size.trained:
        # With own classes, the users share the remainder too.
        users = (math.ceil if are_own_classes else math.floor)(len(training) / size.examples)
        if users < size.users:
            print_progress(f"a user takes {size.examples} photos, so the run has only {number_of(users, 'users')}")
        size = size._replace(users=users)
    known.remember(training[: size.trained], test)

    notes = []
    files = [photo.name for photo in training]
    held_out_files = [photo.name for photo in test]
    labels = labels_of_folders(
        files, held_out_files, classes, notes.append, has_new_head=are_own_classes, counts_always=are_own_classes
    )
    trained = [paths[name] for name in files[: size.trained]]
    held_out = [paths[name] for name in held_out_files]
    print_progress(
        f"of the {len(photos):,} photos in {folder}, {len(trained):,} are for training, "
        f"and {len(held_out):,} for testing"
    )
    # Folders that both parts have tell the report which things the users have seen.
    has_own_test_set = all(found.part != TRAIN for found in parts_of_files(held_out_files, classes).values())
    if is_divided and has_own_test_set and _folder_names(trained) & _folder_names(held_out):
        return _linked(root, {photo: photo for photo in trained + held_out}), size
    # The demo might take the users' folders for owners, or for classes that the held-out photos lack.
    loose = [photo for index, photo in enumerate(trained) if index not in labels]
    by_link = {Path(TRAIN, name): photo for name, photo in _by_unique_name(loose).items()}
    by_link |= {_below(TRAIN, photo): photo for index, photo in enumerate(trained) if index in labels}
    by_link |= {_below(TEST, photo): photo for photo in held_out}
    if notes and not labels:
        # The demo no longer sees the folders.
        print_progress(notes[0])
    return _linked(root, by_link), size


def _below(part: str, photo: Path) -> Path:
    """Return a photo's path in a part. It stays the same if possible, because messages name it."""
    return photo if photo.parts[0] == part else part / photo


def _photos_in(root: Path) -> dict[str, Path]:
    """Return the relative paths of the readable photos below a folder, by their printable names. Report the others."""
    suffixes = image_suffixes()
    hidden: list[Path] = []
    photos = {}
    for path, problem in files_below(root, leave_out=cache_folder(), hidden=hidden.append):
        if problem:
            print_progress(f"skipped {str(path)!r}: {problem}")
        elif path.suffix.lower() in suffixes and _is_image(path):
            photos[printable(path.relative_to(root).as_posix())] = path.relative_to(root)
    names = {path.name for path in hidden if path.is_dir() or path.suffix.lower() in suffixes}
    if names:
        print_progress(f"{SKIPPED_HIDDEN}: {some_of(sorted(names))}")
    return photos


def _folder_names(photos: Iterable[Path]) -> set[str]:
    return {photo.parent.name for photo in photos}


def _test_size(size: JobSize, candidates: int, total: int, *, are_own_classes: bool) -> int:
    """Return how many of the candidates to hold out."""
    count = min(max(1, candidates // (TRAINED_PER_HELD_OUT + 1)), size.held_out)
    users, remainder = divmod(total - count, size.examples)
    if size.users and 0 < users < size.users and not are_own_classes:
        # Photos that suffice for no further user are held out too, but half of those with a class must train.
        return min(count + remainder, candidates // 2)
    return count


def _scored(photos: list[ImageSource], classes: Sequence[str]) -> list[ImageSource]:
    """Return the photos whose folders give their true class, or all if the folders do not name classes."""
    folders = classes_of_paths([photo.name for photo in photos], classes)
    if not folders.labels:
        return photos
    if folders.others:
        hint = spelling_hint(folders.others, classes)
        print_progress(f"no photos are held out from folders that name no class: {some_of(folders.others)}{hint}")
    return [photo for photo in photos if photo.name in folders.labels]


def _is_image(path: Path) -> bool:
    try:
        read_shape(path)
    except FedbusError as error:
        print_progress(f"skipped {str(path)!r}: {error.message}")
        return False
    return True


def _by_unique_name(photos: list[Path]) -> dict[str, Path]:
    """Name photos for a single folder. Those that share a name get a digest of their path before it."""
    counts = Counter(photo.name.casefold() for photo in photos)

    def name_of(photo: Path) -> str:
        if counts[photo.name.casefold()] == 1:
            return photo.name
        return f"{hashlib.sha256(bytes(photo)).hexdigest()[:8]}-{photo.name[-_NAME_END:]}"

    return {name_of(photo): photo for photo in photos}


def _linked(root: Path, by_link: dict[Path, Path]) -> Path:
    """Return a folder with these links to photos below ``root``."""
    # The same photos get the same folder, so that an interrupted demo continues.
    digest = hashlib.sha256(repr((root, sorted(by_link.items()))).encode()).hexdigest()
    links = cache_folder() / "photos" / digest[:12] / root.name
    for name, photo in by_link.items():
        link = links / name
        link.parent.mkdir(parents=True, exist_ok=True)
        if not link.is_symlink():
            # A copy of the cache can have a file in its place.
            link.unlink(missing_ok=True)
            link.symlink_to(root / photo)
    return links
