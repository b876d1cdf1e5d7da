"""Count the rows that are left after each criterion."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.agents.core.learning.small_cells import is_small
from fedbus.bus.schemas.values import Frozen
from fedbus.data.wording import number_of
from fedbus.statistics.studies.analysis import Analysis, Part, SmallCount, StepGuard, are_selected
from fedbus.statistics.studies.descriptions.counting import as_counts
from fedbus.statistics.studies.expressions import Frame, Mask
from fedbus.statistics.studies.plan import FlowEntry, PlanVariable, columns_analysed
from fedbus.statistics.studies.results.descriptions import FlowResult, FlowStep


class FlowState(Frozen):
    """All rows, and then those that are left after each criterion."""

    left: tuple[int, ...] = ()


@dataclass(frozen=True)
class _FlowPart(Part[FlowState]):
    frame: Frame
    left: Floats
    persons: Floats

    def subsets(self) -> Mapping[str, Mask]:
        return {}

    def counts(self) -> Floats:
        return self.persons

    def sums(self, state: FlowState, guard: StepGuard) -> Floats:
        return self.left


class FlowAnalysis(Analysis[FlowEntry, FlowState]):
    """Applies the criteria in their order, in one round."""

    state_type = FlowState

    @property
    def releases(self) -> str:
        """Only counts."""
        return "its number of rows, and how many are left after each criterion"

    def part_of(self, frame: Frame) -> Part[FlowState]:
        """Count a site's rows. An unfit value matters only in a row that the earlier criteria have kept."""
        left = [frame.rows]
        removed = []
        kept = frame
        for criterion in self.criteria:
            is_kept = are_selected([criterion], kept)
            removed.append(0 if self._removes_only_gaps(criterion, kept, is_kept) else kept.persons.count(~is_kept))
            kept = kept[is_kept]
            left.append(kept.rows)
        # A criterion can remove only some rows of a person. Each difference must still be the persons whom it concerns.
        persons = np.cumsum([kept.persons.total(kept.rows), *reversed(removed)], dtype=np.float64)[::-1]
        return _FlowPart(frame, np.array(left, np.float64), persons)

    def _removes_only_gaps(self, criterion: PlanVariable, frame: Frame, is_kept: Mask) -> bool:
        """Return whether it keeps just the rows with a value. An analysis of its columns counts the others anyway."""
        gaps = [np.isnan(frame.columns[name]) for name in columns_analysed(self.plan, [criterion])]
        removed_gaps = [is_gap for is_gap in gaps if not (is_gap & is_kept).any()]
        return bool(is_kept.any() and np.any([is_kept, *removed_gaps], axis=0).all())

    @property
    def counts_length(self) -> int:
        """The length of ``FlowState.left``."""
        return 1 + len(self.criteria)

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield each criterion that removes or leaves a small count."""
        left = [round(count) for count in counts]
        if is_small(left[0], minimum):
            yield SmallCount("", f"{number_of(left[0], unit)} in all")
            return
        for criterion, (before, after) in zip(self.criteria, pairwise(left), strict=True):
            removed = before - after
            if removed and (removed < minimum or is_small(after, minimum)):
                leaves = f", and leaves {after:,}" if after < minimum else ""
                yield SmallCount(criterion.text, f"removes {number_of(removed, unit)}{leaves}")

    def sums_length(self, state: FlowState) -> int:
        """Ask for the counts once."""
        return 0 if state.left else self.counts_length

    def advanced(self, state: FlowState, total: Floats) -> FlowState:
        """Keep the counts."""
        return FlowState(left=as_counts(total).tolist())

    def result(self, state: FlowState, minimum: int) -> FlowResult:
        """Return the exact counts, which the rows of the other analyses would show anyway."""
        rows, *left = state.left
        steps = (FlowStep(label=step.label, left=count) for step, count in zip(self.criteria, left, strict=True))
        method = "The criteria were applied in order, and a row was excluded if a missing value left one undecided."
        return FlowResult(rows=rows, steps=tuple(steps), method=(method,))
