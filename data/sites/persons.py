"""Find the column of a site's data that names persons, and the person of each row.

A header only proposes a column. Its cells must look like ids, and the other columns must not contradict it: rows of
both sexes under one `user_id` show the nurse who has entered them. Withheld columns count like all others. Without
an id, recurring full names, e-mail addresses or phone numbers tell the persons apart.

Limits: it misses short ids under an unknown header unless sex and age show them, and persons with unrelated ids.
"""

from __future__ import annotations

import math
import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property, partial, reduce
from itertools import permutations
from typing import Any

import numpy as np

from fedbus.data.checks.persons import MIN_GROUPS, Naming, naming_of
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons, are_named_like_persons, persons_of_codes
from fedbus.data.sites.id_columns import (
    FEWEST_NUMBERS,
    MANY,
    MOST_KINDS,
    PEEKED_CODES,
    PEEKED_ROWS,
    CodedColumn,
    Codes,
    count_distinct,
    has_fractions,
    joined_column,
    look_like_ids,
    paired_codes,
    recur_beyond_chance,
    recur_beyond_namesakes,
    recur_often,
    respelt,
)
from fedbus.data.sites.personal.columns import Personal, kind_of_content
from fedbus.data.sites.personal.headers import Topic, topics_of
from fedbus.data.sites.personal.word_lists import without_accents, word_lists
from fedbus.data.sites.serial_codes import OF_OTHERS, are_serial_codes
from fedbus.data.sites.sex_and_age import advance, agree_in, mixed_share, span_decades
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.content import Content
from fedbus.data.tables.days import is_date
from fedbus.data.tables.questions import Ids
from fedbus.data.tables.spellings import plain_label, words_of
from fedbus.data.tables.table import Cells, Table, as_text

_SEX = re.compile(r"(\w+ )?(sex|gender|male|female|geschlecht|geslacht|sexe|sexo|sesso)")
_BORN = re.compile(r"(\w+ )?(dob|born|birth ?(date|day|year)|(date|year) of birth|geburtsdatum)")
_ANY_AGE = re.compile(r"(\w+ )?(age( (in )?years| at \w+)?|alter|edad|leeftijd)")
_BIRTH = re.compile(f"{_ANY_AGE.pattern}|{_BORN.pattern}")
_AGE = re.compile(r"(pat(ient)? |pt )?(age( (in )?years| at (visit|encounter|admission))?|alter|edad|leeftijd)")
_HOUSEHOLD = re.compile(r"(household|hh|family|fam|litter)( ?(id|no|nr|num|number))?")
_CENTRE = re.compile(r"(cent(re|er)|site|hospital|clinic|study|trial|cohort|school)( ?(id|no|nr|num|number|code))?")
_WITH_OTHER_MEANINGS = ("subject", "person")
"""Headers that can also have a few school subjects, or the number of a person within a household."""
_SHORT_ID = re.compile(r"(?!(a|b|m|pa|ac|gr)id$)[a-z]{1,2} ?id")
"""Headers such as `RID`, `eid` and `PTID`, which do not say whose id they are. A few such words are English."""
_ANIMAL = re.compile(r"(animal|calf|chick|cow|dog|horse|monkey|mouse|pig|rabbit|rat|sheep)( ?(id|no|nr))?")
"""The subjects of experiments. Such a column can also count animals."""
_MOST_AUTHORS = 3
_FEWEST_SURE = {
    Naming.NUMBER: FEWEST_NUMBERS,
    Naming.NAME: FEWEST_NUMBERS,
    Naming.KEY: FEWEST_NUMBERS,
    Naming.PERSON: MOST_KINDS + 1,
}
"""From this many ids, a column names persons whatever the other columns say."""
_MIXED_SHARE = 0.25
"""Share of the groups with both sexes that rules a column out. A few are mistakes."""
_SMALLEST_CODE = 1_000
_FEWER_THAN_CHANCE = 0.75
"""Given and family names of recurring persons form at most this share of the pairs that unrelated columns would."""
_FEWEST_AGES = 5
"""Fewest different ages by which a column shows persons. With fewer, it may have the strata of an experiment."""


def find_persons(tables: Sequence[Table]) -> Persons:
    """Return the persons of the rows of these tables, one table after the other."""
    rows = _Rows(tables)
    # The number of a patient decides, also if it does not recur. An `id` may number the visits.
    if column := rows.best_of(Naming.NUMBER, Naming.PERSON):
        return persons_of_codes(column.codes, column.name)
    searches = (
        partial(rows.best_of, Naming.NAME, Naming.KEY, Naming.POSSIBLE),
        rows.with_personal_values,
        partial(rows.best_of, Naming.NONE),
    )
    for search in searches:
        column = search()
        if column and (persons := persons_of_codes(column.codes, column.name)).recur:
            return persons
    return EACH_ROW


def ids_in(table: Table, persons: Persons) -> Ids:
    """Return how well a table names its `persons`. If they do not recur, a column must tell most rows apart."""
    if persons.recur:
        namings = {naming_of(persons.column)}
    else:
        names = [name for name, cells in table.columns.items() if cells.shape == (len(table),)]
        proposed = (joined_column(name, [table]) for name in names if naming_of(name) is not Naming.NONE)
        namings = {naming_of(column.name) for column in proposed if 2 * count_distinct(column) > len(table)}
    if namings & {Naming.NUMBER, Naming.PERSON, Naming.NAME}:
        return "named"
    return "plain" if namings else "none"


def table_of_users(users: Sequence[str | None], column: str | None = None) -> Table:
    """Return the owners of photos, texts or prepared examples for `find_persons`. See `header_of_users`."""
    return Table("the users", {header_of_users({*users} - {None}, column): object_column(users)})


def header_of_users(names: Collection[Any], column: str | None) -> str:
    """Return a header that names persons if these users are called like them, and else any `column` that they had."""
    return "person" if are_named_like_persons(names) else column or ""


class _Rows:
    """The rows of a site's tables. A column is read only when it is needed."""

    def __init__(self, tables: Sequence[Table]) -> None:
        first, *others = tables
        self._names = [name for name, cells in first.columns.items() if cells.shape == (len(first),)]
        self._tables = [first, *(table.naming(self._names) for table in others)]
        self._columns: dict[str, CodedColumn] = {}
        self._matching: dict[re.Pattern[str], list[str]] = {}

    def best_of(self, *namings: Naming) -> CodedColumn | None:
        """Return the column of persons among those with such headers, with the index of each row's person."""
        found = [column for naming in namings for column in self._of_persons(naming)]
        if len(found) > 1:
            consistent = [column for column in found if not self._are_mixed(column.codes)]
            found = consistent or found
        # A column of visits has more values than that of their patients. Dates may just go with the ids.
        return min(found, key=lambda column: (count_distinct(column), is_date(str(column.values[0]))), default=None)

    def with_personal_values(self) -> CodedColumn | None:
        """Return a column whose full names, e-mail addresses or phone numbers recur as those of patients do."""
        by_kind = defaultdict[Personal | None, list[CodedColumn]](list)
        for name in self._names:
            is_of_others = OF_OTHERS.search(words_of(name))
            if not is_of_others and (kind := kind_of_content(name, self._peeked.content(name))):
                by_kind[kind].append(self._with_persons(self._column(name)))
        if parts := _parts_of_one_name(by_kind[Personal.NAME_PARTS]):
            whole_names = reduce(paired_codes, (part.codes for part in parts))
            by_kind[Personal.FULL_NAMES].append(parts[0]._replace(codes=whole_names))
        for kind in (Personal.FULL_NAMES, Personal.EMAILS, Personal.PHONES):
            # Patients outnumber their doctors.
            column = max(by_kind[kind], key=count_distinct, default=None)
            if column and _are_of_several(column) and not self._are_mixed(column.codes):
                return column if recur_beyond_namesakes(column.codes) else None
        return None

    def content(self, name: str) -> Content:
        """Return a column of the first table as words, or as numbers if it has that type."""
        cells = self._tables[0].cells(name)
        if isinstance(cells, Cells):
            return Content("words", np.empty(0), cells)
        return Content("number" if cells.dtype.kind in "iuf" else "date", cells)

    def may_share_age(self, name: str) -> bool:
        """Return whether the values of a column recur, and their rows agree in age. An age itself does not count."""
        if not self._headers(_BIRTH) or name in self._headers(_ANY_AGE):
            return False
        column = self._column(name)
        recur = count_distinct(column) < int(np.count_nonzero(column.codes != UNKNOWN))
        if not recur or has_fractions(column):
            return False
        return agree_in(column.codes, self._called(_BIRTH)) or self._grow_older(column.codes)

    def has_serial_codes(self, name: str) -> bool:
        """Return whether the first values of a column look like the codes of persons."""
        values = self._column(name).values[:PEEKED_CODES]
        if isinstance(values, np.ndarray):
            if values.max(initial=0) < _SMALLEST_CODE or has_fractions(self._column(name)):
                return False
            values = values.tolist()
        return are_serial_codes(name, [plain_label(as_text(value) or "") for value in values])

    def _of_persons(self, naming: Naming) -> Iterator[CodedColumn]:
        names = [name for name in self._names if self._namings[name] is naming]
        if naming is Naming.NONE:
            names = [name for name in names if self._is_candidate(name)]
        for name in names:
            column = self._column(name)
            if len(column.values) and (naming is Naming.NUMBER or not has_fractions(column)):
                column = self._with_persons(column)
                if self._are_persons(naming, column):
                    yield column

    def _is_candidate(self, name: str) -> bool:
        """Return whether a column may name persons although its header does not say so."""
        may_number = name in self._headers(_SHORT_ID) or name in self._headers(_ANIMAL)
        return may_number or self._may_be_serial(name) or self._peeked.may_share_age(name)

    def _may_be_serial(self, name: str) -> bool:
        """Return whether a column has serial codes. Numbering a million distinct amounts would be slow and in vain."""
        if not self._peeked.has_serial_codes(name):
            return False
        cells = self._tables[0].columns[name]
        if cells.dtype.kind not in "iuf" or len(cells) <= PEEKED_ROWS:
            return True
        some = cells[:: len(cells) // PEEKED_CODES]
        return any(np.count_nonzero(cells == cell) > 1 for cell in some)

    def _with_persons(self, column: CodedColumn) -> CodedColumn:
        return column._replace(codes=self._in_their_groups(self._filled_down(respelt(column))))

    def _are_mixed(self, codes: Codes) -> bool:
        """Return whether rows with one code often differ in their sex, or by decades in their age."""
        if self._sexes and all(mixed_share(codes, sex.codes) >= _MIXED_SHARE for sex in self._sexes):
            return True
        return any(span_decades(codes, ages) for ages in self._called(_AGE))

    @cached_property
    def _namings(self) -> dict[str, Naming]:
        return {name: naming_of(name) for name in self._names}

    @cached_property
    def _sexes(self) -> list[CodedColumn]:
        return [column for column in self._called(_SEX) if len(column.values) > 1]

    @cached_property
    def _births(self) -> list[CodedColumn]:
        return [column for column in self._called(_BIRTH) if len(column.values) >= _FEWEST_AGES]

    @cached_property
    def _peeked(self) -> _Rows:
        """The first rows, which rule out most columns with unknown headers."""
        table = self._tables[0]
        if len(table) <= PEEKED_ROWS:
            return _Rows([table])
        return _Rows([Table(table.source, {name: table.columns[name][:PEEKED_ROWS] for name in self._names})])

    def _headers(self, pattern: re.Pattern[str]) -> list[str]:
        if pattern not in self._matching:
            self._matching[pattern] = [name for name in self._names if pattern.fullmatch(words_of(name))]
        return self._matching[pattern]

    def _called(self, pattern: re.Pattern[str]) -> list[CodedColumn]:
        return [*map(self._column, self._headers(pattern))]

    def _column(self, name: str) -> CodedColumn:
        if name not in self._columns:
            self._columns[name] = joined_column(name, self._tables)
        return self._columns[name]

    def _are_persons(self, naming: Naming, column: CodedColumn) -> bool:
        if naming is Naming.NONE and self._peeked.has_serial_codes(column.name):
            return recur_beyond_chance(column) and not self._are_mixed(column.codes)
        if naming is Naming.NONE and self._numbers_subjects(column):
            return recur_often(column) and not self._are_mixed(column.codes)
        is_announced = naming in (Naming.NUMBER, Naming.NAME)
        if naming is Naming.NONE or not look_like_ids(column, is_announced=is_announced):
            return self._share_sex_and_age(column)
        fewest_sure = _FEWEST_SURE.get(naming, math.inf)
        if words_of(column.name) in _WITH_OTHER_MEANINGS:
            fewest_sure = MIN_GROUPS
        return len(column.values) >= fewest_sure or not self._are_mixed(column.codes)

    def _numbers_subjects(self, column: CodedColumn) -> bool:
        """Return whether a short id has many values, or the rows of each of several animals follow each other."""
        if column.name in self._headers(_SHORT_ID):
            return count_distinct(column) >= MANY
        blocks = np.count_nonzero(np.diff(column.codes[column.codes != UNKNOWN])) + 1
        return column.name in self._headers(_ANIMAL) and MIN_GROUPS <= count_distinct(column) == int(blocks)

    def _share_sex_and_age(self, column: CodedColumn) -> bool:
        """Return whether the rows of each value agree in age and sex, and too many do for that to be chance."""
        codes = column.codes
        if not recur_often(column):
            return False
        if not agree_in(codes, self._births):
            return self._grow_older(codes)
        if self._sexes:
            return agree_in(codes, self._sexes)
        # Any function of the age agrees with it. But it has no more values, and exact ages hardly recur by chance.
        are_finer = all(count_distinct(column) > count_distinct(ages) or has_fractions(ages) for ages in self._births)
        return are_finer and count_distinct(column) >= MANY

    def _grow_older(self, codes: Codes) -> bool:
        """Return whether the rows of each code have one sex, and an age that advances as it does over visits."""
        ages = self._called(_ANY_AGE)
        return bool(ages) and agree_in(codes, self._sexes) and any(advance(codes, age, self._sexes[0]) for age in ages)

    def _in_their_groups(self, codes: Codes) -> Codes:
        """Tell persons apart whose numbers begin again in each household, or in each centre."""
        if np.bincount(codes - UNKNOWN)[1:].max(initial=0) <= 1:
            return codes
        for household in self._called(_HOUSEHOLD):
            codes = paired_codes(codes, household.codes)
        # A patient may visit several centres, so only sex and age can show that the numbers begin again.
        for centre in self._called(_CENTRE):
            if self._are_mixed(codes) and not self._are_mixed(paired := paired_codes(codes, centre.codes)):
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
        return filled_down if agree_in(filled_down, traits) or not traits else codes


def _are_of_several(column: CodedColumn) -> bool:
    """Return whether personal values are too many for those of the table's authors, or have a header such as `name`."""
    return count_distinct(column) > _MOST_AUTHORS or Topic.NAME in topics_of(column.name)


def _parts_of_one_name(columns: Sequence[CodedColumn]) -> Sequence[CodedColumn]:
    """Return those columns of names that belong together, by their headers or by recurring together."""
    announced = [column for column in columns if Topic.NAME in topics_of(column.name)]
    if len(announced) > 1:
        return announced
    for given, family in permutations(columns, 2):
        are_both_parts = _are_in(word_lists().given, given) and _are_in(word_lists().family, family)
        if are_both_parts and _recur_together(given.codes, family.codes):
            return given, family
    return ()


def _recur_together(codes: Codes, others: Codes) -> bool:
    """Return whether two columns form clearly fewer pairs than they do if one is shuffled."""
    is_filled = (codes != UNKNOWN) & (others != UNKNOWN)
    if not is_filled.any():
        return False
    codes = codes[is_filled]
    others = others[is_filled]
    by_chance = paired_codes(codes, np.random.default_rng(0).permutation(others)).max() + 1
    return bool(paired_codes(codes, others).max() + 1 <= _FEWER_THAN_CHANCE * by_chance)


def _are_in(names: Collection[str], column: CodedColumn) -> bool:
    values = column.values[:PEEKED_CODES]
    return 2 * sum(without_accents(str(value)) in names for value in values) > len(values)
