"""Summarise a site's training data in counts and sums. This module decides what others learn about its columns."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from typing import Annotated, Any, Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import FailFast, Field

from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES, ClassName, Frozen
from fedbus.data.errors import TableError
from fedbus.data.image_format import ImageFormat, as_size
from fedbus.data.images.writing import oblong_format, photo_format
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.content import PERSON_COLUMN, Content, Contents, has_sentences, is_id, is_row_number, may_be_id
from fedbus.data.tables.label import is_quantity, usual_label
from fedbus.data.tables.marks import NONE
from fedbus.data.tables.notation import Decimal, find_notation, has_unit, is_date, numbers_in
from fedbus.data.tables.spellings import plain_label
from fedbus.data.tables.table import Cells, Table, as_text
from fedbus.data.tokens import open_tokenizer, usual_length
from fedbus.data.wording import quoted

FEW_VALUES = 20
"""Most distinct numbers in a column whose frequent values are listed, because they may be classes."""
_NAME_COLUMN = re.compile(r"(?i)(first|last|sur|full|family|given)?[\W_]*name|e-?mail|mrn|ssn")
Count = Annotated[int, Field(ge=0, le=10**12)]
Sum = Annotated[float, Field(ge=-1e90, le=1e90)]
Tokens = Annotated[int, Field(ge=1, le=65_536)]


class Sums(Frozen):
    """The sums over `summed` numbers. Dates are days since 1970, and yes is 1."""

    summed: Count = 0
    sum: Sum = 0
    sum_of_squares: Sum = 0


class ColumnSummary(Frozen):
    """A column. `count` cells are filled, and `sums` has an entry for each number in a cell.

    `frequent` has the rows of each frequent value, or is None if the values are no categories.
    """

    name: Annotated[str, Field(max_length=200)]
    type: Literal["number", "date", "yes-no", "words", "text", "id"]
    unit: Annotated[str, Field(max_length=200)] = ""
    count: Count = 0
    gaps: Count = 0
    sums: Annotated[tuple[Sums, ...], FailFast()] = ()
    frequent: dict[ClassName, Count] | None = None
    usual_length: Tokens | None = None


class Summary(Frozen):
    """All that a site sends about its data before a run. The classes of images are the column `label`."""

    version: Literal[1]
    data: Literal["table", "images", "running text", "prepared table"]
    min_count: Count
    training_examples: Count = 0
    image: ImageFormat | None = None
    decimal: Decimal = "."
    day_first: bool = False
    columns: Annotated[tuple[ColumnSummary, ...], FailFast()] = ()


def summarise(source: SiteSource, min_count: int) -> Summary:
    """Return the summary of the training data. Raise TableError if the names of a table's columns may be a row."""
    data, common = source.data, dict[str, Any](version=1, min_count=min_count)
    if isinstance(data, Mapping):
        return Summary(data="running text", **common)
    rows = source.rows()[0]
    common["training_examples"] = len(rows)
    if isinstance(data, Table):
        _check_header(data)
        contents = Contents(data, find_notation(data, data.columns))
        columns = tuple(_column(data, name, contents[name], rows, min_count) for name in data.columns)
        return Summary(data="table", columns=columns, **contents.notation._asdict(), **common)
    entries = data if isinstance(data, list) else data.entries
    counts = Counter(filter(None, (entries[row].label for row in rows.tolist())))
    label = ColumnSummary(name="label", type="words", count=counts.total(), frequent=_frequent(counts, min_count))
    if isinstance(data, list):
        return Summary(data="images", image=oblong_format(data) or photo_format(data), columns=(label,), **common)
    form, shape, vocabulary = data.form
    if form == "images":
        image = ImageFormat.model_validate({"size": as_size(*shape[:2]), "channels": shape[2]})
        return Summary(data="images", image=image, columns=(label,), **common)
    if vocabulary:
        text = ColumnSummary(name=TEXT_COLUMN, type="text", count=len(rows), usual_length=shape[0])
        return Summary(data="table", columns=(text, label), **common)
    return Summary(data="running text" if form == "tokens" else "prepared table", **common)


def _check_header(table: Table) -> None:
    """Refuse a header in which many names look like cells. One odd cell can make a reader take a row for a header."""
    numbers = numbers_in([*table.columns], ".")
    steps = np.diff(numbers[~np.isnan(numbers)])
    are_numbered = len(steps) > 1 and bool(np.all(steps == steps[0]))
    doubtful = [
        name
        for name in table.columns
        if not (are_numbered or any(map(str.isalpha, name)))
        or any((name.lower() in NONE, is_date(name), has_unit(name)))
        or (isinstance(cells := table.cells(name), Cells) and name in cells.values)
        or (name.count(" ") > 4 and has_sentences(cells))
    ]
    if (long := [name for name in table.columns if len(name) > 200]) or 3 * len(doubtful) > len(table.columns):
        raise TableError(
            f"the first row of {table.source} has {quoted((long or doubtful)[0])}, so it may be data and no header",
            hint="give each column a short name in the first row; these names leave the site",
        )


def _column(table: Table, name: str, content: Content, rows: NDArray[np.int64], min_count: int) -> ColumnSummary:
    """Describe these rows of a column. Its type follows from all rows."""
    cells, is_words = table.cells(name), content.kind == "words"
    is_text = is_words and (name == TEXT_COLUMN or has_sentences(cells))
    has_persons = (PERSON_COLUMN.fullmatch(name) or _NAME_COLUMN.fullmatch(name)) and not is_text
    if (
        has_persons
        or name in table.nameless
        or is_id(name, content)
        or may_be_id(name, content)
        or is_row_number(content)
    ):
        return ColumnSummary(name=name, type="id")
    numbers = (
        content.cells.spread(np.arange(content.distinct, dtype=float))
        if is_words and content.cells
        else content.numbers
    )
    numbers = numbers[rows].astype(np.float64).reshape(len(rows), -1)
    count = int(np.count_nonzero(~np.isnan(numbers).all(axis=1)))
    found = dict[str, Any](name=name, type="text" if is_text else content.kind, count=count, gaps=len(rows) - count)
    if count < min_count:
        return ColumnSummary(**found)
    if is_text:
        return ColumnSummary(**found, usual_length=usual_length(table.at(rows).texts(name, ""), open_tokenizer()))
    may_be_classes = (
        2 * content.distinct <= content.filled if is_words else usual_label([name]) and not is_quantity(content)
    )
    if content.kind != "date" and numbers.shape[1] == 1 and (may_be_classes or content.distinct <= FEW_VALUES):
        values, first, counts = np.unique(numbers, return_index=True, return_counts=True)
        words, is_filled = Counter[str](), ~np.isnan(values)
        for row, times in zip(rows[first[is_filled]], counts[is_filled].tolist(), strict=True):
            cell = cells.values[cells.codes[row]] if isinstance(cells, Cells) else cells[row].item()
            words[as_text(cell) or "" if is_words else plain_label(as_text(cell) or "")] += times
        found["frequent"] = _frequent(words, min_count)
    if not is_words:
        found["sums"] = tuple(_sums(each, min_count, are_listed="frequent" in found) for each in numbers.T)
    return ColumnSummary(**found, **({"unit": content.unit} if content.unit else {}))


def _frequent(counts: Counter[str], min_count: int) -> dict[str, int]:
    """Return the frequent values, sorted by name, so that their order tells nothing about single rows."""
    common = counts.most_common(MAX_CLASSES)
    frequent = {word: count for word, count in common if count >= min_count and 0 < len(word) <= MAX_CLASS_NAME}
    if frequent:
        frequent[next(iter(frequent))] -= _padding(counts.total() - sum(frequent.values()), min_count)
    return dict(sorted(frequent.items()))


def _padding(rare: int, min_count: int) -> int:
    """Return how many cells of the most frequent value are left out with the rare ones, so that these hide among them.

    Otherwise 143 times no in 144 cells would tell of a single yes.
    """
    return min_count - rare if 0 < rare < min_count else 0


def _sums(numbers: NDArray[np.float64], min_count: int, *, are_listed: bool) -> Sums:
    """Add up numbers. Leave out a few rare ones among frequent ones, since a subtraction would reveal them."""
    values, counts = np.unique(numbers[~np.isnan(numbers)], return_counts=True)
    known = counts >= (min_count if are_listed else counts.max(initial=2))
    if (rare := int(counts[~known].sum())) < min_count:
        values, counts = values[known], counts[known]
        if len(counts):
            counts[counts.argmax()] -= _padding(rare, min_count)
    elif 0 < counts.sum() - counts.max() < min(3, min_count):
        return Sums()
    if counts.sum() < min_count:
        return Sums()
    return Sums(summed=int(counts.sum()), sum=float(values @ counts), sum_of_squares=float(values**2 @ counts))
