"""Convert the cells of a table into the input vectors of a model, as the table's schema describes them.

Numbers stay as they are, yes and no become 1 and 0, and a date becomes the days since its column's `first` day.
Categories are one-hot encoded, with one more position for all words that the schema does not list.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.tables.columns import width_of
from fedbus.data.tables.content import READABLE_SHARE, CellKind, Content, Contents, read_as
from fedbus.data.tables.days import have_short_year, in_century_until
from fedbus.data.tables.labelled_cells import declared_cells, listed_marks
from fedbus.data.tables.schema import CategoryColumn, Column, DateColumn, NumberColumn, TableSchema, names_of
from fedbus.data.tables.spellings import category_key
from fedbus.data.tables.table import Table, as_text
from fedbus.data.wording import number_of, quoted, some_of, summarised


class Encoded(NamedTuple):
    """Values of examples, float32 [n, values], with NaN for missing ones, and notes on cells that do not fit."""

    values: NDArray[np.float32]
    notes: tuple[str, ...]


def encode(table: Table, columns: Sequence[Column], contents: Contents, *, known: bool) -> Encoded:
    """Convert the rows of a table into values.

    Args:
        table: the table. It may have its columns in another order than the schema, and further ones.
        columns: the columns of the schema.
        contents: the table's columns, each parsed as the type that its own cells suggest.
        known: whether the schema was inferred from this very table. If not, unknown words and numbers outside the
            schema's range are reported in the notes.

    Raises TableError if a column is missing, or if most of its cells cannot be read as its type.
    """
    missing = [column.name for column in columns if column.name not in table.columns]
    if missing:
        raise TableError(
            f"{table.source} has no column {some_of(missing)}; its columns are {table.names}",
            hint="use the same column names in both tables, or choose columns with --column, once for each",
        )
    values = np.empty((len(table), width_of(columns)), np.float32)
    unknown = []
    unreadable = []
    outside = []
    without_century = []
    for column, positions in positions_of(columns):
        # This is a view, so writing to it fills `values`.
        target = values[:, positions]
        kind: CellKind = "words" if isinstance(column, CategoryColumn) else column.type
        content = contents[column.name]
        unit = column.unit if isinstance(column, NumberColumn) else ""
        has_own_cells = column.name in table.value_labels or listed_marks(column)
        if content.kind != kind or content.unit != unit or has_own_cells:
            # The cells suggest another type or unit than the schema has. The schema decides, so parse them again.
            content = read_as(kind, declared_cells(table, column), contents.notation, unit=unit)
        if isinstance(column, CategoryColumn):
            unknown += _encode_words(column, content, target, known)
            continue
        unreadable += _check_readable(table, column.name, content, unit)
        # A cell can hold an array of numbers.
        numbers = content.numbers.reshape(len(table), -1)
        if numbers.shape[1] != target.shape[1]:
            raise TableError(
                f"{table.source}: {column.name} has {numbers.shape[1]} values in each row, not {target.shape[1]}"
            )
        target[:] = _days(column, content)[:, None] if isinstance(column, DateColumn) else numbers
        if isinstance(column, DateColumn) and not column.last and have_short_year(content.cells or numbers).any():
            without_century.append(
                f"{column.name} has two-digit years, which count as 1969 to 2068; if that is wrong, write four digits"
            )
        if isinstance(column, NumberColumn) and not known:
            outside += _range_notes(column, numbers)
    notes = (
        *summarised(unknown, "columns have words that are not in the schema"),
        *summarised(unreadable, "columns have cells that cannot be read"),
        *summarised(outside, "columns have values outside the range in the schema"),
        *summarised(without_century, "columns have two-digit years"),
    )
    return Encoded(values, notes)


def positions_of(columns: Sequence[Column]) -> Iterator[tuple[Column, slice]]:
    """Yield each column with the positions of its values in an example."""
    first = 0
    for column in columns:
        width = len(names_of(column))
        yield column, slice(first, first + width)
        first += width


def fillings_of(schema: TableSchema) -> NDArray[np.float32]:
    """Return the number that replaces each missing value of an example, or NaN if the schema has none."""
    fillings = np.full(width_of(schema.columns), np.nan, np.float32)
    for column, positions in positions_of(schema.columns):
        if not isinstance(column, CategoryColumn) and column.gap is not None:
            fillings[positions] = column.gap
    return fillings


def _encode_words(column: CategoryColumn, content: Content, target: NDArray[np.float32], known: bool) -> list[str]:
    """Write one-hot rows into `target`, with only zeros for an empty cell. Return a note on unknown words, if any."""
    cells = content.cells
    assert cells is not None
    index = {category: number for number, category in enumerate(column.categories)}
    folded = {category_key(category): number for category, number in index.items()}
    words = [as_text(value) or "" for value in cells.values]
    # Look up each distinct word as it is, and then regardless of case. Unknown words share the last position.
    unknown_position = len(index)
    word_positions = [index.get(word, folded.get(category_key(word), unknown_position)) for word in words]
    # The code of a missing value is -1, which selects the appended -1.
    positions = np.array([*word_positions, -1])[cells.codes]
    target[:] = 0
    filled = np.flatnonzero(positions >= 0)
    target[filled, positions[filled]] = 1
    unknown = [word for word, number in zip(words, word_positions, strict=True) if number == unknown_position]
    if known or not unknown:
        return []
    count = int(np.count_nonzero(positions == unknown_position))
    return [f"{column.name}: {number_of(count, 'words')} not in the schema, such as {quoted(unknown[0])}"]


def _check_readable(table: Table, name: str, content: Content, unit: str) -> list[str]:
    """Return a note on cells that count as empty because they cannot be read. Raise TableError if there are many."""
    if not content.unreadable:
        return []
    row, cell = content.example
    kind = {"number": "finite number", "date": "date"}.get(content.kind, "yes or no")
    if unit:
        kind += f" in {unit}"
    if content.filled < READABLE_SHARE * (content.filled + content.unreadable):
        raise TableError(
            f"{table.source}, {table.row(row)}, column {name}: {quoted(cell)} is not a {kind}",
            hint=f"correct it, or leave the column out: --without {name!r}",
        )
    others = f", like {number_of(content.unreadable - 1, 'other cells')}" if content.unreadable > 1 else ""
    return [f"{name}: {quoted(cell)} in {table.row(row)} is not a {kind} and counts as empty{others}"]


def _range_notes(column: NumberColumn, numbers: NDArray[Any]) -> list[str]:
    count = int(np.count_nonzero((numbers < column.low) | (numbers > column.high)))
    return [f"{column.name}: {number_of(count, 'values')} outside {column.low:g} to {column.high:g}"] if count else []


def _days(column: DateColumn, content: Content) -> NDArray[np.float64]:
    """Return the days since the column's first one."""
    days = content.numbers.ravel()
    if column.last:
        days = np.where(have_short_year(content.cells or days), in_century_until(days, column.last), days)
    return np.asarray(days - np.datetime64(column.first, "D").astype(int))
