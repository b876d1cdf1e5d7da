"""Compute what one site sends for a model."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.statistics.fits.interface import random_sums
from fedbus.statistics.studies.analysis import Part, StepGuard
from fedbus.statistics.studies.expressions import Mask
from fedbus.statistics.studies.models.counts import RegressionCounts
from fedbus.statistics.studies.models.likelihoods import Likelihood
from fedbus.statistics.studies.models.moments import Moments
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.models.state import ModelState, Pooled, VariantState
from fedbus.statistics.studies.models.variants import Layout, Variant, can_retreat
from fedbus.statistics.studies.plan import PlanVariable
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.wide_sums import WIDTH, widened

_LARGEST_KEPT_DESIGN = 2**22
"""A larger design matrix is rebuilt in each round, so that a site holds only one of them at a time."""


class RegressionPart[State: Frozen](Part[State]):
    """One site's ``rows`` in any analysis that has a regression."""

    def __init__(self, rows: RegressionRows) -> None:
        self.frame = rows.frame
        self.rows = rows

    def subsets(self) -> Mapping[str, Mask]:
        """Return the sets of rows over which the sums add up."""
        return self.rows.subsets()

    def cells_of(self, variable: PlanVariable) -> Mapping[str, Mask]:
        """Return the sets of rows within which the sums add up one variable."""
        return self.rows.cells_of(variable)

    def counts(self) -> Floats:
        """Return the counts of patients."""
        return RegressionCounts(self.rows.regression).of(self.rows)


class ModelPart(RegressionPart[ModelState]):
    """One site's ``rows`` in a model, in a study with this many ``sites``."""

    def __init__(self, rows: RegressionRows, layout_of: Callable[[Pooled], Layout], sites: int) -> None:
        super().__init__(rows)
        self._layout_of = layout_of
        self._sites = sites
        self._prepared: _Prepared | None = None

    def sums(self, state: ModelState, guard: StepGuard) -> Floats:
        """Return the moments, or the sums of each open variant. Raise ValueError for a malformed state."""
        # ``widened`` refuses whatever has overflowed.
        with np.errstate(all="ignore"):
            if state.pooled is None:
                return widened(Moments(self.rows.regression).of(self.rows))
            layout = self._layout_of(state.pooled)
            if self._prepared is None or self._prepared.layout is not layout:
                self._prepared = _Prepared(self.rows, layout)
            return self._of_variants(self._prepared, state, guard)

    def _of_variants(self, prepared: _Prepared, state: ModelState, guard: StepGuard) -> Floats:
        design = prepared.design()
        numbers: list[Floats] = []
        withheld = []
        for variant, progress in zip(prepared.layout.variants, state.variants, strict=True):
            length = variant.length(progress)
            try:
                numbers.append(prepared.sums(variant, progress, design, guard))
            except AnalysisRefusedError:
                if variant.is_main and not can_retreat(progress):
                    raise
                first = sum(map(len, numbers))
                withheld.append(slice(WIDTH * (first + 1), WIDTH * (first + length)))
                numbers.append(np.ones(length))
        sums = widened(np.concatenate(numbers))
        # With zeros in their place, a masked total would show the sums of fewer sites than these were promised.
        for span in withheld:
            sums[span] = random_sums(span.stop - span.start, self._sites)
        return sums


class _Prepared:
    """What all steps of a model share."""

    def __init__(self, rows: RegressionRows, layout: Layout) -> None:
        self.layout = layout
        self._rows = rows
        self._design: Floats | None = None
        scale, mean_offset = layout.pooled.outcome, layout.pooled.mean_offset
        self._of_main = self._of_others = Likelihood(rows, scale=scale, mean_offset=mean_offset)
        if rows.regression.strata or rows.regression.has_site_intercepts:
            self._of_others = Likelihood(rows, is_crude=True, scale=scale, mean_offset=mean_offset)

    def design(self) -> Floats:
        """Return the standardised columns, without an intercept."""
        if self._design is not None:
            return self._design
        design = self._rows.design(self.layout.columns)
        for values, scale in zip(design, self.layout.pooled.columns, strict=True):
            values[:] = (values - scale.centre) / scale.spread
        if design.size <= _LARGEST_KEPT_DESIGN:
            self._design = design
        return design

    def sums(self, variant: Variant, state: VariantState, design: Floats, guard: StepGuard) -> Floats:
        """Return a variant's sums. Raise AnalysisRefusedError if the guard objects."""
        likelihood = self._of_main if variant.is_main else self._of_others
        if likelihood.is_flat or state.stage == "ended":
            return np.zeros(variant.length(state))
        design = design[variant.span]
        if variant.has_intercept:
            design = np.concatenate([np.ones((1, len(self._rows))), design])
        evaluation = likelihood.at(design, np.array(state.coefficients), is_start=state.stage == "start")
        guard(evaluation.support())
        sums = [np.zeros(1), evaluation.derivatives().packed()]
        if state.stage == "near":
            if variant.is_clustered:
                sums.append(evaluation.score_products().ravel())
            if variant.tests_hazards or variant.tests_dispersion:
                sums.append(evaluation.checks())
        return np.concatenate(sums)
