"""Read classes that may have descriptions: from a table with a column `description`, or from a JSON object.

A line such as `billing: invoices` is a name, because names can contain any character.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from fedbus.bus.schemas.values import MAX_CLASSES
from fedbus.data.class_names import check_name_lengths, read_class_names
from fedbus.data.encodings import read_limited_text
from fedbus.data.errors import ClassNamesError, TableError
from fedbus.data.formats.delimited import read_delimited
from fedbus.data.wording import quoted

MAX_DESCRIPTION = 500
"""Longest description in characters. A model reads about as much of a text."""
_NAME_COLUMNS = ("name", "class", "label")
_DESCRIPTION_COLUMN = "description"
_CODE_FENCE = re.compile(r"^```\w*", re.MULTILINE)
"""Surrounds a table that was copied from Markdown."""
_HINT = 'write a CSV file with the header name,description, or JSON such as {"billing": "invoices", "other": ""}'
_Rows = Sequence[tuple[str | None, object]]


@dataclass(frozen=True)
class DescribedClasses:
    """Class names in their order, and the descriptions that some of them have."""

    names: tuple[str, ...]
    descriptions: Mapping[str, str] = field(default_factory=dict)


def read_classes(path: Path) -> DescribedClasses:
    """Read classes with descriptions, or any file that `read_class_names` takes. Raise ClassNamesError."""
    try:
        text = read_limited_text(path)
    except (OSError, ValueError) as error:
        raise ClassNamesError(f"cannot read class names from {path}: {error}", hint="save them as text") from None
    described = classes_in_json(text, str(path)) or _classes_in_table(text, str(path))
    return described or DescribedClasses(read_class_names(path))


def classes_in_json(text: str, source: str) -> DescribedClasses | None:
    """Return the classes of a JSON object from name to description, or None for another text. Raise ClassNamesError."""
    try:
        # A dict would hide a name that occurs twice.
        pairs = json.loads(text, object_pairs_hook=tuple)
    except (ValueError, RecursionError) as error:
        if re.match(r'\s*\{\s*"[^"]*"\s*:', text):
            raise ClassNamesError(f"{source} is not valid JSON: {error}", hint=_HINT) from None
        return None
    # An object from index to name is Hugging Face's `id2label`.
    if not isinstance(pairs, tuple) or all(name.isdecimal() for name, _ in pairs):
        return None
    return _checked(pairs, source)


def _classes_in_table(text: str, source: str) -> DescribedClasses | None:
    is_json_list = text.lstrip().startswith("[")
    if is_json_list or not any(map(_is_header, text.splitlines())):
        return None
    try:
        table = read_delimited(source, _CODE_FENCE.sub("", text))
    except TableError as error:
        hint = "write a row for each class, and put a description that has commas in double quotes"
        raise ClassNamesError(error.message, hint=hint) from None
    columns = {name.strip().casefold(): name for name in table.columns}
    name_column = next((columns[name] for name in _NAME_COLUMNS if name in columns), None)
    if name_column is None or _DESCRIPTION_COLUMN not in columns:
        raise ClassNamesError(f"the header of {source} does not fit its rows", hint=_HINT)
    names = table.columns[name_column].tolist()
    descriptions = table.columns[columns[_DESCRIPTION_COLUMN]].tolist()
    return _checked([*zip(names, descriptions, strict=True)], source)


def _is_header(line: str) -> bool:
    cells = {cell.strip().strip('"').casefold() for cell in re.split(r"[,;|\t]", line)}
    return _DESCRIPTION_COLUMN in cells and not cells.isdisjoint(_NAME_COLUMNS)


def _checked(rows: _Rows, source: str) -> DescribedClasses:
    if not 2 <= len(rows) <= MAX_CLASSES:
        raise ClassNamesError(f"{source} must have 2 to {MAX_CLASSES:,} classes, not {len(rows):,}", hint=_HINT)
    names: dict[str, str] = {}
    descriptions = {}
    for cell, description in rows:
        name = (cell or "").strip()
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
