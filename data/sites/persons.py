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
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.persons import MIN_GROUPS, Naming, naming_of
from fedbus.data.person_counts import EACH_ROW, UNKNOWN, Persons, has_many_repeats
from fedbus.data.sites.personal.columns import Personal, kind_of_content
from fedbus.data.sites.personal.headers import Topic, topics_of
from fedbus.data.sites.personal.word_lists import without_accents, word_lists
from fedbus.data.sites.serial_codes import OF_OTHERS, are_serial_codes
from fedbus.data.tables.column_arrays import object_column
from fedbus.data.tables.content import Content
from fedbus.data.tables.days import is_date
from fedbus.data.tables.marks import NO, NONE, YES
from fedbus.data.tables.spellings import plain_label, words_of
from fedbus.data.tables.table import Cells, Table, as_text, distinct_cells

Codes = NDArray[np.int64]
"""An index of each row's value, or -1 for a missing one."""
_SEX = re.compile(r"(\w+ )?(sex|gender|male|female|geschlecht|geslacht|sexe|sexo|sesso)")
_BORN = re.compile(r"(\w+ )?(dob|born|birth ?(date|day|year)|(date|year) of birth|geburtsdatum)")
_ANY_AGE = re.compile(r"(\w+ )?(age( (in )?years| at \w+)?|alter|edad|leeftijd)")
_BIRTH = re.compile(f"{_ANY_AGE.pattern}|{_BORN.pattern}")
_AGE = re.compile(r"(pat(ient)? |pt )?(age( (in )?years| at (visit|encounter|admission))?|alter|edad|leeftijd)")
_HOUSEHOLD = re.compile(r"(household|hh|family|fam|litter)( ?(id|no|nr|num|number))?")
_CENTRE = re.compile(r"(cent(re|er)|site|hospital|clinic|study|trial|cohort|school)( ?(id|no|nr|num|number|code))?")
_WITH_OTHER_MEANINGS = ("subject", "person")
"""Headers that can also have a few school subjects, or the number of a person within a household."""
_PERSON_WITH_NUMBER = re.compile(r"(pat(ient)?|pt|p|sub(j|ject)?|s|participant|person|user|speaker|writer) ?\d.*")
_SHORT_ID = re.compile(r"(?!(a|b|m|pa|ac|gr)id$)[a-z]{1,2} ?id")
"""Headers such as `RID`, `eid` and `PTID`, which do not say whose id they are. A few such words are English."""
_ANIMAL = re.compile(r"(animal|calf|chick|cow|dog|horse|monkey|mouse|pig|rabbit|rat|sheep)( ?(id|no|nr))?")
"""The subjects of experiments. Such a column can also count animals."""
_ID_PARTS = re.compile(r"\d+|[^\W\d_]+")
_PLAIN_NUMBER = re.compile(r"-?\d+([.,]\d+)?")
_INITIALS = re.compile(r"([A-Z]\.?){1,3}")
_FEWEST_NUMBERS = 3
"""One or two numbers under a header such as `patient` are more likely patients and controls."""
_MOST_KINDS = 4
"""So many numbers under such a header may still be kinds of patients, if their rows have both sexes."""
_MOST_AUTHORS = 3
_FEWEST_SURE = {
    Naming.NUMBER: _FEWEST_NUMBERS,
    Naming.NAME: _FEWEST_NUMBERS,
    Naming.KEY: _FEWEST_NUMBERS,
    Naming.PERSON: _MOST_KINDS + 1,
}
"""From so many ids, a column names persons whatever the other columns say."""
_MIXED_SHARE = 0.25
"""Share of the groups with both sexes that rules a column out. A few are mistakes."""
_LONGEST_STUDY = 20
"""Years by which the ages in most persons' rows differ at most."""
_ADULT_AGES = (15, 120)
"""The ages of adults in years. Those of children and animals can be in days or months."""
_MANY = 20
"""Fewer rows, or groups of them, can agree by chance."""
_LEAST_FILLED = 0.25
"""A column that is filled in fewer rows names only some of the persons, such as donors."""
_LONG_NUMBER = 7
"""From this many digits, an id is one number, which people divide as they like."""
_MOST_RESPELT = 50_000
"""Comparing the spellings of more ids would take long, and so many persons are far from any minimum."""
_PEEKED_ROWS = 2_000
_PEEKED_CODES = 50
_SMALLEST_CODE = 1_000
_FEWER_THAN_CHANCE = 0.75
"""Given and family names of recurring persons form at most this share of the pairs that unrelated columns would."""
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
    # The number of a patient decides, also if it does not recur. An `id` may number the visits.
    if column := rows.best_of(Naming.NUMBER, Naming.PERSON):
        return _persons_of(column)
    searches = (
        partial(rows.best_of, Naming.NAME, Naming.KEY, Naming.POSSIBLE),
        rows.with_personal_values,
        partial(rows.best_of, Naming.NONE),
    )
    for search in searches:
        column = search()
        if column and (persons := _persons_of(column)).recur:
            return persons
    return EACH_ROW


def table_of_users(users: Sequence[str | None], column: str | None = None) -> Table:
    """Return the owners of photos, texts or prepared examples for `find_persons`. See `header_of_users`."""
    return Table("the users", {header_of_users({*users} - {None}, column): object_column(users)})


def header_of_users(names: Collection[Any], column: str | None) -> str:
    """Return a header that names persons if these users are called like them, and else any `column` that they had.

    So the users `patient_3` and `S07` are persons, but not `clinic_3`.
    """
    are_persons = len(names) > 0 and all(_PERSON_WITH_NUMBER.fullmatch(words_of(str(name))) for name in names)
    return "person" if are_persons else column or ""


def _persons_of(column: _Column) -> Persons:
    is_known = column.codes != UNKNOWN
    rows_of_each = np.bincount(column.codes[is_known])
    if rows_of_each.max() == 1:
        return EACH_ROW
    filled = float(is_known.mean())
    if filled < _LEAST_FILLED:
        own_indices = len(rows_of_each) + np.arange(len(is_known))
        return Persons(np.where(is_known, column.codes, own_indices), column.name, int(rows_of_each.max()))
    # Each person lacks the id in about the same share of rows.
    return Persons(column.codes, column.name, math.ceil(rows_of_each.max() / filled))


class _Rows:
    """The rows of a site's tables. A column is read only when it is needed."""

    def __init__(self, tables: Sequence[Table]) -> None:
        first, *others = tables
        self._names = [name for name, cells in first.columns.items() if cells.shape == (len(first),)]
        self._tables = [first, *(table.naming(self._names) for table in others)]
        self._columns: dict[str, _Column] = {}
        self._matching: dict[re.Pattern[str], list[str]] = {}

    def best_of(self, *namings: Naming) -> _Column | None:
        """Return the column of persons among those with such headers, with the index of each row's person."""
        found = [column for naming in namings for column in self._of_persons(naming)]
        if len(found) > 1:
            consistent = [column for column in found if not self._are_mixed(column.codes)]
            found = consistent or found
        # A column of visits has more values than that of their patients. Dates may just go with the ids.
        return min(found, key=lambda column: (_distinct(column), is_date(str(column.values[0]))), default=None)

    def with_personal_values(self) -> _Column | None:
        """Return a column whose full names, e-mail addresses or phone numbers recur as those of patients do."""
        by_kind = defaultdict[Personal | None, list[_Column]](list)
        for name in self._names:
            is_of_others = OF_OTHERS.search(words_of(name))
            if not is_of_others and (kind := kind_of_content(name, self._peeked.content(name))):
                by_kind[kind].append(self._with_persons(self._column(name)))
        if parts := _parts_of_one_name(by_kind[Personal.NAME_PARTS]):
            whole_names = reduce(_paired, (part.codes for part in parts))
            by_kind[Personal.FULL_NAMES].append(parts[0]._replace(codes=whole_names))
        for kind in (Personal.FULL_NAMES, Personal.EMAILS, Personal.PHONES):
            # Patients outnumber their doctors.
            column = max(by_kind[kind], key=_distinct, default=None)
            if column and _are_of_several(column) and not self._are_mixed(column.codes):
                return column if _recur_beyond_namesakes(column.codes) else None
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
        recur = _distinct(column) < int(np.count_nonzero(column.codes != UNKNOWN))
        if not recur or _has_fractions(column):
            return False
        return _agree_in(column.codes, self._called(_BIRTH)) or self._grow_older(column.codes)

    def has_serial_codes(self, name: str) -> bool:
        """Return whether the first values of a column look like the codes of persons."""
        values = self._column(name).values[:_PEEKED_CODES]
        if isinstance(values, np.ndarray):
            if values.max(initial=0) < _SMALLEST_CODE or _has_fractions(self._column(name)):
                return False
            values = values.tolist()
        return are_serial_codes(name, [plain_label(as_text(value) or "") for value in values])

    def _of_persons(self, naming: Naming) -> Iterator[_Column]:
        names = [name for name in self._names if self._namings[name] is naming]
        if naming is Naming.NONE:
            names = [name for name in names if self._is_candidate(name)]
        for name in names:
            column = self._column(name)
            if len(column.values) and (naming is Naming.NUMBER or not _has_fractions(column)):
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
        if cells.dtype.kind not in "iuf" or len(cells) <= _PEEKED_ROWS:
            return True
        some = cells[:: len(cells) // _PEEKED_CODES]
        return any(np.count_nonzero(cells == cell) > 1 for cell in some)

    def _with_persons(self, column: _Column) -> _Column:
        return column._replace(codes=self._in_their_groups(self._filled_down(_respelt(column))))

    def _are_mixed(self, codes: Codes) -> bool:
        """Return whether rows with one code often differ in their sex, or by decades in their age."""
        if self._sexes and all(_mixed_share(codes, sex.codes) >= _MIXED_SHARE for sex in self._sexes):
            return True
        return any(_span_decades(codes, ages) for ages in self._called(_AGE))

    @cached_property
    def _namings(self) -> dict[str, Naming]:
        return {name: naming_of(name) for name in self._names}

    @cached_property
    def _sexes(self) -> list[_Column]:
        return [column for column in self._called(_SEX) if len(column.values) > 1]

    @cached_property
    def _births(self) -> list[_Column]:
        return [column for column in self._called(_BIRTH) if len(column.values) >= _FEWEST_AGES]

    @cached_property
    def _peeked(self) -> _Rows:
        """The first rows, which rule out most columns with unknown headers."""
        table = self._tables[0]
        if len(table) <= _PEEKED_ROWS:
            return _Rows([table])
        return _Rows([Table(table.source, {name: table.columns[name][:_PEEKED_ROWS] for name in self._names})])

    def _headers(self, pattern: re.Pattern[str]) -> list[str]:
        if pattern not in self._matching:
            self._matching[pattern] = [name for name in self._names if pattern.fullmatch(words_of(name))]
        return self._matching[pattern]

    def _called(self, pattern: re.Pattern[str]) -> list[_Column]:
        return [*map(self._column, self._headers(pattern))]

    def _column(self, name: str) -> _Column:
        if name not in self._columns:
            self._columns[name] = _joined(name, self._tables)
        return self._columns[name]

    def _are_persons(self, naming: Naming, column: _Column) -> bool:
        if naming is Naming.NONE and self._peeked.has_serial_codes(column.name):
            return _recur_beyond_chance(column) and not self._are_mixed(column.codes)
        if naming is Naming.NONE and self._numbers_subjects(column):
            return _recur_often(column) and not self._are_mixed(column.codes)
        is_announced = naming in (Naming.NUMBER, Naming.NAME)
        if naming is Naming.NONE or not _look_like_ids(column, is_announced=is_announced):
            return self._share_sex_and_age(column)
        fewest_sure = _FEWEST_SURE.get(naming, math.inf)
        if words_of(column.name) in _WITH_OTHER_MEANINGS:
            fewest_sure = MIN_GROUPS
        return len(column.values) >= fewest_sure or not self._are_mixed(column.codes)

    def _numbers_subjects(self, column: _Column) -> bool:
        """Return whether a short id has many values, or the rows of each of several animals follow each other."""
        if column.name in self._headers(_SHORT_ID):
            return _distinct(column) >= _MANY
        blocks = np.count_nonzero(np.diff(column.codes[column.codes != UNKNOWN])) + 1
        return column.name in self._headers(_ANIMAL) and MIN_GROUPS <= _distinct(column) == int(blocks)

    def _share_sex_and_age(self, column: _Column) -> bool:
        """Return whether the rows of each value agree in age and sex, and too many do for that to be chance."""
        codes = column.codes
        if not _recur_often(column):
            return False
        if not _agree_in(codes, self._births):
            return self._grow_older(codes)
        if self._sexes:
            return _agree_in(codes, self._sexes)
        # Any function of the age agrees with it. But it has no more values, and exact ages hardly recur by chance.
        are_finer = all(_distinct(column) > _distinct(ages) or _has_fractions(ages) for ages in self._births)
        return are_finer and _distinct(column) >= _MANY

    def _grow_older(self, codes: Codes) -> bool:
        """Return whether the rows of each code have one sex, and an age that advances as it does over visits."""
        ages = self._called(_ANY_AGE)
        return (
            bool(ages) and _agree_in(codes, self._sexes) and any(_advance(codes, age, self._sexes[0]) for age in ages)
        )

    def _in_their_groups(self, codes: Codes) -> Codes:
        """Tell persons apart whose numbers begin again in each household, or in each centre."""
        if np.bincount(codes - UNKNOWN)[1:].max(initial=0) <= 1:
            return codes
        for household in self._called(_HOUSEHOLD):
            codes = _paired(codes, household.codes)
        # A patient may visit several centres, so only sex and age can show that the numbers begin again.
        for centre in self._called(_CENTRE):
            if self._are_mixed(codes) and not self._are_mixed(paired := _paired(codes, centre.codes)):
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
        return filled_down if _agree_in(filled_down, traits) or not traits else codes


def _joined(name: str, tables: Sequence[Table]) -> _Column:
    """Return a column of several tables. It has only missing values in a table that lacks it."""
    import pandas

    parts = [table.cells(name) if name in table.columns else np.full(len(table), np.nan) for table in tables]
    arrays = [part for part in parts if isinstance(part, np.ndarray) and part.dtype.kind in "iuf"]
    if len(arrays) == len(parts):
        codes, numbers = pandas.factorize(np.concatenate(arrays))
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


def _distinct(column: _Column) -> int:
    return int(column.codes.max(initial=UNKNOWN)) + 1


def _are_of_several(column: _Column) -> bool:
    """Return whether personal values are too many for those of the table's authors, or have a header such as `name`."""
    return _distinct(column) > _MOST_AUTHORS or Topic.NAME in topics_of(column.name)


def _recur_beyond_namesakes(codes: Codes) -> bool:
    rows = np.bincount(codes[codes != UNKNOWN])
    return has_many_repeats(int(rows.sum()), len(rows)) or bool(rows.max(initial=0) >= MIN_GROUPS)


def _recur_often(column: _Column) -> bool:
    further_rows = np.count_nonzero(column.codes != UNKNOWN) - _distinct(column)
    return bool(further_rows >= max(_MANY, _LEAST_FILLED * len(column.codes)))


def _recur_beyond_chance(column: _Column) -> bool:
    """Return whether serial codes recur. Plain numbers may be measurements, of which some are equal by chance."""
    are_plain = not np.isnan(_numbers_in(column.values[:_PEEKED_CODES])).any()
    return _recur_often(column) if are_plain else _recur_beyond_namesakes(column.codes)


def _parts_of_one_name(columns: Sequence[_Column]) -> Sequence[_Column]:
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
    by_chance = _paired(codes, np.random.default_rng(0).permutation(others)).max() + 1
    return bool(_paired(codes, others).max() + 1 <= _FEWER_THAN_CHANCE * by_chance)


def _are_in(names: Collection[str], column: _Column) -> bool:
    values = column.values[:_PEEKED_CODES]
    return 2 * sum(without_accents(str(value)) in names for value in values) > len(values)


def _numbers_in(values: Sequence[Any] | NDArray[Any]) -> NDArray[np.float64]:
    """Return cells as numbers, or only NaN unless all are plain ones."""
    if isinstance(values, np.ndarray):
        return values.astype(np.float64)
    if all(_PLAIN_NUMBER.fullmatch(str(value)) for value in values):
        return np.array([float(str(value).replace(",", ".")) for value in values])
    return np.full(len(values), np.nan)


def _has_fractions(column: _Column) -> bool:
    numbers = _numbers_in(column.values[:_PEEKED_ROWS])
    return bool((numbers > np.floor(numbers)).any())


def _look_like_ids(column: _Column, *, is_announced: bool) -> bool:
    """Return whether the cells can tell persons apart, unlike "yes" and "no", or "inpatient" and "outpatient"."""
    # Words under `subject` are the subjects of courses or of letters.
    if len(column.values) >= MIN_GROUPS and words_of(column.name) != "subject":
        return True
    cells = [plain_label(as_text(value) or "") for value in column.values[:_PEEKED_ROWS]]
    if all(cell.lower() in YES | NO for cell in cells):
        return False
    if all(cell.lstrip("-").isdigit() for cell in cells):
        are_codes = {*cells} <= {"-1", "0", "1", "2"} and len(cells) < _FEWEST_NUMBERS
        return not are_codes or (is_announced and "0" not in cells)
    if all(any(map(str.isdigit, cell)) for cell in cells):
        return True
    if is_announced:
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
    without_zeros = [part.lstrip("0") or "0" for part in parts]
    return " ".join(without_zeros) or cell


def _paired(codes: Codes, others: Codes) -> Codes:
    """Return a code for each pair. A row without the first stays without one."""
    is_known = codes != UNKNOWN
    pairs = codes * (others.max() + 2) + others + 1
    paired = np.full(len(codes), UNKNOWN)
    paired[is_known] = np.unique(pairs[is_known], return_inverse=True)[1]
    return paired


def _agree_in(codes: Codes, traits: Sequence[_Column]) -> bool:
    return any(not _mixed_share(codes, trait.codes) for trait in traits)


def _advance(codes: Codes, ages: _Column, sex: _Column) -> bool:
    """Return whether the ages of each code only rise or only fall, by a small part of the range of all ages."""
    rows = np.flatnonzero((codes != UNKNOWN) & (ages.codes != UNKNOWN))
    rows = rows[np.argsort(codes[rows], kind="stable")]
    years = _numbers_in(ages.values)[ages.codes[rows]]
    is_same = np.diff(codes[rows]) == 0
    steps = np.diff(years)[is_same]
    if len(steps) < _MANY or not ((steps >= 0).all() or (steps <= 0).all()):
        return False
    spans = np.bincount(codes[rows][1:][is_same], np.abs(steps))
    # In a table that is sorted by age, bands of age advance too. But then sex and age determine the code.
    is_band = not _mixed_share(_paired(ages.codes, sex.codes), codes)
    return bool(2 * np.median(spans) < np.ptp(years)) and not is_band


def _span_decades(codes: Codes, ages: _Column) -> bool:
    """Return whether most codes with several rows have adults whose ages differ by more than `_LONGEST_STUDY`."""
    youngest, oldest = _ADULT_AGES
    numbers = _numbers_in(ages.values)
    if not (numbers <= oldest).all():
        return False
    is_filled = (codes != UNKNOWN) & (ages.codes != UNKNOWN)
    codes = codes[is_filled]
    years = numbers[ages.codes[is_filled]]
    rows = np.bincount(codes)
    lowest = np.full(len(rows), np.inf)
    np.minimum.at(lowest, codes, years)
    is_far = (years > lowest[codes] + _LONGEST_STUDY) & (lowest[codes] >= youngest)
    return bool(2 * len(np.unique(codes[is_far])) > np.count_nonzero(rows > 1))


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
