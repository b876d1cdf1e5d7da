"""Keep many small matrix products on one thread, as in a regression or a whitened step."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import cache

if sys.platform == "emscripten":
    # A tab has neither BLAS nor threads.
    _limited = nullcontext
else:
    from threadpoolctl import ThreadpoolController

    # The controller is created once, because its search for the loaded libraries takes milliseconds.
    _controller = cache(ThreadpoolController)

    def _limited() -> AbstractContextManager[object]:
        limit: AbstractContextManager[object] = _controller().limit(limits=1, user_api="blas")
        return limit


@contextmanager
def one_thread() -> Iterator[None]:
    """Limit BLAS to one thread. For many small products, threads mostly wait for each other if a core is busy."""
    with _limited():
        yield
