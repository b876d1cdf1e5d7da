"""The consoles of all commands: ``console`` prints to standard output, and ``errors`` to standard error."""

import io
import sys
from collections.abc import Iterable
from typing import Any

from rich.console import Console
from rich.text import Text

from fedbus.bus.manual import with_local_pages
from fedbus.bus.process.logs import escaped


class PlainConsole(Console):
    """A console that escapes control characters in each ``str``, also in tables, and does not read it as markup.

    Much of the output comes from other machines: a client's error, a class name, a file name. Such text must not end
    the line, move the cursor or change its style. Text that fedbus itself styles is printed with ``markup=True``.
    """

    def __init__(self, **options: Any) -> None:
        super().__init__(highlight=False, markup=False, emoji=False, **options)

    def render_str(self, text: str, **options: Any) -> Text:
        """Escape a ``str`` before rich measures or prints it, and complete its pointers to the manual."""
        return super().render_str(escaped(with_local_pages(text)), **options)


def one_line(*parts: str | tuple[str, str], wraps: bool = False) -> Text:
    """Join texts into one escaped line. A part is a text, or a pair of a text and its style.

    A line that is wider than the terminal is cut, unless it ``wraps``.
    """
    pairs = ((part, "") if isinstance(part, str) else part for part in parts)
    escaped_pairs = ((escaped(with_local_pages(text)), style) for text, style in pairs)
    return Text.assemble(*escaped_pairs, no_wrap=not wraps, overflow="fold" if wraps else "ellipsis")


console = PlainConsole()
errors = PlainConsole(stderr=True)


def escape_unprintable() -> None:
    """Print characters that the terminal's encoding lacks as escapes such as ``\\xfc``, instead of failing."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper) and not stream.encoding.lower().startswith("utf"):
            stream.reconfigure(errors="backslashreplace")


def print_notice(line: str) -> None:
    """Print a line in yellow on standard error, such as the reason why a run does not advance."""
    errors.print(line, style="yellow", soft_wrap=True)


def print_warnings(lines: Iterable[object]) -> None:
    """Print doubts about results in yellow. They go to standard output, so that they stay with the figures."""
    for line in lines:
        console.print(f"warning: {line}", style="yellow", soft_wrap=True)


def print_progress(line: str) -> None:
    """Print a line about long work on standard error, so that it does not mix with results."""
    errors.print(line, soft_wrap=True)
