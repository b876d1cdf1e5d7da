"""Recognise the files that earlier runs have trained on or held out, and those that a person has labelled.

This happens before the files are prepared for a model. All label lists are asked, because the folder of the photos may
have had another name.
"""

from __future__ import annotations

import hashlib
import os
import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from fedbus.data.errors import ImageFileError
from fedbus.data.example_groups import are_equal_by_chance, groups_of
from fedbus.data.image_format import ImageFormat
from fedbus.data.images.decoding import open_reduced
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.reading_ahead import reading_ahead
from fedbus.data.wording import Note, Progress
from fedbus.labels.errors import LabelListError
from fedbus.labels.label_list import LabelList
from fedbus.labels.sketches import Form, Sketch, recognise, sketch_of
from fedbus.labels.store import Side, Store

_SAMPLE_BYTES = 16 * 1024
"""This much is read at the start, the middle and the end of a file. A job may use few of very many large photos."""
_DECODED_SIDE = 128
_FEW_PHOTOS = 100
"""Decoding up to this many needs no progress bar."""
LARGE_PHOTOS = ImageFormat(size=224, channels=3)
"""A format for which photos are decoded in several threads."""


def _is_store(path: Path) -> bool:
    """Return whether a file is the record of a label list. Opening a person's own database would add tables to it."""
    with suppress(sqlite3.Error), closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True)) as database:
        database.execute("SELECT photo FROM corrections JOIN thumbnails USING (photo) LIMIT 0")
        return True
    return False


def other_lists(labels: LabelList) -> list[LabelList]:
    """Return the lists beside one, the most recently changed last."""
    stores = [path for path in labels.path.parent.glob("*.sqlite") if path != labels.store_path and _is_store(path)]
    return [LabelList(path.with_suffix(".csv")) for path in sorted(stores, key=os.path.getmtime)]


def _all_sides(store: Store) -> list[Side]:
    return [side for sides in store.sides().values() for side in sides]


def _has_labels(labels: LabelList, store: Store, classes: Sequence[str], note: Note) -> bool:
    """Return whether a list has a person's labels, also in its CSV file. It may be about other photos."""
    try:
        labels.take_in_edits(store, lambda line: None, classes)
    except LabelListError as error:
        note(f"the edits of another list are not used: {error.message}")
    return bool(store.corrections())


class KnownPhotos:
    """What the label lists know about the photos of a folder. A photo is named by its ``content``, as are its copies.

    Attributes:
        content: a digest of each file, by its name.
        is_held_out: the side of each photo that has one.
        reviewed: the photos that a person has labelled.
    """

    def __init__(self, folder_name: str, photos: Sequence[ImageSource], seed: int, progress: Progress) -> None:
        self._labels = LabelList.of_folder(folder_name)
        self._photos = photos
        self._seed = seed
        self._progress = progress
        self._sketches: dict[Form, dict[str, Sketch | None]] = defaultdict(dict)
        self.content = _contents(photos, progress)
        self._by_content = {self.content[photo.name]: photo for photo in photos}
        self._seen: set[str] = set()
        """The photos of this folder's earlier runs, which have already been sought in lists without sides."""
        self.is_held_out: dict[str, bool] = {}
        self.reviewed: set[str] = set()

    def read_lists(self, classes: Sequence[str], note: Note) -> None:
        """Fill ``is_held_out`` and ``reviewed``. Raise LabelListError if a list of these photos cannot be used."""
        own = [self._labels] if self._labels.exists() else []
        if own:
            with self._labels.opened() as store:
                self._seen = {side.content for side in _all_sides(store)}
        for labels in [*other_lists(self._labels), *own]:
            with labels.opened() as store:
                sides = _all_sides(store)
                if labels in own or any(side.content in self._by_content for side in sides):
                    labels.update_file(store, note, classes)
                    self._read(store, sides)
                elif _has_labels(labels, store, classes, note) and self._shows_these_photos(store, sides):
                    self._read(store, sides)

    def remember(self, training: Iterable[ImageSource], held_out: Iterable[ImageSource]) -> None:
        """Store the sides of a run's photos for later runs."""
        sides = [Side(self.content[photo.name], photo.name, is_held_out=False) for photo in training]
        sides += [Side(self.content[photo.name], photo.name, is_held_out=True) for photo in held_out]
        # If the list cannot be written, the end of the run reports that.
        with suppress(LabelListError), self._labels.opened() as store, store.locked():
            store.add_sides(self._seed, sides)

    def _shows_these_photos(self, store: Store, sides: Sequence[Side]) -> bool:
        """Return whether a list has labels for these photos, although it knows none of their files.

        They may have been saved again under their names. A list without sides never knew any files.
        """
        return bool(self._find(store, store.corrections(), sides, searches=not sides))

    def _read(self, store: Store, all_sides: Sequence[Side]) -> None:
        """Add what a list knows."""
        self.reviewed.update(self._find(store, store.corrections(), all_sides).values())
        if not all_sides:
            # Such a list still has the training photos of its run.
            trained = self._find(store, {entry.photo for entry in store.entries()}, all_sides)
            self.is_held_out |= dict.fromkeys(trained.values(), False)

        sides = store.sides().get(self._seed, [])
        for side in sides:
            # A file that was edited, perhaps only in its metadata, still has its name.
            if side.content not in self._by_content and side.file in self.content:
                self.is_held_out[self.content[side.file]] = side.is_held_out
        self.is_held_out |= {side.content: side.is_held_out for side in sides if side.content in self._by_content}

    def _find(
        self, store: Store, listed: Iterable[str], sides: Sequence[Side], *, searches: bool = True
    ) -> dict[str, str]:
        """Return the content of each listed photo that is here.

        Decoding is slow. So a photo is first sought in the files that have or had its path, and only then in new files.
        """
        files = store.files()
        at_path = defaultdict(list, {photo.name: [photo] for photo in self._photos})
        for side in sides:
            if side.content in self._by_content:
                at_path[side.file].append(self._by_content[side.content])
        found: dict[str, str] = {}
        missing = {}
        for photo in listed:
            if thumbnail := store.thumbnail(photo):
                found |= recognise({photo: thumbnail}, partial(self._sketches_of, at_path[files.get(photo, "")]))
                if photo not in found:
                    missing[photo] = thumbnail
        if not searches:
            return found
        known = {side.content for side in sides} or self._seen
        new = [photo for content, photo in self._by_content.items() if content not in known]
        return found | recognise(missing, partial(self._sketches_of, new))

    def _sketches_of(self, photos: Sequence[ImageSource], form: Form) -> dict[str, Sketch]:
        """Return the sketches of the readable photos by their content. Each is decoded only once."""
        ready = self._sketches[form]
        new = [photo for photo in photos if photo.name not in ready]
        with reading_ahead(partial(_sketch, form=form), new, LARGE_PHOTOS) as results:
            for done, (photo, sketch) in enumerate(zip(new, results, strict=True), 1):
                ready[photo.name] = sketch
                if len(new) > _FEW_PHOTOS:
                    self._progress("looking for the photos of earlier runs", done, len(new))
        return {self.content[photo.name]: sketch for photo in photos if (sketch := ready[photo.name]) is not None}


def _sketch(photo: ImageSource, form: Form) -> Sketch | None:
    # The preparation reports unreadable files.
    with suppress(ImageFileError):
        return sketch_of(open_reduced(photo.open(), max(_DECODED_SIDE, *form.size)), form)
    return None


def _contents(photos: Sequence[ImageSource], progress: Progress) -> dict[str, str]:
    """Return a digest of each file by its name. Very frequent equal files are no copies, and their names count too."""
    digests = []
    for done, photo in enumerate(photos, 1):
        digests.append(_digest(_sample_of(photo)))
        progress("recognising photos", done, len(photos))
    are_frequent = are_equal_by_chance(groups_of(digests))
    return {
        photo.name: _digest(f"{digest}{photo.name}".encode()) if is_frequent else digest
        for photo, digest, is_frequent in zip(photos, digests, are_frequent, strict=True)
    }


def _sample_of(photo: ImageSource) -> bytes:
    """Return the size and three pieces of a file, or the name of one that cannot be read."""
    try:
        file = photo.open()
        with file.open("rb") if isinstance(file, Path) else file as stream:
            size = stream.seek(0, os.SEEK_END)
            pieces = [str(size).encode()]
            for start in (0, (size - _SAMPLE_BYTES) // 2, size - _SAMPLE_BYTES):
                stream.seek(max(0, start))
                pieces.append(stream.read(_SAMPLE_BYTES))
    except ImageFileError, OSError:
        return photo.name.encode()
    return b"".join(pieces)


def _digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:16]
