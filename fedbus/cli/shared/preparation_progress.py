"""Show the progress of preparing a dataset in the terminal, with one bar at a time."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from fedbus.cli.shared.progress_bar import busy_with, progress_bar
from fedbus.data.wording import Progress


@contextmanager
def progress_of_steps(*, at_first: str = "") -> Iterator[Progress]:
    """Show a progress bar for each step of a preparation, one after the other, and ``at_first`` before them."""
    with ExitStack() as stack:
        if at_first:
            stack.enter_context(busy_with(at_first))
        bars: dict[str, Callable[[int, int | None], None]] = {}

        def show(label: str, done: int, total: int | None) -> None:
            if label not in bars:
                stack.close()
                bars.clear()
                bars[label] = stack.enter_context(progress_bar(label))
            bars[label](done, total)

        yield show
