"""Summarise a site's training data in counts and sums.

A rare value is not named, and counts and sums are adjusted so that subtracting the frequent values does not reveal it.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Annotated, Any, Literal

import numpy as np
from numpy.typing import NDArray
from pydantic import FailFast, Field

from fedbus.bus.schemas.values import MAX_CLASS_NAME, MAX_CLASSES, ClassName, Frozen
from fedbus.data.checks.survey import numbered
from fedbus.data.errors import TableError
from fedbus.data.examples import Examples
from fedbus.data.image_format import ImageFormat, as_size
from fedbus.data.images.image_sources import ImageSource
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.questions.marks import with_negative_tests
from fedbus.data.sites.column_kinds import id_kind, is_free_text
from fedbus.data.sites.personal.examples import LABEL, personal_columns
from fedbus.data.sites.source import SiteSource
from fedbus.data.sites.split import Rows
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.bounds import as_measurements
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.days import have_short_year, is_date
from fedbus.data.tables.few_bits import as_typed
from fedbus.data.tables.label import usual_label
from fedbus.data.tables.levels import is_continuous
from fedbus.data.tables.marks import NONE
from fedbus.data.tables.missing_codes import clear_codes_among
from fedbus.data.tables.notation import Decimal, has_unit, numbers_in
from fedbus.data.tables.single_cells import have_codes
from fedbus.data.tables.spellings import plain_label
from fedbus.data.tables.table import Cells, Table, as_text
from fedbus.data.tables.useless_columns import has_sentences
from fedbus.data.tokens import open_tokenizer, usual_length
from fedbus.data.wording import quoted

FEW_VALUES = 20
"""Most distinct numbers in a column whose frequent values are listed, because they may be classes."""
SHORT_YEARS = "two-digit years"
"""The `unit` of a column of dates without centuries."""
_PEEKED_ROWS = 1_000
_MAX_NAME = 200
"""Most characters in the name of a column, or in a unit."""
_DOUBTFUL_ONE_IN = 3
"""A header is refused if more than one name in this many looks like a cell. Real headers have a few, such as 2024."""
_MAX_BLANKS_IN_NAME = 4
"""A name with more blanks, above a column of sentences, is probably one of these sentences."""
_FEWEST_HIDDEN = 3
"""Fewest unknown numbers in a sum. The sum and the sum of squares would determine one or two."""
_FEWEST_TO_GUESS = 2
"""Fewest persons with the same value for which that value counts as guessable. Among unique values, none stands out."""
Count = Annotated[int, Field(ge=0, le=10**12)]
NoisyCount = Annotated[int, Field(ge=-(10**12), le=10**12)]
Sum = Annotated[float, Field(ge=-1e90, le=1e90)]
Tokens = Annotated[int, Field(ge=1, le=65_536)]


class Sums(Frozen):
    """The sums over `summed` numbers. Dates are days since 1970, and yes is 1."""

    summed: Count = 0
    sum: Sum = 0
    sum_of_squares: Sum = 0


class ColumnSummary(Frozen):
    """A column. `count` cells have its type, and `sums` has an entry for each number in a cell.

    Rows that are in neither `count` nor `gaps` are invalid values, such as `<5` among numbers. If those are rare, all
    but one count as missing.

    `frequent` has the rows of each frequent value, or is None if the values are no categories. A summary with noise
    has no sums. Its numbers have `magnitudes`, and `noise` is the standard deviation in each count of the column.
    """

    name: Annotated[str, Field(max_length=_MAX_NAME)]
    type: Literal["number", "date", "yes-no", "words", "text", "id"]
    unit: Annotated[str, Field(max_length=_MAX_NAME)] = ""
    count: Count = 0
    gaps: Count = 0
    sums: Annotated[tuple[Sums, ...], FailFast()] = ()
    frequent: dict[ClassName, Count] | None = None
    usual_length: Tokens | None = None
    # `usual_length` is for texts, in tokens. The next two fields are only for differential privacy, so this module
    # leaves them unset. `magnitudes` is a histogram with fixed logarithmic bins.
    noise: Annotated[float, Field(ge=0, le=10**12)] = 0
    magnitudes: Annotated[tuple[NoisyCount, ...], FailFast()] = ()


class Summary(Frozen):
    """All that a site sends about its data before a run. The classes of images are the column `label`."""

    version: Literal[1]
    data: Literal["table", "images", "running text", "prepared table"]
    min_count: Count
    training_examples: Count = 0
    # True if the training examples are those of fewer than `min_count` persons, some of whom have several.
    has_few_persons: bool = False
    image: ImageFormat | None = None
    # How the table writes numbers and dates: its decimal mark, and whether the day comes before the month.
    decimal: Decimal = "."
    day_first: bool = False
    columns: Annotated[tuple[ColumnSummary, ...], FailFast()] = ()


@dataclass(frozen=True)
class _Tally:
    """The `rows` of each distinct value. If persons recur, `codes` has the index of the value in each of their rows."""

    rows: NDArray[np.int64]
    codes: NDArray[np.int64] = field(default_factory=lambda: np.arange(0))
    persons: Persons = EACH_ROW

    @cached_property
    def counts(self) -> NDArray[np.int64]:
        """The persons with each value."""
        return self.persons.counts(self.codes, len(self.rows)) if self.persons.recur else self.rows

    def among(self, is_chosen: NDArray[np.bool]) -> int:
        """Return the number of persons who have any of the chosen values."""
        return self.persons.count(is_chosen[self.codes]) if self.persons.recur else int(self.rows[is_chosen].sum())


def summarise(source: SiteSource, min_count: int, allowed: Collection[str] = ()) -> Summary:
    """Return the summary of the training data. It describes a column of ids only if that is `allowed`.

    Raises TableError if the names of a table's columns may be a row.
    """
    data = source.data
    if isinstance(data, Mapping):
        # A mapping has the texts for a language model, which need no description.
        return Summary(version=1, data="running text", min_count=min_count)
    # The empty `Split` says that no earlier run has determined which rows are held out.
    division = source.divided(Split())
    rows, _held_out_rows = division.rows()
    persons = source.persons[rows]
    if isinstance(data, Table):
        fields = _table_fields(source.contents, rows, persons, min_count, allowed)
    else:
        fields = _example_fields(data, rows, persons, min_count)
        if LABEL not in allowed and "columns" in fields and LABEL in personal_columns(data):
            # The classes come last.
            fields["columns"] = (*fields["columns"][:-1], ColumnSummary(name=LABEL, type="id"))
    if persons.recur and persons.total(len(rows)) < min_count:
        fields["has_few_persons"] = True
    return Summary(version=1, min_count=min_count, training_examples=len(rows), **fields)


def _table_fields(
    contents: Contents, rows: Rows, persons: Persons, min_count: int, allowed: Collection[str]
) -> dict[str, Any]:
    """Return the fields of a table's `Summary`. A column of ids gets only its name and type, unless it is `allowed`."""
    check_header(contents.table)
    columns = []
    for name in contents:
        if id_kind(name, contents, persons) and name not in allowed:
            columns.append(ColumnSummary(name=name, type="id"))
        else:
            columns.append(_column(contents, name, rows, persons, min_count, is_allowed=name in allowed))
    return {"data": "table", "columns": tuple(columns), **contents.notation._asdict()}


def _example_fields(data: list[ImageSource] | Examples, rows: Rows, persons: Persons, min_count: int) -> dict[str, Any]:
    """Describe image files, or examples that are prepared already."""
    entries = data if isinstance(data, list) else data.entries
    labels = [entries[row].label for row in rows.tolist()]
    codes, classes = numbered([label for label in labels if label])
    tally = _Tally(np.bincount(codes), codes, persons[np.array([*map(bool, labels)], bool)])
    label = ColumnSummary(name="label", type="words", count=len(codes), frequent=_frequent(classes, tally, min_count))
    if isinstance(data, list):
        # Imported here, because only sites with photos install Pillow.
        from fedbus.data.images.choosing_format import oblong_format, photo_format

        return {"data": "images", "image": oblong_format(data) or photo_format(data), "columns": (label,)}
    form, shape, vocabulary = data.form
    if form == "images":
        image = ImageFormat.model_validate({"size": as_size(*shape[:2]), "channels": shape[2]})
        return {"data": "images", "image": image, "columns": (label,)}
    if vocabulary:
        # Only texts to classify have a vocabulary. They are described like a table of texts and labels.
        text = ColumnSummary(name=TEXT_COLUMN, type="text", count=len(rows), usual_length=shape[0])
        return {"data": "table", "columns": (text, label)}
    return {"data": "running text" if form == "tokens" else "prepared table"}


def check_header(table: Table) -> None:
    """Raise TableError if the header may be a row of data, because the names of columns leave the site.

    Evidence: many names are numbers, dates, amounts or sentences, or recur in their own column.
    Limits: it misses a row of unique short words, and is wrong about columns that are named by dates.
    """
    numbers = numbers_in([*table.columns], ".")
    steps = np.diff(numbers[~np.isnan(numbers)])
    # Evenly spaced numbers, such as 1, 2, 3 or years, are plausible names.
    are_numbered = len(steps) > 1 and bool(np.all(steps == steps[0]))
    doubtful = [name for name in table.columns if _looks_like_cell(name, table, are_numbered=are_numbered)]
    too_long = [name for name in table.columns if len(name) > _MAX_NAME]
    if too_long or len(doubtful) > len(table.columns) / _DOUBTFUL_ONE_IN:
        raise TableError(
            f"the first row of {table.source} has {quoted((too_long or doubtful)[0])}, so it may be data and no header",
            hint="give each column a short name in the first row; these names leave the site",
        )


def _looks_like_cell(name: str, table: Table, *, are_numbered: bool) -> bool:
    """Return whether a column's name may be data."""
    if not are_numbered and not any(map(str.isalpha, name)):
        return True
    if name.lower() in NONE or is_date(name) or has_unit(name):
        return True
    cells = table.cells(name)
    if isinstance(cells, Cells) and name in cells.values:
        return True
    is_sentence = name.count(" ") > _MAX_BLANKS_IN_NAME
    return is_sentence and has_sentences(cells)


def _column(
    contents: Contents, name: str, rows: Rows, persons: Persons, min_count: int, *, is_allowed: bool
) -> ColumnSummary:
    """Describe these rows of a column. Its type follows from all rows."""
    content = with_negative_tests(contents.table, name, as_measurements(name, contents))
    # At a tiny site, long categories hardly recur, and look like free text until the operator allows them.
    is_text = is_free_text(name, content) and not (is_allowed and content.distinct <= FEW_VALUES)
    # This is [rows, numbers in a cell], because a cell can be an array.
    numbers = _as_numbers(content)[rows].astype(np.float64).reshape(len(rows), -1)
    is_read = np.asarray(~np.isnan(numbers).all(axis=1))
    invalid = _shown_invalid_values(content, rows[~is_read], persons[~is_read], min_count)
    is_listed = not is_text and numbers.shape[1] == 1 and _may_be_categories(name, content)
    if content.kind == "number" and numbers.shape[1] == 1 and not is_listed:
        # A code such as 999 counts as missing, because it would spoil the scaling of the schema.
        is_read &= ~have_codes(numbers[:, 0], shared_codes(numbers[:, 0], persons, min_count))
        numbers[~is_read] = np.nan
    count = int(np.count_nonzero(is_read))
    missing = len(rows) - count - invalid
    fields = dict[str, Any](name=name, type="text" if is_text else content.kind, count=count, gaps=missing)
    if persons.count(is_read) < min_count:
        return ColumnSummary(**fields)
    if is_text:
        texts = contents.table.at(rows).texts(name, option="")
        return ColumnSummary(**fields, usual_length=usual_length(texts, open_tokenizer()))
    # A rare value may occur only in held-out rows. A linear fit uses those too, so the summary must not deny it.
    held_out_values = 0
    if is_listed:
        cells = content.cells if content.kind == "words" and content.cells else contents.table.cells(name)
        words, tally = _count_words(cells, content, rows, numbers, persons)
        held_out_values = max(0, content.distinct - len({*words}))
        fields["frequent"] = _frequent(words, tally, min_count, held_out_values)
    if content.kind != "words":
        fields["sums"] = tuple(
            _sums(position, persons, min_count, held_out_values, are_listed=is_listed) for position in numbers.T
        )
    if content.unit:
        fields["unit"] = content.unit
    if content.kind == "date" and content.cells and lacks_centuries(content.cells):
        fields["unit"] = SHORT_YEARS
    return ColumnSummary(**fields)


def shared_codes(numbers: NDArray[np.float64], persons: Persons, min_count: int) -> list[float]:
    """Return the clear codes for a missing value that at least `min_count` persons have. An array has none."""
    codes = clear_codes_among(numbers) if numbers.ndim == 1 else ()
    return [code for code in codes if persons.count(have_codes(numbers, [code])) >= min_count]


def lacks_centuries(cells: Cells) -> bool:
    """Return whether most dates of a column have two-digit years. One odd cell does not decide."""
    return 2 * int(np.count_nonzero(have_short_year(cells))) > cells.filled


def _shown_invalid_values(content: Content, unread_rows: Rows, persons: Persons, min_count: int) -> int:
    """Return how many of these rows have a filled cell, or 1 if they are rare."""
    if not content.unreadable or content.cells is None:
        return 0
    is_invalid = content.cells.codes[unread_rows] >= 0
    invalid = int(np.count_nonzero(is_invalid))
    return invalid if persons.count(is_invalid) >= min_count else min(invalid, 1)


def _as_numbers(content: Content) -> NDArray[Any]:
    """Return the number in each row, or the index of its word. Missing values are NaN."""
    if content.kind == "words" and content.cells:
        word_indices = np.arange(content.distinct, dtype=float)
        return content.cells.spread(word_indices)
    return content.numbers


def _may_be_categories(name: str, content: Content) -> bool:
    """Return whether to list a column's frequent values: if they are few, recurring words, or a label's classes."""
    if content.kind == "date":
        return False
    has_label_name = usual_label([name]) is not None
    # Counting the numbers of a long column is slow, and its first rows usually have too many.
    first_numbers = content.numbers[:_PEEKED_ROWS]
    if not has_label_name and len(np.unique(first_numbers[~np.isnan(first_numbers)])) > FEW_VALUES:
        return False
    if content.distinct <= FEW_VALUES:
        return True
    if content.kind == "words":
        # Words recur if each fills at least two cells on average.
        return content.distinct <= content.filled / 2
    # Many distinct numbers can still be class ids, if the column is named like a label and they are no measurements.
    return has_label_name and not is_continuous(content)


def _count_words(
    cells: Cells | NDArray[Any], content: Content, rows: Rows, numbers: NDArray[np.float64], persons: Persons
) -> tuple[list[str], _Tally]:
    """Count the values of these rows. Cells with equal `numbers` are one value, spelt as in its first row."""
    import pandas

    # Unlike `np.unique`, this does not sort all rows. It numbers the values in the order of their first rows.
    indices, values = pandas.factorize(numbers.ravel())
    counts = np.bincount(indices + 1)[1:]
    first_indices = np.searchsorted(np.maximum.accumulate(indices), np.arange(len(values)))
    by_value = np.argsort(values)
    words = []
    for row in rows[first_indices[by_value]]:
        cell = cells.values[cells.codes[row]] if isinstance(cells, Cells) else as_typed(cells[row : row + 1]).item()
        word = as_text(cell) or ""
        words.append(word if content.kind == "words" else plain_label(word))
    if not persons.recur:
        return words, _Tally(counts[by_value])
    is_filled = indices >= 0
    return words, _Tally(counts[by_value], np.argsort(by_value)[indices[is_filled]], persons[is_filled])


def _frequent(words: Sequence[str], tally: _Tally, min_count: int, held_out_values: int = 0) -> dict[str, int]:
    """Return the rows of the frequent values, with the largest count lowered by `_padding`.

    They are sorted by name, so that their order tells nothing about single rows.
    """
    rows = Counter[str]()
    persons = Counter[str]()
    for word, rows_of_word, persons_of_word in zip(words, tally.rows.tolist(), tally.counts.tolist(), strict=True):
        rows[word] += rows_of_word
        persons[word] += persons_of_word
    frequent = {}
    for word, count in rows.most_common(MAX_CLASSES):
        if persons[word] >= min_count and 0 < len(word) <= MAX_CLASS_NAME:
            frequent[word] = count
    if frequent:
        most_frequent = next(iter(frequent))
        is_rare = np.array([word not in frequent for word in words], bool)
        frequent[most_frequent] -= _padding(tally, is_rare, min_count, held_out_values)
    return dict(sorted(frequent.items()))


def _padding(tally: _Tally, is_rare: NDArray[np.bool], min_count: int, held_out_values: int) -> int:
    """Return by how many rows to lower the count of the most frequent value.

    Reporting "no" 143 times for 144 cells would reveal a single "yes". With the lower count, the cells of `min_count`
    usual persons are unaccounted for, and nobody can tell how many of them are rare. `held_out_values` are the values
    that only held-out rows have. They are rare too, unless the site hides nothing.
    """
    rare = tally.among(is_rare)
    hides_values = rare > 0 or (held_out_values > 0 and min_count > 1)
    if rare >= min_count or not hides_values:
        return 0
    if not tally.persons.recur:
        return min_count - rare
    usual_rows = math.ceil(tally.rows.sum() / tally.persons.total(len(tally.codes)))
    lacking_rows = max(min_count * usual_rows - int(tally.rows[is_rare].sum()), min_count - rare)
    return min(lacking_rows, int(tally.rows[~is_rare].max()))


def _sums(
    numbers: NDArray[np.float64], persons: Persons, min_count: int, held_out_values: int, *, are_listed: bool
) -> Sums:
    """Add up numbers, or return empty sums if they would reveal single persons.

    The coordinator could subtract the values that it knows from the sums, and so find the remaining ones. If fewer than
    `min_count` persons have those, they are left out. `are_listed` says whether the summary lists the frequent values.
    """
    is_filled = ~np.isnan(numbers)
    filled = numbers[is_filled]
    values, counts = np.unique(filled, return_counts=True)
    tally = _Tally(counts)
    # Counting the persons of a measurement is slow, and needless if its rows are too many for a few of them.
    has_many_persons = len(filled) - counts.max(initial=0) >= min_count * persons.most_rows
    if persons.recur and (are_listed or not has_many_persons):
        tally = _Tally(counts, values.searchsorted(filled), persons[is_filled])
    # The coordinator knows the listed values, which are those of at least `min_count` persons. Without a list, it can
    # guess the most frequent value, unless all values are unique.
    fewest_known = min_count if are_listed else tally.counts.max(initial=_FEWEST_TO_GUESS)
    is_known = tally.counts >= fewest_known
    if tally.among(~is_known) < min_count:
        if tally.among(is_known) < min_count:
            return Sums()
        # Sum only the known values. Lower the largest count as `_frequent` does, or `summed` would give away how many
        # rare cells there are.
        values = values[is_known]
        counts = counts[is_known]
        counts[counts.argmax()] -= _padding(tally, ~is_known, min_count, held_out_values)
    elif 0 < tally.among(values != values[counts.argmax()]) < min(_FEWEST_HIDDEN, min_count):
        # All but one or two persons have the same number, and the two sums would determine these exceptions.
        return Sums()
    if counts.sum() < min_count:
        return Sums()
    return Sums(summed=int(counts.sum()), sum=float(values @ counts), sum_of_squares=float(values**2 @ counts))
