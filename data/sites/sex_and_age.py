"""Compare the sex and the age of rows that share a code. Those of one person agree, or grow older."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from fedbus.data.person_counts import UNKNOWN
from fedbus.data.sites.id_columns import MANY, CodedColumn, Codes, paired_codes, plain_numbers

_LONGEST_STUDY = 20
"""Years by which the ages in most persons' rows differ at most."""
_ADULT_AGES = (15, 120)
"""The ages of adults in years. Those of children and animals can be in days or months."""


def agree_in(codes: Codes, traits: Sequence[CodedColumn]) -> bool:
    """Return whether the rows of every code agree in one of the traits."""
    return any(not mixed_share(codes, trait.codes) for trait in traits)


def advance(codes: Codes, ages: CodedColumn, sex: CodedColumn) -> bool:
    """Return whether the ages of each code only rise or only fall, by a small part of the range of all ages."""
    rows = np.flatnonzero((codes != UNKNOWN) & (ages.codes != UNKNOWN))
    rows = rows[np.argsort(codes[rows], kind="stable")]
    years = plain_numbers(ages.values)[ages.codes[rows]]
    is_same = np.diff(codes[rows]) == 0
    steps = np.diff(years)[is_same]
    if len(steps) < MANY or not ((steps >= 0).all() or (steps <= 0).all()):
        return False
    spans = np.bincount(codes[rows][1:][is_same], np.abs(steps))
    # In a table that is sorted by age, bands of age advance too. But then sex and age determine the code.
    is_band = not mixed_share(paired_codes(ages.codes, sex.codes), codes)
    return bool(2 * np.median(spans) < np.ptp(years)) and not is_band


def span_decades(codes: Codes, ages: CodedColumn) -> bool:
    """Return whether most codes with several rows have adults whose ages differ by more than `_LONGEST_STUDY`."""
    youngest, oldest = _ADULT_AGES
    numbers = plain_numbers(ages.values)
    if not (numbers <= oldest).all():
        return False
    is_filled = (codes != UNKNOWN) & (ages.codes != UNKNOWN)
    codes = codes[is_filled]
    years = numbers[ages.codes[is_filled]]
    rows = np.bincount(codes)
    lowest = np.full(len(rows), np.inf)
    np.minimum.at(lowest, codes, years)
    is_far = (years > lowest[codes] + _LONGEST_STUDY) & (lowest[codes] >= youngest)
    return bool(2 * len(np.unique(codes[is_far])) > np.count_nonzero(rows > 1))


def mixed_share(codes: Codes, traits: Codes) -> float:
    """Return the share of the codes with several rows in which these have different traits."""
    is_filled = (codes != UNKNOWN) & (traits != UNKNOWN)
    codes = codes[is_filled]
    traits = traits[is_filled]
    rows = np.bincount(codes)
    one_trait = np.zeros(len(rows), np.int64)
    one_trait[codes] = traits
    mixed = np.bincount(codes[traits != one_trait[codes]])
    return int(np.count_nonzero(mixed)) / max(1, int(np.count_nonzero(rows > 1)))
