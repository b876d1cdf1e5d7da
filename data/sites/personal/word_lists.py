"""Look up whether a word is a given name, a family name, an ordinary word, or a place.

The lists ship with fedbus, so that all sites judge alike, and none needs the network. `NOTICE` names their sources, and
`generators/write_word_lists.py` makes them.
"""

from __future__ import annotations

import gzip
import json
import re
import unicodedata
from functools import cache
from pathlib import Path
from typing import NamedTuple

FILE = Path(__file__).with_name("word_lists.json.gz")
_PLAIN_LETTERS = str.maketrans({"ø": "o", "ł": "l", "đ": "d", "ð": "d", "ı": "i", "æ": "ae", "'": None, "’": None})
"""Letters that Unicode does not divide into a base and an accent. O'Brien is one word."""
_WORD = re.compile(r"[^\W_]+")


class WordLists(NamedTuple):
    """Sets of words as `words_in` returns them. A word such as "brown" is in several.

    Attributes:
        ordinary: words of the dictionary that are written in lower case.
        proper: places, months, peoples, colours and makes of cars. Blanks join the words of an entry.
    """

    given: frozenset[str]
    family: frozenset[str]
    ordinary: frozenset[str]
    proper: frozenset[str]


@cache
def word_lists() -> WordLists:
    """Return the lists. They are read only when a site has words that may be names."""
    lists = json.loads(gzip.decompress(FILE.read_bytes()))
    return WordLists(**{kind: frozenset(words.split(",")) for kind, words in lists.items()})


def without_accents(text: str) -> str:
    """Return a text in lower case, and without accents or apostrophes."""
    text = text.casefold().translate(_PLAIN_LETTERS)
    if text.isascii():
        return text
    # This also drops the vowel signs of Indian scripts, at which a regular expression would end a word.
    letters = [letter for letter in unicodedata.normalize("NFKD", text) if unicodedata.category(letter)[0] != "M"]
    # Korean syllables are put together again.
    return unicodedata.normalize("NFC", "".join(letters))


def words_in(text: str) -> list[str]:
    """Return the words and numbers of a text, in lower case and without accents."""
    return _WORD.findall(without_accents(text))


def word_set(text: str) -> frozenset[str]:
    """Return the words of a list in the code, spelt as `words_in` spells them."""
    return frozenset(words_in(text))
