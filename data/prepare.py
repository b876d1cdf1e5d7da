"""Decode images into a dataset folder, in steps, so that an interrupted preparation can be continued."""

from __future__ import annotations

import contextlib
import stat
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count
from pathlib import Path
from typing import IO

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.schemas.values import MAX_CLASS_NAME
from fedbus.data.class_names import ClassLookup
from fedbus.data.dataset import (
    JOURNAL_NAME,
    MANIFEST_NAME,
    MAX_ID,
    MAX_SOURCE,
    DatasetManifest,
    DatasetPart,
    ImageEntry,
    SkippedEntry,
    read_manifest,
    write_manifest,
    write_part,
)
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.files import files_below, printable, some_of
from fedbus.data.grey_levels import Levels
from fedbus.data.image_files import Resizing, image_suffixes, read_image, read_levels
from fedbus.data.image_folders import Folders, Roles, find_layout
from fedbus.data.image_format import GreyRange, ImageFormat

FLUSH_BYTES = 16 * 1024 * 1024
"""Bytes of decoded images that are collected before they are written."""
_GROWTH = 1.05
"""Growth of the number of images after which the journal is written again. Writing it with every file would take most
of the time for 100,000 images. A crash loses a twentieth of the images, or `FLUSH_BYTES` if these are more."""


@dataclass(frozen=True)
class ImageSource:
    """An image to prepare: its unique name, its class and user if known, and a function that opens it."""

    name: str
    label: str | None
    open: Callable[[], contextlib.AbstractContextManager[Path | IO[bytes]]]
    user: str | None = None


@dataclass(frozen=True)
class Target:
    """Format and metadata of the dataset to create.

    Attributes:
        classes: class names. If `None`, all labels that occur become classes.
        grey_range: range of another dataset with which the new one is used together. If `None`, it follows from the
            new images.
    """

    image: ImageFormat
    resizing: Resizing
    classes: tuple[str, ...] | None = None
    name: str = "pictures"
    licence: str = "unknown"
    grey_range: GreyRange | None = None


def prepare(
    sources: Sequence[ImageSource],
    directory: Path,
    target: Target,
    *,
    progress: Callable[[int], None] = lambda done: None,
) -> DatasetManifest:
    """Write the images of the sources into a dataset folder, and return its manifest.

    If the folder already has a complete or interrupted dataset in this format, only images with new names are added,
    and images that were skipped before are tried again. A changed file with the same name is not read again, but its
    label and user are updated. If the dataset has another format, or an image without a source, all images are prepared
    again. An earlier dataset stays as it is until the new one is complete.

    Images that cannot be read are listed as skipped. `progress` is called with the number of sources handled so far. It
    starts again at 1 if there are images with more than 8 bits per pixel, which are read twice to find their range.

    Raises PreparationError if the folder has a dataset of another source in another format or with other classes. Also
    raises it if no image can be read.
    """
    by_name = {source.name: source for source in sources}
    earlier = _read_earlier(directory)
    for manifest in earlier.values():
        _check_replaceable(directory, manifest, target, by_name)
    start = next((name for name in earlier if _can_continue(earlier[name], target, by_name)), None)
    old_files = {part.path for manifest in earlier.values() for part in manifest.parts}
    preparation = _Preparation(directory, target, sources, progress, used_files=set(old_files))
    if start is not None:
        preparation.continue_from(earlier[start], by_name)
    try:
        for done, source in enumerate(sources, 1):
            preparation.add(source)
            progress(done)
    except BaseException:
        # Keep the images that were decoded before an interruption.
        preparation.flush(last=True)
        raise
    preparation.flush()
    manifest = preparation.manifest()
    if not manifest.images:
        raise PreparationError(
            f"none of the {len(sources)} files is a readable image{_first_reason(manifest.skipped)}",
            hint="a folder counts as text only if all its files are UTF-8 text and none is empty",
        )
    write_manifest(directory / MANIFEST_NAME, manifest)
    for path in old_files.difference(part.path for part in manifest.parts):
        (directory / path).unlink(missing_ok=True)
    (directory / JOURNAL_NAME).unlink(missing_ok=True)
    return manifest


def folder_sources(
    folder: Path,
    *,
    leave_out: Path | None = None,
    classes_from: int | str | None = None,
    without: Collection[str] = (),
    note: Callable[[str], object] = lambda text: None,
) -> list[ImageSource]:
    """Return the files below a folder as sources, sorted by name, with the class and the user that their folders name.

    `fedbus.data.image_folders.find_layout` describes which folders are classes or users.

    Args:
        folder: the folder to search. Hidden and system files below it are skipped.
        leave_out: another folder to skip, because a dataset may be written into `folder` itself.
        classes_from: level of the folders that are the classes. 1 is the level directly below `folder`.
        without: names of folders to skip, such as "masks".
        note: called with a sentence about skipped files, and about the classes and users if there was a choice.

    Raises PreparationError if the folder does not exist, or contains no folder with a name in `without`. Raises
    QuestionError if it is not clear which folders are the classes.
    """
    if not folder.is_dir():
        raise PreparationError(f"{folder} is not a folder", hint="use a folder of images")
    hidden: list[Path] = []
    files = [
        (path.relative_to(folder), path, problem)
        for path, problem in files_below(folder, leave_out=leave_out, hidden=hidden.append)
    ]
    if hidden:
        names = sorted({path.name for path in hidden})
        note(f"hidden and system files and folders that were skipped: {len(hidden)} ({some_of(names)})")
    for name in without:
        kept = [file for file in files if name not in file[0].parts[:-1]]
        if len(kept) == len(files):
            raise PreparationError(f"{folder} has no folder {name} to leave out", hint="see --without")
        files = kept
    roles = folder_roles([relative for relative, _, _ in files], classes_from, note)
    sources = []
    for relative, path, problem in files:
        label, user = roles[relative.parts[:-1]]
        sources.append(
            ImageSource(
                printable(relative.as_posix()),
                None if label is None else printable(label),
                opener(path, problem),
                None if user is None else printable(user)[:MAX_ID],
            )
        )
    return sources


def labelled_as(
    sources: Iterable[ImageSource], classes: Sequence[str]
) -> tuple[list[ImageSource], dict[str, tuple[str, ...]]]:
    """Replace the labels of the sources by the matching names in `classes`, ignoring case if necessary.

    Return the sources, and the labels that match no class or several, each with its matches. Sources with such a label
    become unlabelled.
    """
    lookup = ClassLookup(classes)
    labelled, unclear = [], {}
    for source in sources:
        matches = () if source.label is None else lookup.find(source.label)
        if source.label is not None and len(matches) != 1:
            unclear[source.label] = matches
        labelled.append(replace(source, label=matches[0] if len(matches) == 1 else None))
    return labelled, dict(sorted(unclear.items()))


def opener(path: Path, problem: str = "") -> Callable[[], contextlib.AbstractContextManager[Path | IO[bytes]]]:
    """Return a function that opens an image file, or raises ImageFileError with `problem` or why it cannot be read."""
    return partial(_open_file, path, problem)


@contextlib.contextmanager
def _open_file(path: Path, problem: str) -> Iterator[Path | IO[bytes]]:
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
    yield path


def folder_roles(
    files: Sequence[Path], classes_from: int | str | None, note: Callable[[str], object]
) -> Mapping[Folders, Roles]:
    """Return the classes and users of all folders that contain files."""
    suffixes = image_suffixes()
    images = Counter(file.parts[:-1] for file in files if file.suffix.lower() in suffixes)
    folders = dict.fromkeys(file.parts[:-1] for file in files)
    # Images can have names without an ending.
    counted = {folder: images[folder] for folder in folders} if images else Counter(file.parts[:-1] for file in files)
    layout = find_layout(counted, classes_from=classes_from)
    if layout.note:
        note(layout.note)
    return layout.roles


def _first_reason(skipped: Sequence[SkippedEntry]) -> str:
    return f"; {skipped[0].source}: {skipped[0].reason}" if skipped else ""


def _read_earlier(directory: Path) -> dict[str, DatasetManifest]:
    """Return the manifests of an interrupted and of a complete dataset in the folder, by file name, if they exist."""
    paths = (directory / JOURNAL_NAME, directory / MANIFEST_NAME)
    return {path.name: read_manifest(path) for path in paths if path.exists()}


def _check_replaceable(
    directory: Path, earlier: DatasetManifest, target: Target, sources: Mapping[str, ImageSource]
) -> None:
    """Raise PreparationError if the folder has a different dataset that cannot be prepared again from these sources."""
    if earlier.name == target.name and any(entry.source in sources for entry in earlier.images):
        return
    if differences := _differences(earlier, target):
        raise PreparationError(
            f"{directory} already has a different dataset: {'; '.join(differences)}", hint="write to another folder"
        )


def _can_continue(earlier: DatasetManifest, target: Target, sources: Mapping[str, ImageSource]) -> bool:
    """Return whether the images of an earlier dataset can be kept, so that only new ones have to be added."""
    if (earlier.image, earlier.resizing) != (target.image, target.resizing):
        return False
    if any(entry.source not in sources for entry in earlier.images):
        return False
    if earlier.grey_range is not None or not earlier.images:
        return target.grey_range in (None, earlier.grey_range)
    # Without a range, images with more than 8 bits per pixel have been scaled one by one. One file shows what they are.
    with contextlib.suppress(ImageFileError), sources[earlier.images[0].source].open() as opened:
        return read_levels(opened) is None
    return True


def _differences(existing: DatasetManifest, target: Target) -> list[str]:
    """Describe why images for `target` cannot be added to an existing dataset. Return an empty list if they can."""
    differences = []
    if existing.image is None:
        return [f"{existing.form}, not images"]
    old, new = existing.image, target.image
    if isinstance(old.size, int) and isinstance(new.size, int):
        if old.size != new.size:
            differences.append(f"images with {old.size} pixels per side, not {new.size}")
    elif old.size != new.size:
        differences.append(f"images of {old.height} x {old.width} pixels, not {new.height} x {new.width}")
    if old.channels != new.channels:
        differences.append(f"images with {old.channels} channels, not {new.channels}")
    if target.classes is None or existing.classes == target.classes:
        return differences
    if extra := [name for name in existing.classes if name not in target.classes]:
        differences.append(f"it has classes that the model lacks: {some_of(extra)}")
    if missing := [name for name in target.classes if name not in existing.classes]:
        differences.append(f"it lacks classes of the model: {some_of(missing)}")
    return differences or ["the same classes in another order"]


@dataclass
class _Preparation:
    """A preparation in progress: the entries and files so far, and the decoded images for the next file."""

    directory: Path
    target: Target
    sources: Sequence[ImageSource]
    progress: Callable[[int], None]
    used_files: set[str]
    grey_range: GreyRange | None = None
    entries: list[ImageEntry] = field(default_factory=list)
    names: set[str] = field(default_factory=set)
    parts: list[DatasetPart] = field(default_factory=list)
    skipped: list[SkippedEntry] = field(default_factory=list)
    pending: list[NDArray[np.uint8]] = field(default_factory=list)
    listed: int = 0

    def __post_init__(self) -> None:
        self.grey_range = self.target.grey_range

    def continue_from(self, earlier: DatasetManifest, sources: Mapping[str, ImageSource]) -> None:
        """Keep the images of an earlier dataset, with the labels and users that the sources have."""
        for entry in earlier.images:
            source = sources[entry.source]
            if (entry.label, entry.user) != (source.label, source.user):
                entry = entry.model_copy(update={"label": source.label, "user": source.user})
            self.entries.append(entry)
        self.names = {entry.source for entry in self.entries}
        self.parts = list(earlier.parts)
        self.grey_range = earlier.grey_range or self.grey_range

    def add(self, source: ImageSource) -> None:
        """Decode the image of a source if it is new, or list the source as skipped."""
        if source.name in self.names:
            return
        try:
            if not 0 < len(source.name) <= MAX_ID:
                raise ImageFileError(f"its name has {len(source.name)} characters; 1 to {MAX_ID} are allowed")
            if source.label is not None and len(source.label) > MAX_CLASS_NAME:
                raise ImageFileError(f"its class name has {len(source.label)} characters; {MAX_CLASS_NAME} are allowed")
            with source.open() as opened:
                image = read_image(opened, self.target.image, self.target.resizing, grey_range=self.common_range)
        except ImageFileError as error:
            self.skipped.append(SkippedEntry(source=source.name[:MAX_SOURCE], reason=error.message))
            return
        self.entries.append(ImageEntry(id=source.name, source=source.name, label=source.label, user=source.user))
        self.names.add(source.name)
        self.pending.append(image)
        if len(self.pending) * self.target.image.bytes >= FLUSH_BYTES:
            self.flush()

    def common_range(self) -> GreyRange:
        """Return the range of all images with more than 8 bits per pixel. The first call reads them."""
        if self.grey_range is None:
            common: Levels | None = None
            for done, source in enumerate(self.sources, 1):
                with contextlib.suppress(ImageFileError), source.open() as opened:
                    levels = read_levels(opened)
                    common = levels if common is None else common if levels is None else common.merge(levels)
                self.progress(done)
            if common is None:
                raise ImageFileError("changed while it was read")
            self.grey_range = common.range()
        return self.grey_range

    def flush(self, *, last: bool = False) -> None:
        """Write the pending images into a new file, and list them in the journal now and then, or if `last` is set.

        An interrupted preparation continues from the journal, which is a manifest of the images so far.
        """
        if self.pending:
            self.directory.mkdir(parents=True, exist_ok=True)
            first = len(self.entries) - len(self.pending)
            numbers = (number for number in count() if f"images-{number:05d}.safetensors" not in self.used_files)
            self.parts.append(write_part(self.directory, next(numbers), first, np.stack(self.pending)))
            self.used_files.add(self.parts[-1].path)
            self.pending = []
        if len(self.entries) > self.listed * (1 if last else _GROWTH):
            write_manifest(self.directory / JOURNAL_NAME, self.manifest())
            self.listed = len(self.entries)

    def manifest(self) -> DatasetManifest:
        """Return the manifest of the images so far."""
        classes = self.target.classes
        if classes is None:
            classes = tuple(sorted({entry.label for entry in self.entries if entry.label is not None}))
        return DatasetManifest(
            name=self.target.name,
            licence=self.target.licence,
            notice="",
            image=self.target.image,
            resizing=self.target.resizing,
            grey_range=self.grey_range,
            classes=classes,
            images=tuple(self.entries),
            skipped=tuple(self.skipped),
            parts=tuple(self.parts),
        )
