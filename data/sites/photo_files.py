"""List a site's photos for a run with a teacher, with the labels that a person has given in folders or in a table."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from fedbus.bus.errors import FedbusError
from fedbus.data.class_names import FolderLookup
from fedbus.data.dataset import MANIFEST_NAME, USERS
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, WHOLE, part_name
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.recognising import has_image_suffix, has_images
from fedbus.data.person_counts import UNKNOWN
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.data.preparing.folder_layout import is_plain, is_unlabelled, parts_of_files
from fedbus.data.preparing.table_images import is_table_name, label_tables
from fedbus.data.sites.mapping import label_column, photo_classes
from fedbus.data.sites.reading import open_source, unpacked
from fedbus.data.sites.source import SiteSource
from fedbus.data.true_classes import classes_of_folders, listing_of, spelling_hint
from fedbus.data.wording import Note, counted, listed, number_of, some_of

_SHOWN_FILES = 10
_HELD_OUT_FOLDER = re.compile(r"^\.\./[^/]*/")
"""Prefix of the names of the files from ``--held-out``."""
_NO_CLASS = "\0"
"""A class that no folder can name. Without any known class, the readers would guess the classes."""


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


class PhotoFiles(NamedTuple):
    """The files of a site. Their names are paths below ``folder``, except for those of ``--held-out``."""

    folder: Path
    files: list[PhotoFile]


@dataclass(frozen=True)
class PhotoListing:
    """How to list photos.

    Attributes:
        classes: those of the run. Without any, only tables give labels.
        without: the values of ``--without``.
        rules: the values of ``--map``.
        leave_out: a folder with the site's own records, which may lie among the photos.
    """

    classes: Sequence[str]
    without: Sequence[str]
    rules: Sequence[str]
    note: Note
    leave_out: Path | None = None

    def of(self, data: Path, held_out: Path | None, stack: ExitStack) -> PhotoFiles:
        """Return the files of a site. Unpacked archives exist until the stack is closed.

        Raises PreparationError if the data are not photos, and the errors of the readers.
        """
        folder, files = self._listed(data, stack)
        separate = []
        if held_out is not None:
            for file in self._listed(held_out, stack).files:
                source = replace(file.source, name=f"../{held_out.name}/{file.source.name}")
                separate.append(file._replace(source=source, is_held_out=True))
        files = [*self._in_parts(files, has_separate=bool(separate)), *separate]
        self._note_other_names(files)
        return PhotoFiles(folder, files)

    @property
    def _names(self) -> tuple[str, ...]:
        """The names by which the data may call the classes."""
        return tuple(dict.fromkeys([_NO_CLASS, *self.classes, *photo_classes(self.rules)]))

    def _listed(self, path: Path, stack: ExitStack) -> PhotoFiles:
        content = unpacked(path, stack)
        is_prepared = (content / MANIFEST_NAME).is_file() or (content / USERS / MANIFEST_NAME).is_file()
        # An empty folder may get its photos later.
        if content.is_dir() and not is_prepared and (has_images(content) or not _has_tables(content)):
            return PhotoFiles(content, self._of_folder(content))
        files = self._of_table(content, self.without, stack)
        if files is None:
            raise PreparationError(
                f"the run needs files of photos, and {path} has other data",
                hint="join with --data FOLDER, where the folder has the photos themselves",
            )
        return PhotoFiles(content if content.is_dir() else content.parent, files)

    def _of_folder(self, folder: Path) -> list[PhotoFile]:
        """Return all files below a folder. A table's label replaces that of a class folder."""
        is_sites_folder = self.leave_out is not None and self.leave_out.resolve() == folder.resolve()
        sources = folder_sources(
            folder,
            leave_out=None if is_sites_folder else self.leave_out,
            without=self.without,
            known_classes=self._names,
            note=_ignore,
        )
        if is_sites_folder:
            # The site's own records would be reported as damaged photos.
            sources = _images(sources)
        sources = [source for source in sources if not is_table_name(Path(source.name))]
        files = {file.source.name: file for file in self._labelled(SiteSource(self._sorted(sources)))}
        for table in label_tables(folder, _ignore if is_sites_folder else self.note):
            for row in self._rows_beside(table, files):
                file = files[row.source.name]
                if row.label is not None or file.label is None:
                    file = file._replace(source=replace(file.source, label=row.source.label), label=row.label)
                files[row.source.name] = file._replace(person=row.person or file.person)
        return list(files.values())

    def _sorted(self, sources: Sequence[ImageSource]) -> list[ImageSource]:
        """Give files the classes of their folders, as the local job does."""
        # Photos may have no extension.
        photos = _images(sources) or sources
        parts = parts_of_files([photo.name for photo in photos], self._names)
        paths = [parts[photo.name].rest for photo in photos]
        folder, *others = {path.rpartition("/")[0] for path in paths} or {""}
        if not others and part_name(folder).part == WHOLE:
            # A folder around all photos is usually not a class, but a site may well have only one class.
            return list(sources)
        listing = listing_of(paths, self._names, [photo.user for photo in photos])
        by_path = classes_of_folders(listing, is_one_enough=True).labels
        labels = {photo.name: by_path.get(path) for photo, path in zip(photos, paths, strict=True)}
        return [replace(source, label=labels.get(source.name, source.label)) for source in sources]

    def _rows_beside(self, table: Path, files: dict[str, PhotoFile]) -> list[PhotoFile]:
        """Return the rows of a table in the folder that name its files. A mistake in the table is only noted."""
        try:
            with ExitStack() as stack:
                rows = self._of_table(table, (), stack) or []
        except FedbusError as error:
            self.note(f"the labels of {table} are not used: {error.message}")
            return []
        problems = {row.source.name: problem for row in rows if (problem := _problem_of(row.source))}
        if problems:
            self.note(f"{table} has {number_of(len(problems), 'rows')} that cannot be used: {with_reasons(problems)}")
        usable = [row for row in rows if row.source.name not in problems]
        rows = [row for row in usable if row.source.name in files]
        count = sum(row.source.label is not None for row in rows)
        hint = "" if count else "; if a column has their classes, join with --map COLUMN=label"
        self.note(f"{table} has labels for {number_of(count, 'photos')}{hint}")
        return rows

    def _of_table(self, path: Path, without: Sequence[str], stack: ExitStack) -> list[PhotoFile] | None:
        """Return the photos that a table names or contains, or None for other data."""
        opened = open_source(path, None, without, _ignore, label=label_column(self.rules), classes=self._names)
        source = stack.enter_context(opened)
        if not isinstance(source.data, list):
            return None
        files = list(self._labelled(source))
        trained = len(source.data)
        return [*files[:trained], *(file._replace(is_held_out=True) for file in files[trained:])]

    def _labelled(self, source: SiteSource) -> Iterator[PhotoFile]:
        """Yield the photos of both parts, with the classes and persons that they name."""
        parts = [part for part in (source.data, source.held_out) if isinstance(part, list)]
        photos = [photo for part in parts for photo in part]
        lookup = FolderLookup(self.classes)
        renamed = photo_classes(self.rules)
        indices = {}
        for label in {photo.label for photo in photos if photo.label}:
            if len(found := lookup.find(renamed.get(label, label))) == 1:
                indices[label] = self.classes.index(found[0])
        persons = source.persons.indices if photos else None
        for row, photo in enumerate(photos):
            person = None
            if persons is not None and persons[row] != UNKNOWN:
                person = photo.user or f"{source.persons.column} {persons[row]}"
            yield PhotoFile(photo, indices.get(photo.label or ""), person)

    def _in_parts(self, files: Sequence[PhotoFile], *, has_separate: bool) -> list[PhotoFile]:
        """Mark the photos of a folder such as ``test/``, and leave out those of a further one such as ``val/``."""
        parts = parts_of_files([file.source.name for file in files], self.classes)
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
            self.note(f"these photos are neither trained on nor the test set: {counted(unused)}")
        return kept

    def _note_other_names(self, files: Sequence[PhotoFile]) -> None:
        """Name the folders and labels of the photos that have none of the run's classes."""
        if not self.classes:
            return
        loose = [file.source for file in files if file.label is None and has_image_suffix(file.source.name)]
        parts = parts_of_files([file.source.name for file in files], self.classes)
        labels = Counter(photo.label for photo in loose if photo.label)
        folders = Counter(_telling_folder(parts[photo.name].rest) for photo in loose if not photo.label)
        del folders[""]
        kinds = (("folders", folders, "rename its folders"), ("labels", labels, "change its cells in the table"))
        for kind, names, repair in kinds:
            if names:
                ordered = [name for name, _ in names.most_common()]
                hint = spelling_hint(ordered, self.classes, repair) or f". If a class has a new name, {repair}"
                self.note(
                    f"the teacher labels {number_of(names.total(), 'photos')} whose {kind} name none of the run's "
                    f"classes: {listed(ordered, 10)}{hint}"
                )


def with_reasons(problems: dict[str, str]) -> str:
    """Return the first files that cannot be used, each with its reason."""
    return some_of([f"{name} ({reason})" for name, reason in problems.items()], _SHOWN_FILES)


def _ignore(sentence: str) -> None:
    """Drop a note of the readers, which count hidden files, and advise options of ``fedbus data prepare``."""


def _images(sources: Sequence[ImageSource]) -> list[ImageSource]:
    return [source for source in sources if has_image_suffix(source.name)]


def _has_tables(folder: Path) -> bool:
    return any(map(is_table_name, folder.iterdir()))


def _problem_of(photo: ImageSource) -> str:
    try:
        photo.open()
    except ImageFileError as error:
        return error.message
    return ""


def _telling_folder(path: str) -> str:
    """Return the innermost folder of a file that may be meant as a class, or an empty text."""
    *folders, _ = _HELD_OUT_FOLDER.sub("", path).split("/")
    if any(map(is_unlabelled, folders)):
        return ""
    without_parts = [name for name in folders if part_name(name).part == WHOLE]
    telling = [name for name in without_parts if not is_plain(name)]
    return telling[-1] if telling else ""
