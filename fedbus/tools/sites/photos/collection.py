"""Turn a site's folder into photos with sides, labels, features and the teacher's answers."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.teacher_answers import answers_of
from fedbus.agents.core.labels.teaching import Teaching
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.bus.process.files import write_atomically
from fedbus.data.formats.archives import is_archive
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.sites.persons import find_persons, table_of_users
from fedbus.data.sites.photo_files import PhotoFile, PhotoFiles, PhotoListing, with_reasons
from fedbus.data.wording import counted, number_of
from fedbus.tools.sites.data_files import data_errors_as_problems
from fedbus.tools.sites.file_versions import stamp_of
from fedbus.tools.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.tools.sites.photos.deleted import COLLECTED, COLLECTING, Collected
from fedbus.tools.sites.photos.kept_groups import GROUPS_FILE, read_groups
from fedbus.tools.sites.photos.one_pass import OnePass, Unreadable
from fedbus.tools.sites.photos.record import Record, Side, opened_record
from fedbus.tools.sites.photos.run_encoder import RunEncoder, teacher_of
from fedbus.tools.sites.photos.sides import Candidate, new_sides
from fedbus.tools.sites.photos.turns import in_turn

log = logging.getLogger(__name__)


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

    def __len__(self) -> int:
        return len(self.ids)

    @cached_property
    def teaching(self) -> Teaching:
        """The teacher's answers as arrays."""
        return Teaching.of(self.answers, len(self.classes))


@dataclass(frozen=True, eq=False)
class Collection:
    """A site's photos at one moment. A photo keeps its side for ever.

    Attributes:
        held_out: photos that are never trained on. Those without a label are test photos, which the owner may label.
        teacher: the run's teacher. Its classes may have another order than the run's, which all indices here follow.
        thumbnail: returns the JPEG of the photo with an id. Any thread may call it.
    """

    training: Photos
    held_out: Photos
    teacher: CaptionTeacher
    thumbnail: Callable[[str], bytes]


class Collector:
    """Reads a site's photos for one run. Creating it reads no photo, and raises FedbusError if the run is invalid."""

    def __init__(self, setup: SiteSetup, run: SiteRun) -> None:
        self._setup = setup
        self._run = run
        self._folder = run.site_folder or run.folder
        self._teacher = teacher_of(run)
        self._encoder = RunEncoder(run, self._teacher.width)
        self._noted: set[str] = set()
        self._unreadable: dict[str, Unreadable] = {}
        self._answers: dict[str, Answer] = {}
        self._latest: Collection | None = None
        self._made_of: object = None
        """All that ``_latest`` depends on."""
        self._archives: int | None = None
        """The stamp of the data, if they are only archives."""

    def collect(self, check: Callable[[], None] | None = None) -> Collection:
        """Return the photos that the site has now, and pass the new ones through the encoder.

        If no photo has changed, this returns the same object again. ``check`` is called as well as the run's check.

        Raises:
            SiteProblemError: the site's data are not photos, or cannot be read. If they could be read before, that is
                only logged, and the earlier photos stay.
        """

        def check_both() -> None:
            self._run.check()
            if check:
                check()

        setup = self._setup
        paths = [*filter(None, (setup.data, setup.held_out))]
        # Unpacking takes long.
        archives = stamp_of(paths) if all(map(is_archive, paths)) else None
        if self._latest and archives is not None and archives == self._archives:
            return self._latest
        listing = PhotoListing(self._run.dataset.classes, setup.without, setup.mapping, self._note, self._folder)
        with in_turn(COLLECTING, check_both), ExitStack() as stack:
            try:
                with data_errors_as_problems():
                    found = listing.of(setup.data, setup.held_out, stack)
            except SiteProblemError as problem:
                if self._latest is None:
                    raise
                self._note(f"the site goes on with its earlier photos, because {problem.message}", logging.WARNING)
                return self._latest
            with opened_record(self._folder) as record:
                self._latest = self._collected(found, record, check_both)
            ids = frozenset({*self._latest.training.ids, *self._latest.held_out.ids})
            COLLECTED[self] = Collected(self._folder.absolute(), ids)
        self._archives = archives
        return self._latest

    def close(self) -> None:
        """Let the site erase the thumbnails that only this run has needed."""
        COLLECTED.pop(self, None)

    def _collected(self, found: PhotoFiles, record: Record, check: Callable[[], None]) -> Collection:
        ids = OnePass(record, self._encoder, self._unreadable, check).ids_of([file.source for file in found.files])
        if self._unreadable:
            reasons = with_reasons({name: file.reason for name, file in self._unreadable.items()})
            self._note(f"skipped {number_of(len(self._unreadable), 'files')}: {reasons}", logging.WARNING)
        photos = self._distinct(found.files, ids)
        sides = self._sides(photos, record)
        made_of = [(id_, file.source.name, file.label, file.person) for id_, file in photos.items()]
        if self._latest and made_of == self._made_of:
            return self._latest
        if grey_range := record.grey_range():
            write_atomically(self._run.own_grey_range, grey_range.model_dump_json().encode())
        training, held_out = (
            self._photos(found.folder, files, sides, record)
            for files in (
                {id_: file for id_, file in photos.items() if not sides[id_].is_held_out},
                {id_: file for id_, file in photos.items() if sides[id_].is_held_out},
            )
        )
        self._made_of = made_of
        self._note(_in_words(training, held_out))
        return Collection(training, held_out, self._teacher, self._thumbnail)

    def _distinct(self, files: Sequence[PhotoFile], ids: Mapping[str, str]) -> dict[str, PhotoFile]:
        """Return one file for each photo, in the order of the ids. If any copy is for training, so is the photo."""
        by_id = defaultdict(list)
        for file in files:
            if file.source.name in ids:
                by_id[ids[file.source.name]].append(file)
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
            self._note(f"copies of other photos count once: {counted(sorted(copies))}")
        if contradicted:
            self._note(f"photos whose copies have other classes get no label from them: {counted(contradicted)}")
        return photos

    def _sides(self, photos: Mapping[str, PhotoFile], record: Record) -> dict[str, Side]:
        """Return the side of each photo, after storing it."""
        stored = record.sides()
        known = {}
        if photos.keys() - stored.keys():
            # A run with a schema may have grouped them, or the record of the photos may be an old backup.
            known = {id_: False for group in read_groups(self._folder / GROUPS_FILE) for id_ in group.sketches}
        earlier = dict(stored)
        # A file that was edited, or saved again, still has its name.
        replaced = {side.file: side for id_, side in stored.items() if id_ not in photos}
        for id_, file in photos.items():
            if file.source.name in replaced and id_ not in known:
                earlier.setdefault(id_, replaced[file.source.name])
        known |= {id_: side.is_held_out for id_, side in earlier.items()}
        candidates = [
            Candidate(id_, file.label is not None, file.is_held_out, file.person) for id_, file in photos.items()
        ]
        known |= new_sides(candidates, known, record.secret(), self._setup.min_count)
        sides = {}
        for id_, file in photos.items():
            was_loose = earlier[id_].was_loose if id_ in earlier else file.label is None
            sides[id_] = Side(known[id_], was_loose, file.source.name)
        record.add_sides({id_: side for id_, side in sides.items() if side != stored.get(id_)})
        set_aside = {id_: file.source.name for id_, file in photos.items() if file.is_held_out}
        trained = [name for id_, name in set_aside.items() if not known[id_]]
        if trained:
            self._note(f"earlier training photos stay in training, and are not used as test photos: {counted(trained)}")
        return sides

    def _photos(
        self, folder: Path, files: Mapping[str, PhotoFile], sides: Mapping[str, Side], record: Record
    ) -> Photos:
        classes = self._run.dataset.classes
        ids = tuple(files)
        features = record.features(self._encoder.digest, ids, self._encoder.width)
        new = [index for index, id_ in enumerate(ids) if id_ not in self._answers]
        answers = answers_of(self._teacher, features[new], classes)
        self._answers.update(zip((ids[index] for index in new), answers, strict=True))
        persons = [file.person for file in files.values()]
        return Photos(
            folder,
            ids,
            files=tuple(file.source.name for file in files.values()),
            labels={index: file.label for index, file in enumerate(files.values()) if file.label is not None},
            features=features,
            answers=tuple(self._answers[id_] for id_ in ids),
            classes=classes,
            persons=find_persons([table_of_users(persons, "person")]) if any(persons) else EACH_ROW,
            once_loose=frozenset(index for index, id_ in enumerate(ids) if sides[id_].was_loose),
        )

    def _thumbnail(self, photo: str) -> bytes:
        with opened_record(self._folder) as record:
            return record.thumbnail(photo)

    def _note(self, sentence: str, level: int = logging.INFO) -> None:
        """Log a sentence, unless an earlier round has."""
        if sentence not in self._noted:
            self._noted.add(sentence)
            log.log(level, "%s: %s", self._run.started.run, sentence)


def _in_words(training: Photos, held_out: Photos) -> str:
    parts = [f"{len(training):,} for training"]
    if held_out:
        parts.append(f"{number_of(len(held_out), 'test photos')}, which training never sees")
    text = f"the site has {number_of(len(training) + len(held_out), 'photos')}: {' and '.join(parts)}"
    sides = {"training photos": training, "test photos": held_out}
    labelled = [number_of(len(side.labels), noun) for noun, side in sides.items() if side.labels]
    return f"{text}. Your folders or tables label {' and '.join(labelled)}" if labelled else text
