"""Normalise the spellings of cells, labels and column names, so that equal words compare as equal."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection, Mapping

from fedbus.data.tables.marks import NO, SEXES, YES

_FULL_WIDTH = {0xFF01 + offset: 0x21 + offset for offset in range(94)} | {0x3000: " ", 0x200B: None, 0xFEFF: None}
"""Translates the wide forms of the 94 visible ASCII characters and of the space, which Japanese and Chinese keyboards
write, to ASCII. It also removes the zero-width space and the byte order mark."""
_DASHES = str.maketrans("‐‑–—−", "-----")
_PAIRS_OF_ALLELES = re.compile(r"(?i)(?!ii$)(?:([a-z])[/|]?\1 ?)+")
"""Such as Aa, D/d and AaBb, but not the Roman numeral II."""
_RHESUS = re.compile(r"(?i)[cde]+")
_DELIBERATE_ROWS = 10
_SYMBOL_LETTERS = 2


def plain(text: str) -> str:
    """Return a text without blanks at its ends, with wide characters as ASCII, and with accents composed (NFC).

    Macs write accents as separate characters in file names, which some programs copy into tables.
    """
    return text.strip() if text.isascii() else unicodedata.normalize("NFC", text.translate(_FULL_WIDTH)).strip()


def spelling(word: str) -> str:
    """Return a word without what a reader cannot see or type: the kind and number of blanks, and the kind of dash."""
    return " ".join(plain(word).translate(_DASHES).split())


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
    """Remove one final full stop, with which some published tables end each row. Keep a lone `.` and an ellipsis."""
    return word[:-1] if word.endswith(".") and word[-2:-1] not in ("", ".") else word


def category_key(word: str) -> str:
    """Return a key that is equal for spellings of a category that differ only in case, blanks or a final stop."""
    return without_stop(" ".join(word.split())).casefold()


def word_key(word: str) -> str:
    """Return the key by which sites compare categories. It also ignores the kind of dash, and takes 1.0 for 1."""
    return category_key(plain_label(spelling(word)))


def is_genotype(word: str) -> bool:
    """Return whether a word looks like a genotype, in which a capital is the dominant allele."""
    return _PAIRS_OF_ALLELES.fullmatch(word) is not None


def case_may_matter(word: str) -> bool:
    """Return whether a word is a symbol, or has capitals where ordinary words have none."""
    is_ordinary = word in (word.lower(), word.upper(), word.capitalize(), word.title())
    return not is_ordinary or is_symbol(word) or is_genotype(word) or _RHESUS.fullmatch(word) is not None


def are_known_words(names: Collection[str]) -> bool:
    """Return whether a column has the two sexes, or yes and no. Their letters mean the same in either case."""
    words = {name.lower() for name in names}
    sexes = {SEXES[word] for word in words if word in SEXES}
    return len(sexes) == 2 or bool(words & YES and words & NO)


def may_differ(spellings: Collection[str], column: Collection[str]) -> bool:
    """Return whether the case of a word may tell categories apart, as in AA and Aa. `column` has all its words."""
    words = {without_stop("".join(word.split())) for word in spellings if any(map(str.isalpha, word))}
    is_answer = any(len(word) > 1 and word.lower() in YES | NO for word in words)
    return len(words) > 1 and not is_answer and any(map(case_may_matter, words)) and not are_known_words(column)


def are_deliberate(rows: Mapping[str, int]) -> bool:
    """Return whether several spellings of a word have too many rows for slips of the finger."""
    return sum(count >= _DELIBERATE_ROWS for count in rows.values()) > 1


def differ_clearly(rows: Mapping[str, int], column: Collection[str]) -> bool:
    """Return whether spellings with these numbers of rows `may_differ`, and are neither slips nor a phrase."""
    is_deliberate_code = are_deliberate(rows) and not any(" " in word for word in rows)
    return may_differ(rows, column) and (is_deliberate_code or any(map(is_genotype, rows)))


def is_symbol(word: str) -> bool:
    """Return whether a word has as few letters as Co and CO."""
    return sum(map(str.isalpha, word)) <= _SYMBOL_LETTERS


def words_of(name: str) -> str:
    """Return a name such as `followUp_days` as words in lower case."""
    return re.sub(r"[\W_]+|(?<=[a-z])(?=[A-Z])", " ", name).lower().strip()
