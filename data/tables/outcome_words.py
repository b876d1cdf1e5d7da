"""Tell from English and a few other words which value of an outcome is the one to model, such as a case or a death."""

from __future__ import annotations

import re
from collections.abc import Sequence

from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.spellings import words_of

_ABSENT = re.compile(
    r"controls?|ctrl|healthy|well|normal|benign|neg(ativ[eo]?)?|absent|alive|living|surviv(ed|or)|censored|"
    r"(no|non|not|never|without) .+|non[a-z]{4,}|none|.+ free"
)
_PRESENT = re.compile(
    r"cases?|ill|sick|disease[d]?|affected|abnormal|malignant|pos(itiv[eo]?)?|present|dead|death|died|deceased|"
    r"expired|event|relapsed?"
)
_OPPOSITE_OF_EVENT = re.compile(r"(.* )?(censored|censoring|cnsr|alive|living|survived|survivor|no event|free)( .*)?")
_EITHER_WAY = re.compile(r"(.* )?(cens|censor)( .*)?")
"""Published tables have 1 for an event under these names about as often as for a censored row."""


def reference_first(classes: Sequence[str]) -> tuple[str, ...]:
    """Return two classes with the absence of the outcome first, if their words tell. Others keep their order."""
    if len(classes) == 2 and _presence(classes[0]) > _presence(classes[1]):
        return classes[1], classes[0]
    return tuple(classes)


def _presence(word: str) -> int:
    """Return -1 for a word such as "control", 1 for one such as "case", and 0 for any other."""
    words = words_of(word)
    # Single letters such as F and T may be sexes or treatments.
    if len(words) < 2:
        return 0
    if words in NO or _ABSENT.fullmatch(words):
        return -1
    return 1 if words in YES or _PRESENT.fullmatch(words) else 0


def names_opposite_of_event(name: str) -> bool:
    """Return whether a column's name says that its 1 or yes marks the rows without an event."""
    return _OPPOSITE_OF_EVENT.fullmatch(words_of(name)) is not None


def may_name_opposite_of_event(name: str) -> bool:
    """Return whether a column's name leaves open which of its values is the event."""
    return _EITHER_WAY.fullmatch(words_of(name)) is not None
