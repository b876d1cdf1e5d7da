"""Decode and resize photos in several threads, a few photos before a dataset's writer needs them."""

from __future__ import annotations

import os
import warnings
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager

from fedbus.data.image_format import ImageFormat
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.images.recognising import image_suffixes

_MOST_THREADS = 4
"""Each thread holds a decoded photo, which can take 360 MB."""
_PHOTOS_AHEAD = 32
"""Enough to keep the threads busy while the writer stores a file."""
_FEWEST_PIXELS = 128 * 128
"""For smaller images, most of the time goes to Python's code, which only one thread can run."""


@contextmanager
def reading_ahead[T](
    read: Callable[[ImageSource], T], sources: Iterable[ImageSource], target: ImageFormat
) -> Iterator[Iterator[T | None]]:
    """Yield the results of `read` in the order of the sources, or None for each source if threads would not help."""
    if target.width * target.height < _FEWEST_PIXELS:
        yield (None for _ in sources)
        return

    def results() -> Iterator[T]:
        pending: deque[Future[T]] = deque()
        for source in sources:
            pending.append(threads.submit(read, source))
            if len(pending) > _PHOTOS_AHEAD:
                yield pending.popleft().result()
        for future in pending:
            yield future.result()

    # This registers Pillow's formats, which threads must not do at the same time.
    image_suffixes()
    threads = ThreadPoolExecutor(min(_MOST_THREADS, os.cpu_count() or 1))
    # `read_image` ignores warnings, and then restores the filters of the whole process. Threads do that in any order.
    with warnings.catch_warnings(action="ignore"):
        try:
            yield results()
        finally:
            threads.shutdown(cancel_futures=True)
