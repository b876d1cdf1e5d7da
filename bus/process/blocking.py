"""Call coroutines from code that is not asynchronous."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any


def run_to_end[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine to its end, also in a program that runs an event loop, such as a notebook."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return asyncio.run(work)
    # This thread already runs a loop, and asyncio.run cannot be nested.
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(asyncio.run, work).result()
