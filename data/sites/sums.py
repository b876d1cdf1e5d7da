"""Combine the summaries that several sites have sent of one column."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence

from fedbus.data.sites.summary import ColumnSummary, Summary, Sums
from fedbus.data.tables.marks import NO, YES
from fedbus.data.tables.notation import is_code
from fedbus.data.wording import listed

YES_OR_NO = YES | NO | {"0", "1"}
"""The spellings of yes and no, in lower case."""
_ROUNDING = 1e-14
"""A variance below this share of the squared mean is an error of rounding."""
_SUMMING_ERROR = 1e-12


class SiteColumn(ColumnSummary):
    """One site's summary of a column. Up to `invalid` further cells are filled, but do not have its type."""

    invalid: int = 0

    @classmethod
    def of(cls, column: ColumnSummary, summary: Summary) -> SiteColumn:
        """Return a column of a summary."""
        invalid = 0
        if column.type in ("number", "date", "yes-no") and not column.noise:
            invalid = max(0, summary.training_examples - column.count - column.gaps)
        # One invalid value stands for any number that the site does not tell.
        return cls(**dict(column), invalid=max(invalid, summary.min_count - 1) if invalid else 0)

    @property
    def shows_values(self) -> bool:
        """Whether the summary has sums or frequent values. A tiny site sends neither."""
        return bool(self.frequent) or any(sums.summed for sums in self.sums)

    @property
    def hidden(self) -> int:
        """The number of cells whose value the summary does not name. Noisy counts cannot tell."""
        return 0 if self.noise else self.count - sum((self.frequent or {}).values())

    def has_only(self, low: float, high: float) -> bool:
        """Return whether the sums agree with all summed numbers being one of two."""
        return self._excess(low, high) == 0

    def has_others_than(self, numbers: Sequence[float]) -> bool:
        """Return whether the sums prove that the site has a number besides these."""
        low = min(numbers)
        high = max(numbers)
        excess = self._excess(low, high)
        if len(numbers) == 2 or not excess:
            return excess != 0
        # Only the hidden cells matter, so undo what the named numbers between the two ends have taken away.
        named = [(number_in(word) or 0, count) for word, count in (self.frequent or {}).items()]
        lowered = sum(count * (number - low) * (high - number) for number, count in named)
        return excess + lowered > _SUMMING_ERROR * self.sums[0].sum_of_squares

    def _excess(self, low: float, high: float) -> float:
        """Return the sum of (number - low) * (number - high), or 0 for estimated sums.

        These two numbers add nothing to it, those between them lower it, and all others raise it.
        """
        if self.noise or len(self.sums) != 1:
            return 0
        (sums,) = self.sums
        excess = sums.sum_of_squares - (low + high) * sums.sum + low * high * sums.summed
        return 0 if abs(excess) <= _SUMMING_ERROR * sums.sum_of_squares else excess


BySite = Mapping[str, SiteColumn]
"""The summaries of one column, by the name of the site."""


def number_in(word: str) -> float | None:
    """Return the number that a frequent value spells, with either decimal sign, or None for a word or a postcode."""
    try:
        number = float(word.replace(",", "."))
    except ValueError:
        return None
    return number if math.isfinite(number) and not is_code(word) else None


def numbers_among(words: Iterable[str]) -> list[float]:
    """Return the numbers that some of these frequent values spell, in ascending order."""
    return sorted(number for number in map(number_in, words) if number is not None)


def moments(sums: Iterable[Sums]) -> tuple[float, float]:
    """Return the mean and the standard deviation of the numbers behind all sums."""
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
    if is_yes_no_somewhere and column.frequent and {*map(str.lower, column.frequent)} <= YES_OR_NO:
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
