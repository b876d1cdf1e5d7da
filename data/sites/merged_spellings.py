"""Judge whether words that differ only in case may be different categories, as the genotypes AA, Aa and aa are."""

from __future__ import annotations

import re
from collections import defaultdict

from fedbus.data.sites.single_cells import word_key
from fedbus.data.sites.sums import BySite
from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.spellings import spelling, without_stop

_PAIRS_OF_ALLELES = re.compile(r"(?i)(?!ii$)(?:([a-z])[/|]?\1 ?)+")
"""Such as Aa, D/d and AaBb, but not the Roman numeral II."""
_RHESUS = re.compile(r"(?i)[cde]+")
_SYMBOL_LETTERS = 2
"""Most letters of a symbol or a code, such as Co and CO."""


def is_genotype(word: str) -> bool:
    """Return whether a word looks like a genotype, in which a capital is the dominant allele."""
    return _PAIRS_OF_ALLELES.fullmatch(word) is not None


def case_may_matter(word: str) -> bool:
    """Return whether a word is a symbol, or has capitals where ordinary words have none."""
    is_ordinary = word in (word.lower(), word.upper(), word.capitalize(), word.title())
    is_symbol = sum(map(str.isalpha, word)) <= _SYMBOL_LETTERS
    return not is_ordinary or is_symbol or is_genotype(word) or _RHESUS.fullmatch(word) is not None


def distinct_spellings(columns: BySite) -> list[str]:
    """Return the frequent words whose case may matter: one site has several of them, or they are genotypes."""
    by_key = defaultdict[str, defaultdict[str, set[str]]](lambda: defaultdict(set))
    for site, column in columns.items():
        for word in column.frequent or ():
            if any(map(str.isalpha, word)) and not (len(word) > 1 and word.lower() in YES | NO):
                by_key[word_key(word)][site].add(without_stop(spelling(word)))
    distinct = []
    for key, by_site in by_key.items():
        words = set[str]().union(*by_site.values())
        is_at_one_site = any(len(of_site) > 1 for of_site in by_site.values())
        if is_at_one_site or (len(words) > 1 and is_genotype(key)):
            distinct += sorted(words)
    return distinct
