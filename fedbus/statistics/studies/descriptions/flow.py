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
from fedbus.statistics.studies.plan import FlowEntry
from fedbus.statistics.studies.results.descriptions import FlowResult, FlowStep


class FlowState(Frozen):
    """All rows, and then those that are left after each criterion."""

    left: tuple[int, ...] = ()


@dataclass(frozen=True)
class _FlowPart(Part[FlowState]):
    left: Floats

    def subsets(self) -> Mapping[str, Mask]:
        return {}

    def counts(self) -> Floats:
        return self.left

    def sums(self, state: FlowState, guard: StepGuard) -> Floats:
        return self.left


class FlowAnalysis(Analysis[FlowEntry, FlowState]):
    """Applies the criteria in their order, in one round."""

    state_type = FlowState
    small_cells_advice = "Join a criterion that excludes few rows to another one with &."

    @property
    def releases(self) -> str:
        """Only counts."""
        return "its number of rows, and how many are left after each criterion"

    def part_of(self, frame: Frame) -> Part[FlowState]:
        """Count a site's rows. An unfit value matters only in a row that the earlier criteria have kept."""
        left = [frame.rows]
        for criterion in self.criteria:
            frame = frame[are_selected([criterion], frame)]
            left.append(frame.rows)
        return _FlowPart(np.array(left, np.float64))

    @property
    def counts_length(self) -> int:
        """The length of ``FlowState.left``."""
        return 1 + len(self.criteria)

    def small_cells(self, counts: Floats, minimum: int) -> Iterator[SmallCount]:
        """Yield each criterion that removes or leaves a small count."""
        left = [round(count) for count in counts]
        if is_small(left[0], minimum):
            yield SmallCount("", f"{number_of(left[0], 'rows')} in all")
            return
        for criterion, (before, after) in zip(self.criteria, pairwise(left), strict=True):
            removed = before - after
            if removed and (removed < minimum or is_small(after, minimum)):
                yield SmallCount(criterion.text, f"removes {number_of(removed, 'rows')}, and leaves {after:,}")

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
