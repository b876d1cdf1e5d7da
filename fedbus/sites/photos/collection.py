"""Turn a site's folder into photos with sides, labels, features and the teacher's answers."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from fedbus.agents.core.labels.caption_teacher import CaptionTeacher
from fedbus.agents.core.labels.teacher_answers import answers_of
from fedbus.agents.core.schemas.photo_labels import Answer
from fedbus.bus.process.files import write_atomically
from fedbus.data.formats.archives import is_archive
from fedbus.data.person_counts import EACH_ROW
from fedbus.data.sites.persons import find_persons, table_of_users
from fedbus.data.sites.photo_files import PhotoFiles, PhotoListing, with_reasons
from fedbus.data.sites.photo_paths import PhotoFile
from fedbus.data.wording import number_of
from fedbus.sites.examples.data_files import data_errors_as_problems
from fedbus.sites.learner import SiteProblemError, SiteRun, SiteSetup
from fedbus.sites.photos.deleted import COLLECTED, COLLECTING, Collected
from fedbus.sites.photos.kept_groups import GROUPS_FILE, read_groups
from fedbus.sites.photos.one_pass import OnePass, Unreadable
from fedbus.sites.photos.record import Record, opened_record
from fedbus.sites.photos.run_encoder import RunEncoder, teacher_of
from fedbus.sites.photos.sided_photos import BothSides, Photos, by_side, distinct_photos, sides_of
from fedbus.sites.photos.sides import Side
from fedbus.sites.photos.turns import in_turn
from fedbus.sites.records.file_versions import stamp_of

log = logging.getLogger(__name__)


@dataclass(frozen=True, eq=False)
class Collection(BothSides):
    """The photos of a site that has them in a folder.

    Attributes:
        teacher: the run's teacher. Its classes may have another order than the run's, which all indices here follow.
        thumbnail: returns the JPEG of the photo with an id. Any thread may call it.
    """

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
        readable = ((ids[file.source.name], file) for file in found.files if file.source.name in ids)
        photos = distinct_photos(readable, self._note)
        sides = self._sides(photos, record)
        made_of = [(id_, file.source.name, file.label, file.person) for id_, file in photos.items()]
        if self._latest and made_of == self._made_of:
            return self._latest
        if grey_range := record.grey_range():
            write_atomically(self._run.own_grey_range, grey_range.model_dump_json().encode())
        training, held_out = (self._photos(found.folder, files, sides, record) for files in by_side(photos, sides))
        self._made_of = made_of
        self._note(_in_words(training, held_out))
        return Collection(training, held_out, self._teacher, self._thumbnail)

    def _sides(self, photos: Mapping[str, PhotoFile], record: Record) -> dict[str, Side]:
        """Return the side of each photo, after storing it."""
        stored = record.sides()
        grouped = set()
        if photos.keys() - stored.keys():
            # A run with a schema may have grouped them, or the record of the photos may be an old backup.
            grouped = {id_ for group in read_groups(self._folder / GROUPS_FILE) for id_ in group.sketches}
        sides = sides_of(photos, stored, record.secret(), self._setup.min_count, self._note, grouped)
        record.add_sides({id_: side for id_, side in sides.items() if side != stored.get(id_)})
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
        named = [file.person for file in files.values()]
        persons = find_persons([table_of_users(named, "person")]) if any(named) else EACH_ROW
        return Photos.of(folder, files, sides, features, self._answers, classes, persons)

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
