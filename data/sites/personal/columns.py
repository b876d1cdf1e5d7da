"""Decide whether a column has persons' names, phone numbers or addresses, from its cells and its header."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping
from enum import StrEnum

import numpy as np

from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.personal import contacts
from fedbus.data.sites.personal.headers import Topic, topics_of
from fedbus.data.sites.personal.names import Likeness, Name, as_name
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.table import as_text
from fedbus.data.tables.useless_columns import has_sentences

FEWEST_ROWS = 5
"""Rows with personal cells that make a column personal. Fewer are stray cells, which the rules for rare values hide."""
_JUDGED_VALUES = 1_000
"""Only so many of a column's values are judged, beginning with the most frequent."""
_FEWEST_ALIKE = 4
"""Fewest different values that count as personal only because all look alike, such as single words or plain digits."""
_NEARLY_ALL = 0.75
_LONGEST_ABBREVIATION = 3
_LONGEST_ADDRESSES = 120
"""Mean characters of the cells of a column of addresses. Longer texts are free text, whatever they contain."""
_SOME = 1 / 3
_FEW = 0.1
_PLAIN_PHONE = re.compile(r"[05-9]\d{8}|\d{10,13}")
"""Digits that may be a phone number under any header. Smaller numbers are too often amounts or codes."""
_IN_THOUSANDS = re.compile(r"\d{1,3}(?:\.\d{3})+|\d\d?(?: \d{3})+|-.*")
_TIME = re.compile(r"(?:[89]|1\d|20)\d{8}(?:\d{3})?|(?:19|20)\d\d[01]\d[0-3]\d{3,5}")
"""Seconds or milliseconds since 1970 in the years 1995 to 2036, or a time such as 202403151230."""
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
    Personal.ADDRESSES: contacts.has_address,
}


def personal_kind(name: str, contents: Contents) -> Personal | None:
    """Return what makes a column of a table personal, if anything does."""
    return kind_of_content(name, contents[name])


def kind_of_content(header: str, content: Content, fewest_rows: int = FEWEST_ROWS) -> Personal | None:
    """Return what makes these cells personal, if anything does."""
    values = _frequent_values(content)
    if header.casefold() == TEXT_COLUMN or has_sentences(content.cells):
        if sum(map(len, values)) > _LONGEST_ADDRESSES * len(values):
            return None
        # Texts that only mention a phone number are free text, which has its own rules.
        fewest_rows = max(fewest_rows, sum(values.values()) // 2)
    return kind_of_values(header, values, fewest_rows)


def _frequent_values(content: Content) -> Values:
    """Return the most frequent cells as texts. Numbers that are too small or not whole are not worth a look."""
    cells = content.cells
    if cells is not None and (content.kind == "words" or content.unreadable or _has_long_numbers(content)):
        chosen = np.argsort(-cells.counts, kind="stable")[:_JUDGED_VALUES].tolist()
        return {as_text(cells.values[index]) or "": int(cells.counts[index]) for index in chosen}
    if not _has_long_numbers(content):
        return {}
    numbers, counts = np.unique(content.numbers[~np.isnan(content.numbers)], return_counts=True)
    chosen = np.argsort(-counts, kind="stable")[:_JUDGED_VALUES].tolist()
    return {str(int(numbers[index])): int(counts[index]) for index in chosen}


def _has_long_numbers(content: Content) -> bool:
    if content.kind != "number" or content.numbers.ndim != 1 or not len(content.numbers):
        return False
    return bool(np.fmax.reduce(content.numbers) >= 10 ** (contacts.FEWEST_DIGITS - 1)) and not content.has_fractions


def kind_of_values(header: str, values: Values, fewest_rows: int = FEWEST_ROWS) -> Personal | None:
    """Return what makes these values personal, if anything does."""
    if not values:
        return None
    # In a short column, half of the rows suffice.
    fewest_rows = max(1, min(fewest_rows, (sum(values.values()) + 1) // 2))
    topics = topics_of(header)
    for kind, is_personal in _UNMISTAKABLE.items():
        if sum(rows for value, rows in values.items() if is_personal(value)) >= fewest_rows:
            return kind
    if _rows(values, _bare_phones(values, topics)) >= fewest_rows:
        return Personal.PHONES
    if Topic.ADDRESS in topics and _rows(values, _bare_addresses(values)) >= fewest_rows:
        return Personal.ADDRESSES
    names = _names(values, topics, fewest_rows)
    if _rows(values, names) < fewest_rows:
        return None
    are_full = 2 * sum(as_name(value).is_full for value in names) > len(names)
    return Personal.FULL_NAMES if are_full else Personal.NAME_PARTS


def _rows(values: Values, chosen: list[str]) -> int:
    return sum(values[value] for value in chosen)


def _bare_phones(values: Values, topics: set[Topic]) -> list[str]:
    """Return the values that are phone numbers although their groups of digits do not show it."""
    dialled = [*filter(contacts.may_be_phone, values)]
    if Topic.PHONE in topics and Topic.MEASURE not in topics:
        return dialled if len(dialled) >= _SOME * len(values) else []
    if topics & {Topic.MEASURE, Topic.THING} or len(dialled) < max(_FEWEST_ALIKE, _NEARLY_ALL * len(values)):
        return []
    dialled = [value for value in dialled if not _IN_THOUSANDS.fullmatch(value)]
    digits = ["".join(filter(str.isdigit, value.removesuffix(".0"))) for value in dialled]
    phones = [number for number in digits if _PLAIN_PHONE.fullmatch(number)]
    # Amounts have several orders of magnitude, and are often rounded.
    alike = sum(count for _, count in Counter(map(len, phones)).most_common(2))
    rounded = sum(phone.endswith("000") for phone in phones)
    return dialled if alike - rounded >= _NEARLY_ALL * len(values) and not _are_times(phones) else []


def _are_times(numbers: list[str]) -> bool:
    if sum(_TIME.fullmatch(number) is not None for number in numbers) < _NEARLY_ALL * len(numbers):
        return False
    # Times that span years would also fill the gaps between these prefixes.
    spans_years = len({number[:2] for number in numbers}) > 1
    return not (spans_years and all(map(_GERMAN_MOBILE.fullmatch, numbers)))


def _bare_addresses(values: Values) -> list[str]:
    """Return the values that are addresses, given that the header says so."""
    addresses = [*filter(contacts.has_street, values)]
    numbered = [*filter(contacts.has_word_and_number, values)]
    # In "zone 1" and "zone 2", only the number differs.
    if len({"".join(filter(str.isalpha, value)) for value in numbered}) >= _FEWEST_ALIKE:
        addresses = [*{*addresses, *numbered}]
    return addresses if 2 * len(addresses) >= len(values) else []


def _names(values: Values, topics: set[Topic], fewest_rows: int) -> list[str]:
    """Return the values that are names, or none if the column as a whole does not look like names."""
    names = {value: as_name(value) for value in values if any(map(str.isalpha, value))}

    def at_least(likeness: Likeness) -> list[str]:
        return [value for value, name in names.items() if name.likeness >= likeness]

    sure = at_least(Likeness.SURE)
    if Topic.NAME in topics and 2 * len(at_least(Likeness.SHAPE)) >= len(values):
        return at_least(Likeness.SHAPE)
    if Topic.THING in topics:
        return sure if len(sure) >= _NEARLY_ALL * len(values) else []
    listed = at_least(Likeness.WEAK)
    likely = at_least(Likeness.LIKELY)
    if Topic.PERSON in topics and likely and 2 * len(listed) >= len(values):
        return listed
    if _are_alike([names[value] for value in listed], len(values)):
        return listed
    if len(sure) > 1 and 2 * len(sure) >= len(values):
        return listed
    # Some cells may be names, among ordinary words such as "self" and "none". Among places and brands, they are chance.
    frequent = [value for value in sure if values[value] >= fewest_rows]
    rivals = [value for value in at_least(Likeness.SHAPE) if values[value] >= fewest_rows]
    if len(frequent) > 1:
        rivals = [value for value in rivals if names[value].is_full]
    rivals = [value for value in rivals if len(value) > _LONGEST_ABBREVIATION]
    is_no_chance = 2 * len(frequent) >= len(rivals) and len(frequent) >= _FEW * sum(
        rows >= fewest_rows for rows in values.values()
    )
    return sure if frequent and is_no_chance else []


def _are_alike(listed: list[Name], count: int) -> bool:
    """Return whether nearly all of `count` values have a listed name, and many of these mean nothing else."""
    if len({name.words for name in listed}) < _FEWEST_ALIKE or len(listed) < _NEARLY_ALL * count:
        return False
    return sum(name.likeness >= Likeness.LIKELY for name in listed) >= _SOME * count
