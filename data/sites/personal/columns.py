"""Decide whether a column has persons' names, phone numbers or addresses, from its cells and its header.

Evidence under any header:

- Five rows have an e-mail address or a phone number in its usual groups.
- A street with a house number recurs, or a tenth of the values have one.
- Half of the values have a house number and a word such as "Green", or most numbers are grouped as short phone numbers.
- Nearly all values are whole numbers of 9 to 13 digits and of about one length, which are neither rounded nor times.
- Half of the values are full names, or nearly all are given or family names of which many mean nothing else.
- Nearly all proper names have the form of full names, and few are technical terms.
- Full names recur among ordinary words, such as "self" and "none".

Less suffices under a header such as `Nachname`, `tel` or `street`. Names need more under one such as `hospital`,
and plain digits do not count under one such as `amount`.

Limits: without a telling header it misses single names that no list has, one or two such full names, fewer than four
different given or family names, short phone numbers without separators, and streets without a house number or a word
for street. It misses a postcode or a town by itself, and a few names among many other values. It is wrong about brands
and foreign phrases that look like names, and about long codes and amounts, unless they have a header as above.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from enum import StrEnum

import numpy as np

from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.personal import contacts, terms
from fedbus.data.sites.personal.headers import Topic, topics_of
from fedbus.data.sites.personal.names import Likeness, as_name
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.table import as_text
from fedbus.data.tables.useless_columns import has_sentences

FEWEST_ROWS = 5
"""Rows with personal cells that make a column personal. Fewer are stray cells, which the rules for rare values hide."""
_JUDGED_VALUES = 1_000
"""Only this many of a column's values are judged, beginning with the most frequent."""
_JUDGED_NUMBERS = 20_000
"""Only this many long numbers are counted, because that needs sorting."""
_FEWEST_ALIKE = 4
"""Fewest different values that count as personal only because all look alike, such as single words or plain digits."""
_FEWEST_UNKNOWN = 3
"""Fewest different full names that count by their form alone."""
_FEWEST_EPONYMS = 3
"""It is unlikely that this many persons all have the name of a disease or a pill."""
_LONGEST_ABBREVIATION = 3
"""Letters of a value such as "ICU", which counts as an ordinary word."""
_LONGEST_ADDRESSES = 120
"""Mean characters of the cells of a column of addresses. Longer texts are free text, whatever they contain."""
_NEARLY_ALL = 0.75
_SOME = 1 / 3
_FEW = 0.1
"""Shares of a column's different values. Most lists of towns and brands have fewer than `_FEW` full names by chance."""
_PLAIN_PHONE = re.compile(r"[05-9]\d{8}|\d{10,13}")
"""Digits that may be a phone number under any header. Smaller numbers are too often amounts or codes."""
_WITH_TRUNK_PREFIX = re.compile(r"0[1-9]\d{8,10}")
_AMOUNT = re.compile(r"\d{1,3}(?:\.\d{3})+|\d\d?(?: \d{3})+|-.*")
_YEARS = range(1800, 2100)
_ROUND_LIMIT = 50
"""The limits of bands and shifts are multiples of this, or next to one."""
_CODED_ANSWER = re.compile(r"\d\W+\D+")
"""Such as "2 Light green"."""
_TIME = re.compile(r"(?:[89]|1\d)\d{8}(?:\d{3})?|(?:19|20)\d\d[01]\d[0-3]\d{3,5}")
"""Seconds or milliseconds since 1970 in the years 1995 to 2033, or a time such as 202403151230."""
_GERMAN_MOBILE = re.compile(r"1(?:5[12579]|6[023]|7\d)\d{7}")
"""Without their leading 0, these look like times."""

Values = Mapping[str, int]
"""The rows of each different cell."""


class Personal(StrEnum):
    """What a personal column has, in the words of messages."""

    FULL_NAMES = "persons' names"
    NAME_PARTS = "given or family names"
    PHONES = "phone numbers"
    EMAILS = "e-mail addresses"
    ADDRESSES = "postal addresses"


_UNMISTAKABLE: dict[Personal, Callable[[str], bool]] = {
    Personal.EMAILS: contacts.has_email,
    Personal.PHONES: contacts.has_phone,
}


def personal_kind(name: str, contents: Contents) -> Personal | None:
    """Return what makes a column of a table personal, if anything does."""
    return kind_of_content(name, contents[name])


def kind_of_content(header: str, content: Content, fewest_rows: int = 0) -> Personal | None:
    """Return what makes these cells personal, if anything does. See `kind_of_values` for `fewest_rows`."""
    values = _frequent_values(content)
    if header.casefold() == TEXT_COLUMN or has_sentences(content.cells):
        if sum(map(len, values)) > _LONGEST_ADDRESSES * len(values):
            return None
        # Texts of which some mention a phone number are free text, which has its own rules.
        fewest_rows = max(fewest_rows, sum(values.values()) // 2)
    return kind_of_values(header, values, fewest_rows)


def _frequent_values(content: Content) -> Values:
    """Return the most frequent cells as texts, unless they are dates or numbers too short for a phone."""
    cells = content.cells
    if cells is not None and (content.kind == "words" or content.unreadable or content.unit or _has_long(content)):
        chosen = np.argsort(-cells.counts, kind="stable")[:_JUDGED_VALUES].tolist()
        # Among house numbers of one street, that street is taken for the unit.
        return {f"{as_text(cells.values[index])} {cells.unit}".strip(): int(cells.counts[index]) for index in chosen}
    if not _has_long(content):
        return {}
    numbers = content.numbers[~np.isnan(content.numbers)]
    numbers, counts = np.unique(numbers[:: 1 + len(numbers) // _JUDGED_NUMBERS], return_counts=True)
    # Take them in an order that does not favour small numbers.
    chosen = np.lexsort((np.sin(numbers), -counts))[:_JUDGED_VALUES].tolist()
    return {as_text(numbers[index].item()) or "": int(counts[index]) for index in chosen}


def _has_long(content: Content) -> bool:
    """Return whether a column has a number with enough digits for a phone."""
    if content.kind != "number" or content.numbers.ndim != 1 or not len(content.numbers):
        return False
    return float(np.fmax.reduce(content.numbers)) >= 10.0 ** (contacts.FEWEST_DIGITS - 1)


def kind_of_values(header: str, values: Values, fewest_rows: int = 0) -> Personal | None:
    """Return what makes these values personal, if anything does.

    At least `fewest_rows` must be personal. By default, these are `FEWEST_ROWS`, or half of a shorter column.
    """
    if not values:
        return None
    fewest_rows = fewest_rows or min(FEWEST_ROWS, (sum(values.values()) + 1) // 2)
    topics = topics_of(header)

    def are_enough(personal: Iterable[str]) -> bool:
        return sum(values[value] for value in personal) >= fewest_rows

    for kind, is_personal in _UNMISTAKABLE.items():
        if are_enough(filter(is_personal, values)):
            return kind
    if are_enough(_bare_phones(values, topics)):
        return Personal.PHONES
    if are_enough(_addresses(values, topics, fewest_rows)):
        return Personal.ADDRESSES
    names = _names(values, topics, fewest_rows)
    if not are_enough(names):
        return None
    are_full = 2 * sum(as_name(value).is_full for value in names) > len(names)
    return Personal.FULL_NAMES if are_full else Personal.NAME_PARTS


def _bare_phones(values: Values, topics: set[Topic]) -> list[str]:
    """Return the values that are phone numbers although their groups of digits do not show it."""
    dialled = [*filter(contacts.may_be_phone, values)]
    if Topic.PHONE in topics and Topic.MEASURE not in topics:
        return dialled if len(dialled) >= _SOME * len(values) else []
    if topics & {Topic.MEASURE, Topic.THING}:
        return []
    with_prefix = [*filter(_WITH_TRUNK_PREFIX.fullmatch, dialled)]
    return _alike_numbers(dialled, len(values)) or _local_phones(values) or with_prefix


def _local_phones(values: Values) -> list[str]:
    """Return the short phone numbers, if most values with digits have their groups."""
    local = [*filter(contacts.is_local_phone, values)]
    if not local or _are_ranges(local):
        return []
    with_digits = [value for value in values if any(map(str.isdigit, value))]
    return local if 2 * len(local) > len(with_digits) else []


def _are_ranges(values: list[str]) -> bool:
    """Return whether all values are periods, have round limits, or are bands that do not overlap."""
    limits = sorted([*map(int, re.split("[ -]", value))] for value in values)
    if any(len(pair) != 2 for pair in limits):
        return False
    if all(low in _YEARS for low, _ in limits):
        return True
    in_order = [limit for pair in limits for limit in pair]
    have_hyphens = all("-" in value for value in values)
    are_bands = have_hyphens and in_order == sorted(in_order)
    rounded = [limit for limit in in_order if (limit + 1) % _ROUND_LIMIT <= 2]
    return are_bands or 2 * len(rounded) > len(in_order)


def _alike_numbers(dialled: list[str], count: int) -> list[str]:
    """Return these values if they make nearly all of a column's `count` values look like phone numbers."""
    dialled = [value for value in dialled if not _AMOUNT.fullmatch(value)]
    digits = ["".join(filter(str.isdigit, value.removesuffix(".0"))) for value in dialled]
    phones = [*filter(_PLAIN_PHONE.fullmatch, digits)]
    # Amounts have several orders of magnitude, and are often rounded.
    alike = sum(count for _, count in Counter(map(len, phones)).most_common(2))
    rounded = sum(phone.endswith("000") for phone in phones)
    are_enough = alike - rounded >= max(_FEWEST_ALIKE, _NEARLY_ALL * count)
    return dialled if are_enough and not _are_times(phones) else []


def _are_times(numbers: list[str]) -> bool:
    if len([*filter(_TIME.fullmatch, numbers)]) < _NEARLY_ALL * len(numbers):
        return False
    # Times that span years would also fill the gaps between these prefixes.
    spans_years = len({number[:2] for number in numbers}) > 1
    return not (spans_years and all(map(_GERMAN_MOBILE.fullmatch, numbers)))


def _addresses(values: Values, topics: set[Topic], fewest_rows: int) -> set[str]:
    """Return the values that are addresses. A few rare ones may be chance, as among the titles of films."""
    sure = {*filter(contacts.has_address, values)}
    likely = sure | {*filter(contacts.may_be_address, values)}
    if 2 * len(likely) >= len(values) and _are_streets(likely):
        return likely
    if len(sure) < _FEW * len(values):
        sure = {value for value in sure if values[value] >= fewest_rows}
    return sure | _bare_addresses(values) if Topic.ADDRESS in topics else sure


def _bare_addresses(values: Values) -> set[str]:
    """Return the values that are addresses, under the header of an address."""
    addresses = {*filter(contacts.has_street, values)}
    numbered = {*filter(contacts.has_word_and_number, values)}
    if _are_streets(numbered):
        addresses |= numbered
    addresses |= {value for value in filter(contacts.may_be_address, values) if not _CODED_ANSWER.fullmatch(value)}
    return addresses if 2 * len(addresses) >= len(values) else set()


def _are_streets(numbered: set[str]) -> bool:
    """Return whether words with numbers are neither coded answers, nor one word with a count, such as "zone 2"."""
    streets = {"".join(filter(str.isalpha, value)) for value in numbered}
    return len(streets) > 1 and not all(map(_CODED_ANSWER.fullmatch, numbered))


def _names(values: Values, topics: set[Topic], fewest_rows: int) -> list[str]:
    """Return the values that are names, or none if the column as a whole does not look like names."""
    shaped = _at_least(Likeness.SHAPE, values)
    if Topic.NAME in topics and 2 * len(shaped) >= len(values):
        return shaped
    if not topics & {Topic.NAME, Topic.PERSON}:
        shaped = _without_eponyms(shaped)
    listed = _at_least(Likeness.WEAK, shaped)
    likely = _at_least(Likeness.LIKELY, listed)
    sure = _at_least(Likeness.SURE, likely)
    if Topic.THING in topics:
        return sure if len(sure) >= _NEARLY_ALL * len(values) else []
    is_announced = Topic.PERSON in topics and bool(likely) and 2 * len(listed) >= len(values)
    are_mostly_full = len(sure) > 1 and 2 * len(sure) >= len(values)
    # "Ward A" and "Ward B" have the same word.
    are_many = len({as_name(value).words for value in listed}) >= _FEWEST_ALIKE
    are_alike = are_many and len(listed) >= _NEARLY_ALL * len(values) and len(likely) >= _SOME * len(values)
    if is_announced or are_mostly_full or are_alike:
        return listed
    frequent = [value for value, rows in values.items() if rows >= fewest_rows]
    if sure and _has_some_names(frequent):
        return sure
    return _unknown_names(shaped, values)


def _without_eponyms(shaped: list[str]) -> list[str]:
    """Leave out the names of diseases, operations and pills, unless a likely name of a person is among them."""
    others = [value for value in shaped if not terms.is_eponym(as_name(value).words)]
    eponyms = len(shaped) - len(others)
    if eponyms < _FEWEST_EPONYMS or _at_least(Likeness.LIKELY, others):
        return shaped
    return others if eponyms >= len(_at_least(Likeness.WEAK, others)) else shaped


def _unknown_names(shaped: list[str], values: Values) -> list[str]:
    """Return the values with the form of full names, unless the column looks like one of technical terms."""
    formed = [value for value in shaped if as_name(value).has_form]
    if len(formed) < max(_NEARLY_ALL * len(shaped), _SOME * len(values)):
        return []
    has_enough = len(formed) >= _FEWEST_UNKNOWN or len(_at_least(Likeness.WEAK, formed)) > 1
    return formed if has_enough and not terms.are_technical(values) else []


def _has_some_names(frequent: list[str]) -> bool:
    """Return whether full names stand out among these values. Among other proper names, they are chance."""
    sure = _at_least(Likeness.SURE, frequent)
    proper = [value for value in _at_least(Likeness.SHAPE, frequent) if len(value) > _LONGEST_ABBREVIATION]
    if len(sure) > 1:
        proper = [value for value in proper if as_name(value).is_full]
    return bool(sure) and 2 * len(sure) >= len(proper) and len(sure) >= _FEW * len(frequent)


def _at_least(likeness: Likeness, values: Iterable[str]) -> list[str]:
    return [value for value in values if as_name(value).likeness >= likeness]
