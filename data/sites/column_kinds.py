"""Recognise the columns of a site's table that need care in its summary: ids and free text.

A site keeps the values of these columns out of its summary, and out of training unless it allows them. The checks here
are therefore stricter than those of `fedbus data prepare`, which only leave out useless columns. Names, phone numbers
and addresses count as ids; the package `personal` finds them.
"""

from __future__ import annotations

import re

import numpy as np
from numpy.typing import NDArray

from fedbus.data.checks.persons import has_person_number_name
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.preparing.table_use import TEXT_COLUMN
from fedbus.data.sites.personal.columns import personal_kind
from fedbus.data.tables.content import Content, Contents
from fedbus.data.tables.table import Cells, Table
from fedbus.data.tables.useless_columns import (
    ID,
    MANY_ROWS,
    PERSON_COLUMN,
    SURE_SHARE,
    has_sentences,
    is_counter,
    is_id,
    is_row_number,
    may_be_id,
)

_PERSONAL_NAME = re.compile(r"(?i)(first|last|sur|full|family|given)?[\W_]*name|e-?mail")
_NUMBERED_WORD = re.compile(r"[^\d\s]{0,20}(\d{1,15})")
"""A word that ends with a counter, such as `P0012`."""
ANY_WORD = Content("words", np.empty(0), Cells(["?"], np.zeros(1, np.int64)))
"""A dummy column of words, for judging a column by its name alone."""


def is_named_id(table: Table, name: str) -> bool:
    """Return whether the header alone shows that a column has ids. Its values must not decide that."""
    return name in table.nameless or has_id_name(name)


def is_free_text(name: str, content: Content) -> bool:
    """Return whether a column has sentences, or is the usual column of texts."""
    return content.kind == "words" and (name == TEXT_COLUMN or has_sentences(content.cells))


def is_id_column(name: str, contents: Contents) -> bool:
    """Return whether a site withholds a column as it withholds ids."""
    return bool(id_kind(name, contents))


def id_kind(name: str, contents: Contents, persons: Persons = EACH_ROW) -> str:
    """Return what a withheld column has, such as "an id" or "phone numbers". It is "" for any other column.

    The column that tells the site's `persons` apart is always withheld.
    """
    if has_plain_ids(name, contents):
        return ID
    return personal_kind(name, contents) or (ID if persons.recur and name == persons.column else "")


def has_plain_ids(name: str, contents: Contents) -> bool:
    """Return whether a column's header or its counting shows that it names persons or things, or numbers its rows."""
    # A column without a header is usually an exported index.
    return name in contents.table.nameless or has_ids(name, contents[name])


def has_id_name(name: str) -> bool:
    """Return whether a name shows by itself that its column has ids."""
    return has_ids(name, ANY_WORD)


def has_ids(name: str, content: Content) -> bool:
    """Return whether the name or the values of a column show that it has ids."""
    if PERSON_COLUMN.fullmatch(name) or _PERSONAL_NAME.fullmatch(name) or has_person_number_name(name):
        # The name suggests persons. With sentences in its cells, the column counts as free text instead.
        return not is_free_text(name, content)
    if is_id(name, content) or may_be_id(name, content) or is_row_number(content):
        return True
    return content.filled >= MANY_ROWS and is_counter(name, whole_numbers(content), SURE_SHARE)


def whole_numbers(content: Content) -> NDArray[np.float64]:
    """Return the whole number in each cell, also of words such as `P0012`, or an empty array if a cell has none."""
    if content.kind == "number" and content.numbers.ndim == 1 and not content.has_fractions:
        return content.numbers.astype(np.float64)
    if content.kind != "words" or content.cells is None:
        return np.empty(0)
    numbers = []
    for word in content.cells.values:
        match = _NUMBERED_WORD.fullmatch(str(word))
        if match is None:
            return np.empty(0)
        numbers.append(float(match[1]))
    return content.cells.spread(np.array(numbers))


def is_own_text(name: str, label: str, contents: Contents) -> bool:
    """Return whether a column has the texts that a table is about, as opposed to remarks beside measurements.

    It does if it has the usual name, or if its cells mostly differ and a model could learn from no other column.
    """
    content = contents[name]
    if content.kind != "words" or is_id_column(name, contents):
        return False
    if name.casefold() == TEXT_COLUMN:
        return True
    others = [other for other in contents if other not in (name, label)]
    return _hardly_recurs(content) and not any(_is_input(other, contents) for other in others)


def _is_input(name: str, contents: Contents) -> bool:
    """Return whether a model for tables could learn from a column."""
    content = contents[name]
    if content.distinct < 2 or is_id_column(name, contents):
        return False
    return content.kind != "words" or not _hardly_recurs(content)


def _hardly_recurs(content: Content) -> bool:
    """Return whether a value occurs fewer than two times on average."""
    return 2 * content.distinct > content.filled
