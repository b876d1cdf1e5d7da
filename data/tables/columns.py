"""Choose and describe the input columns of a table's schema, and convert their cells into the values of examples."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.errors import TableError
from fedbus.data.tables.content import (
    CONSTANT,
    ID,
    MOST,
    ROW_NUMBER,
    Content,
    Contents,
    Kind,
    read_as,
    series_of,
    useless,
)
from fedbus.data.tables.marks import category_key
from fedbus.data.tables.schema import (
    MAX_CATEGORIES,
    CategoryColumn,
    Column,
    DateColumn,
    LeftOutColumn,
    NumberColumn,
    YesNoColumn,
    names_of,
)
from fedbus.data.tables.table import Table, as_text
from fedbus.data.wording import count_of, quoted, some_of, summarised

NOT_CHOSEN, NOT_WANTED = "not chosen", "not wanted"
"""Reasons that the caller gave."""
_COUNTS = ("freq", "frequency", "count", "n")
"""Usual names, in lower case, of columns that count the rows that a summary of a table has merged."""


class Selection(NamedTuple):
    """The columns of an example, and the others with the reason why they are left out."""

    columns: tuple[Column, ...]
    left_out: tuple[LeftOutColumn, ...] = ()


def select_columns(
    contents: Mapping[str, Content],
    names: Sequence[str],
    *,
    chosen: Sequence[str] = (),
    without: Sequence[str] = (),
    nameless: frozenset[str] = frozenset(),
    values: int | None = None,
) -> Selection:
    """Choose and describe the columns of an example.

    Args:
        contents: the contents of the columns.
        names: names of the columns to choose from.
        chosen: names of the columns to take, in this order. Their content does not matter.
        without: names of columns to leave out.
        nameless: names of columns that have no name in the file. They are left out unless they are chosen.
        values: number of values that a model takes. If it is only reached with constants and ids, these are kept.
    """
    if chosen:
        others = {name: NOT_CHOSEN for name in names if name not in chosen}
        return _selection(contents, {**dict.fromkeys(chosen, ""), **others})
    in_series = {name for group in series_of(names).values() for name in group}
    reasons = dict.fromkeys(names, "")
    for name in names:
        if name in without or name in nameless:
            reasons[name] = NOT_WANTED if name in without else "it has no name"
        # Constant pixels at the border belong to the image. An array has its parts in one column.
        elif contents[name].numbers.ndim == 1 and (name not in in_series or contents[name].kind != "number"):
            reasons[name] = useless(name, contents[name])
    selection = _selection(contents, reasons)
    for kept in ({CONSTANT}, {ID, ROW_NUMBER}, {CONSTANT, ID, ROW_NUMBER}):
        if values in (None, width_of(selection.columns)):
            break
        more = _selection(contents, {name: "" if reason in kept else reason for name, reason in reasons.items()})
        if width_of(more.columns) == values:
            return more
    return selection


def column_of_counts(columns: Sequence[Column]) -> str | None:
    """Return the column that may count equal rows, by its name, if all others have categories."""
    numbers = [column for column in columns if not isinstance(column, CategoryColumn | YesNoColumn)]
    is_count = len(numbers) == 1 < len(columns) and numbers[0].name.lower() in _COUNTS
    return numbers[0].name if is_count else None


def width_of(columns: Sequence[Column]) -> int:
    """Return the number of values of an example."""
    return sum(len(names_of(column)) for column in columns)


def _selection(contents: Mapping[str, Content], reasons: Mapping[str, str]) -> Selection:
    return Selection(
        tuple(_describe_column(name, contents[name]) for name, reason in reasons.items() if not reason),
        tuple(LeftOutColumn(name=name, reason=reason) for name, reason in reasons.items() if reason),
    )


def _describe_column(name: str, content: Content) -> Column:
    """Return the entry of a column in the schema."""
    if content.kind == "yes-no":
        return YesNoColumn(name=name)
    if content.kind == "words":
        return CategoryColumn(name=name, categories=_categories(content))
    low, high = (float(np.nanmin(content.numbers)), float(np.nanmax(content.numbers))) if content.filled else (0.0, 0.0)
    if content.kind == "date":
        return DateColumn(name=name, first=str(np.datetime64(int(np.floor(low)), "D")))
    return NumberColumn(name=name, low=low, high=high, width=max(1, content.numbers[:1].size), unit=content.unit)


def _categories(content: Content) -> tuple[str, ...]:
    """Return the most frequent words of a column, sorted. Case and a full stop make no other category."""
    if content.cells is None:
        return ()
    words = [as_text(value) or "" for value in content.cells.values]
    totals = Counter[str]()
    names: dict[str, str] = {}
    for index in np.argsort(-content.cells.counts, kind="stable").tolist():
        folded = category_key(words[index])
        names.setdefault(folded, words[index])
        totals[folded] += int(content.cells.counts[index])
    return tuple(sorted(names[folded] for folded, _ in totals.most_common(MAX_CATEGORIES)))


class Encoded(NamedTuple):
    """Values of examples, float32 [n, values], with NaN for missing ones, and notes on cells that do not fit."""

    values: NDArray[np.float32]
    notes: tuple[str, ...]


def encode(table: Table, columns: Sequence[Column], contents: Contents, *, known: bool) -> Encoded:
    """Convert the rows of a table into values.

    Args:
        table: the table. It may have its columns in another order than the schema, and further ones.
        columns: the columns of the schema.
        contents: the contents of the table.
        known: the schema describes this table, not another one, so its words and ranges need no check.

    Raises TableError if a column is missing, or if most of its cells cannot be read as its type.
    """
    if missing := [column.name for column in columns if column.name not in table.columns]:
        raise TableError(
            f"{table.source} has no column {some_of(missing)}; its columns are {table.names}",
            hint="use the same column names in both tables, or choose columns with --column, once for each",
        )
    values = np.empty((len(table), width_of(columns)), np.float32)
    unknown, unreadable, outside = [], [], []
    for column, at in positions_of(columns):
        target = values[:, at]
        kind: Kind = "words" if isinstance(column, CategoryColumn) else column.type
        content = contents[column.name]
        unit = column.unit if isinstance(column, NumberColumn) else ""
        if content.kind != kind or content.unit != unit:
            content = read_as(kind, table.cells(column.name), contents.notation, unit=unit)
        if isinstance(column, CategoryColumn):
            unknown += _encode_words(column, content, target, known)
            continue
        unreadable += _check_readable(table, column.name, content, unit)
        numbers = content.numbers.reshape(len(table), -1)
        if numbers.shape[1] != target.shape[1]:
            raise TableError(
                f"{table.source}: {column.name} has {numbers.shape[1]} values in each row, not {target.shape[1]}"
            )
        target[:] = numbers - _day(column.first) if isinstance(column, DateColumn) else numbers
        if isinstance(column, NumberColumn) and not known:
            outside += _outside(column, numbers)
    notes = (
        *summarised(unknown, "columns have words that are not in the schema"),
        *summarised(unreadable, "columns have cells that cannot be read"),
        *summarised(outside, "columns have values outside the range in the schema"),
    )
    return Encoded(values, notes)


def positions_of(columns: Sequence[Column]) -> Iterator[tuple[Column, slice]]:
    """Yield each column with the positions of its values in an example."""
    first = 0
    for column in columns:
        width = len(names_of(column))
        yield column, slice(first, first + width)
        first += width


def _encode_words(column: CategoryColumn, content: Content, target: NDArray[np.float32], known: bool) -> list[str]:
    """Write 1 for the category of each row, and 0 for the others. Return notes on unknown words."""
    cells = content.cells
    assert cells is not None
    index = {category: number for number, category in enumerate(column.categories)}
    folded = {category_key(category): number for category, number in index.items()}
    words = [as_text(value) or "" for value in cells.values]
    other = len(index)
    numbers = [index.get(word, folded.get(category_key(word), other)) for word in words]
    positions = np.array([*numbers, -1])[cells.codes]
    target[:] = 0
    filled = np.flatnonzero(positions >= 0)
    target[filled, positions[filled]] = 1
    unknown = [word for word, number in zip(words, numbers, strict=True) if number == other]
    if known or not unknown:
        return []
    count = int(np.count_nonzero(positions == other))
    return [f"{column.name}: {count_of(count, 'word')} not in the schema, such as {quoted(unknown[0])}"]


def _check_readable(table: Table, name: str, content: Content, unit: str) -> list[str]:
    """Return a note on cells that count as gaps because they cannot be read. Raise TableError if there are many."""
    if not content.unreadable:
        return []
    row, cell = content.example
    kind = {"number": "finite number", "date": "date"}.get(content.kind, "yes or no") + (f" in {unit}" if unit else "")
    if content.filled < MOST * (content.filled + content.unreadable):
        raise TableError(
            f"{table.source}, {table.row(row)}, column {name}: {quoted(cell)} is not a {kind}",
            hint=f"correct it, or leave the column out: --without {name!r}",
        )
    others = f", like {count_of(content.unreadable - 1, 'other cell')}" if content.unreadable > 1 else ""
    return [f"{name}: {quoted(cell)} in {table.row(row)} is not a {kind} and counts as empty{others}"]


def _outside(column: NumberColumn, numbers: NDArray[Any]) -> list[str]:
    count = int(np.count_nonzero((numbers < column.low) | (numbers > column.high)))
    return [f"{column.name}: {count_of(count, 'value')} outside {column.low:g} to {column.high:g}"] if count else []


def _day(date: str) -> int:
    return int(np.datetime64(date, "D").astype(int))
