"""Find the column of a site's data that names persons, and the person of each row.

A header only proposes a column. Its cells must look like ids, and the other columns must not contradict it: rows of
both sexes under one `user_id` show the nurse who has entered them. Withheld columns count like all others.

Limits: it misses persons under an unknown header unless their sex and age show them, and those with unrelated ids.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterator, Sequence
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.persons import MIN_GROUPS, Naming, naming_of
from fedbus.data.checks.survey import words_of
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.marks import NO, NONE, YES
from fedbus.data.tables.spellings import plain_label
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

Codes = NDArray[np.int64]
"""An index of each row's value, or -1 for a missing one."""
_SEX = re.compile(r"(\w+ )?(sex|gender|male|female|geschlecht|sexe|sexo|sesso)")
_BIRTH = re.compile(r"(\w+ )?(age|alter|edad|dob|born|birth ?(date|day|year)|(date|year) of birth|geburtsdatum)")
_HOUSEHOLD = re.compile(r"(household|hh|family|fam|litter)( ?(id|no|nr|num|number))?")
_CENTRE = re.compile(r"(cent(re|er)|site|hospital|clinic|study|trial|cohort|school)( ?(id|no|nr|num|number|code))?")
_PERSON_WITH_NUMBER = re.compile(r"(pat(ient)?|pt|p|sub(j|ject)?|s|participant|person|user|speaker|writer) ?\d.*")
_ID_PARTS = re.compile(r"\d+|[^\W\d_]+")
_INITIALS = re.compile(r"([A-Z]\.?){1,3}")
_FEWEST_NUMBERS = 3
"""One or two numbers under a header such as `patient` are more likely patients and controls."""
_MOST_KINDS = 4
"""So many numbers under such a header may still be kinds of patients, if their rows have both sexes."""
_MIXED_SHARE = 0.25
"""Share of the groups with both sexes from which they are no persons. A few are mistakes."""
_LEAST_FILLED = 0.25
"""A column that is filled in fewer rows names only some of the persons, such as donors."""
_LONG_NUMBER = 7
"""From this many digits, an id is one number, which people divide as they like."""
_MOST_RESPELT = 50_000
"""Comparing the spellings of more ids would take long, and so many persons are far from any minimum."""
_PEEKED_ROWS = 2_000
"""Rows that rule out most columns with unknown headers."""
_FEWEST_AGES = 5
"""Fewest different ages by which a column shows persons. With fewer, it may have the strata of an experiment."""


class _Column(NamedTuple):
    """A column of all tables: its distinct cells, and the index of each row's cell."""

    name: str
    values: Sequence[Any] | NDArray[Any]
    codes: Codes


def find_persons(tables: Sequence[Table]) -> Persons:
    """Return the persons of the rows of these tables, one table after the other."""
    rows = _Rows(tables)
    for namings in ((Naming.NUMBER, Naming.PERSON), (Naming.KEY, Naming.POSSIBLE), (Naming.NONE,)):
        found = [column for naming in namings for column in rows.of_persons(naming)]
        if found:
            # A column of visits has more values than that of their patients. A better header decides, also if its
            # values do not recur.
            consistent = [column for column in found if not rows.mix_sexes(column.codes)]
            return _persons_of(min(consistent or found, key=lambda column: column.codes.max()))
    return EACH_ROW


def table_of_users(users: Sequence[str | None], column: str | None = None) -> Table:
    """Return the owners of photos, texts or prepared examples for `find_persons`, unless they are clinics or devices.

    `column` is the header that they had in a table, if any.
    """
    names = {*users} - {None}
    are_persons = names and all(_PERSON_WITH_NUMBER.fullmatch(words_of(name or "")) for name in names)
    header = "person" if are_persons else column or ""
    return Table("the users", {header: object_column(users)})


def _persons_of(column: _Column) -> Persons:
    is_known = column.codes != UNKNOWN
    rows_of_each = np.bincount(column.codes[is_known])
    if rows_of_each.max() == 1:
        return EACH_ROW
    filled = float(is_known.mean())
    if filled < _LEAST_FILLED:
        own_indices = len(rows_of_each) + np.arange(len(is_known))
        return Persons(np.where(is_known, column.codes, own_indices), column.name, int(rows_of_each.max()))
    # A person's rows without an id are about as frequent as everybody's.
    return Persons(column.codes, column.name, math.ceil(rows_of_each.max() / filled))


class _Rows:
    """The rows of a site's tables. A column is read only when it is needed."""

    def __init__(self, tables: Sequence[Table]) -> None:
        first, *others = tables
        self._names = [name for name, cells in first.columns.items() if cells.shape == (len(first),)]
        self._tables = [first, *(table.naming(self._names) for table in others)]
        self._columns: dict[str, _Column] = {}

    def of_persons(self, naming: Naming) -> Iterator[_Column]:
        """Yield the columns that have such a header and name persons, with the index of each row's person."""
        for name in self._names:
            if naming_of(name) is not naming or (naming is Naming.NONE and not self._may_show_persons(name)):
                continue
            column = self._column(name)
            if not len(column.values) or _has_fractions(column):
                continue
            persons = column._replace(codes=self._in_their_groups(self._filled_down(_respelt(column))))
            if self._are_persons(naming, column, persons.codes):
                yield persons

    def mix_sexes(self, codes: Codes) -> bool:
        """Return whether rows with one code often differ in their sex."""
        return bool(self._sexes) and all(_mixed_share(codes, sex.codes) >= _MIXED_SHARE for sex in self._sexes)

    @cached_property
    def _sexes(self) -> list[_Column]:
        return [column for column in self._called(_SEX) if len(column.values) > 1]

    @cached_property
    def _births(self) -> list[_Column]:
        return [column for column in self._called(_BIRTH) if len(column.values) >= _FEWEST_AGES]

    def _called(self, header: re.Pattern[str]) -> list[_Column]:
        return [self._column(name) for name in self._names if header.fullmatch(words_of(name))]

    def _column(self, name: str) -> _Column:
        if name not in self._columns:
            self._columns[name] = _joined(name, self._tables)
        return self._columns[name]

    def _are_persons(self, naming: Naming, column: _Column, codes: Codes) -> bool:
        if naming is Naming.NONE:
            return self._share_sex_and_age(codes)
        if not _look_like_ids(column, is_called_number=naming is Naming.NUMBER):
            return self._share_sex_and_age(codes)
        fewest_sure = {Naming.NUMBER: _FEWEST_NUMBERS, Naming.KEY: _FEWEST_NUMBERS, Naming.PERSON: _MOST_KINDS + 1}
        return len(column.values) >= fewest_sure.get(naming, math.inf) or not self.mix_sexes(codes)

    def _may_show_persons(self, name: str) -> bool:
        """Return whether the first rows allow that a column with an unknown header has persons."""
        return self._peeked is not None and self._peeked.agree_in_sex(name)

    @cached_property
    def _peeked(self) -> _Rows | None:
        """The first rows, if the table has columns of sex and age."""
        headers = [*map(words_of, self._names)]
        if not (any(map(_SEX.fullmatch, headers)) and any(map(_BIRTH.fullmatch, headers))):
            return None
        table = self._tables[0]
        return _Rows([Table(table.source, {name: table.columns[name][:_PEEKED_ROWS] for name in self._names})])

    def agree_in_sex(self, name: str) -> bool:
        """Return whether the rows with one value of a column have one sex."""
        return any(not _mixed_share(self._column(name).codes, sex.codes) for sex in self._sexes)

    def _share_sex_and_age(self, codes: Codes) -> bool:
        """Return whether the rows of each code agree in sex and in age, and too many do for that to be chance."""
        filled = codes[codes != UNKNOWN]
        further_rows = len(filled) - len(np.unique(filled))
        if further_rows < max(2 * MIN_GROUPS, _LEAST_FILLED * len(codes)):
            return False
        return all(
            any(not _mixed_share(codes, trait.codes) for trait in traits) for traits in (self._sexes, self._births)
        )

    def _in_their_groups(self, codes: Codes) -> Codes:
        """Tell persons apart whose numbers begin again in each household, or in each centre."""
        if np.bincount(codes - UNKNOWN)[1:].max(initial=0) <= 1:
            return codes
        for household in self._called(_HOUSEHOLD):
            codes = _paired(codes, household.codes)
        # A patient may visit several centres, so only the sexes can show that the numbers begin again.
        for centre in self._called(_CENTRE):
            if self.mix_sexes(codes) and not self.mix_sexes(paired := _paired(codes, centre.codes)):
                return paired
        return codes

    def _filled_down(self, codes: Codes) -> Codes:
        """Give each row the id above it, if the table has ids only in each person's first row, as merged cells do."""
        is_filled = codes != UNKNOWN
        is_each_once = np.count_nonzero(is_filled) == codes.max() + 1
        if not (is_filled[0] and is_each_once) or is_filled.mean() > 0.5:
            return codes
        filled_down = codes[np.maximum.accumulate(np.where(is_filled, np.arange(len(codes)), 0))]
        traits = [*self._sexes, *self._births]
        is_confirmed = any(not _mixed_share(filled_down, trait.codes) for trait in traits)
        return filled_down if is_confirmed or not traits else codes


def _joined(name: str, tables: Sequence[Table]) -> _Column:
    """Return a column of several tables. It has only missing values in a table that lacks it."""
    import pandas

    parts = [table.cells(name) if name in table.columns else np.full(len(table), np.nan) for table in tables]
    if all(isinstance(part, np.ndarray) and part.dtype.kind in "iuf" for part in parts):
        codes, numbers = pandas.factorize(np.concatenate(parts))
        return _Column(name, numbers, codes)
    first, *others = ((part if isinstance(part, Cells) else distinct_cells(part)).without(NONE) for part in parts)
    if not others:
        return _Column(name, first.values, first.codes.astype(np.int64))
    index: dict[Any, int] = {}
    joined = []
    for cells in (first, *others):
        indices = [index.setdefault(as_text(value), len(index)) for value in cells.values]
        joined.append(np.array([*indices, UNKNOWN])[cells.codes])
    return _Column(name, [*index], np.concatenate(joined))


def _has_fractions(column: _Column) -> bool:
    return isinstance(column.values, np.ndarray) and bool((column.values > np.floor(column.values)).any())


def _look_like_ids(column: _Column, *, is_called_number: bool) -> bool:
    """Return whether the cells can tell persons apart, unlike "yes" and "no", or "inpatient" and "outpatient"."""
    # Words under `subject` are the subjects of courses or of letters.
    if len(column.values) >= MIN_GROUPS and words_of(column.name) != "subject":
        return True
    cells = [plain_label(as_text(value) or "") for value in column.values[:_PEEKED_ROWS]]
    if all(cell.lower() in YES | NO for cell in cells):
        return False
    if all(cell.lstrip("-").isdigit() for cell in cells):
        are_codes = {*cells} <= {"-1", "0", "1", "2"} and len(cells) < _FEWEST_NUMBERS
        return not are_codes or (is_called_number and "0" not in cells)
    if all(any(map(str.isdigit, cell)) for cell in cells):
        return True
    if is_called_number:
        return len(cells) >= _FEWEST_NUMBERS
    return len(cells) > _MOST_KINDS and all(map(_INITIALS.fullmatch, cells))


def _respelt(column: _Column) -> Codes:
    """Return the codes of a column, with one for all spellings of an id, such as `P-007` and `p7`."""
    if isinstance(column.values, np.ndarray) or len(column.values) > _MOST_RESPELT:
        return column.codes
    index: dict[str, int] = {}
    indices = [index.setdefault(_id_key(as_text(value) or ""), len(index)) for value in column.values]
    return np.array([*indices, UNKNOWN])[column.codes]


def _id_key(cell: str) -> str:
    parts = _ID_PARTS.findall(plain_label(cell).casefold())
    if sum(map(str.isdigit, cell)) >= _LONG_NUMBER:
        parts = _ID_PARTS.findall("".join(parts))
    return " ".join(part.lstrip("0") or "0" for part in parts) or cell


def _paired(codes: Codes, others: Codes) -> Codes:
    """Return a code for each pair. A row without the first stays without one."""
    is_known = codes != UNKNOWN
    pairs = codes * (others.max() + 2) + others + 1
    paired = np.full(len(codes), UNKNOWN)
    paired[is_known] = np.unique(pairs[is_known], return_inverse=True)[1]
    return paired


def _mixed_share(codes: Codes, traits: Codes) -> float:
    """Return the share of the codes with several rows in which these have different traits."""
    is_filled = (codes != UNKNOWN) & (traits != UNKNOWN)
    codes = codes[is_filled]
    traits = traits[is_filled]
    rows = np.bincount(codes)
    one_trait = np.zeros(len(rows), np.int64)
    one_trait[codes] = traits
    mixed = np.bincount(codes[traits != one_trait[codes]])
    return int(np.count_nonzero(mixed)) / max(1, int(np.count_nonzero(rows > 1)))
