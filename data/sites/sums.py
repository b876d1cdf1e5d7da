"""Combine the summaries that several sites have sent of one column.

A site is an institution that keeps its rows. Its summary has the column's type, its sums and sums of squares, and its
frequent values. These functions serve the merging of both inputs (`merged_columns.py`) and labels (`merged_label.py`)
into a common schema.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping

from fedbus.data.sites.summary import ColumnSummary, Sums
from fedbus.data.tables.marks import NO, YES
from fedbus.data.wording import listed

BySite = Mapping[str, ColumnSummary]
"""The summaries of one column, by the name of the site."""
ANSWERS = YES | NO | {"0", "1"}
"""The spellings of yes and no, in lower case."""
_ROUNDING = 1e-14
"""A variance below this share of the squared mean is an error of rounding."""


def moments(sums: Iterable[Sums]) -> tuple[float, float]:
    """Return the mean and the standard deviation of the numbers behind all sums. `Sums.summed` is their count."""
    parts = [*sums]
    count = sum(part.summed for part in parts) or 1
    mean = math.fsum(part.sum for part in parts) / count
    variance = math.fsum(part.sum_of_squares for part in parts) / count - mean**2
    if variance <= _ROUNDING * mean**2:
        return mean, 0.0
    return mean, math.sqrt(variance)


def sites_by_value(columns: BySite, key: Callable[[str], str]) -> dict[str, set[str]]:
    """Return for each frequent value the sites that list it. The most frequent value comes first.

    Spellings with the same `key`, such as "Male" and "male", are one value, which gets its most frequent spelling.
    """
    spellings = defaultdict[str, Counter[str]](Counter)
    sites = defaultdict[str, set[str]](set)
    for site, column in columns.items():
        for word, count in (column.frequent or {}).items():
            spellings[key(word)][word] += count
            sites[key(word)].add(site)
    ranked = sorted(sites, key=lambda value: -spellings[value].total())
    return {spellings[value].most_common(1)[0][0]: sites[value] for value in ranked}


def difference(columns: BySite) -> str:
    """Describe how the sites disagree on a column's type or unit, or return "". A missing unit agrees with any."""
    is_yes_no_somewhere = any(column.type == "yes-no" for column in columns.values())
    types = {site: _type_of(column, is_yes_no_somewhere=is_yes_no_somewhere) for site, column in columns.items()}
    if len({*types.values()}) > 1:
        return f"different types ({by_value(types)})"
    units = {site: column.unit for site, column in columns.items() if column.unit}
    if len({*units.values()}) > 1:
        return f"different units ({by_value(units)})"
    return ""


def _type_of(column: ColumnSummary, *, is_yes_no_somewhere: bool) -> str:
    """Return the type under which one site's column is compared with those of the other sites."""
    # A site with only 0 and 1 reports numbers, and one with only "no" reports words. Both agree with a yes-no column.
    if is_yes_no_somewhere and column.frequent and {*map(str.lower, column.frequent)} <= ANSWERS:
        return "yes-no"
    if len(column.sums) > 1:
        # The column is an array, with sums for each position.
        return f"{len(column.sums)} numbers"
    return column.type


def by_value(values: Mapping[str, str]) -> str:
    """Return a text such as "kg at lyon, oslo; lb at bern", given the value of each site."""
    sites = defaultdict[str, list[str]](list)
    for site, value in values.items():
        sites[value].append(site)
    return "; ".join(f"{value} at {listed(names)}" for value, names in sites.items())
