"""Describe where each image of a dataset comes from, before it is decoded."""

from __future__ import annotations

import stat
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, TYPE_CHECKING

from fedbus.data.class_names import FolderLookup
from fedbus.data.errors import ImageFileError

if TYPE_CHECKING:
    from fedbus.data.dataset import DatasetManifest
    from fedbus.data.tables.origin import Origin


@dataclass(frozen=True)
class ImageSource:
    """An image to prepare: its unique name, and its class and user if known.

    `open` returns its file or its bytes, or raises ImageFileError. If a table lists the image, `origin` is that table,
    and `row` is the image's index there.
    """

    name: str
    label: str | None
    open: Callable[[], Path | IO[bytes]]
    user: str | None = None
    row: int = field(default=0, compare=False)
    origin: Origin | None = field(default=None, compare=False, repr=False)


def origin_of(sources: Sequence[ImageSource], written: DatasetManifest | None = None) -> Origin | None:
    """Return the table that lists these images, with their rows in it, or None if no table does.

    With `written`, the rows are those of the images in that dataset, which lacks the unreadable ones.
    """
    if written is not None:
        by_name = {source.name: source for source in sources}
        sources = [by_name[entry.source] for entry in written.entries]
    if not sources or sources[0].origin is None:
        return None
    return sources[0].origin.at([source.row for source in sources])


def labelled_as(
    sources: Iterable[ImageSource], classes: Sequence[str]
) -> tuple[list[ImageSource], dict[str, tuple[str, ...]]]:
    """Replace the labels of the sources by the matching names in `classes`, as `FolderLookup` finds them.

    Return the sources, and the labels that match no class or several, each with its matches. Sources with such a label
    become unlabelled.
    """
    lookup = FolderLookup(classes)
    labelled = []
    unclear = {}
    for source in sources:
        matches = () if source.label is None else lookup.find(source.label)
        if source.label is not None and len(matches) != 1:
            unclear[source.label] = matches
        labelled.append(replace(source, label=matches[0] if len(matches) == 1 else None))
    return labelled, dict(sorted(unclear.items()))


def image_file(path: Path, problem: str = "") -> Path:
    """Return the path of an image file, or raise ImageFileError with `problem` or with why it cannot be read."""
    if problem:
        raise ImageFileError(problem)
    try:
        status = path.stat()
    except OSError as error:
        raise ImageFileError(f"cannot be read: {error.strerror}") from error
    # Reading a pipe or a device could block forever.
    if not stat.S_ISREG(status.st_mode):
        raise ImageFileError("not a regular file")
    if status.st_size == 0:
        raise ImageFileError("empty file")
    return path
