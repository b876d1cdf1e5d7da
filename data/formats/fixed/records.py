"""Read the rows of JSON in any layout that pandas writes."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import zip_longest
from typing import Any

from fedbus.data.errors import OtherFormatError, TableError
from fedbus.data.formats.fixed.rows import FileRows, named_rows, rows_below_header, safe_text
from fedbus.data.formats.fixed.table_format import JsonLayout, TableFormat
from fedbus.data.formats.layout import SAMPLE_ROWS

_ENOUGH_RECORDS = 10
"""The names of columns leave the site without noise. So a key must be in this many records, or in most of them."""
_MAX_DEPTH = 20
"""Objects within a record become columns such as `address.town`, down to this depth."""


def layout_of(source: str, text: str) -> tuple[JsonLayout, str]:
    """Return the layout of a text, and the key of its list of rows if it has one. Raise TableError."""
    try:
        content = _parsed(text)
    except (ValueError, RecursionError) as error:
        lines = [line for line in text.split("\n", SAMPLE_ROWS)[:SAMPLE_ROWS] if line.strip()]
        if 2 * sum(isinstance(_line(line), dict | list) for line in lines) <= len(lines):
            raise _not_json(source, error) from None
        return "lines", ""
    match content:
        case list():
            return "list", ""
        case {"columns": list(), "data": list()}:
            return "split", ""
        case dict() if all(isinstance(value, dict) for value in content.values()):
            has_numbered_rows = all(map(str.isdigit, content))
            return "index" if has_numbered_rows else "columns", ""
        case dict():
            lists = {key: value for key, value in content.items() if isinstance(value, list)}
            of_records = [key for key, value in lists.items() if are_records(value)]
            if of_records:
                return "list", max(of_records, key=lambda key: len(lists[key]))
            return "columns" if len(lists) == len(content) else "lines", ""
    raise TableError(f"{source} has no table", hint="write a list of records, or one record per line")


def items_in(source: str, text: str, layout: JsonLayout, key: str) -> list[Any]:
    """Return an item for each row: a record, a list of cells, or anything else for a broken one.

    Raises OtherFormatError if the text has another layout.
    """
    if layout == "lines":
        return [*map(_line, text.split("\n"))]
    try:
        content = _parsed(text)
    except (ValueError, RecursionError) as error:
        raise _not_json(source, error) from None
    if key and isinstance(content, dict):
        content = content.get(key)
    match layout, content:
        case "list", list():
            return list(content)
        case "split", {"columns": list(names), "data": list(rows)}:
            return [names, *rows]
        case "index", dict():
            return [*content.values()]
        case "columns", dict() if all(isinstance(cells, list) for cells in content.values()):
            return [dict(zip(content, row, strict=True)) for row in zip_longest(*content.values())]
        case "columns", dict() if all(isinstance(cells, dict) for cells in content.values()):
            row_keys = dict.fromkeys(row for cells in content.values() for row in cells)
            return [{name: cells.get(row) for name, cells in content.items()} for row in row_keys]
    raise OtherFormatError(f"{source} no longer has JSON as {layout}")


def _not_json(source: str, error: Exception) -> TableError:
    return TableError(f"{source} is not JSON: {error}", hint="correct it, or export it again")


def are_records(items: Sequence[Any]) -> bool:
    """Return whether most items are objects. Empty lines do not count."""
    filled = [item for item in items if item]
    return 2 * sum(isinstance(item, dict) for item in filled) > len(filled)


def usual_keys(items: Sequence[Any]) -> tuple[str, ...]:
    """Return the keys that are not peculiar to a few records."""
    records = [_flat(item) for item in items if isinstance(item, dict)]
    counts = Counter(key for record in records for key in record)
    majority = len(records) // 2 + 1
    needed = min(_ENOUGH_RECORDS, majority)
    return tuple(key for key, count in counts.items() if count >= needed)


def read_items(source: str, items: Sequence[Any], table_format: TableFormat) -> FileRows:
    """Return the rows of `items_in`."""
    if not table_format.has_records:
        return rows_below_header(source, items, table_format)
    names = table_format.names
    return named_rows(names, ((number, _cells(item, names)) for number, item in enumerate(items, 1)))


def _cells(item: Any, names: Sequence[str]) -> list[Any] | None:
    if not isinstance(item, dict):
        return [] if item == [] else None
    record = _flat(item)
    return [record.get(name) for name in names]


def _flat(record: Mapping[str, Any], above: str = "", depth: int = 0) -> dict[str, Any]:
    flat = {}
    for key, value in record.items():
        name = above + safe_text(key)
        if isinstance(value, dict) and depth < _MAX_DEPTH:
            flat.update(_flat(value, f"{name}.", depth + 1))
        else:
            flat[name] = value
    return flat


def _line(line: str) -> Any:
    """Return the value in a line of JSON Lines: an empty list if it is blank, and None if it is no JSON."""
    try:
        return _parsed(line) if line.strip() else []
    except ValueError, RecursionError:
        return None


def _parsed(text: str) -> Any:
    # Python refuses whole numbers with thousands of digits, and by default control characters in texts.
    return json.loads(text, parse_int=float, strict=False)
