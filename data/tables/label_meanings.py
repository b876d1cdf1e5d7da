"""Reduce value labels to their meaning, so that those of two sites, or of a site and a plan, can be compared."""

from __future__ import annotations

import hashlib
import re

from fedbus.data.tables.marks import NO, SEXES, YES
from fedbus.data.tables.value_labels import label_key

DIGEST_LENGTH = 8
"""Hexadecimal digits of a label's digest."""
ALIVE = "alive"
_SYNONYMS = {
    "yes": " ".join(YES),
    "no": " ".join(NO),
    ALIVE: "alive living survived survivor censored lebend lebt überlebt zensiert vivant vivo",
    "dead": "dead died death deceased tot verstorben gestorben décédé mort muerto fallecido",
    "control": "control placebo kontrolle témoin",
    "treated": "treated treatment active drug intervention experimental verum",
}
_MEANINGS = {word: meaning for meaning, words in _SYNONYMS.items() for word in words.split()} | SEXES
"""F is more often female than false."""
_PREFIX = re.compile(r"(?i)^(\d+\s*[-.:=)]\s*(?=[^\W\d])|(stage|stadium|grade|class|type|group|arm) +)")
"""The code in "1. Male", which Stata's `numlabel` writes, and the noun in "Stage II"."""
_ANSWER_WITH_REMARK = re.compile(r"^([^\W\d]{2,})\s*(?:[,;:(]| -).*")
"""Matches "Yes, daily". The punctuation keeps a label such as "no pain" from counting as no."""


def meaning_of(label: str) -> str:
    """Return a key that is equal for the usual spellings and translations of a label."""
    bare = _PREFIX.sub("", label)
    answer = _MEANINGS.get(label_key(_ANSWER_WITH_REMARK.sub(r"\1", bare)))
    return answer if answer in ("yes", "no") else _MEANINGS.get(label_key(bare), label_key(bare))


def digest_of(label: str) -> str:
    """Return the beginning of the SHA-256 of a label's meaning."""
    return hashlib.sha256(meaning_of(label).encode("utf-8", "replace")).hexdigest()[:DIGEST_LENGTH]
