"""Keep many small matrix products on one thread, as in a regression or a whitened step."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache

from threadpoolctl import ThreadpoolController

# The controller is created once, because its search for the loaded libraries takes milliseconds.
_controller = cache(ThreadpoolController)


@contextmanager
def one_thread() -> Iterator[None]:
    """Limit BLAS to one thread. For many small products, threads mostly wait for each other if a core is busy."""
    with _controller().limit(limits=1, user_api="blas"):
        yield
