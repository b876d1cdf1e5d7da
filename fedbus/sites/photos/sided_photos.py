"""Turn the files of a site into distinct photos on two sides. This module reads and writes no file."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.teaching import Teaching
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.sites.photo_paths import PhotoFile
from fedbus.data.wording import Note, counted
from fedbus.sites.photos.sides import Candidate, Side, new_sides


@dataclass(frozen=True, eq=False)
class Photos:
    """The photos of one side, in the order of their ids. There may be none.

    Attributes:
        ids: their ``photo_id``s. At this site, a photo keeps its id in all runs, also under another file name.
        files: their paths below ``folder``.
        labels: the classes that a person has given by folders or in a table, by the index of the photo.
        features: the encoder's output, [photos, width].
        answers: those of the teacher.
        persons: who is on each photo, if the folders or a table say so.
        once_loose: the indices of the photos that had no label when they got their side.
    """

    folder: Path
    ids: tuple[str, ...]
    files: tuple[str, ...]
    labels: Mapping[int, int]
    features: NDArray[np.float32]
    answers: tuple[Answer, ...]
    classes: tuple[str, ...]
    persons: Persons = EACH_ROW
    once_loose: frozenset[int] = frozenset()

    @classmethod
    def of(
        cls,
        folder: Path,
        files: Mapping[str, PhotoFile],
        sides: Mapping[str, Side],
        features: NDArray[np.float32],
        answers: Mapping[str, Answer],
        classes: tuple[str, ...],
        persons: Persons,
    ) -> Photos:
        """Return the photos with these files. The mappings are by id."""
        return cls(
            folder,
            ids=tuple(files),
            files=tuple(file.source.name for file in files.values()),
            labels={index: file.label for index, file in enumerate(files.values()) if file.label is not None},
            features=features,
            answers=tuple(answers[id_] for id_ in files),
            classes=classes,
            persons=persons,
            once_loose=frozenset(index for index, id_ in enumerate(files) if sides[id_].was_loose),
        )

    def __len__(self) -> int:
        return len(self.ids)

    @cached_property
    def teaching(self) -> Teaching:
        """The teacher's answers as arrays."""
        return Teaching.of(self.answers, len(self.classes))


@dataclass(frozen=True, eq=False)
class BothSides:
    """A site's photos at one moment. A photo keeps its side for ever.

    Attributes:
        held_out: photos that are never trained on. Those without a label are test photos, which the owner may label.
    """

    training: Photos
    held_out: Photos


def distinct_photos(files: Iterable[tuple[str, PhotoFile]], note: Note) -> dict[str, PhotoFile]:
    """Keep one of the files with each id, in the order of the ids. If any copy is for training, so is the photo."""
    by_id = defaultdict(list)
    for id_, file in files:
        by_id[id_].append(file)
    photos = {}
    copies = []
    contradicted = []
    for id_, equal in sorted(by_id.items()):
        first, *others = sorted(equal, key=lambda file: (file.label is None, file.is_held_out))
        copies += [file.source.name for file in others]
        if len({file.label for file in equal} - {None}) > 1:
            contradicted.append(first.source.name)
            first = first._replace(label=None)
        photos[id_] = first._replace(is_held_out=all(file.is_held_out for file in equal))
    if copies:
        note(f"copies of other photos count once: {counted(sorted(copies))}")
    if contradicted:
        note(f"photos whose copies have other classes get no label from them: {counted(contradicted)}")
    return photos


def sides_of(
    photos: Mapping[str, PhotoFile],
    stored: Mapping[str, Side],
    secret: bytes,
    min_count: int,
    note: Note,
    grouped: Set[str] = frozenset(),
) -> dict[str, Side]:
    """Return the side of each photo. The caller has to store it. ``grouped`` photos are for training."""
    known = dict.fromkeys(grouped, False)
    earlier = dict(stored)
    # A file that was edited, or saved again, still has its name.
    replaced = {side.file: side for id_, side in stored.items() if id_ not in photos}
    for id_, file in photos.items():
        if file.source.name in replaced and id_ not in known:
            earlier.setdefault(id_, replaced[file.source.name])
    known |= {id_: side.is_held_out for id_, side in earlier.items()}
    candidates = [Candidate(id_, file.label is not None, file.is_held_out, file.person) for id_, file in photos.items()]
    known |= new_sides(candidates, known, secret, min_count)
    sides = {}
    for id_, file in photos.items():
        was_loose = earlier[id_].was_loose if id_ in earlier else file.label is None
        sides[id_] = Side(known[id_], was_loose, file.source.name)
    set_aside = {id_: file.source.name for id_, file in photos.items() if file.is_held_out}
    trained = [name for id_, name in set_aside.items() if not known[id_]]
    if trained:
        note(f"earlier training photos stay in training, and are not used as test photos: {counted(trained)}")
    return sides


def by_side(photos: Mapping[str, PhotoFile], sides: Mapping[str, Side]) -> list[dict[str, PhotoFile]]:
    """Return the training photos, and then the held-out ones."""
    training = {id_: file for id_, file in photos.items() if not sides[id_].is_held_out}
    held_out = {id_: file for id_, file in photos.items() if sides[id_].is_held_out}
    return [training, held_out]
