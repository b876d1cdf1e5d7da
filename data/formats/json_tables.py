"""Read tables from JSON: records, columns, rows, JSON Lines, and the datasets of the benchmark LEAF."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from fedbus.data.errors import TableError
from fedbus.data.formats.layout import layout_of_cells
from fedbus.data.tables.column_arrays import as_column
from fedbus.data.tables.table import Table

_LAYOUT_HINT = 'write a list of records, such as [{"age": 30, "label": "a"}, …], or one record per line'
_USER_COLUMN = "user"
"""Name of the column with the users of a LEAF dataset."""


def read_json(source: str, text: str) -> Table:
    """Return the columns of a table in JSON, in any layout that pandas writes, or as LEAF or JSON Lines.

    Objects within a record become several columns, such as `address.town`. Raises TableError if the text has no table.
    """
    try:
        content: Any = json.loads(text)
    except (ValueError, RecursionError) as error:
        # The text is not a single JSON value, so try JSON Lines.
        lines = _lines(source, text, error)
        return _records(source, list(lines.values()), list(lines))
    match content:
        case {"users": [*users], "user_data": {}}:
            return _leaf(source, users, content["user_data"])
        case {"columns": [*names], "data": [*rows]}:
            # This is pandas' layout "split". Its header is no row of the file, so the rows count from 1 again.
            return replace(_rows(source, [names, *rows]), numbers=())
        case [[*_], *_]:
            return _rows(source, content)
        case [{}, *_]:
            return _records(source, content)
        case {} if content:
            # Any other object may have columns, such as {"age": [30], "label": ["a"]}, or wrap a list of records.
            return _fields(source, content)
    raise TableError(f"{source} has no table", hint=_LAYOUT_HINT)


def _lines(source: str, text: str, problem: Exception) -> dict[int, Any]:
    """Parse JSON Lines, and return the records by their line numbers.

    `problem` is the error from parsing the whole text as JSON. It is reported if the text fails before its third
    record, because the text is then more likely broken JSON than JSON Lines.
    """
    records: dict[int, Any] = {}
    for number, line in enumerate(text.split("\n"), 1):
        if line.strip():
            try:
                records[number] = json.loads(line)
            except (ValueError, RecursionError) as error:
                if len(records) < 2:
                    raise TableError(f"{source} is not JSON: {problem}", hint=_LAYOUT_HINT) from problem
                raise TableError(f"{source}, line {number} is not JSON: {error}", hint="correct the line") from error
    return records


def _records(source: str, records: Sequence[Any], numbers: Sequence[int] = ()) -> Table:
    """Return a table with a row for each object. Its columns are the keys that any of the objects has."""
    if not all(isinstance(record, Mapping) for record in records):
        if all(isinstance(record, list) for record in records):
            return _rows(source, records)
        raise TableError(f"{source} has values that are not records", hint=_LAYOUT_HINT)
    nested = any(isinstance(value, Mapping) for record in records for value in record.values())
    flat = list(map(_flat, records)) if nested else records
    names = dict.fromkeys(name for record in flat for name in record)
    return _table(source, {name: [record.get(name) for record in flat] for name in names}, numbers)


def _flat(record: Mapping[str, Any], above: str = "") -> dict[str, Any]:
    """Flatten the objects within a record into keys such as `address.town`. `above` precedes all keys."""
    flat = {}
    for name, value in record.items():
        # Hugging Face's `datasets` saves an image as an object with the key "bytes", which has to stay one cell.
        if isinstance(value, Mapping) and "bytes" not in value:
            flat.update(_flat(value, f"{above}{name}."))
        else:
            flat[f"{above}{name}"] = value
    return flat


def _rows(source: str, rows: Sequence[Any]) -> Table:
    """Return a table of lists of cells, of which the first may be the header."""
    layout = layout_of_cells(rows)
    width = len(layout.names) if layout else 0
    if layout is None or any(len(row) != width for row in rows[layout.first :]):
        raise TableError(f"{source} has rows of unequal length", hint=_LAYOUT_HINT)
    cells_by_column = zip(*rows[layout.first :], strict=True)
    columns = {name: list(cells) for name, cells in zip(layout.names, cells_by_column, strict=True)}
    table = _table(source, columns, range(layout.first + 1, len(rows) + 1))
    return replace(table, nameless=layout.nameless, notes=layout.notes, doubts=layout.doubts)


def _fields(source: str, fields: Mapping[str, Any]) -> Table:
    """Read a top-level object: columns or rows by name, or a wrapper whose longest list of records is the table."""
    values = list(fields.values())
    if all(isinstance(value, Mapping) for value in values):
        # pandas writes {column: {row: cell}}, or {row: {column: cell}}. The keys that are numbers name the rows.
        inner = dict.fromkeys(name for value in values for name in value)
        if all(map(str.isdigit, fields)) and not all(map(str.isdigit, inner)):
            return _records(source, values)
        return _table(source, {name: [value.get(row) for row in inner] for name, value in fields.items()})
    if all(isinstance(value, list) for value in values) and len(set(map(len, values))) == 1:
        return _table(source, fields)
    lists_of_records = list(filter(_begins_with_record, values))
    if lists_of_records:
        return _records(source, max(lists_of_records, key=len))
    raise TableError(f"{source} has no table", hint=_LAYOUT_HINT)


def _begins_with_record(value: Any) -> bool:
    return isinstance(value, list) and len(value) > 0 and isinstance(value[0], Mapping)


def _leaf(source: str, users: Sequence[str], data: Mapping[str, Any]) -> Table:
    """Return the examples of all users of a LEAF dataset (Caldas et al. 2018, arXiv 1812.01097)."""
    inputs: list[Any] = []
    labels: list[Any] = []
    owners: list[Any] = []
    for user in users:
        match data.get(user):
            case {"x": [*x], "y": [*y]} if len(x) == len(y):
                inputs += x
                labels += y
                owners += [str(user)] * len(x)
            case _:
                raise TableError(f"{source}: the user {user!r} has no lists x and y of equal length")
    table = _table(source, {"x": inputs, "y": labels, _USER_COLUMN: owners})
    return replace(table, user=_USER_COLUMN)


def _table(source: str, columns: Mapping[str, Sequence[Any]], numbers: Sequence[int] = ()) -> Table:
    """Convert lists of cells into a table of arrays. Raise TableError if there are no rows."""
    arrays = {str(name): as_column(cells) for name, cells in columns.items()}
    first_column = next(iter(arrays.values()), ())
    if len(first_column) == 0:
        raise TableError(f"{source} has no rows", hint=_LAYOUT_HINT)
    spread: dict[str, Any] = {}
    for name, column in arrays.items():
        # Lists of texts become one column per position, because LEAF's tweets list an id, a date, an author and the
        # text. Lists of numbers stay one column of vectors.
        if column.ndim == 2 and column.dtype == object:
            spread.update({f"{name}[{index}]": column[:, index] for index in range(column.shape[1])})
        else:
            spread[name] = column
    return Table(source, spread, numbers=numbers)
