"""Decode each new file of a site once, and pass each new photo through the encoder once.

A file is recognised by its name, size and times, or else by its bytes, or else by its pixels. Some threads read and
decode, while one thread for each core runs the encoder. Only the pixels of a few dozen photos are in memory.
"""

from __future__ import annotations

import hashlib
import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from functools import cached_property, reduce
from pathlib import Path
from typing import NamedTuple

from fedbus.agents.runtime.machine import available_cores
from fedbus.bus.process.garbage import return_freed_memory
from fedbus.data.errors import ImageFileError
from fedbus.data.image_format import GreyRange
from fedbus.data.images.decoding import GreyLevels, read_image, read_levels, read_shape
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.reading_ahead import reading_ahead
from fedbus.data.images.recognising import has_image_suffix
from fedbus.data.wording import number_of
from fedbus.labels.photos import Pixels, photo_id, thumbnail_of
from fedbus.sites.photos.record import Passed, Record, SeenFile
from fedbus.sites.photos.run_encoder import Encode, RunEncoder

SAVE_EVERY_S = 2.0
"""The most work that a crash loses."""
_FEWEST_FOR_A_SPEED = 8
"""The first photos also wait for the encoder to warm up."""
_FIRST_REPORT_S = 5.0
_REPORT_EVERY_S = 60.0
"""The interval between two progress lines doubles up to this."""
_WAITING_PER_CORE = 2
log = logging.getLogger(__name__)


class Unreadable(NamedTuple):
    """Why a version of a file is not a photo."""

    stamp: str
    reason: str


class _Read(NamedTuple):
    """A file after its reading. It has no pixels if the record has its features and its thumbnail."""

    file: SeenFile
    photo: str
    pixels: Pixels | None = None


class OnePass:
    """Brings the record up to date with the present files.

    Args:
        unreadable: the files that earlier passes could not decode, by name. It is brought up to date too.
        check: raises an error to end the pass. What is finished then stays.
    """

    def __init__(
        self, record: Record, encoder: RunEncoder, unreadable: dict[str, Unreadable], check: Callable[[], None]
    ) -> None:
        self._record = record
        self._encoder = encoder
        self._unreadable = unreadable
        self._check = check
        self._by_content = record.photos_by_content()
        self._passed = record.with_features(encoder.digest)
        self._erased = self._passed - record.with_thumbnails()
        """The photos that were gone for a while. They need a new thumbnail, and no encoder."""
        self._grey_range = record.grey_range()
        self._has_read_levels = False
        self._grey_lock = threading.Lock()
        self._new: list[ImageSource] = []
        self._encoded = 0

    def ids_of(self, sources: Sequence[ImageSource]) -> dict[str, str]:
        """Return the id of each readable photo by its file's name, once the record has all their features."""
        ids = {}
        seen = self._record.files()
        earlier = self._unreadable.copy()
        self._unreadable.clear()
        for source in sources:
            self._check()
            stamp = _stamp_of(source)
            file = seen.get(source.name)
            if stamp and file and file.stamp == stamp and self._is_complete(self._by_content[file.content]):
                ids[source.name] = self._by_content[file.content]
            elif stamp and source.name in earlier and earlier[source.name].stamp == stamp:
                self._unreadable[source.name] = earlier[source.name]
            else:
                self._new.append(source)
        if self._new:
            ids |= self._pass_new()
        return ids

    def _is_complete(self, photo: str) -> bool:
        return photo in self._passed and photo not in self._erased

    def _pass_new(self) -> dict[str, str]:
        ids = {}
        unsaved: list[Passed] = []
        began = saved_at = time.monotonic()
        try:
            for result in self._results():
                ids[result.file.name] = result.photo
                unsaved.append(result)
                if time.monotonic() - saved_at >= SAVE_EVERY_S:
                    self._record.add(self._encoder.digest, unsaved, self._grey_range)
                    unsaved = []
                    saved_at = time.monotonic()
        finally:
            self._record.add(self._encoder.digest, unsaved, self._grey_range)
        if self._encoded:
            # The groups and the review need the encoder's memory next.
            del self._encode
            return_freed_memory()
            took = time.monotonic() - began
            log.info("the encoder has passed %s in %.1f s", number_of(self._encoded, "new photos"), took)
        return ids

    def _results(self) -> Iterator[Passed]:
        """Yield the results in the order of the files. So a copy comes after the photo whose features it needs."""
        cores = available_cores()
        waiting: deque[Future[Passed]] = deque()
        progress = _Progress(len(self._new))
        image = self._encoder.input.image
        with reading_ahead(self._read, self._new, image) as reads, ThreadPoolExecutor(cores) as pool:
            for done, (source, ahead) in enumerate(zip(self._new, reads, strict=True)):
                self._check()
                read = ahead or self._read(source)
                if isinstance(read, Unreadable):
                    self._unreadable[source.name] = read
                elif read.photo in self._passed:
                    waiting.append(pool.submit(_recognised, read))
                else:
                    encode = self._encode
                    if not self._encoded:
                        # Neither the download nor the known files say how long the others take.
                        progress.begin_at(done)
                    self._encoded += 1
                    self._passed.add(read.photo)
                    waiting.append(pool.submit(_passed, read, encode))
                while len(waiting) > _WAITING_PER_CORE * cores:
                    yield waiting.popleft().result()
                progress.report(done + 1 - len(waiting))
            while waiting:
                yield waiting.popleft().result()

    @cached_property
    def _encode(self) -> Encode:
        log.info("reading %s; the site keeps the results for all later runs", number_of(len(self._new), "new files"))
        return self._encoder.opened(callers=available_cores())

    def _read(self, source: ImageSource) -> _Read | Unreadable:
        """Recognise a file, and decode it only if that is necessary. Any thread may call this."""
        stamp = _stamp_of(source)
        try:
            if not has_image_suffix(source.name):
                # This rejects a video before all its bytes are read.
                read_shape(source.open())
            file = SeenFile(source.name, stamp, _content_of(source))
            photo = self._by_content.get(file.content)
            if photo is not None and self._is_complete(photo):
                return _Read(file, photo)
            model = self._encoder.input
            pixels = read_image(source.open(), model.image, model.resizing, grey_range=self._common_range)
        except ImageFileError as error:
            return Unreadable(stamp, error.message)
        if _stamp_of(source) != stamp:
            return Unreadable(stamp, "it was still being written")
        # Another encoder gets other pixels, and the photo keeps its first id.
        return _Read(file, photo or photo_id(pixels), pixels)

    def _common_range(self) -> GreyRange | None:
        """Return the grey range of the site's deep images. The first new one makes this read the others."""
        with self._grey_lock:
            if not self._has_read_levels and (levels := list(self._levels())):
                new = reduce(GreyLevels.merge, levels)
                kept = self._grey_range = self._grey_range or new.range()
                if new.lowest < kept.black or new.highest > kept.white:
                    log.warning(
                        "new images have grey values from %g to %g, which are cut off at the %g to %g of the site's "
                        "first ones; convert them to that range",
                        *(new.lowest, new.highest, kept.black, kept.white),
                    )
            self._has_read_levels = True
            return self._grey_range

    def _levels(self) -> Iterator[GreyLevels]:
        for source in self._new:
            self._check()
            with suppress(ImageFileError):
                if levels := read_levels(source.open()):
                    yield levels


class _Progress:
    """Logs how many files are done, and the time that is left."""

    def __init__(self, total: int) -> None:
        self._total = total
        self.begin_at(0)

    def begin_at(self, done: int) -> None:
        """Measure the speed from now on."""
        self._first = done
        self._began = time.monotonic()
        self._due_s = _FIRST_REPORT_S

    def report(self, done: int) -> None:
        """Log a line if one is due."""
        elapsed_s = time.monotonic() - self._began
        if elapsed_s < self._due_s or done < self._first + _FEWEST_FOR_A_SPEED:
            return
        self._due_s = elapsed_s + min(elapsed_s, _REPORT_EVERY_S)
        left_s = elapsed_s * (self._total - done) / (done - self._first)
        left = f"{left_s / 60:.0f} min" if left_s >= 90 else f"{left_s:.0f} s"
        log.info("%s of %s files are read; about %s left", f"{done:,}", f"{self._total:,}", left)


def _recognised(read: _Read) -> Passed:
    return Passed(read.file, read.photo, None if read.pixels is None else thumbnail_of(read.pixels))


def _passed(read: _Read, encode: Encode) -> Passed:
    assert read.pixels is not None
    return Passed(read.file, read.photo, thumbnail_of(read.pixels), encode(read.pixels))


def _stamp_of(source: ImageSource) -> str:
    """Return a text that changes with a file. It is empty for a missing file, and for a photo inside a table."""
    with suppress(ImageFileError, OSError):
        if isinstance(file := source.open(), Path):
            status = file.stat()
            return f"{status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"
    return ""


def _content_of(source: ImageSource) -> str:
    file = source.open()
    if not isinstance(file, Path):
        return hashlib.sha256(file.read()).hexdigest()
    try:
        with file.open("rb") as stream:
            return hashlib.file_digest(stream, "sha256").hexdigest()
    except OSError as error:
        raise ImageFileError(f"cannot be read: {error.strerror}") from error
