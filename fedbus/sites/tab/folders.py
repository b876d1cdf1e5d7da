"""Apply a site's rules for folders to the paths of the files that an owner has chosen in a browser."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

import numpy as np

from fedbus.data.class_names import FolderLookup
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons, are_named_like_persons, persons_of_codes
from fedbus.data.preparing.folder_layout import parts_of_files, roles_for_classes
from fedbus.data.sites.photo_paths import PhotoFile, class_indices, in_parts, note_other_names, sorted_by_folders
from fedbus.data.wording import Note
from fedbus.sites.photos.sided_photos import distinct_photos
from fedbus.sites.tab.messages import PhotoPath


def photos_of(chosen: Sequence[PhotoPath], classes: Sequence[str], note: Note) -> dict[str, PhotoFile]:
    """Return one file for each photo, by its id. Different photos may have the same path, as on a phone."""
    inner = _inner_paths({file.path for file in chosen}, classes)
    labelled = in_parts(_labelled(sorted({*inner.values()}), classes), classes, note)
    by_path = {file.source.name: file for file in labelled}
    pairs = sorted({(file.path, file.photo) for file in chosen if inner[file.path] in by_path})
    photos = distinct_photos(((photo, _named(by_path[inner[path]], path)) for path, photo in pairs), note)
    # After a folder is renamed and chosen again, its earlier name no longer matters.
    note_other_names([by_path[inner[file.source.name]] for file in photos.values()], classes, note)
    return photos


def persons_of(names: Sequence[str | None]) -> Persons:
    """Return the persons of photos, from the names of their folders."""
    numbers = {name: number for number, name in enumerate(dict.fromkeys(filter(None, names)))}
    if not numbers:
        return EACH_ROW
    return persons_of_codes(np.array([numbers.get(name or "", UNKNOWN) for name in names], np.int64), "person")


def _inner_paths(paths: set[str], classes: Sequence[str]) -> dict[str, str]:
    """Remove the name of a chosen folder from its paths, where that folder is like a site's ``--data``.

    That holds if it is the only one, or if it has a folder such as ``test/``. The folder of a class keeps its name.
    """
    below: dict[str, list[str]] = {}
    for path in paths:
        top, _, rest = path.partition("/")
        below.setdefault(top if rest else "", []).append(rest or top)
    lookup = FolderLookup(classes)

    def is_root(top: str) -> bool:
        if not top or lookup.find(top):
            return False
        return len(below) == 1 or any(found.part != WHOLE for found in parts_of_files(below[top], classes).values())

    inner = {f"{top}/{rest}": rest for top in filter(is_root, below) for rest in below[top]}
    return {path: inner.get(path, path) for path in paths}


def _labelled(paths: Sequence[str], classes: Sequence[str]) -> list[PhotoFile]:
    """Return the files with the classes and persons that their folders name."""
    parsed = [*map(PurePosixPath, paths)]
    roles = roles_for_classes(parsed, classes)
    sources = []
    for name, path in zip(paths, parsed, strict=True):
        label, user = roles[path.parts[:-1]]
        sources.append(ImageSource(name, label, _closed, user))
    sources = sorted_by_folders(sources, classes)
    indices = class_indices(sources, classes, renamed={})
    are_persons = are_named_like_persons({source.user for source in sources} - {None})
    files = []
    for source in sources:
        person = source.user if are_persons else None
        files.append(PhotoFile(source, indices.get(source.label or ""), person))
    return files


def _named(file: PhotoFile, path: str) -> PhotoFile:
    return file._replace(source=replace(file.source, name=path))


def _closed() -> Path:
    raise AssertionError("only the page opens files")
