"""Recognise what a single cell's text stands for: a missing value, yes or no, a value, or the index of a data frame."""

from __future__ import annotations

import re

_VALUE = re.compile(r"[-+−(]?\s*[€$£¥]?\s*\.?\d[\d\s.,'’:/eE+-]*[%€$£¥]?\)?(?:\s*(?:EUR|USD|GBP|CHF|[AaPp][Mm]))?")
"""Digits with the separators of numbers, dates or times. A sign, an accountant's bracket or a currency may precede
them, and a percent sign, a currency or AM/PM may follow: `-1,234.5`, `($12)`, `3/4/2024`, `9:30 pm`."""
BOUND_SIGN = r"^(?:[<>]=?|[≤≥])\s*(?=[-+]?[.,]?\d)"
"""Matches the sign before the number of a bound."""
_BOUND_SIGN = re.compile(BOUND_SIGN)


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


DASHES = _words("- -- – —")
MISSING_MARKS = (
    DASHES
    | _words(r"na n/a n.a. #na <na> nan nat null \n ? .")
    # Spreadsheets show these for formulas without a result.
    | _words("#n/a #nv #null! #div/0! #value! #wert! #ref! #bezug! #name? #num! #zahl!")
    | {""}
)
"""Cells that mean that a value is missing, in lower case."""
NONE = _words("none nil k.a. missing unknown")
"""Further marks of missing values among numbers and dates. Among words, "none" may be a diagnosis."""
YES = _words("yes true y t ja j wahr oui vrai sí si sì sim verdadero tak ano")
NO = _words("no false n f nein nei nej nee falsch non faux não nao falso nie ne")
"""Words for yes and no, in lower case."""
SEXES = {
    **dict.fromkeys(_words("m male males man men männlich mann homme masculin masculino hombre"), "male"),
    **dict.fromkeys(_words("f w female females woman women weiblich frau femme féminin femenino mujer"), "female"),
}
"""The sex that each word means, in lower case."""
YES_CELLS = YES | {"1", "1.0"}
NO_CELLS = NO | {"0", "0.0"}
"""All cells that a column of yes and no accepts. pandas writes 1.0 and 0.0 if the column has missing values."""


def is_missing(cell: str) -> bool:
    """Return whether a cell is empty or has a mark for a missing value."""
    return cell.strip().lower() in MISSING_MARKS


def is_index(name: str) -> bool:
    """Return whether pandas has given a column this name, because it has the index of a data frame."""
    return re.fullmatch(r"Unnamed: \d+|__index_level_\d+__", name) is not None


def is_value(cell: str) -> bool:
    """Return whether a cell looks like a number, an amount, a date or a time in any notation."""
    return _VALUE.fullmatch(cell.strip()) is not None


def is_bound(word: str) -> bool:
    """Return whether a cell is a limit of detection, such as `<5`."""
    return _BOUND_SIGN.match(word) is not None


def without_bound(word: str) -> str:
    """Return `5` for `<5`, and other cells as they are."""
    return _BOUND_SIGN.sub("", word)
