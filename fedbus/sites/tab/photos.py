"""Hold the photos of a tab in memory, and arrange them by a site's rules for folders and sides."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path, PurePosixPath

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.teacher_answers import answers_of
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.class_names import FolderLookup
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons, are_named_like_persons, persons_of_codes
from fedbus.data.preparing.folder_layout import parts_of_files, roles_for_classes
from fedbus.data.sites.photo_paths import PhotoFile, class_indices, in_parts, note_other_names, sorted_by_folders
from fedbus.data.wording import Note
from fedbus.labels.listing import entry_of
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.photos.sided_photos import BothSides, Photos, by_side, distinct_photos, sides_of
from fedbus.sites.photos.sides import Side
from fedbus.sites.photos.sketches import Sketches
from fedbus.sites.tab.messages import MAX_TAB_PHOTOS, Folder, Guess, Listed, PhotoPath, PhotoSide
from fedbus.sites.tab.run import CHOICES, TabRun
from fedbus.sites.tab.wording import notes_on_folder_labels, sentence

_FEWEST_SECRET_BYTES = 16


class TabPhotos:
    """All photos that the page has added.

    Attributes:
        sketches: those of all photos, by id.
        listed: the photos of the latest listing. It stays the same object while they do not change.
    """

    def __init__(self, run: TabRun) -> None:
        self._run = run
        self._features: dict[str, NDArray[np.float32]] = {}
        self._answers: dict[str, Answer] = {}
        self.sketches: dict[str, Sketches] = {}
        self.listed = self._both_sides({}, {})
        self._made_of: object = None

    def add(self, ids: Sequence[str], features: NDArray[np.float32], sketches: Sketches) -> list[Guess]:
        """Keep the photos that are new, and return the teacher's guesses for all."""
        if not len(ids) == len(features) == len(sketches):
            raise ValueError(f"{len(ids)} photos have {len(features)} rows of features and {len(sketches)} sketches")
        if not np.isfinite(features).all():
            hint = "try another browser, or tell the coordinator"
            raise SiteProblemError("not_finite", "the encoder gives values that are not finite", hint=hint)
        new = {id_: row for row, id_ in enumerate(ids) if id_ not in self._answers}
        if len(self._answers) + len(new) > MAX_TAB_PHOTOS:
            hint = "delete this site's data in the browser and choose fewer, or ask for an invitation with Python"
            raise SiteProblemError("too_large", f"a browser takes up to {MAX_TAB_PHOTOS:,} photos", hint=hint)
        rows = [*new.values()]
        features = features[rows]
        self._answers.update(zip(new, answers_of(self._run.teacher, features, self._run.classes), strict=True))
        self._features.update(zip(new, features, strict=True))
        self.sketches.update(zip(new, sketches[rows], strict=True))
        entries = (entry_of("", id_, self._answers[id_], None, self._run.classes) for id_ in ids)
        return [Guess(label=entry.label, probability=entry.probability) for entry in entries]

    def arrange(self, folder: Folder, secret: bytes) -> Listed:
        """Make these files the site's photos, and give the new ones their sides."""
        if missing := {file.photo for file in folder.files} - self._answers.keys():
            raise ValueError(f"{len(missing)} listed photos were not added")
        if len(secret) < _FEWEST_SECRET_BYTES:
            raise ValueError(f"the secret has fewer than {_FEWEST_SECRET_BYTES} bytes")
        notes: list[str] = []
        photos = photos_of(folder.files, self._run.classes, notes.append)
        stored = {side.photo: Side(side.is_held_out, side.was_loose, side.file) for side in folder.sides}
        sides = sides_of(photos, stored, secret, CHOICES.min_count, notes.append)
        made_of = [(id_, sides[id_], file.label, file.person) for id_, file in photos.items()]
        if made_of != self._made_of:
            self.listed = self._both_sides(photos, sides)
            self._made_of = made_of
        training, held_out = self.listed.training, self.listed.held_out
        return Listed(
            sides=tuple(
                PhotoSide(photo=id_, **side._asdict()) for id_, side in sides.items() if side != stored.get(id_)
            ),
            training=len(training),
            held_out=len(held_out),
            labelled=len(training.labels) + len(held_out.labels),
            has_enough=len(training) >= CHOICES.min_count,
            notes=(*notes_on_folder_labels(training), *map(sentence, notes)),
        )

    def _both_sides(self, photos: Mapping[str, PhotoFile], sides: Mapping[str, Side]) -> BothSides:
        return BothSides(*(self._photos(files, sides) for files in by_side(photos, sides)))

    def _photos(self, files: Mapping[str, PhotoFile], sides: Mapping[str, Side]) -> Photos:
        features = np.array([self._features[id_] for id_ in files], np.float32).reshape(-1, self._run.teacher.width)
        # These are views, so each photo's features are in memory once.
        self._features.update(zip(files, features, strict=True))
        persons = persons_of([file.person for file in files.values()])
        return Photos.of(Path(), files, sides, features, self._answers, self._run.classes, persons)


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
