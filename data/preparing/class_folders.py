"""List the images below a folder, with the classes that their folders name, such as ``cat/`` and ``dog/``."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from fnmatch import fnmatchcase
from functools import partial
from pathlib import Path
from typing import NamedTuple

from fedbus.bus.process.systems import shell_line
from fedbus.data.dataset import MAX_ID
from fedbus.data.errors import PreparationError, QuestionError
from fedbus.data.file_access import files_below
from fedbus.data.formats.part_names import WHOLE
from fedbus.data.formats.table_files import read_table
from fedbus.data.images.image_sources import ImageSource, image_file
from fedbus.data.phrases import PREPARE_IT, SKIPPED_HIDDEN, HiddenFilesNote
from fedbus.data.preparing.boxes import check_boxes, find_boxes
from fedbus.data.preparing.folder_layout import find_parts, folder_roles, roles_for_classes
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_images import file_column, is_table_name, table_of
from fedbus.data.preparing.table_use import find_use, possible_labels
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.wording import Note, printable, some_of

_TABLE_PROBLEM = "a table, not an image"


class _File(NamedTuple):
    """A file below the folder. `problem` says why it cannot be read as an image, if listing it has shown that."""

    relative: Path
    path: Path
    problem: str


def read_image_parts(
    folder: Path, files: Iterable[Path], options: SourceOptions, leave_out: Path | None, note: Note
) -> dict[str, list[ImageSource]]:
    """Return the images below a folder by part, such as train and test. Those in no part are listed under `WHOLE`.

    If the folders give no classes, this looks for the reason. It refuses a dataset with bounding boxes, because fedbus
    does not train object detection. If a table has the labels, it sends `note` the command that prepares that table.

    Args:
        files: all files below the folder. They are only searched for bounding boxes.
        leave_out: the folder into which the dataset will be written. Files below it are skipped.

    Raises PreparationError for a dataset for object detection, and the errors of `folder_sources`.
    """
    if skipped := set(options.without):
        files = (path for path in files if skipped.isdisjoint(path.relative_to(folder).parts))
    boxes = find_boxes(files)
    try:
        images = folder_sources(
            folder,
            leave_out=leave_out,
            classes_from=options.classes_from,
            without=options.without,
            known_classes=options.known_classes,
            note=note,
        )
    except QuestionError:
        # It is unclear which folders are classes. If there are bounding boxes, refuse the dataset instead of asking.
        # The empty tuple stands for the images, which could not be listed.
        check_boxes(folder, boxes, (), note)
        raise

    labels = {image.label for image in images} - {None}
    has_classes = len(labels) >= 2 or bool(options.known_classes)
    # The folders of Pascal VOC look like classes, but separate the photos (JPEGImages) from their masks.
    is_voc = "JPEGImages" in labels and options.classes_from is None
    if not has_classes or is_voc:
        check_boxes(folder, boxes, images, note)
    if not has_classes and not boxes:
        table = table_of((image.name for image in images), folder)
        if table:
            note(f"{table} names these images; to use its labels, {PREPARE_IT} {_prepare_command(table, leave_out)}")

    # An image's name is its relative path.
    folders = [tuple(image.name.split("/")[:-1]) for image in images]
    parts = find_parts(set(folders), classes_from=options.classes_from)
    grouped: dict[str, list[ImageSource]] = {}
    for image, path in zip(images, folders, strict=True):
        grouped.setdefault(parts.get(path, WHOLE), []).append(image)
    return grouped


def folder_sources(
    folder: Path,
    *,
    leave_out: Path | None = None,
    classes_from: int | str | None = None,
    without: Collection[str] = (),
    known_classes: Sequence[str] = (),
    note: Note = lambda text: None,
) -> list[ImageSource]:
    """Return the files below a folder as sources, sorted by name, with the class and the user that their folders name.

    `find_folder_layout` describes which folders are classes or users.

    Args:
        folder: the folder to search. Hidden and system files below it are skipped.
        leave_out: another folder to skip, because a dataset may be written into `folder` itself.
        classes_from: level of the folders that are the classes. 1 is the level directly below `folder`.
        without: names of folders to skip, such as "masks", or patterns of files, such as "*_mask*".
        known_classes: the only names of folders that are classes, unless `classes_from` is given.
        note: called with a sentence about skipped files, and about the classes and users if there was a choice.

    Raises PreparationError if the folder does not exist, or contains no folder with a name in `without`. Raises
    QuestionError if it is not clear which folders are the classes.
    """
    if not folder.is_dir():
        raise PreparationError(f"{folder} is not a folder", hint="use a folder of images")
    hidden: list[Path] = []
    # `relative_to` would take most of the time.
    depth = len(folder.parts)
    files = [
        _File(Path(*path.parts[depth:]), path, problem or (_TABLE_PROBLEM if is_table_name(path) else ""))
        for path, problem in files_below(folder, leave_out=leave_out, hidden=hidden.append)
    ]
    if hidden:
        names = some_of(sorted({path.name for path in hidden}))
        note(HiddenFilesNote(f"{SKIPPED_HIDDEN}: {len(hidden)} ({names})"))
    for name in without:
        files = _without(folder, files, name)

    paths = [file.relative for file in files]
    if known_classes and classes_from is None:
        roles = roles_for_classes(paths, known_classes)
    else:
        roles = folder_roles(paths, classes_from, note)
    sources = []
    for relative, path, problem in files:
        label, user = roles[relative.parts[:-1]]
        if label:
            label = printable(label)
        if user:
            user = printable(user)[:MAX_ID]
        sources.append(ImageSource(printable(relative.as_posix()), label, partial(image_file, path, problem), user))
    return sources


def _without(folder: Path, files: Sequence[_File], name: str) -> list[_File]:
    """Apply one value of `--without`. Raise PreparationError if it removes no file, or all files."""
    outside = [file for file in files if name not in file.relative.parts[:-1]]
    kept = [file for file in outside if not fnmatchcase(file.relative.name, name)]
    if len(kept) == len(files):
        raise PreparationError(f"{folder} has no folder {name} to leave out, and no such file", hint="see --without")
    if not kept:
        raise PreparationError(f"--without {name} leaves no file of {folder}", hint="correct --without")
    return kept


def _prepare_command(labels: Path, out: Path | None) -> str:
    """Return the command that prepares the table at `labels`, with a guess of its label column, into `out`."""
    table = read_table(labels)
    columns = [name for name in table.columns if name != file_column(table, labels.parent)]
    # Take the label that the command would find itself, or else the first candidate besides the images' file names.
    label = find_use(table, SourceOptions(), labels.parent, note=lambda sentence: None).label
    if not label:
        candidates = possible_labels(Contents(table, Notation()), columns)
        label = candidates[0] if candidates else None
    command = ["fedbus", "data", "prepare", str(labels)]
    if out is not None:
        command += ["-o", str(out)]
    if label is not None:
        command += ["--label", label]
    return shell_line(command)
