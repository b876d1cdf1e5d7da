"""Read labels and test photos from the paths of a site's photos. This module opens no file."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from fedbus.data.class_names import FolderLookup
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE, part_name
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.recognising import has_image_suffix
from fedbus.data.preparing.folder_layout import is_plain, is_unlabelled, parts_of_files
from fedbus.data.true_classes import classes_of_paths, spelling_hint
from fedbus.data.wording import Note, counted, listed, number_of

_HELD_OUT_FOLDER = re.compile(r"^\.\./[^/]*/")
"""Prefix of the names of the files from ``--held-out``."""


class PhotoFile(NamedTuple):
    """A file that may be a photo. The label of its ``source`` is as the person has written it.

    Attributes:
        label: the index of the run's class that this label names.
        person: equal for the photos of one person, if the data name persons who recur.
        is_held_out: whether the owner has set it aside for evaluation.
    """

    source: ImageSource
    label: int | None = None
    person: str | None = None
    is_held_out: bool = False


def sorted_by_folders(sources: Sequence[ImageSource], names: Sequence[str]) -> list[ImageSource]:
    """Give files the classes of their folders, as the local job does. ``names`` are those of the classes."""
    # Photos may have no extension.
    photos = images_among(sources) or sources
    parts = parts_of_files([photo.name for photo in photos], names)
    paths = [parts[photo.name].rest for photo in photos]
    folder, *others = {path.rpartition("/")[0] for path in paths} or {""}
    if not others and part_name(folder).part == WHOLE:
        # A folder around all photos is usually not a class, but a site may well have only one class.
        return list(sources)
    by_path = classes_of_paths(paths, names, [photo.user for photo in photos], is_one_enough=True).labels
    labels = {photo.name: by_path.get(path) for photo, path in zip(photos, paths, strict=True)}
    return [replace(source, label=labels.get(source.name, source.label)) for source in sources]


def class_indices(photos: Sequence[ImageSource], classes: Sequence[str], renamed: Mapping[str, str]) -> dict[str, int]:
    """Return the index of its class for each of the photos' labels that names exactly one."""
    lookup = FolderLookup(classes)
    indices = {}
    for label in {photo.label for photo in photos if photo.label}:
        if len(found := lookup.find(renamed.get(label, label))) == 1:
            indices[label] = classes.index(found[0])
    return indices


def in_parts(
    files: Sequence[PhotoFile], classes: Sequence[str], note: Note, *, has_separate: bool = False
) -> list[PhotoFile]:
    """Mark the photos of a folder such as ``test/``, and leave out those of a further one such as ``val/``."""
    parts = parts_of_files([file.source.name for file in files], classes)
    present = {parts[file.source.name].part for file in files if has_image_suffix(file.source.name)}
    if present.isdisjoint({TRAIN, WHOLE}):
        return list(files)
    tested = TEST if TEST in present else VALIDATION
    used = (TRAIN, WHOLE) if has_separate else (TRAIN, WHOLE, tested)
    kept = []
    unused = []
    for file in files:
        part = parts[file.source.name].part
        if part in used:
            kept.append(file._replace(is_held_out=file.is_held_out or part == tested))
        else:
            unused.append(file.source.name)
    if unused:
        note(f"these photos are neither trained on nor the test set: {counted(unused)}")
    return kept


def note_other_names(files: Sequence[PhotoFile], classes: Sequence[str], note: Note) -> None:
    """Name the folders and labels of the photos that have none of the run's classes."""
    if not classes:
        return
    loose = [file.source for file in files if file.label is None and has_image_suffix(file.source.name)]
    parts = parts_of_files([file.source.name for file in files], classes)
    labels = Counter(photo.label for photo in loose if photo.label)
    folders = Counter(_telling_folder(parts[photo.name].rest) for photo in loose if not photo.label)
    del folders[""]
    kinds = (("folders", folders, "rename its folders"), ("labels", labels, "change its cells in the table"))
    for kind, names, repair in kinds:
        if names:
            ordered = [name for name, _ in names.most_common()]
            hint = spelling_hint(ordered, classes, repair) or f". If a class has a new name, {repair}"
            note(
                f"classes are guessed for {number_of(names.total(), 'photos')} whose {kind} name none of the run's "
                f"classes: {listed(ordered, 10)}{hint}"
            )


def images_among(sources: Sequence[ImageSource]) -> list[ImageSource]:
    """Return the files that have the extension of an image."""
    return [source for source in sources if has_image_suffix(source.name)]


def _telling_folder(path: str) -> str:
    """Return the innermost folder of a file that may be meant as a class, or an empty text."""
    *folders, _ = _HELD_OUT_FOLDER.sub("", path).split("/")
    if any(map(is_unlabelled, folders)):
        return ""
    without_parts = [name for name in folders if part_name(name).part == WHOLE]
    telling = [name for name in without_parts if not is_plain(name)]
    return telling[-1] if telling else ""
