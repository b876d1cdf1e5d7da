"""Find the words of the sites' summaries that differ only in case, and may be different categories."""

from __future__ import annotations

from collections import defaultdict

from fedbus.data.sites.sums import BySite
from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.spellings import is_genotype, spelling, without_stop, word_key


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
