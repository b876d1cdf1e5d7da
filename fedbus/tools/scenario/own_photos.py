"""Choose as many of a folder's photos as the job needs, and link them into ``train/`` and ``test/`` of a new folder.

Given the whole folder, the demo would read every photo and label all held-out ones, however few users it has.
"""

from __future__ import annotations

import hashlib
import math
import random
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import DatasetManifest, ExampleEntry
from fedbus.data.errors import PreparationError
from fedbus.data.file_access import files_below
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE
from fedbus.data.image_format import ImageFormat
from fedbus.data.images.decoding import read_shape
from fedbus.data.images.recognising import image_suffixes
from fedbus.data.preparing.folder_layout import find_parts
from fedbus.data.true_classes import classes_of_folders, spelling_hint
from fedbus.data.wording import number_of, some_of
from fedbus.tools.cli.shared.console import print_progress
from fedbus.tools.run_control.data_defaults import DEFAULT_EXAMPLES, DEFAULT_USERS
from fedbus.tools.starting.true_labels import labels_of_folders

TRAINED_PER_HELD_OUT = 4
"""A fifth of the photos is held out."""
MOST_TRAINED = 20_000
"""The most photos for training if no number of users is given. A thousand users would get as many."""
_DRAWN_PER_USED = 10
"""So many photos are opened for each that the job needs, because few of them may have a true class."""
_NAME_END = 60
"""Characters that a numbered link keeps of its photo's name. With four bytes each, they still fit into a file name."""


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
    """Return a folder with links to a random choice of the photos, and the size of the job for which they suffice.

    A division such as ``train/`` and ``test/`` is kept. Held-out photos always keep their folders. If some of these
    name ``classes``, only those are held out, because the demo would score no others. Training photos with
    true labels are chosen first, and keep their folders too.

    Raises:
        PreparationError: the photos do not suffice for one user, or none can be held out.
    """
    root = folder.resolve()
    photos = _shuffled_photos(root)
    parts = _by_part(photos)
    for_evaluation = parts[TEST] or parts[VALIDATION]
    is_divided = bool(parts[TRAIN] and for_evaluation)
    notes: list[str] = []
    candidates = parts[TRAIN] if is_divided else photos
    labels = labels_of_folders(_listing(candidates, classes), notes.append, has_new_head=are_own_classes)
    with_true_label = {candidates[index] for index in labels}
    if is_divided:
        held_out = _readable(root, _scored(for_evaluation, classes), size.held_out)
        trained = _readable(root, sorted(candidates, key=lambda photo: photo not in with_true_label), size.trained)
    else:
        if (root / TRAIN).is_dir() and (root / TEST).is_dir():
            raise PreparationError(f"{folder} needs photos in both {TRAIN}/ and {TEST}/", hint="remove the empty one")
        trained, held_out = _divide(root, photos, size, classes)
    if len(trained) < size.examples or not held_out:
        photo_count = number_of(len(trained), "photos", commas=False)
        raise PreparationError(
            f"{folder} has {photo_count} for training, and {len(held_out)} to hold out",
            hint=f"a user needs {size.examples}, and some more are held out; without PHOTOS=, you get examples",
        )
    if size.users and len(trained) < size.trained:
        users = len(trained) // size.examples
        print_progress(f"each user needs {size.examples} photos, so the run has only {number_of(users, 'users')}")
        size = size._replace(users=users)
        trained = trained[: size.trained]
    print_progress(
        f"of the {len(photos):,} photos in {folder}, {len(trained):,} are for training, "
        f"and {len(held_out):,} for testing"
    )
    # Folders that both parts have tell the report which things the users have seen.
    if is_divided and _folder_names(trained) & _folder_names(held_out):
        by_link = {photo: photo for photo in trained + held_out}
    else:
        # The demo might take the users' folders for owners, or for classes that the held-out photos lack.
        loose = [photo for photo in trained if photo not in with_true_label]
        by_link = {Path(TRAIN, name): photo for name, photo in _by_unique_name(loose).items()}
        for photo in sorted(with_true_label.intersection(trained)):
            by_link[_below(TRAIN, photo)] = photo
        if notes and not with_true_label:
            # The demo no longer sees that all photos were sorted.
            print_progress(notes[0])
        by_link |= {_below(TEST, photo): photo for photo in held_out}
    return _linked(root, by_link), size


def _below(part: str, photo: Path) -> Path:
    """Return a photo's path in a part. It stays the same if possible, because messages name it."""
    return photo if photo.parts[0] == part else part / photo


def _shuffled_photos(root: Path) -> list[Path]:
    """Return the relative paths of the photos below a folder, in a random order that is always the same."""
    suffixes = image_suffixes()
    files = (path for path, problem in files_below(root, leave_out=cache_folder()) if not problem)
    photos = sorted(path.relative_to(root) for path in files if path.suffix.lower() in suffixes)
    random.Random(0).shuffle(photos)
    return photos


def _by_part(photos: Sequence[Path]) -> defaultdict[str, list[Path]]:
    part_of = find_parts({photo.parent.parts for photo in photos})
    parts = defaultdict(list)
    for photo in photos:
        parts[part_of.get(photo.parent.parts, WHOLE)].append(photo)
    return parts


def _folder_names(photos: Iterable[Path]) -> set[str]:
    return {photo.parent.name for photo in photos}


def _divide(root: Path, photos: list[Path], size: JobSize, classes: Sequence[str]) -> tuple[list[Path], list[Path]]:
    """Return photos for training and photos to hold out."""
    drawn = _readable(root, photos, _DRAWN_PER_USED * (size.trained + size.held_out))
    scored = _scored(drawn, classes)
    count = max(1, len(scored) // (TRAINED_PER_HELD_OUT + 1))
    count = min(count, size.held_out)
    users, remainder = divmod(len(drawn) - count, size.examples)
    if size.users and 0 < users < size.users:
        # Photos that suffice for no further user are held out too, but half of those with a class must train.
        count = min(count + remainder, len(scored) // 2)
    held_out = scored[:count]
    taken = set(held_out)
    trained = [photo for photo in drawn if photo not in taken]
    return trained[: size.trained], held_out


def _scored(photos: list[Path], classes: Sequence[str]) -> list[Path]:
    """Return the photos whose folders give their true class, or all if the folders do not name classes."""
    folders = classes_of_folders(_listing(photos, classes))
    if not folders.labels:
        return photos
    if folders.others:
        hint = spelling_hint(folders.others, classes)
        print_progress(f"no photos are held out from folders that name no class: {some_of(folders.others)}{hint}")
    return [photo for photo in photos if str(photo) in folders.labels]


def _listing(photos: Sequence[Path], classes: Sequence[str]) -> DatasetManifest:
    """Return a manifest with only what is needed to judge the folders, because nothing is decoded yet."""
    entries = tuple(ExampleEntry.model_construct(id=str(photo), source=photo.as_posix()) for photo in photos)
    return DatasetManifest.model_construct(
        name="", licence="", notice="", image=ImageFormat(size=1, channels=3), classes=tuple(classes), entries=entries
    )


def _readable(root: Path, photos: Iterable[Path], most: int) -> list[Path]:
    return list(islice((photo for photo in photos if _is_image(root / photo)), most))


def _is_image(path: Path) -> bool:
    try:
        read_shape(path)
    except FedbusError as error:
        print_progress(f"skipped {str(path)!r}: {error.message}")
        return False
    return True


def _by_unique_name(photos: list[Path]) -> dict[str, Path]:
    """Name photos for a single folder. If any share their name, all get a number."""
    names = {photo.name.casefold() for photo in photos}
    if len(names) == len(photos):
        return {photo.name: photo for photo in photos}
    return {f"{number}-{photo.name[-_NAME_END:]}": photo for number, photo in enumerate(sorted(photos))}


def _linked(root: Path, by_link: dict[Path, Path]) -> Path:
    """Return a folder with these links to photos below ``root``."""
    # The same photos get the same folder, so that an interrupted demo continues.
    digest = hashlib.sha256(repr((root, by_link)).encode()).hexdigest()
    links = cache_folder() / "photos" / digest[:12] / root.name
    for name, photo in by_link.items():
        link = links / name
        link.parent.mkdir(parents=True, exist_ok=True)
        if not link.is_symlink():
            link.symlink_to(root / photo)
    return links
