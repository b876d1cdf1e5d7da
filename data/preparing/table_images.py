"""Get the images that a column of a table stands for. Its cells can have three forms:

- names of image files, as in a ``labels.csv`` beside the images: `file_column` and `named_images`;
- encoded files, as the library `datasets` stores them: `image_column` and `image_sources`;
- arrays of pixels: `images_of`.
"""

from __future__ import annotations

import io
import os
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import islice, takewhile
from pathlib import Path, PurePosixPath
from typing import IO, Any
from urllib.parse import unquote

from numpy.typing import NDArray

from fedbus.bus.errors import FedbusError
from fedbus.data.errors import ImageFileError, QuestionError, TableError
from fedbus.data.examples import Examples
from fedbus.data.file_access import files_below, is_hidden
from fedbus.data.formats.part_names import TEST, TRAIN, VALIDATION, part_name
from fedbus.data.formats.table_files import TABLE_ENDINGS, read_table
from fedbus.data.images.image_sources import ImageSource, image_file
from fedbus.data.images.recognising import image_suffixes
from fedbus.data.preparing.row_labels import row_entries
from fedbus.data.tables.table import Table
from fedbus.data.wording import OTHER_DATA, Note, printable, short, some_of

_PEEKED_CELLS = 100
"""Cells of a column that are read to find out whether they name files."""
_MAX_FOLDERS = 100
"""Maximum number of subfolders that are searched for images whose names in a table have no ending."""
_MAX_TABLES = 10
"""Most tables of a folder that are read to find the labels of images. The search is a guess, and has to be quick."""
_TABLE_BYTES = 1 << 24
"""Maximum size of such a table."""
_COUNTED_MISSING = 10_000
"""Up to this many missing files of a table are counted in any case."""
_SUBMISSION = "submission"
"""Names a competition's form for predictions, such as Kaggle's sample_submission.csv. Its labels are placeholders."""
_PREDICTED = "probability"
"""A column of `fedbus model predict` and of label lists. The classes of such a table do not come from a person."""
_TOOL_PATH = re.compile(r"/data/(?:upload/\d+/[0-9a-f]{8}-|local-files/\?d=)(.+)")
"""Label Studio's address of a file. It puts eight random digits before the name of an upload."""


def file_column(table: Table, folder: Path) -> str | None:
    """Return the name of the column that names image files in `folder` or below it, if there is one.

    Most of its cells have the ending of an image. Or they are different names without an ending, and most of them
    belong to images in `folder` or in one of the first folders below it.
    """
    suffixes = image_suffixes()
    peeked = {name: _peek(column) for name, column in table.columns.items()}
    samples = {name: cells for name, cells in peeked.items() if cells}
    for name, cells in samples.items():
        if _most(cells, lambda cell: PurePosixPath(cell).suffix.lower() in suffixes):
            return name
    stems = _stems(folder) if samples else set()
    for name, cells in samples.items():
        are_distinct = len(cells) > 1 and len(set(cells)) == len(cells)
        if are_distinct and _most(cells, lambda cell: _file_name(cell) in stems):
            return name
    return None


def named_images(
    table: Table,
    files: str,
    folder: Path,
    *,
    labels: Sequence[str | None],
    users: Sequence[str | None],
    without: Collection[str] = (),
    keeps_unlabelled: bool = False,
) -> list[ImageSource]:
    """Return the images that a table names. Images that cannot be used come last, and are listed as skipped later.

    Args:
        table: the table.
        files: the column with names of image files, with or without their folders and endings.
        folder: the folder in which or below which the files are.
        labels: the label of each row. If any row has one, images without a label are skipped.
        users: the owner of each row, such as a patient, if known.
        without: names of folders that are not searched.
        keeps_unlabelled: whether a labeller labels the images without a label, so that they are not skipped.

    Raises TableError if most files are missing, or if most images have several labels. Raises QuestionError if files in
    several folders have the same name.
    """
    finder = _Finder(table.source, folder, without)
    rows_by_file: defaultdict[str, list[int]] = defaultdict(list)
    unusable: list[ImageSource] = []
    missing: list[str] = []
    at_least = ""
    for row, cell in enumerate(table.texts(files, "--column")):
        if cell is None or not cell.strip():
            unusable.append(_unusable(table.row(row), "the row names no file"))
        elif path := next(filter(None, map(finder.find, _spellings(cell.strip()))), None):
            rows_by_file[path].append(row)
        else:
            missing.append(cell.strip())
            if len(missing) > _COUNTED_MISSING and len(missing) > finder.file_count + len(rows_by_file):
                # The other rows cannot change the outcome, and each takes a look at the disk.
                at_least = "at least "
                break
    if len(missing) > len(rows_by_file):
        raise TableError(
            f"{table.source} names images in the column {files}, but {at_least}{len(missing)} of them are neither in "
            f"{folder.absolute()} nor below it, such as {short(printable(missing[0]))}",
            hint="put the table into the folder that contains the images",
        )
    unusable += [_unusable(name, f"there is no such file in {folder} or below it") for name in missing]
    needs_labels = not keeps_unlabelled and any(label is not None for label in labels)
    images = []
    contradictions = []
    for name, rows in rows_by_file.items():
        distinct = dict.fromkeys(labels[row] for row in rows)
        file_labels = [label for label in distinct if label is not None]
        if len(file_labels) > 1:
            contradictions.append(_unusable(name, f"rows give it different labels: {some_of(file_labels)}"))
        elif needs_labels and not file_labels:
            unusable.append(_unusable(name, "its row has no label"))
        else:
            label = file_labels[0] if file_labels else None
            open_file = partial(image_file, folder / name)
            images.append(ImageSource(printable(name), label, open_file, users[rows[0]], rows[0]))
    if len(contradictions) > len(images):
        raise TableError(
            f"{table.source} gives most images several labels, such as {contradictions[0].name}",
            hint=f"write one row for each image, choose another column with --label, or see {OTHER_DATA}",
        )
    return [*images, *contradictions, *unusable]


def table_of(images: Iterable[str], folder: Path) -> Path | None:
    """Return a table that names some of the images, in `folder`, beside it, or in its part for training."""
    names = {*map(_file_name, images)}
    names |= {os.path.splitext(name)[0] for name in names}
    training_folders = [path for path in _entries(folder) if part_name(path.name).part == TRAIN]
    for place in (folder, folder.absolute().parent, *training_folders):
        for path in _likely_label_tables(place):
            with suppress(FedbusError, OSError):
                if not names.isdisjoint(_first_named_files(path, place)) and not _has_predictions(path):
                    return path
    return None


def label_tables(folder: Path, note: Note) -> list[Path]:
    """Return the tables directly in a folder that name images. Those with a model's predictions are left out."""
    found = []
    for path in _likely_label_tables(folder):
        try:
            if os.path.getsize(path) > _TABLE_BYTES:
                note(f"{path} is too large to search for labels; if it has them, use it in place of the folder")
            elif _first_named_files(path, folder) and not _has_predictions(path):
                found.append(path)
        except (FedbusError, OSError) as error:
            note(f"cannot read labels from {path}: {error.message if isinstance(error, FedbusError) else error}")
    return found


def _has_predictions(table: Path) -> bool:
    """Return whether a table has a model's answers, as `fedbus model predict` writes them. These are not labels."""
    return os.path.getsize(table) <= _TABLE_BYTES and _PREDICTED in read_table(table).columns


def _likely_label_tables(folder: Path) -> list[Path]:
    """Return the first tables of a folder that may have labels. Those for evaluation often lack them, and come last."""
    tables = [path for path in _entries(folder) if is_table_name(path) and _SUBMISSION not in path.name.lower()]
    tables.sort(key=lambda path: part_name(path.name).part in (TEST, VALIDATION))
    return tables[:_MAX_TABLES]


def is_table_name(path: Path) -> bool:
    """Return whether a file is a table by its ending."""
    return path.suffix.lower() in TABLE_ENDINGS


def _entries(folder: Path) -> list[Path]:
    """Return what a folder contains, sorted by name. A file or an unreadable folder contains nothing."""
    try:
        return [folder / name for name in sorted(os.listdir(folder))]
    except OSError:
        return []


def _first_named_files(path: Path, folder: Path) -> list[str]:
    """Return the first image files that a table names. A table that is too large to search names none."""
    if os.path.getsize(path) > _TABLE_BYTES:
        return []
    table = read_table(path)
    column = file_column(table, folder) if len(table) else None
    if not column:
        return []
    return [_file_name(name) for cell in _peek(table.columns[column]) for name in _spellings(cell)]


@dataclass(frozen=True)
class _Finder:
    """Finds the files that a table names. All paths are relative to `folder`.

    `source` is the table's name for messages, and `without` has the names of folders that are not searched.
    """

    source: str
    folder: Path
    without: Collection[str]

    def find(self, name: str) -> str | None:
        """Return the path of the file with this name, if it exists.

        The name may lack folders or the ending, or begin with folders of another computer. Raises QuestionError if
        files in several folders fit equally well.
        """
        parts = _parts(name)
        if not parts:
            return None
        # A correct relative path needs no listing of the folder. It must not be absolute (an empty first part), lead
        # out of the folder, or pass through an excluded one.
        relative = name.replace(os.sep, "/")
        is_allowed = {"", "..", *self.without}.isdisjoint(relative.split("/"))
        if is_allowed and os.path.isfile(f"{self.folder}/{relative}"):
            return relative.removeprefix("./")
        # Try the whole name, then the name with an ending added, then the name with another ending.
        file_name = parts[-1]
        stem = os.path.splitext(file_name)[0]
        paths = self._names.get(file_name) or self._stems.get(file_name) or self._stems.get(stem) or []
        paths = paths or self._uploads.get(file_name, [])
        if len(paths) > 1:
            shared = [_shared_folders(path, parts) for path in paths]
            paths = [path for path, count in zip(paths, shared, strict=True) if count == max(shared)]
        if len(paths) > 1:
            raise self._question(name, paths)
        return paths[0] if paths else None

    @cached_property
    def file_count(self) -> int:
        """The number of listed files."""
        return sum(map(len, self._names.values()))

    @cached_property
    def _names(self) -> dict[str, list[str]]:
        """The paths of all files by their name in lower case, because Windows and macOS ignore case."""
        names: defaultdict[str, list[str]] = defaultdict(list)
        for file, problem in files_below(self.folder):
            path = os.path.relpath(file, self.folder).replace(os.sep, "/")
            is_excluded = self.without and set(path.split("/")[:-1]).intersection(self.without)
            if not problem and not is_excluded:
                names[file.name.lower()].append(path)
        return dict(names)

    @cached_property
    def _stems(self) -> dict[str, list[str]]:
        """All images by name without the ending."""
        stems: defaultdict[str, list[str]] = defaultdict(list)
        for name, paths in self._names.items():
            stem, suffix = os.path.splitext(name)
            if suffix in image_suffixes():
                stems[stem] += paths
        return dict(stems)

    @cached_property
    def _uploads(self) -> dict[str, list[str]]:
        """All files by the name that an upload gives them."""
        uploads: defaultdict[str, list[str]] = defaultdict(list)
        for name, paths in self._names.items():
            uploads[_as_uploaded(name)] += paths
        return dict(uploads)

    def _question(self, name: str, paths: Sequence[str]) -> TableError | QuestionError:
        """Return the error for a name that fits several files. It offers the folders in which their paths differ."""
        folders = [set(path.split("/")[:-1]) for path in paths]
        choices = sorted(folders[0].union(*folders) - folders[0].intersection(*folders))
        problem = f"{self.source} names {short(printable(name))}, which can be {some_of(paths)}"
        if not choices:
            return TableError(problem, hint="write the ending of the files into the table")
        return QuestionError(
            problem,
            hint=f"leave out a folder, such as --without {choices[0]}, or write the folder of each file into the table",
            option="without",
            choices=tuple(choices),
        )


def _shared_folders(path: str, parts: Sequence[str]) -> tuple[int, bool]:
    """Rank how well a file's path matches the `parts` of a name in the table. A larger result is a better match.

    The result is the number of innermost folders that agree, and as a tie-breaker, whether the path has no others.
    """
    folders = path.lower().split("/")[:-1]
    pairs = zip(reversed(folders), reversed(parts[:-1]), strict=False)
    count = sum(1 for _ in takewhile(lambda pair: pair[0] == pair[1], pairs))
    return count, count == len(folders)


def _spellings(cell: str) -> list[str]:
    """Return the names that a cell may stand for. A labelling tool writes an address, and not the file's own name."""
    match = _TOOL_PATH.search(cell)
    return list(dict.fromkeys([cell, unquote(match[1] if match else cell)]))


def _as_uploaded(name: str) -> str:
    """Return a file's name as Label Studio stores an upload: with underscores for blanks, and without punctuation."""
    return re.sub(r"[^-\w.]", "", name.replace(" ", "_"))


def _peek(column: NDArray[Any]) -> list[str]:
    """Return the first cells of a column that are not empty, or no cells if they cannot be names of files."""
    # An integer can be a file's name without its ending.
    if column.ndim != 1 or column.dtype.kind not in "OUiu":
        return []
    present = (cell for cell in map(column.item, range(len(column))) if cell is not None)
    cells = list(islice((cell for cell in present if cell != ""), _PEEKED_CELLS))
    if not all(isinstance(cell, str | int) for cell in cells):
        return []
    return [str(cell).strip() for cell in cells]


def _most(cells: Sequence[str], condition: Callable[[str], bool]) -> bool:
    return 2 * sum(map(condition, cells)) > len(cells)


def _parts(name: str) -> list[str]:
    """Return the folders and the name of a file in lower case, also if the path was written on Windows."""
    return [part.lower() for part in re.split(r"[/\\]", name) if part not in ("", ".", "..")]


def _file_name(path: str) -> str:
    """Return the last part of a path in lower case."""
    return _parts(path)[-1] if _parts(path) else ""


def _stems(folder: Path) -> set[str]:
    """Return the names without endings of the images in a folder and the first folders below it, in lower case."""
    stems: set[str] = set()
    folders = [folder]
    # The list grows during the loop, which makes this a breadth-first search.
    for path in folders:
        with suppress(OSError), os.scandir(path) as entries:
            for entry in entries:
                stem, suffix = os.path.splitext(entry.name.lower())
                if suffix in image_suffixes():
                    stems.add(stem)
                elif len(folders) <= _MAX_FOLDERS and not is_hidden(entry.name) and entry.is_dir(follow_symlinks=False):
                    folders.append(Path(entry.path))
    return stems


def _unusable(name: str, reason: str) -> ImageSource:
    """Return a source that fails with `reason` when it is opened, so that the dataset lists it as skipped."""
    return ImageSource(printable(name), None, partial(image_file, Path(name), reason))


def image_column(table: Table) -> str | None:
    """Return the name of the first column with encoded images, if there is one."""
    for name, column in table.columns.items():
        if column.dtype == object and len(column) and isinstance(column[0], dict) and "bytes" in column[0]:
            return name
    return None


def image_sources(
    table: Table, images: str, *, labels: Sequence[str | None], users: Sequence[str | None]
) -> list[ImageSource]:
    """Return the images of the column `images`, which are decoded later.

    `labels` and `users` have one entry for each row.
    """
    cells = table.column(images, "--column").tolist()
    return [
        ImageSource(table.row(index), label, partial(_encoded, image), user, index)
        for index, (image, label, user) in enumerate(zip(cells, labels, users, strict=True))
    ]


def _encoded(image: Any) -> Path | IO[bytes]:
    """Return the file of a cell of `datasets`, which is a dictionary with the image's "bytes" or its "path"."""
    if image and image["bytes"]:
        return io.BytesIO(image["bytes"])
    if image and image["path"] and Path(image["path"]).is_file():
        return Path(image["path"])
    raise ImageFileError("the dataset has neither the image nor the path of an existing file")


def images_of(
    table: Table,
    pixels: str,
    labels: Sequence[str | None],
    users: Sequence[str | None],
    classes: tuple[str, ...] | None = None,
) -> Examples:
    """Return the arrays uint8 [n, size, size] or [n, size, size, channels] of a column as images."""
    arrays = table.columns[pixels]
    images = arrays[..., None] if arrays.ndim == 3 else arrays
    if images.shape[3] not in (1, 3):
        raise TableError(f"{table.source} has images of {images.shape[1:]}; they must be grey or RGB")
    return Examples(images, row_entries(table, range(len(table)), labels, users), classes)
