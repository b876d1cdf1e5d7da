"""Start and stop asyncio tasks so that none outlives its creator.

The code that starts a task also gets its errors. A signal stops the process even if a task hangs.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import threading
from collections.abc import AsyncIterator, Coroutine, Iterable, Iterator
from typing import Any, NoReturn

from fedbus.bus.process.systems import handling_stop_signals

EXIT_TIMEOUT_S = 1.5
"""The usual ``gone_s`` of ``set_by_signals``, so that Ctrl-C works soon even if the broker is frozen or a model still
computes."""
log = logging.getLogger(__name__)


@contextlib.asynccontextmanager
async def background(work: Coroutine[Any, Any, None]) -> AsyncIterator[asyncio.Task[None]]:
    """Run ``work`` during the ``async with`` block, and cancel it at the end. If it fails, so does the block."""
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(work)
            try:
                yield task
            except Exception:
                # Wait for the task here instead of leaving that to the group. If the caller were cancelled while the
                # group waits, the group would raise only the block's error and lose the cancellation. A caller that
                # handles the error would then run on for ever.
                await _end(task)
                raise
            finally:
                task.cancel()
    except BaseExceptionGroup as failures:
        raise_first(failures)


async def _end(task: asyncio.Task[None]) -> None:
    """Cancel a task of a group, and wait until it has ended."""
    task.cancel()
    try:
        await asyncio.wait([task])
    except asyncio.CancelledError:
        # If the task fails while it stops, its group cancels this wait, and raises the task's error later. Any other
        # cancellation comes from outside, and must reach the caller.
        has_failed = task.done() and not task.cancelled() and task.exception() is not None
        if not has_failed:
            raise


async def gather_or_cancel[T](works: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Return the results of all coroutines in order, like ``asyncio.gather``. If one fails, cancel the others."""
    try:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work) for work in works]
    except BaseExceptionGroup as failures:
        raise_first(failures)
    return [task.result() for task in tasks]


async def run_until(stop: asyncio.Event, work: Coroutine[Any, Any, None]) -> None:
    """Run ``work`` until it returns or ``stop`` is set, which cancels it. Errors of ``work`` are raised."""
    async with background(work) as running:
        stopping = asyncio.create_task(stop.wait())
        try:
            await asyncio.wait({stopping, running}, return_when=asyncio.FIRST_COMPLETED)
        finally:
            stopping.cancel()


def raise_first(failures: BaseExceptionGroup[BaseException]) -> NoReturn:
    """Raise the first exception of a group, so that callers can catch it by its class.

    ``except`` does not look into groups. The first exception counts, because later ones often follow from it. They
    remain in the traceback as its cause.
    """
    first = failures.exceptions[0]
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    raise first from (failures if len(failures.exceptions) > 1 else first.__cause__)


@contextlib.contextmanager
def set_by_signals(stop: asyncio.Event, *, gone_s: float | None = None) -> Iterator[None]:
    """Set ``stop`` on SIGTERM and SIGINT.

    With ``gone_s``, the process exits with code 0 at most this many seconds after the signal, even if tasks still run.
    Unfinished work is repeated later, because the event stream shows that its result is missing.
    """

    def handle_signal() -> None:
        if gone_s is not None and not stop.is_set():
            timer = threading.Timer(gone_s, _exit)
            timer.daemon = True
            timer.start()
        stop.set()

    with handling_stop_signals(asyncio.get_running_loop(), handle_signal):
        yield


async def until_signal(work: Coroutine[Any, Any, None]) -> bool:
    """Do the work, and return whether a signal has stopped it. The process then exits within ``EXIT_TIMEOUT_S``."""
    stop = asyncio.Event()
    with set_by_signals(stop, gone_s=EXIT_TIMEOUT_S):
        await run_until(stop, work)
    return stop.is_set()


def _exit() -> None:
    log.info("shutdown timed out; exiting with tasks still running")
    os._exit(0)
