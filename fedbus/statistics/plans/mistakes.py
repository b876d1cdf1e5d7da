"""Collect all mistakes of a plan with their places, so that the analyst can correct them at once."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from difflib import get_close_matches
from pathlib import Path
from typing import NamedTuple

from pydantic import ValidationError

from fedbus.data.wording import and_more, listed, number_of, one_line, quoted, short
from fedbus.statistics.studies.plan_checks import PlanError

Key = tuple[str, ...]
_SHOWN_MISTAKES = 50
_SHOWN_NAMES = 12
_SHOWN_AROUND = 36
"""Characters of a formula on each side of a mistake. The excerpt then fits into a terminal's line."""
_LONGEST_MESSAGE = 600
_TOML_TOKEN = re.compile(
    r'"""(?:\\.|[^\\])*?"{3,5}' r"|'''.*?'{3,5}" r'|"(?:\\.|[^"\\])*"' r"|'[^']*'|#[^\n]*|[\[\]{}\n]", re.DOTALL
)
"""The four kinds of strings, a comment, a bracket or the end of a line."""


class Place(NamedTuple):
    """A key of the file, and perhaps a position in one of its texts."""

    key: Key = ()
    text: str = ""
    position: int = 0

    def __truediv__(self, name: str) -> Place:
        # A name such as ph.ecog has the same place with and without quotes.
        return Place((*self.key, *name.split(".")))


class MistakeError(Exception):
    """Carries mistakes to the next ``Mistakes.at``. Without any, it ends a step because of an earlier one."""

    def __init__(self, message: str = "", place: Place | None = None) -> None:
        super().__init__(message)
        self.found = [(message, place)] if message else []


class Mistakes:
    """The mistakes of several steps. As a context, it raises them together at its end."""

    def __init__(self) -> None:
        self._error: MistakeError | None = None

    def __enter__(self) -> Mistakes:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._error and not error:
            raise self._error

    def add(self, message: str, place: Place | None) -> None:
        """Record a mistake."""
        self._error = self._error or MistakeError()
        self._error.found.append((message, place))

    @contextmanager
    def at(self, place: Place | None = None) -> Iterator[None]:
        """Run a step, and go on after its mistakes. Those that have no place yet get this one."""
        try:
            yield
        except MistakeError as error:
            self._error = self._error or MistakeError()
            for message, own_place in dict.fromkeys(error.found):
                self.add(message, own_place or place)
        except PlanError as error:
            self.add(error.message, place)
        except ValidationError as error:
            # The types of the tree enforce the limits of its lists and texts.
            first = error.errors()[0]
            field = next(iter(first["loc"]), "value")
            limit = first.get("ctx", {}).get("max_length")
            counted = "characters in its" if first["type"] == "string_too_long" else "of its"
            self.add(f"this exceeds the limit of {limit:,} {counted} {field}" if limit else first["msg"], place)


@contextmanager
def located(place: Place) -> Iterator[None]:
    """Give a place to the mistakes of a step, and pass them on."""
    with Mistakes() as mistakes, mistakes.at(place):
        yield


def each[Item, Result](step: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    """Return a step's result for each item, or raise the mistakes of all."""
    results = []
    with Mistakes() as mistakes:
        for item in items:
            with mistakes.at():
                results.append(step(item))
    return results


def nearest(name: str, names: Iterable[str]) -> str:
    """Return the end of a message about an unknown name: the most similar one, or else the choices."""
    by_lower_case = {other.lower(): other for other in names}
    if matches := get_close_matches(name.lower(), by_lower_case, n=1):
        return f"; did you mean {by_lower_case[matches[0]]!r}?"
    return f"; choose from {listed(map(quoted, by_lower_case.values()), _SHOWN_NAMES)}" if by_lower_case else ""


def plan_error(error: MistakeError, path: Path, source: str) -> PlanError:
    """Return the error that lists the mistakes in the order of the file, whose text is ``source``."""
    statements = _statements_by_key(source)
    found = [(message, place or Place()) for message, place in dict.fromkeys(error.found)]
    numbered = sorted((_line_of(place, statements), place, message) for message, place in found)
    lines = [f"the analysis plan has {number_of(len(found), 'mistakes')}:"]
    for line, place, message in numbered[:_SHOWN_MISTAKES]:
        parts = (
            f"{path}:{line}" if line else str(path),
            ".".join(map(short, place.key)),
            short(message, _LONGEST_MESSAGE),
        )
        lines.append(": ".join(filter(None, parts)))
        if place.text:
            start = max(0, place.position - _SHOWN_AROUND)
            lines.append("    " + place.text[start : start + 2 * _SHOWN_AROUND])
            lines.append("    " + " " * (place.position - start) + "^")
    lines.append(and_more(found, _SHOWN_MISTAKES))
    return PlanError("\n".join(map(one_line, lines)).rstrip(), hint="see docs/sites/plans.md")


def _line_of(place: Place, statements: dict[Key, tuple[int, str]]) -> int:
    """Return the line of a place, or of the nearest table around it. The whole file has 0."""
    key = place.key
    while key and key not in statements:
        key = key[:-1]
    line, statement = statements.get(key, (0, ""))
    start = statement.find(place.text)
    return line if start < 0 else line + statement.count("\n", 0, start + place.position)


def _statements_by_key(source: str) -> dict[Key, tuple[int, str]]:
    """Return the first line and the text of the statement that introduces each key. tomllib keeps no positions."""
    statements: dict[Key, tuple[int, str]] = {}
    table: Key = ()
    line = 1
    for statement in _statements(source):
        is_header = statement.lstrip().startswith("[")
        key = () if is_header else table
        content = tomllib.loads(statement)
        while isinstance(content, dict) and len(content) == 1:
            name, content = content.popitem()
            key = (*key, *name.split("."))
            statements.setdefault(key, (line, statement))
        if is_header:
            table = key
        line += statement.count("\n")
    return statements


def _statements(source: str) -> Iterator[str]:
    """Split valid TOML at the ends of lines that are outside all strings and brackets."""
    start = depth = 0
    for token in _TOML_TOKEN.finditer(source + "\n"):
        if token[0] in ("[", "{"):
            depth += 1
        elif token[0] in ("]", "}"):
            depth -= 1
        elif token[0] == "\n" and not depth:
            yield source[start : token.end()]
            start = token.end()
