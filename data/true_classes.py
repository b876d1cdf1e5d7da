"""Read the true classes of held-out photos from the names of their folders.

With a labeller, folders may stand for anything, such as persons or locations. Among ImageNet's thousand classes,
"robin" or "library" can then match by chance. So the folders count as classes only if enough of them match.
"""

from __future__ import annotations

from collections.abc import Sequence
from difflib import get_close_matches
from itertools import takewhile, zip_longest
from typing import TYPE_CHECKING, NamedTuple

from fedbus.data.class_names import FolderLookup

if TYPE_CHECKING:
    from fedbus.data.dataset import DatasetManifest

MISSPELT_SIMILARITY = 0.85
"""A folder this similar to a class differs by about one letter in seven."""
MOST_SPELLINGS_CHECKED = 100
"""Each of these folders is compared with every class, which would be slow for thousands."""
FEWEST_CLASSES = 2
"""A single match can always be chance, and a constant prediction would be right on all of its photos."""
MANY_CLASSES = 5
FOLDERS_PER_CLASS = 10
"""``MANY_CLASSES`` matches count only if at least one folder in this many matches."""
NO_FOLDER = "(no folder)"


class FolderClasses(NamedTuple):
    """What the folders of a dataset say about its photos.

    Attributes:
        labels: the true classes by id. It is empty if the folders do not count as classes.
        matching: the names of the folders that name a class.
        others: the names of the folders of all other photos.
    """

    labels: dict[str, str]
    matching: list[str]
    others: list[str]


def classes_of_folders(dataset: DatasetManifest) -> FolderClasses:
    """Apply `classes_of_paths` to the photos of a dataset."""
    photos = dataset.entries if dataset.image else ()
    found = classes_of_paths([photo.source for photo in photos], dataset.classes, [photo.user for photo in photos])
    labels = {photo.id: found.labels[photo.source] for photo in photos if photo.source in found.labels}
    return found._replace(labels=labels)


def classes_of_paths(
    paths: Sequence[str], classes: Sequence[str], owners: Sequence[str | None] = (), *, is_one_enough: bool = False
) -> FolderClasses:
    """Give each photo the class of its deepest folder that names one, as in ``Fruit/Apple/Granny-Smith/1.jpg``.

    The id of a photo is its path. With ``is_one_enough``, no match is taken for chance.
    """
    lookup = FolderLookup(classes)
    labels = {}
    matching = set()
    others = set()
    for path, folders in zip(paths, _telling_folders(paths, owners), strict=True):
        deepest = next(filter(lookup.find, reversed(folders)), "")
        named = lookup.find(deepest)
        if len(named) == 1:
            labels[path] = named[0]
            matching.add(deepest)
        else:
            others.add(folders[-1] if folders else NO_FOLDER)
    are_classes = is_one_enough or _is_beyond_chance(len(set(labels.values())), len(others), len(classes))
    return FolderClasses(labels if are_classes else {}, sorted(matching), sorted(others))


def spelling_hint(
    folders: Sequence[str], classes: Sequence[str], repair: str = "rename that folder, and start again"
) -> str:
    """Return a question about the first folder that nearly names a class, to append to a message, or an empty text."""
    by_lower_case = {name.lower(): name for name in classes}
    for folder in folders[:MOST_SPELLINGS_CHECKED]:
        if near := get_close_matches(folder.lower(), by_lower_case, n=1, cutoff=MISSPELT_SIMILARITY):
            return f". Did you mean {by_lower_case[near[0]]!r} for {folder!r}? Then {repair}"
    return ""


def has_true_classes(dataset: DatasetManifest) -> bool:
    """Return whether the labels of all photos are the classes of their folders."""
    if dataset.labeller_score is not None:
        return True
    return classes_of_folders(dataset).labels == {photo.id: photo.label for photo in dataset.entries}


def _telling_folders(files: Sequence[str], owners: Sequence[str | None]) -> list[list[str]]:
    """Return the folders of each photo from the top, without those around all photos and without that of its owner."""
    paths = [file.split("/")[:-1] for file in files]
    names_by_level = map(set, zip(*paths, strict=False))
    shared = len(list(takewhile(lambda names: len(names) == 1, names_by_level)))
    folders = []
    for path, owner in zip_longest(paths, owners):
        folders.append([name for name in path[shared:] if name != owner])
    return folders


def _is_beyond_chance(named_classes: int, other_folders: int, all_classes: int) -> bool:
    are_most_folders = named_classes > other_folders
    are_most_classes = 2 * named_classes > all_classes
    are_many = named_classes >= MANY_CLASSES and named_classes + other_folders <= FOLDERS_PER_CLASS * named_classes
    return named_classes >= FEWEST_CLASSES and (are_most_folders or are_most_classes or are_many)
