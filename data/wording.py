"""Format names, cells, counts and sizes for the notes and errors that people read."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence, Sized
from typing import Any

OTHER_DATA = "docs/use/recipes.md"
"""Page of the manual on data that fedbus does not read or learn. Messages name it after "see"."""
SHOWN_DIGEST = 12
"""Characters of a digest in a message."""
SHOWN_LENGTH = 40
"""Maximum characters of a cell in a message. A cell may have a whole text."""
_FEW_NOTES = 3
"""Largest number of notes of one kind that are not summarised."""
_MARKDOWN = re.compile(r"([\\`*_\[\]<>|~$&])")
Note = Callable[[str], object]
"""Receives a note."""
Progress = Callable[[str, int, int | None], None]
"""Receives the name of the current step, the number of finished items, and their total if it is known."""


def printable(name: str) -> str:
    """Return a file name with bytes that are not UTF-8 as escapes such as ``\\udcff``, so that it can be printed."""
    return name.encode("utf-8", "backslashreplace").decode()


def one_line(text: str) -> str:
    """Replace control characters and line breaks, which would end a row of a table."""
    return "".join(character if character.isprintable() else " " for character in text)


def markdown_text(text: str) -> str:
    """Return a text as Markdown that shows it as it is, within a line or a cell."""
    return _MARKDOWN.sub(r"\\\1", one_line(text))


def size_text(count: int) -> str:
    """Return a number of bytes for a message, such as "1.5 GB"."""
    if count < 50_000:
        return f"{count / 1e3:.1f} kB"
    return f"{count / 1e9:.1f} GB" if count >= 1e8 else f"{count / 1e6:.1f} MB"


def and_more(items: Sized, shown: int, *, commas: bool = False) -> str:
    """Return "and 3 more" for the items after the first `shown`, or an empty text if there are none."""
    more = len(items) - shown
    if more <= 0:
        return ""
    return f"and {more:,} more" if commas else f"and {more} more"


def some_of(names: Sequence[str], shown: int = 5, *, commas: bool = False) -> str:
    """Return the first names as a list for a message, such as "a, b and 3 more"."""
    first = ", ".join(map(printable, names[:shown]))
    rest = and_more(names, shown, commas=commas)
    return f"{first} {rest}" if rest else first


def counted(names: Sequence[str]) -> str:
    """Return the number of some files with the first of their names, such as "12 (a, b, c and 9 more)"."""
    return f"{len(names):,} ({some_of(names, 3)})"


def first_of(names: Sequence[str], shown: int, separator: str = ", ") -> str:
    """Return the first names as a list that does not count the others, such as "a, b, …"."""
    return separator.join([*names[:shown], "…"] if len(names) > shown else names)


def short(text: str, longest: int = SHOWN_LENGTH) -> str:
    """Return the beginning of a text for a message, with at most `longest` characters."""
    return text if len(text) <= longest else f"{text[: longest - 1]}…"


def quoted(cell: Any) -> str:
    """Return the beginning of a cell in quotes, for a message."""
    return repr(short(str(cell)))


def summarised(notes: Sequence[str], summary: str) -> list[str]:
    """Return a few notes of one kind unchanged, and many as the single note "COUNT SUMMARY; for example, FIRST"."""
    return [*notes] if len(notes) <= _FEW_NOTES else [f"{len(notes):,} {summary}; for example, {notes[0]}"]


def number_of(count: int, things: str, *, commas: bool = True) -> str:
    """Return a text such as "3,000 rows", "1 round" or "1 class". `things` has to be a plural that ends in s.

    Do not change `commas` for a text that is stored, as in an event: later versions have to give the same text.
    """
    if count == 1:
        ending = "es" if things.endswith("sses") else "s"
        things = things.removesuffix(ending)
    return f"{count:,} {things}" if commas else f"{count} {things}"


def listed(names: Iterable[str], shown: int = 5) -> str:
    """Return the first names as `some_of` does, but shorten each, because a name from a cell can be a whole text."""
    return some_of([short(name) for name in names], shown)
