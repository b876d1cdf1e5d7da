"""Show the progress of long work: as a bar in a terminal, and as some lines in a log."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from fedbus.artifacts.progress import repeating
from fedbus.cli.shared.console import errors, print_progress

LINE_EVERY_S = 5.0
"""Seconds between two lines in a log: often enough to show that a command is running, without flooding the log."""
BUILD_LINE_EVERY_S = 60.0
"""Seconds between two lines in a log while a model is built. Most builds end before their first one."""


class ShownProgress:
    """Shows how many items are done. Call it with their number."""

    def __init__(self, bar: Progress, label: str, total: int | None) -> None:
        self._bar = bar
        self._label = label
        self._total = total
        self._task = bar.add_task(label, total=total)
        self._last = time.monotonic()

    def __call__(self, done: int, total: int | None = None, text: str = "") -> None:
        """Show the number of finished items.

        Args:
            total: the number of all items. Default: the last one that was given.
            text: replaces the label in a terminal, and the numbers in a log.
        """
        self._total = total or self._total
        self._bar.update(self._task, completed=done, total=self._total, description=text or self._label)
        if not errors.is_terminal and time.monotonic() - self._last > LINE_EVERY_S:
            self._last = time.monotonic()
            of_total = f" of {self._total}" if self._total else ""
            print_progress(text or f"{self._label}: {done}{of_total}")


@contextmanager
def progress_bar(label: str, total: int | None = None) -> Iterator[ShownProgress]:
    """Show progress on standard error. The bar disappears at the end."""
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeRemainingColumn())
    with Progress(*columns, console=errors, transient=True, disable=not errors.is_terminal) as bar:
        yield ShownProgress(bar, label, total)


@contextmanager
def stages() -> Iterator[Callable[[str], None]]:
    """Yield a function that names the current part of some work: beside a spinner, or as a line in a log."""
    with errors.status("loading", spinner="line" if errors.options.ascii_only else "dots") as status:
        yield status.update if errors.is_terminal else print_progress


@contextmanager
def build_progress() -> Iterator[Callable[[str], None]]:
    """Yield a function that shows the progress of a build, in one line beside a spinner. A log gets a line a minute."""
    last = time.monotonic()

    def show(text: str) -> None:
        nonlocal last
        if errors.is_terminal or time.monotonic() - last >= BUILD_LINE_EVERY_S:
            last = time.monotonic()
            stage(text)

    with stages() as stage:
        yield show


@contextmanager
def busy_with(work: str) -> Iterator[None]:
    """Show the name of work that has no countable items, and repeat it every few seconds until the block ends."""
    with stages() as stage, repeating(stage) as begin:
        begin(work)
        yield
