"""Read classes that may have descriptions: from a table with a column `description`, or from a JSON object.

A description tells a model what a class means. Any other file is read as a plain list of names. There, a line such as
`billing: invoices` is one name without a description, because names can contain any character.
"""

from __future__ import annotations

import csv
import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.class_name_files import read_class_names, read_filled_lines
from fedbus.data.class_names import check_name_lengths
from fedbus.data.errors import ClassNamesError
from fedbus.data.wording import quoted

MAX_DESCRIPTION = 500
"""Longest description in characters. A model reads about as much of a text."""
_SEPARATORS = ",;\t|"
_NAME_COLUMNS = ("name", "class", "label")
_DESCRIPTION_COLUMN = "description"
_HINT = 'write a CSV file with the header name,description, or JSON such as {"billing": "invoices", "other": ""}'


@dataclass(frozen=True)
class DescribedClasses:
    """Class names in their order, and the descriptions that some of them have."""

    names: tuple[str, ...]
    descriptions: Mapping[str, str] = field(default_factory=dict, hash=False)


def read_classes(path: Path) -> DescribedClasses:
    """Read classes with descriptions, or any file that `read_class_names` takes. Raise ClassNamesError."""
    try:
        text = read_filled_lines(path)
    except (OSError, ValueError) as error:
        raise ClassNamesError(
            f"cannot read class names from {path}: {error}", hint="name a text file with one class per line"
        ) from None
    described = classes_in_json(text, str(path)) or _classes_in_table(text, str(path))
    return described or DescribedClasses(read_class_names(path))


def classes_in_json(text: str, source: str) -> DescribedClasses | None:
    """Return the classes of a JSON object from name to description, or None for another text. Raise ClassNamesError."""
    try:
        # A JSON object becomes a tuple of its pairs, because a dict would hide a name that occurs twice.
        pairs = json.loads(text, object_pairs_hook=tuple)
    except (ValueError, RecursionError) as error:
        # A text that begins like `{"name":` was meant as JSON, and must not be read as a list of names.
        if re.match(r'\s*\{\s*"[^"]*"\s*:', text):
            raise ClassNamesError(f"{source} is not valid JSON: {error}", hint=_HINT) from None
        return None
    # An object from index to name is Hugging Face's `id2label`.
    if not isinstance(pairs, tuple) or all(name.isdecimal() for name, _ in pairs):
        return None
    return _checked(pairs, source)


def _classes_in_table(text: str, source: str) -> DescribedClasses | None:
    """Return the classes below the first line that is a header of names and descriptions, or None without one."""
    if text.lstrip().startswith("["):
        # This is a JSON list of names.
        return None
    lines = text.splitlines(keepends=True)
    for number, line in enumerate(lines, 1):
        if _DESCRIPTION_COLUMN not in line.casefold():
            continue
        for separator in _SEPARATORS:
            header = [cell.strip().strip('"').strip().casefold() for cell in line.split(separator)]
            if _DESCRIPTION_COLUMN in header and any(name in header for name in _NAME_COLUMNS):
                return _checked([*_rows_below(header, lines[number:], separator, source)], source)
    return None


def _rows_below(header: list[str], lines: list[str], separator: str, source: str) -> Iterator[tuple[str, str]]:
    """Yield the name and the description in each row.

    People type commas without quotes. So if the description is the last column, surplus cells are joined to it.
    """
    try:
        rows = list(csv.reader(lines, delimiter=separator, skipinitialspace=True, strict=True))
    except csv.Error as error:
        raise ClassNamesError(f"{source} is not valid CSV: {error}", hint="check its double quotes") from None
    name_column = next(name for name in _NAME_COLUMNS if name in header)
    for row in rows:
        cells = dict(zip(header, row, strict=False))
        surplus = [cell for cell in row[len(header) :] if cell.strip()]
        if surplus and header[-1] != _DESCRIPTION_COLUMN:
            message = f"the row {quoted(row[0])} of {source} has more cells than the header"
            raise ClassNamesError(message, hint="put its description in double quotes")
        if any(cell.strip() for cell in row):
            yield cells.get(name_column, ""), f"{separator} ".join([cells.get(_DESCRIPTION_COLUMN, ""), *surplus])


def _checked(rows: Sequence[tuple[str, object]], source: str) -> DescribedClasses:
    """Return the classes for pairs of name and description. Raise ClassNamesError for invalid or repeated ones."""
    if not 2 <= len(rows) <= MAX_CLASSES:
        raise ClassNamesError(f"{source} must have 2 to {MAX_CLASSES:,} classes, not {len(rows):,}", hint=_HINT)
    names: dict[str, str] = {}
    descriptions = {}
    for cell, description in rows:
        name = cell.strip()
        if not name:
            raise ClassNamesError(f"{source} has a class without a name", hint=_HINT)
        if name.casefold() in names:
            raise ClassNamesError(f"{source} has the class {quoted(name)} twice", hint="describe each class once")
        names[name.casefold()] = name
        if words := _description_text(description, name):
            descriptions[name] = words
    return DescribedClasses(check_name_lengths(tuple(names.values())), descriptions)


def _description_text(description: object, name: str) -> str:
    if not isinstance(description, str | None):
        raise ClassNamesError(f"the description of {quoted(name)} is not a text", hint=_HINT)
    words = " ".join((description or "").split())
    if len(words) > MAX_DESCRIPTION:
        raise ClassNamesError(
            f"the description of {quoted(name)} has {len(words):,} characters; the maximum is {MAX_DESCRIPTION}",
            hint="shorten it to one sentence",
        )
    return words
