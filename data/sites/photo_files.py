"""List a site's photos for a run with a teacher, with the labels that a person has given in folders or in a table."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from fedbus.bus.errors import FedbusError
from fedbus.data.dataset import MANIFEST_NAME, USERS
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.images.image_folders import has_images
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.person_counts import UNKNOWN
from fedbus.data.preparing.class_folders import folder_sources
from fedbus.data.preparing.table_images import is_table_name, label_tables
from fedbus.data.sites.mapping import label_column, photo_classes
from fedbus.data.sites.photo_paths import (
    PhotoFile,
    class_indices,
    images_among,
    in_parts,
    note_other_names,
    sorted_by_folders,
)
from fedbus.data.sites.reading import open_source, unpacked
from fedbus.data.sites.source import SiteSource
from fedbus.data.wording import Note, number_of, some_of

_SHOWN_FILES = 10
_NO_CLASS = "\0"
"""A class that no folder can name. Without any known class, the readers would guess the classes."""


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
        files = [*in_parts(files, self.classes, self.note, has_separate=bool(separate)), *separate]
        note_other_names(files, self.classes, self.note)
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
            sources = images_among(sources)
        sources = [source for source in sources if not is_table_name(Path(source.name))]
        files = {file.source.name: file for file in self._labelled(SiteSource(sorted_by_folders(sources, self._names)))}
        for table in label_tables(folder, _ignore if is_sites_folder else self.note):
            for row in self._rows_beside(table, files):
                file = files[row.source.name]
                if row.label is not None or file.label is None:
                    file = file._replace(source=replace(file.source, label=row.source.label), label=row.label)
                files[row.source.name] = file._replace(person=row.person or file.person)
        return list(files.values())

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
        indices = class_indices(photos, self.classes, photo_classes(self.rules))
        persons = source.persons.indices if photos else None
        for row, photo in enumerate(photos):
            person = None
            if persons is not None and persons[row] != UNKNOWN:
                person = photo.user or f"{source.persons.column} {persons[row]}"
            yield PhotoFile(photo, indices.get(photo.label or ""), person)


def with_reasons(problems: dict[str, str]) -> str:
    """Return the first files that cannot be used, each with its reason."""
    return some_of([f"{name} ({reason})" for name, reason in problems.items()], _SHOWN_FILES)


def _ignore(sentence: str) -> None:
    """Drop a note of the readers, which count hidden files, and advise options of ``fedbus data prepare``."""


def _has_tables(folder: Path) -> bool:
    return any(map(is_table_name, folder.iterdir()))


def _problem_of(photo: ImageSource) -> str:
    try:
        photo.open()
    except ImageFileError as error:
        return error.message
    return ""
