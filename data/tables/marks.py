"""Recognise gaps, yes and no, and values in the cells of a table, and compare the spellings of words."""

from __future__ import annotations

import re
import unicodedata

_VALUE = re.compile(r"[-+−(]?\s*[€$£¥]?\s*\.?\d[\d\s.,'’:/eE+-]*[%€$£¥]?\)?(?:\s*(?:EUR|USD|GBP|CHF|[AaPp][Mm]))?")


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


GAPS = (
    _words(r"na n/a n.a. #na <na> nan nat null \n ? - -- – — .")
    # Spreadsheets show these for formulas without a result.
    | _words("#n/a #nv #null! #div/0! #value! #wert! #ref! #bezug! #name? #num! #zahl!")
    | {""}
)
"""Cells that mean that a value is missing, in lower case."""
NONE = _words("none nil k.a. missing unknown")
"""Further marks of gaps among numbers and dates. Among words, they are ordinary words: "none" may be a diagnosis."""
YES = _words("yes true y t ja j wahr oui vrai sí si sì sim verdadero tak ano")
NO = _words("no false n f nein nei nej nee falsch non faux não nao falso nie ne")
"""Words for yes and no, in lower case."""


_FULL_WIDTH = {0xFF01 + offset: 0x21 + offset for offset in range(94)} | {0x3000: " ", 0x200B: None, 0xFEFF: None}
"""Wide forms of ASCII characters, which Japanese and Chinese keyboards write, and characters without a width."""


def plain(text: str) -> str:
    """Return a text without blanks at its ends, in the usual form of each character.

    Macs write accents as separate characters in file names, which some programs copy into tables.
    """
    return text.strip() if text.isascii() else unicodedata.normalize("NFC", text.translate(_FULL_WIDTH)).strip()


def plain_label(label: str) -> str:
    """Return a label as `plain` does, and a whole number without `.0` or an exponent as in `1.000e+00`."""
    text = plain(label)
    if re.fullmatch(r"-?\d\.\d+[eE]\+0\d", text) and float(text).is_integer():
        return str(int(float(text)))
    return re.sub(r"\.0+$", "", text) if re.fullmatch(r"-?\d+\.0+", text) else text


def folded(name: str) -> str:
    """Return a name without blanks and in lower case, to compare names that people write in different ways."""
    return "".join(name.split()).casefold()


def without_stop(word: str) -> str:
    """Return a word without a full stop at its end. `Oslo.` is `Oslo`, and some published tables end each row so."""
    return word[:-1] if word.endswith(".") and word[-2:-1] not in ("", ".") else word


def category_key(word: str) -> str:
    """Return what the spellings of a category have in common."""
    return without_stop(word).casefold()


def is_gap(cell: str) -> bool:
    """Return whether a cell is empty or has a mark for a missing value."""
    return cell.strip().lower() in GAPS


def is_index(name: str) -> bool:
    """Return whether pandas has given a column this name, because it has the index of a data frame."""
    return re.fullmatch(r"Unnamed: \d+|__index_level_\d+__", name) is not None


def is_value(cell: str) -> bool:
    """Return whether a cell looks like a number, an amount, a date or a time in any notation."""
    return _VALUE.fullmatch(cell.strip()) is not None
