"""Find the analyses of a plan whose sets of rows are nearly equal.

The difference of two sums describes the rows that only one of them has. Two sets are *close* if there are such rows,
but of fewer persons than the minimum, and if their sums share a column. Of two analyses with close sets, the later one
is refused.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import lru_cache
from itertools import chain, groupby, islice, zip_longest
from typing import Any, NamedTuple

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import are_small
from fedbus.data.person_counts import EACH_ROW, Persons
from fedbus.data.tables.spellings import folded
from fedbus.statistics.studies.analysis import Analysis, Part
from fedbus.statistics.studies.expressions import Frame, Mask, columns_of
from fedbus.statistics.studies.plan import PlanVariable, variables_of
from fedbus.statistics.studies.refusals import Refusal
from fedbus.statistics.studies.singled_out import Inspection

MAX_SHARED_SUBSETS = 1_000
"""Most sets that are compared in the total of all sites. Their pairs then take 4 MB of an update."""
_CACHED_PLANS = 4


class Subset(NamedTuple):
    """The index of an analysis, a phrase for one of its sets, and the ``folded`` names of the summed columns.

    ``number`` is the text of the variable of which the set is a branch, if any.
    """

    analysis: int
    phrase: str
    columns: frozenset[str]
    number: str = ""


class Rows(NamedTuple):
    """The rows of a set. Its sums would be the same with or without the ``undecided`` ones, as at the knot of pmin."""

    mask: Mask
    undecided: Mask


class ClosePair(NamedTuple):
    """Two sets, and the number of persons with a row that only one of them has."""

    own: Subset
    other: Subset
    persons: int


def number_behind(own: Subset, other: Subset) -> str:
    """Return the text of a number in the analysis of ``own`` whose branch is one of two close sets, if there is one."""
    return own.number or (other.number if other.analysis == own.analysis else "")


class SiteSubsets:
    """Sets of one site's rows, with a bit for each row."""

    def __init__(self, masks: Mapping[Subset, Rows], minimum: int, persons: Persons) -> None:
        self._subsets = [*masks]
        self._owners = np.array([subset.analysis for subset in masks], int)
        self._bits = np.array([np.packbits(rows.mask) for rows in masks.values()])
        self._undecided = np.array([np.packbits(rows.undecided) for rows in masks.values()])
        self._sizes = np.array([np.count_nonzero(rows.mask) for rows in masks.values()])
        self._minimum = minimum
        self._persons = persons
        self._enough_rows = rows_beyond(minimum, persons)

    def differences(self, position: int) -> Floats:
        """Return in how many persons one set differs from each set, up to the minimum. Unrelated sets have that."""
        differences = np.full(len(self._subsets), float(self._minimum))
        near_in_size = np.flatnonzero(np.abs(self._sizes - self._sizes[position]) < self._enough_rows).tolist()
        columns = self._subsets[position].columns
        related = [other for other in near_in_size if not columns.isdisjoint(self._subsets[other].columns)]
        differing = self._bits[related] ^ self._bits[position]
        decided = differing & ~(self._undecided[related] | self._undecided[position])
        counts = np.where(decided.any(axis=1), np.bitwise_count(differing).sum(axis=1), 0)
        if self._persons.recur:
            for index in np.flatnonzero(are_small(counts, self._enough_rows)):
                counts[index] = self._persons.count(np.flatnonzero(np.unpackbits(differing[index])))
        differences[related] = np.minimum(counts, self._minimum)
        return differences

    def close_pair(self, analysis: int, others: Collection[int]) -> ClosePair | None:
        """Return the first close pair within an analysis, or between it and the analyses ``others``."""
        is_compared = np.isin(self._owners, [analysis, *others])
        for position in np.flatnonzero(self._owners == analysis).tolist():
            differences = self.differences(position)
            is_close = is_compared & are_small(differences, self._minimum)
            if is_close.any():
                other = int(is_close.argmax())
                return ClosePair(self._subsets[position], self._subsets[other], int(differences[other]))
        return None


class SharedSubsets:
    """Compares the sets in the total of all sites. The plan alone decides which sets there are."""

    def __init__(self, analyses: Sequence[Analysis[Any, Any]]) -> None:
        self._plan = analyses[0].plan
        no_rows = Frame({column.name: np.zeros(0) for column in self._plan.columns}, rows=0, site=0)
        self._analyses = analyses
        subsets = masks_of(
            analyses, [analysis.part_of(no_rows) for analysis in analyses], with_branches=self._plan.shares_conditions
        )
        by_analysis = [[*group] for _, group in groupby(subsets, lambda subset: subset.analysis)]
        # The analyses take turns, so that the limit drops only the last sets of those with the most.
        in_turns = filter(None, chain.from_iterable(zip_longest(*by_analysis)))
        self._subsets: list[Subset] = [*islice(in_turns, MAX_SHARED_SUBSETS)]
        self._pairs = np.tril_indices(len(self._subsets), -1)
        self.length = len(self._pairs[0])

    def differences(self, parts: Sequence[Part[Any] | None], rows: int, minimum: int) -> Floats:
        """Return ``length`` counts for a site with this many rows. They are NaN for the parts that are None."""
        if not self.length:
            return np.zeros(0)
        masks = masks_of(self._analyses, parts, with_branches=self._plan.shares_conditions)
        persons = next((part.frame.persons for part in parts if part), EACH_ROW)
        empty = Rows(np.zeros(rows, bool), np.zeros(rows, bool))
        own = SiteSubsets({subset: masks.get(subset, empty) for subset in self._subsets}, minimum, persons)
        differences = np.array([*map(own.differences, range(len(self._subsets)))])
        is_refused = np.array([parts[subset.analysis] is None for subset in self._subsets])
        differences[is_refused] = np.nan
        differences[:, is_refused] = np.nan
        return differences[self._pairs]

    def refusals(self, total: Floats, still_open: Collection[int], minimum: int) -> dict[int, Refusal]:
        """Return the refusals among the open analyses by index. Each names the two sets of its pair."""
        pairs = np.transpose(self._pairs)[are_small(total, minimum)].tolist()
        by_analyses: dict[tuple[int, int], tuple[Subset, Subset]] = {}
        for first, second in pairs:
            other, own = sorted([self._subsets[first], self._subsets[second]])
            by_analyses.setdefault((own.analysis, other.analysis), (own, other))
        remaining = {*still_open}
        refusals = {}
        for (later, earlier), pair in sorted(by_analyses.items()):
            if {later, earlier} <= remaining:
                remaining.remove(later)
                refusals[later] = self._refusal(*pair)
        return refusals

    def _refusal(self, own: Subset, other: Subset) -> Refusal:
        if number := number_behind(own, other):
            return Refusal(kind="small_total", subject=number)
        return Refusal(kind="close_subsets", subject=f"{self._name(own)} and {self._name(other)}")

    def _name(self, subset: Subset) -> str:
        name = self._plan.entries[subset.analysis].name
        return f"{name} ({subset.phrase})" if subset.phrase else name


@lru_cache(_CACHED_PLANS)
def shared_subsets(analyses: tuple[Analysis[Any, Any], ...]) -> SharedSubsets:
    """Return the sets of a plan's analyses."""
    return SharedSubsets(analyses)


def masks_of(
    analyses: Sequence[Analysis[Any, Any]], parts: Sequence[Part[Any] | None], *, with_branches: bool
) -> dict[Subset, Rows]:
    """Return the sets of a site's parts. A number such as ifelse(age > 75, load, 0) has a set for each branch."""
    masks = {}
    for index, part in enumerate(parts):
        if part is None:
            continue
        of_entry = _folded_columns(variables_of(analyses[index].entry))
        no_rows = np.zeros(part.frame.rows, bool)
        columns = {}
        for phrase, mask in part.subsets().items():
            variables = part.summed_over(phrase)
            columns[phrase] = of_entry if variables is None else _folded_columns(variables)
            masks[Subset(index, phrase, columns[phrase])] = Rows(mask, no_rows)
        for branch in Inspection(analyses[index], part).branches() if with_branches else ():
            subset = Subset(index, branch.phrase, columns[branch.cell], branch.variable.text)
            masks[subset] = Rows(branch.rows, branch.undecided)
    return masks


def _folded_columns(variables: Sequence[PlanVariable]) -> frozenset[str]:
    return frozenset(map(folded, columns_of(*(variable.expression for variable in variables))))


def rows_beyond(minimum: int, persons: Persons) -> int:
    """Return a number of rows that surely belong to the minimum of persons. Half of them may lack an id."""
    return 2 * minimum * persons.most_rows if persons.recur else minimum
