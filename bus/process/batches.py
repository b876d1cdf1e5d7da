"""Split items into batches of limited size, to bound memory and the number of requests in flight."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator


def in_batches[T](items: Iterable[T], size_of: Callable[[T], int], *, most: int, most_bytes: int) -> Iterator[list[T]]:
    """Yield the items in order, in lists of at most ``most`` items and ``most_bytes`` bytes.

    An item that is larger than ``most_bytes`` is a batch by itself.
    """
    batch: list[T] = []
    size = 0
    for item in items:
        size += size_of(item)
        if batch and (size > most_bytes or len(batch) == most):
            yield batch
            batch = []
            size = size_of(item)
        batch.append(item)
    if batch:
        yield batch
