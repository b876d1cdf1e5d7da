"""Keep the matrix products of a fit on one thread."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

from threadpoolctl import ThreadpoolController

# Finding the loaded libraries takes milliseconds.
_controller = cache(ThreadpoolController)


@contextmanager
def one_thread() -> Iterator[None]:
    """Limit BLAS. A fit has many small products, whose threads wait for each other whenever a core is busy."""
    with _controller().limit(limits=1, user_api="blas"):
        yield
