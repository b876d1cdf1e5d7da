"""Decode image files into a dataset folder.

The pixels are written into several files, the *parts*, and a manifest lists them at the end. Until then, a provisional
manifest called the *journal* lists the images so far, so that an interrupted preparation can be continued.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from fedbus.bus.schemas.values import MAX_CLASS_NAME
from fedbus.data.class_names import labels_in
from fedbus.data.dataset import (
    DATASETS,
    JOURNAL_NAME,
    MANIFEST_NAME,
    MAX_ID,
    MAX_SOURCE,
    DatasetManifest,
    DatasetPart,
    ExampleEntry,
    SkippedEntry,
    has_intact_parts,
    read_manifest,
    write_manifest,
    write_part,
)
from fedbus.data.errors import ImageFileError, PreparationError
from fedbus.data.image_format import GreyRange, ImageFormat, Resizing
from fedbus.data.images.decoding import GreyLevels, read_image, read_levels
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.reading_ahead import reading_ahead
from fedbus.data.wording import OTHER_DATA, Progress, some_of

FLUSH_BYTES = 16 * 1024 * 1024
"""Bytes of decoded images that are collected before they are written."""
_JOURNAL_GROWTH = 1.05
"""Growth of the number of images after which the journal is written again. Writing it with every file would take most
of the time for 100,000 images. A crash loses a twentieth of the images, or `FLUSH_BYTES` if these are more."""
log = logging.getLogger(__name__)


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
    progress: Progress = lambda step, done, total: None,
) -> DatasetManifest:
    """Write the images of the sources into a dataset folder, and return its manifest.

    If the folder already has a complete or interrupted dataset in this format, only images with new names are added,
    and images that were skipped before are tried again. A changed file with the same name is not read again, but its
    label and user are updated. If the dataset is damaged, or has another format or an image without a source, all
    images are prepared again. An earlier dataset stays as it is until the new one is complete.

    Images that cannot be read are listed as skipped. `progress` is called with the number of sources handled so far. It
    starts again at 1 if there are deep images, which are read twice to find their range.

    Raises PreparationError if the folder has a dataset of another source in another format or with other classes. Also
    raises it if no image can be read.
    """
    by_name = {source.name: source for source in sources}
    earlier = _read_earlier(directory)
    for manifest in earlier.values():
        _check_replaceable(directory, manifest, target, by_name)
    start = _manifest_to_continue(earlier, target, by_name)
    if start is not None and not has_intact_parts(directory, start):
        log.warning("%s was damaged, and is made again", directory)
        start = None
    old_files = {part.path for manifest in earlier.values() for part in manifest.parts}
    writer = _DatasetWriter(directory, target, sources, progress, used_files=set(old_files))
    if start is not None:
        writer.continue_from(start, by_name)
    try:
        with reading_ahead(writer.read_ordinary, sources, target.image) as images:
            for done, source in enumerate(sources, 1):
                writer.add(source, next(images))
                writer.report(done)
    except BaseException:
        # Keep the images that were decoded before an interruption.
        writer.flush(last=True)
        raise
    writer.flush()
    manifest = writer.manifest()
    if not manifest.entries:
        raise _no_images_error(len(sources), manifest.skipped)
    write_manifest(directory / MANIFEST_NAME, manifest)
    for path in old_files.difference(part.path for part in manifest.parts):
        (directory / path).unlink(missing_ok=True)
    DATASETS.remove(directory / JOURNAL_NAME)
    return manifest


def check_readable(sources: Sequence[ImageSource], target: Target) -> None:
    """Raise PreparationError unless at least one of the images can be read."""
    skipped = []
    for source in sources:
        try:
            read_image(source.open(), target.image, target.resizing)
            return
        except ImageFileError as error:
            skipped.append(SkippedEntry(source=source.name[:MAX_SOURCE], reason=error.message))
    raise _no_images_error(len(sources), skipped)


def _no_images_error(files: int, skipped: Sequence[SkippedEntry]) -> PreparationError:
    reason = f"; {skipped[0].source}: {skipped[0].reason}" if skipped else ""
    return PreparationError(
        f"none of the {files} files is a readable image{reason}",
        hint="a folder counts as text only if all its files are UTF-8 text and none is empty; for other formats, see "
        + OTHER_DATA,
    )


def _read_earlier(directory: Path) -> dict[str, DatasetManifest]:
    """Return the manifests of an interrupted and of a complete dataset in the folder, by file name, if they exist."""
    paths = (directory / JOURNAL_NAME, directory / MANIFEST_NAME)
    written = (path for path in paths if path.exists() and path.stat().st_size)
    return {path.name: read_manifest(path) for path in written}


def _check_replaceable(
    directory: Path, earlier: DatasetManifest, target: Target, sources: Mapping[str, ImageSource]
) -> None:
    """Raise PreparationError if the folder has a different dataset that cannot be prepared again from these sources."""
    # The same name and a common image show that the user prepares the same data again, perhaps in another format.
    if earlier.name == target.name and any(entry.source in sources for entry in earlier.entries):
        return
    if differences := _describe_differences(earlier, target):
        raise PreparationError(
            f"{directory} already has a different dataset: {'; '.join(differences)}", hint="write to another folder"
        )


def _manifest_to_continue(
    earlier: Mapping[str, DatasetManifest], target: Target, sources: Mapping[str, ImageSource]
) -> DatasetManifest | None:
    """Return the first of the earlier manifests whose images can be kept, if any."""
    # Images from the cells of a table are named after their rows. Every table has a "row 1", so such a name does not
    # show that a complete dataset has the same image. An interrupted preparation is taken to be of the same table.
    are_cells = all(re.search(r"\brow \d+$", name) for name in sources)
    for file_name, manifest in earlier.items():
        names_identify_images = file_name == JOURNAL_NAME or not are_cells
        if names_identify_images and _can_continue(manifest, target, sources):
            return manifest
    return None


def _can_continue(earlier: DatasetManifest, target: Target, sources: Mapping[str, ImageSource]) -> bool:
    """Return whether the images of an earlier dataset can be kept, so that only new ones have to be added."""
    if (earlier.image, earlier.resizing) != (target.image, target.resizing):
        return False
    if any(entry.source not in sources for entry in earlier.entries):
        return False
    if earlier.grey_range is not None or not earlier.entries:
        return target.grey_range in (None, earlier.grey_range)
    # The earlier dataset has no grey range. Either its images have 8 bits, or each was scaled by its own range, which
    # must not be mixed with a common one.
    with suppress(ImageFileError):
        return read_levels(sources[earlier.entries[0].source].open()) is None
    return True


def _describe_differences(existing: DatasetManifest, target: Target) -> list[str]:
    """Describe why images for `target` cannot be added to an existing dataset. Return an empty list if they can."""
    differences = []
    if existing.image is None:
        return [f"{existing.form}, not images"]
    old = existing.image
    new = target.image
    if isinstance(old.size, int) and isinstance(new.size, int):
        if old.size != new.size:
            differences.append(f"images with {old.size} pixels per side, not {new.size}")
    elif old.size != new.size:
        differences.append(f"images of {old.height} x {old.width} pixels, not {new.height} x {new.width}")
    if old.channels != new.channels:
        differences.append(f"images with {old.channels} channels, not {new.channels}")
    if target.classes is None or existing.classes == target.classes:
        return differences
    extra = [name for name in existing.classes if name not in target.classes]
    if extra:
        differences.append(f"it has classes that the model lacks: {some_of(extra)}")
    missing = [name for name in target.classes if name not in existing.classes]
    if missing:
        differences.append(f"it lacks classes of the model: {some_of(missing)}")
    return differences or ["the same classes in another order"]


@dataclass
class _DatasetWriter:
    """A preparation in progress.

    Attributes:
        used_files: names of parts that must not be overwritten, including those of an earlier dataset.
        entries: the manifest's entries for all images so far, including the pending ones.
        names: the names of their sources.
        pending: the decoded images for the next part.
        listed: the number of entries when the journal was last written.
    """

    directory: Path
    target: Target
    sources: Sequence[ImageSource]
    progress: Progress
    used_files: set[str]
    grey_range: GreyRange | None = None
    entries: list[ExampleEntry] = field(default_factory=list)
    names: set[str] = field(default_factory=set)
    parts: list[DatasetPart] = field(default_factory=list)
    skipped: list[SkippedEntry] = field(default_factory=list)
    pending: list[NDArray[np.uint8]] = field(default_factory=list)
    listed: int = 0

    def __post_init__(self) -> None:
        self.grey_range = self.target.grey_range

    def report(self, done: int) -> None:
        """Report the number of sources that have been handled."""
        self.progress(f"preparing {self.directory.name}", done, len(self.sources))

    def continue_from(self, earlier: DatasetManifest, sources: Mapping[str, ImageSource]) -> None:
        """Keep the images of an earlier dataset, with the labels and users that the sources have."""
        for entry in earlier.entries:
            source = sources[entry.source]
            if (entry.label, entry.user) != (source.label, source.user):
                entry = entry.model_copy(update={"label": source.label, "user": source.user})
            self.entries.append(entry)
        self.names = {entry.source for entry in self.entries}
        self.parts = list(earlier.parts)
        self.grey_range = earlier.grey_range or self.grey_range

    def read_ordinary(self, source: ImageSource) -> NDArray[np.uint8] | None:
        """Decode a new image of 8 bits, in any thread. Return None for other sources, which are left to `add`."""

        def refuse_deep_image() -> GreyRange:
            raise ImageFileError("needs the grey range of all images")

        if source.name in self.names or self.grey_range is not None:
            return None
        try:
            return read_image(source.open(), self.target.image, self.target.resizing, grey_range=refuse_deep_image)
        except ImageFileError:
            return None

    def add(self, source: ImageSource, image: NDArray[np.uint8] | None) -> None:
        """Add the image of a source if it is new, or list the source as skipped. Without `image`, decode it here."""
        if source.name in self.names:
            return
        try:
            if not 0 < len(source.name) <= MAX_ID:
                raise ImageFileError(f"its name has {len(source.name)} characters; 1 to {MAX_ID} are allowed")
            if source.label is not None and len(source.label) > MAX_CLASS_NAME:
                raise ImageFileError(f"its class name has {len(source.label)} characters; {MAX_CLASS_NAME} are allowed")
            if image is None:
                image = read_image(source.open(), self.target.image, self.target.resizing, grey_range=self.common_range)
        except ImageFileError as error:
            self.skipped.append(SkippedEntry(source=source.name[:MAX_SOURCE], reason=error.message))
            return
        self.entries.append(ExampleEntry(id=source.name, source=source.name, label=source.label, user=source.user))
        self.names.add(source.name)
        self.pending.append(image)
        if len(self.pending) * self.target.image.bytes >= FLUSH_BYTES:
            self.flush()

    def common_range(self) -> GreyRange:
        """Return the grey range of all deep images.

        `read_image` calls this only when it meets such an image. Unless the range is known, all sources are read then.
        """
        if self.grey_range is None:
            common: GreyLevels | None = None
            for done, source in enumerate(self.sources, 1):
                with suppress(ImageFileError):
                    levels = read_levels(source.open())
                    if levels is not None:
                        common = levels if common is None else common.merge(levels)
                self.report(done)
            if common is None:
                raise ImageFileError("changed while it was read")
            self.grey_range = common.range()
        return self.grey_range

    def flush(self, *, last: bool = False) -> None:
        """Write the pending images into a new file, and list them in the journal now and then, or if `last` is set."""
        if self.pending:
            first = len(self.entries) - len(self.pending)
            numbers = (number for number in count() if f"images-{number:05d}.safetensors" not in self.used_files)
            self.parts.append(write_part(self.directory, next(numbers), first, np.stack(self.pending)))
            self.used_files.add(self.parts[-1].path)
            self.pending = []
        if len(self.entries) > self.listed * (1 if last else _JOURNAL_GROWTH):
            write_manifest(self.directory / JOURNAL_NAME, self.manifest())
            self.listed = len(self.entries)

    def manifest(self) -> DatasetManifest:
        """Return the manifest of the images so far."""
        return DatasetManifest(
            name=self.target.name,
            licence=self.target.licence,
            notice="",
            image=self.target.image,
            resizing=self.target.resizing,
            grey_range=self.grey_range,
            classes=labels_in(self.entries) if self.target.classes is None else self.target.classes,
            entries=tuple(self.entries),
            skipped=tuple(self.skipped),
            parts=tuple(self.parts),
        )
