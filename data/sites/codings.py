"""Find sites that use other codes for the same categories, such as 1 and 2 for 0 and 1."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping
from itertools import combinations

from fedbus.data.class_names import sorted_names
from fedbus.data.sites.sums import BySite, SiteColumn, by_value, moments, number_in, numbers_among
from fedbus.data.tables.spellings import category_key
from fedbus.data.wording import Note, listed

_MAX_CODES = 10
"""Most values of a column that has codes. With more, sites often just lack some of them."""
_LARGEST_CODE = 9
"""Larger numbers that differ between sites are more likely their doses or years."""
_MAX_HIDDEN_SHARE = 0.1
"""Share of hidden cells up to which a site's frequent values are taken for all its codes."""
_COMMON = 0.1
"""Share of a site's cells from which a value is not missing at another site by chance."""
_FEWEST_FOR_CODES = 10
_MINORITY = 0.25
_FEWEST_FOR_SHARE = 30
"""A site is suspected of reversed codes if it has this many cells, and a value of three quarters of them has at most a
quarter at the other sites."""
Shares = Mapping[str, float]
"""The share of a site's cells that each code has."""


def other_codings(columns: BySite) -> str:
    """Describe how the sites' codes differ, as in "0/1 at lyon; 1/2 at oslo", or return "".

    Evidence: two sites have equally many values, a common one of each is missing at the other, and no site has all.
    Limits: it misses a site that shows one value or none. It is wrong if each site has only some arms of a trial.
    """
    if any(column.frequent is None and column.shows_values for column in columns.values()):
        return ""
    shares_by_site = {site: shares for site, column in columns.items() if (shares := _shares_of(column))}
    # Among sites with the same codes, use the shares of the largest.
    by_size = sorted(shares_by_site, key=lambda site: columns[site].count)
    codings = {frozenset(shares_by_site[site]): shares_by_site[site] for site in by_size}
    shown = {*codings} | {frozenset(map(category_key, column.frequent or ())) for column in columns.values()}
    for first, second in combinations(codings.values(), 2):
        is_covered = any(values >= {*first, *second} for values in shown)
        if not is_covered and _are_alternatives(first, second):
            return by_value({site: "/".join(sorted_names(shares)) for site, shares in shares_by_site.items()})
    return ""


def _are_alternatives(first: Shares, second: Shares) -> bool:
    """Return whether one site has codes in place of the other's, and not merely other rare values."""
    if len(first) != len(second):
        return False
    only_first = sum(share for code, share in first.items() if code not in second)
    only_second = sum(share for code, share in second.items() if code not in first)
    if _are_shifted(first, second):
        # Beside a rare exposure, the 2 of the codes 1 and 2 is rare too.
        return max(only_first, only_second) >= _COMMON
    return min(only_first, only_second) >= _COMMON


def _are_shifted(first: Shares, second: Shares) -> bool:
    """Return whether equally many codes are numbers that differ by a constant."""
    if not all(map(_is_small_whole_number, [*first, *second])):
        return False
    pairs = zip(numbers_among(first), numbers_among(second), strict=False)
    return len({one - other for one, other in pairs}) == 1


def _shares_of(column: SiteColumn) -> Shares:
    """Return the values of nearly all cells of a site, or none if its summary hides them, or they are not codes."""
    if column.count < _FEWEST_FOR_CODES:
        return {}
    shares: Shares = {category_key(word): count / column.count for word, count in (column.frequent or {}).items()}
    if column.hidden > _MAX_HIDDEN_SHARE * column.count:
        shares = _neighbouring_pair(column)
    are_codes = column.type != "number" or all(map(_is_small_whole_number, shares))
    return shares if are_codes and 2 <= len(shares) <= _MAX_CODES else {}


def _is_small_whole_number(word: str) -> bool:
    number = number_in(word)
    return number is not None and number.is_integer() and abs(number) <= _LARGEST_CODE


def _neighbouring_pair(column: SiteColumn) -> Shares:
    """Return the two whole numbers around a small site's mean, if its sums show that it has only those."""
    if column.type != "number" or len(column.sums) != 1 or column.sums[0].summed != column.count:
        return {}
    mean, _ = moments(column.sums)
    low = math.floor(mean)
    if mean == low or not column.has_only(low, low + 1):
        return {}
    return {str(low): low + 1 - mean, str(low + 1): mean - low}


def report_reversed(name: str, columns: BySite, conflict: Note) -> None:
    """Report a single site at which the usual value of a column of 0 and 1 is uncommon at all other sites.

    Limits: it misses reversed codes that are about equally frequent, and is wrong about very different patients.
    """
    shares = {}
    for site, column in columns.items():
        if len(column.sums) == 1 and column.sums[0].summed >= _FEWEST_FOR_SHARE:
            if not column.has_only(0, 1):
                return
            shares[site] = column.sums[0].sum / column.sums[0].summed
    sites_by_side = defaultdict[bool, list[str]](list)
    for site, share in shares.items():
        if _MINORITY < share < 1 - _MINORITY:
            # Sites in between show that the share varies.
            return
        # `in_usual_unit` reports a site with a single value.
        if 0 < share < 1:
            sites_by_side[share > _MINORITY].append(site)
    if len(sites_by_side) == 2 and min(map(len, sites_by_side.values())) == 1:
        conflict(
            f"{name} is mostly 1 or yes at {listed(sites_by_side[True])}, and mostly 0 or no at "
            f"{listed(sites_by_side[False])}; the codes may be reversed"
        )
