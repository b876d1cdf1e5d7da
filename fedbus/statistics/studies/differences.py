"""Find other codes and units from the outlines in the sites' joins. This needs no summary."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import combinations, pairwise
from typing import NamedTuple

from fedbus.agents.core.schemas.fits import ColumnOutline, FitAnswer
from fedbus.data.tables.questions import value_line
from fedbus.statistics.studies.doubts import ColumnDoubt, is_among
from fedbus.statistics.studies.plan import StudyPlan

_FAR_SIZES = 3
"""Difference of two sizes that suggests other units. It needs medians in a ratio above 4, and 8 always gives it."""
_CONVERT = (
    "the site converts its numbers, or you add this key to the column under [variables], beside any others: "
    "value = 'ifelse(site() == \"SITE\", COLUMN * FACTOR, COLUMN)'"
)


class _Outcome(NamedTuple):
    """A column at one site: its usual code, and whether it rises with each column with which it clearly correlates."""

    usual: int | None
    rises: dict[int, bool]


def differences_in(plan: StudyPlan, answers: Iterable[FitAnswer], used: Collection[str]) -> Iterator[ColumnDoubt]:
    """Yield the gravest doubt about each of the ``used`` columns of a plan."""
    compared = {column.name for column in plan.columns if "differences" not in column.accept}.intersection(used)
    doubts = differences_among([column.name for column in plan.columns], answers)
    return (doubt for doubt in doubts if doubt.column in compared)


def stopping(doubts: Iterable[ColumnDoubt], warnings: Sequence[str]) -> Iterator[ColumnDoubt]:
    """Yield the doubts that stop a fit. If the start has only warned of one, its better evidence was weak."""
    return (doubt for doubt in doubts if doubt.stops and not is_among(doubt, warnings))


def stopped_columns(plan: StudyPlan, answers: Iterable[FitAnswer], warnings: Sequence[str] = ()) -> dict[str, str]:
    """Return the reason for each column whose differences stop its analyses. ``warnings`` are those of the start."""
    doubts = differences_in(plan, answers, [column.name for column in plan.columns])
    return {doubt.column: doubt.refusal(in_plan=True) for doubt in stopping(doubts, warnings)}


def differences_among(columns: Sequence[str], answers: Iterable[FitAnswer]) -> Iterator[ColumnDoubt]:
    """Yield the gravest doubt about each of the columns to whose indices the outlines refer."""
    by_column = defaultdict[int, list[ColumnOutline]](list)
    outcomes = defaultdict[int, list[_Outcome]](list)
    for answer in answers:
        for outline in answer.outlines:
            by_column[outline.column].append(outline)
            if outline.spread in ("even", "uneven"):
                rises = {trend.column: trend.rises for trend in answer.trends if trend.outcome == outline.column}
                outcomes[outline.column].append(_Outcome(outline.usual, rises))
    for index, name in enumerate(columns):
        outlines = by_column[index]
        if _have_other_codes(outlines):
            yield ColumnDoubt("codes", name)
        elif _have_other_units(outlines):
            yield ColumnDoubt("units", name, in_plan=_CONVERT, is_weak=not _have_two_sizes(outlines))
        elif _are_reversed(outlines):
            yield ColumnDoubt("reversed", name)
        elif _have_opposite_trends(outcomes[index]):
            yield ColumnDoubt("opposite", name, in_plan=_swap_advice(name, outlines))
        elif _is_constant_somewhere(outlines):
            yield ColumnDoubt("constant", name, is_weak=True)


def _have_other_codes(outlines: Sequence[ColumnOutline]) -> bool:
    """Evidence: two sites have different pairs of codes, or more codes that are shifted, and no site has them all.

    Limits: it misses a site whose codes are rare. It is wrong if each site has only some arms of a trial.
    """
    codings = {outline.codes for outline in outlines if outline.codes}
    for first, second in combinations(codings, 2):
        is_covered = any({*codes} >= {*first, *second} for codes in codings)
        if len(first) == len(second) and not is_covered:
            shifts = {one - other for one, other in zip(first, second, strict=True)}
            if len(first) == 2 or len(shifts) == 1:
                return True
    return False


def _have_other_units(outlines: Sequence[ColumnOutline]) -> bool:
    """Evidence: the medians of two sites are far apart. Limits: it misses small factors, as of pounds to kilograms."""
    sizes = [outline.size for outline in outlines if outline.size is not None]
    return bool(sizes) and max(sizes) - min(sizes) >= _FAR_SIZES


def _have_two_sizes(outlines: Sequence[ColumnOutline]) -> bool:
    """Return whether the medians fall into groups, as with two units. Other patients also give sizes in between."""
    sizes = sorted({outline.size for outline in outlines if outline.size is not None})
    return any(larger - smaller > 1 for smaller, larger in pairwise(sizes))


def _are_reversed(outlines: Sequence[ColumnOutline]) -> bool:
    """Evidence: a single site has another usual code than all others, and no site has even shares.

    Limits: it misses codes that are about equally frequent, and is wrong about very different patients.
    """
    if any(outline.spread == "even" for outline in outlines):
        return False
    sites_by_usual = Counter(outline.usual for outline in outlines if outline.usual is not None)
    return len(sites_by_usual) == 2 and min(sites_by_usual.values()) == 1


def _have_opposite_trends(sites: Sequence[_Outcome]) -> bool:
    """Evidence: a site contradicts a trend that most others have, and shares neither such a trend nor their usual code.

    Limits: it misses an outcome without clear trends, and is wrong if a model's only clear effect really reverses.
    """
    sites_with = Counter(trend for site in sites for trend in site.rises.items())
    sites_by_usual = Counter(site.usual for site in sites)
    half_of_others = (len(sites) - 1) / 2
    for site in sites:
        verdicts = set()
        for column, rises in site.rises.items():
            alike = sites_with[column, rises] - 1
            opposite = sites_with[column, not rises]
            if alike != opposite and max(alike, opposite) >= half_of_others:
                verdicts.add("alike" if alike > opposite else "opposite")
        shares_usual_code = site.usual is not None and sites_by_usual[site.usual] - 1 >= half_of_others
        if verdicts == {"opposite"} and not shares_usual_code:
            return True
    return False


def _swap_advice(name: str, outlines: Sequence[ColumnOutline]) -> str:
    pairs = [outline.codes for outline in outlines if len(outline.codes) == 2]
    total = sum(pairs[0]) if pairs else 1
    operand = name if name.isidentifier() and name.isascii() else f"`{name}`"
    line = value_line(name, f'ifelse(site() == "SITE", {total} - {operand}, {operand})')
    return f'find the site in a baseline table with by = "site", and add under [variables]: {line}'


def _is_constant_somewhere(outlines: Sequence[ColumnOutline]) -> bool:
    """Evidence: a site has a single value, and most others have no usual one. A rare event alone is no evidence."""
    sites = Counter(outline.spread for outline in outlines)
    return sites["constant"] > 0 and sites["even"] > sites["uneven"]
