"""Carry out a model of a plan."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.studies.analysis import Analysis, SmallCount
from fedbus.statistics.studies.expressions import Frame
from fedbus.statistics.studies.models.counts import RegressionCounts
from fedbus.statistics.studies.models.families import FAMILIES
from fedbus.statistics.studies.models.moments import Moments
from fedbus.statistics.studies.models.part import ModelPart
from fedbus.statistics.studies.models.reasons import REASONS
from fedbus.statistics.studies.models.reporting import result_of
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.models.solving import begun, stepped
from fedbus.statistics.studies.models.state import ModelState, Pooled, VariantState
from fedbus.statistics.studies.models.variants import Layout, Variant, crude_terms, tests_sites
from fedbus.statistics.studies.plan import ModelEntry, RegressionEntry, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results.models import ModelResult
from fedbus.statistics.studies.wide_sums import WIDTH, narrowed


class RegressionAnalysis[EntryT: RegressionEntry, State: Frozen](Analysis[EntryT, State]):
    """Any analysis that has a regression. ``counts_type`` counts its patients."""

    counts_type = RegressionCounts

    @cached_property
    def _counts(self) -> RegressionCounts:
        return self.counts_type(self.entry.regression)

    @property
    def counts_length(self) -> int:
        """The length of a site's counts."""
        return self._counts.length

    def small_cells(self, counts: Floats, minimum: int, unit: str = "rows") -> Iterator[SmallCount]:
        """Yield the small cells."""
        return self._counts.small_cells(counts, minimum, unit)


class ModelAnalysis(RegressionAnalysis[ModelEntry, ModelState]):
    """A regression. If it ``is_bare``, it has no crude estimates, and no tests of the site or of the hazards."""

    state_type = ModelState
    reasons = REASONS

    def __init__(self, entry: ModelEntry, plan: StudyPlan, *, is_bare: bool = False) -> None:
        super().__init__(entry, plan)
        self._regression = entry.regression
        self._is_bare = is_bare
        self._layout: Layout | None = None

    @cached_property
    def _moments(self) -> Moments:
        return Moments(self._regression)

    def _layout_of(self, pooled: Pooled) -> Layout:
        layout = self._layout
        if layout is None or layout.pooled != pooled:
            layout = self._layout = Layout(self._regression, pooled, is_bare=self._is_bare)
        return layout

    @property
    def releases(self) -> str:
        """All that a site sends for it."""
        regression = self._regression
        parts = [
            "counts of its complete and incomplete rows, and of the rows and any events in each category",
            "sums and sums of squares of the variables",
            "at each step, sums that show how well the model fits and how to improve it",
        ]
        if not self._is_bare:
            if list(crude_terms(regression)):
                parts.append("the same for single terms")
            if tests_sites(regression):
                parts.append("the same without the site's own intercept")
            if regression.event:
                parts.append("the same weighted by the times of the events")
        of_patients = "the number of patients and the summed products of their shares in these sums, without any id"
        parts.append(of_patients if regression.cluster else f"if patients recur at any site, {of_patients}")
        if FAMILIES[regression.family].has_counts:
            parts.append("the total exposure, the likelihood and Pearson's statistic")
        return "; ".join(parts)

    def part_of(self, frame: Frame) -> ModelPart:
        """Select a site's complete rows."""
        return ModelPart(RegressionRows(self._regression, self.criteria, frame), self._layout_of, len(self.plan.sites))

    def sums_length(self, state: ModelState) -> int:
        """Return the length of the moments, or of the open variants' sums."""
        if state.pooled is None:
            return WIDTH * self._moments.length
        return WIDTH * sum(map(Variant.length, self._layout_of(state.pooled).variants, state.variants, strict=True))

    def advanced(self, state: ModelState, total: Floats) -> ModelState:
        """Begin all variants after the moments, or take a step in each."""
        if state.pooled is None:
            pooled, intercept = self._moments.pooled(narrowed(total))
            layout = self._layout_of(pooled)
            first_states = (begun(layout, variant, intercept) for variant in layout.variants)
            return ModelState(pooled=pooled, variants=tuple(first_states))
        next_states = _all_stepped(self._layout_of(state.pooled), state, narrowed(total))
        return ModelState(pooled=state.pooled, variants=tuple(next_states))

    def set_aside(self, state: ModelState, total: Floats) -> tuple[float, ...]:
        """Keep the rows and events of each level, which come with the moments."""
        return () if state.pooled else tuple(self._moments.of_levels(narrowed(total)).tolist())

    def result(self, state: ModelState, minimum: int) -> ModelResult:
        """Return the estimates and tests."""
        assert state.pooled is not None
        return result_of(self._layout_of(state.pooled), state)


def _all_stepped(layout: Layout, state: ModelState, total: Floats) -> Iterator[VariantState]:
    for variant, progress in zip(layout.variants, state.variants, strict=True):
        sums, total = np.split(total, [variant.length(progress)])
        try:
            yield stepped(layout, variant, progress, sums) if len(sums) else progress
        except AnalysisRefusedError:
            if variant.is_main:
                raise
            yield VariantState(stage="ended")
