"""Hold the photos of a tab in memory, and arrange them as a site does."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.teacher_answers import answers_of
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.sites.photo_paths import PhotoFile
from fedbus.labels.listing import entry_of
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.photos.sided_photos import BothSides, Photos, by_side, sides_of
from fedbus.sites.photos.sides import Side
from fedbus.sites.photos.sketches import Sketches
from fedbus.sites.tab.folders import persons_of, photos_of
from fedbus.sites.tab.messages import MAX_TAB_PHOTOS, Folder, Guess, Listed, PhotoSide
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
