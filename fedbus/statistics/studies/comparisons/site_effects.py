"""Compare the effects that the sites estimate alone."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.integer_sums import Floats
from fedbus.bus.schemas.values import Frozen
from fedbus.data.wording import number_of
from fedbus.statistics.fits.clusters import FEWEST_CLUSTERS
from fedbus.statistics.studies.analysis import Part, StepGuard
from fedbus.statistics.studies.comparisons.meta_analysis import Pooling, Stage, pooled
from fedbus.statistics.studies.comparisons.own_fit import OwnEstimate, own_estimates
from fedbus.statistics.studies.comparisons.survey import Findings, Survey
from fedbus.statistics.studies.expressions import Frame
from fedbus.statistics.studies.models.analysis import RegressionAnalysis
from fedbus.statistics.studies.models.design import DesignColumn, term_label, term_name
from fedbus.statistics.studies.models.families import FAMILIES, RISK_RATIO, may_model_risks
from fedbus.statistics.studies.models.part import RegressionPart
from fedbus.statistics.studies.models.reasons import REASONS, WIDE_RISK_INTERVALS
from fedbus.statistics.studies.models.rows import RegressionRows
from fedbus.statistics.studies.plan import SiteEffectsEntry
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from fedbus.statistics.studies.results.comparisons import MetaAnalysis, SiteEffect, SiteEffectsResult
from fedbus.statistics.studies.results.inference import significance, wald_estimate
from fedbus.statistics.studies.wide_sums import WIDTH, narrowed, widened

FEWEST_ABLE_SITES = 2
FEWEST_ABLE_MASKED_SITES = 4
"""The six totals of a meta-analysis would determine the estimates and errors of three sites."""
_Estimates = Sequence[OwnEstimate | None]
"""One site's estimate for each coefficient of the term, if it is able."""


class _Slot(Frozen):
    """What one site has sent without masks."""

    rows: int
    estimates: tuple[OwnEstimate | None, ...]


class SiteEffectsState(Frozen):
    """The findings come first, then a pooling for each coefficient, and without masks a slot for each site."""

    poolings: tuple[Pooling, ...] = ()
    slots: tuple[_Slot, ...] = ()
    findings: Findings | None = None

    @property
    def models_risks(self) -> bool:
        """Whether the effects are risk ratios."""
        return bool(self.findings and self.findings.models_risks)

    @property
    def is_first(self) -> bool:
        """Whether it asks for the survey."""
        return not (self.findings or self.poolings)


class _Exchange(ABC):
    """How the estimates of this many sites reach the aggregator."""

    releases: str
    fewest_sites: int

    def __init__(self, survey: Survey, sites: int) -> None:
        self._survey = survey
        self._sites = sites

    def _coefficients(self, state: SiteEffectsState) -> int:
        return len(self._survey.columns(state.findings))

    @abstractmethod
    def length(self, state: SiteEffectsState) -> int:
        """Count the numbers that a state asks for."""

    @abstractmethod
    def numbers(self, state: SiteEffectsState, site: int, rows: int, estimates: _Estimates) -> Floats:
        """Return the numbers of the site with this index."""

    @abstractmethod
    def advanced(self, state: SiteEffectsState, total: Floats) -> SiteEffectsState:
        """Return the next state."""


class _InSlots(_Exchange):
    """Each site fills its own slot with its rows, its estimates and their errors. An error of 0 means no estimate."""

    releases = "this site's own estimates of one term, with their standard errors and its number of rows"
    fewest_sites = FEWEST_ABLE_SITES

    def length(self, state: SiteEffectsState) -> int:
        return 0 if state.poolings else self._sites * (1 + 2 * self._coefficients(state))

    def numbers(self, state: SiteEffectsState, site: int, rows: int, estimates: _Estimates) -> Floats:
        slots = np.zeros(self.length(state)).reshape(self._sites, -1)
        if any(estimates):
            slots[site] = np.append(rows, [estimate or (0, 0) for estimate in estimates])
        return slots.ravel()

    def advanced(self, state: SiteEffectsState, total: Floats) -> SiteEffectsState:
        slots = []
        for numbers in total.reshape(self._sites, -1):
            pairs = numbers[1:].reshape(-1, 2).tolist()
            estimates = tuple(OwnEstimate(value, error) if error > 0 else None for value, error in pairs)
            slots.append(_Slot(rows=round(numbers[0]), estimates=estimates))
        by_coefficient = zip(*(slot.estimates for slot in slots), strict=True)
        poolings = tuple(pooled(of_sites, self.fewest_sites) for of_sites in by_coefficient)
        return SiteEffectsState(findings=state.findings, poolings=poolings, slots=tuple(slots))


class _InTotals(_Exchange):
    """The sites send the sums of each pooling, because masks would not hide a slot."""

    releases = (
        "whether this site can estimate one term alone, and the rough magnitude of its standard errors; if at least "
        f"{FEWEST_ABLE_MASKED_SITES} sites can, its share in six totals of their weights and weighted estimates"
    )
    fewest_sites = FEWEST_ABLE_MASKED_SITES

    def _poolings(self, state: SiteEffectsState) -> tuple[Pooling, ...]:
        return state.poolings or (Pooling(),) * self._coefficients(state)

    def length(self, state: SiteEffectsState) -> int:
        return sum(pooling.length for pooling in self._poolings(state))

    def numbers(self, state: SiteEffectsState, site: int, rows: int, estimates: _Estimates) -> Floats:
        if any(pooling.length and pooling.sites < self.fewest_sites for pooling in state.poolings):
            raise ValueError("the state asks for the totals of too few sites")
        pairs = zip(self._poolings(state), estimates, strict=True)
        return np.concatenate([pooling.sums(estimate) for pooling, estimate in pairs])

    def advanced(self, state: SiteEffectsState, total: Floats) -> SiteEffectsState:
        poolings = []
        for pooling in self._poolings(state):
            sums, total = np.split(total, [pooling.length])
            poolings.append(pooling.advanced(sums, self.fewest_sites))
        return SiteEffectsState(findings=state.findings, poolings=tuple(poolings))


class _SiteEffectsPart(RegressionPart[SiteEffectsState]):
    def __init__(self, rows: RegressionRows, survey: Survey, exchange: _Exchange) -> None:
        super().__init__(rows)
        self._survey = survey
        self._exchange = exchange
        self._estimates: dict[Findings | None, _Estimates] = {}
        self._answered: dict[tuple[int, Stage], Pooling] = {}

    def sums(self, state: SiteEffectsState, guard: StepGuard) -> Floats:
        if state.is_first:
            return self._survey.of(self.rows)
        # Totals for many values of τ² would determine the estimates of more sites.
        for index, pooling in enumerate(state.poolings):
            if self._answered.setdefault((index, pooling.stage), pooling) != pooling:
                raise ValueError("the state repeats a stage with other weights")
        with np.errstate(all="ignore"):
            if state.findings not in self._estimates:
                self._estimates[state.findings] = self._estimated(state.findings, guard)
            estimates = self._estimates[state.findings]
            return widened(self._exchange.numbers(state, self.frame.site, len(self.rows), estimates))

    def _estimated(self, findings: Findings | None, guard: StepGuard) -> _Estimates:
        used = self._survey.used(findings)
        has_own_levels = all(np.isin(self.rows.values(factor), levels).all() for factor, levels in used.items())
        if self._estimates or not has_own_levels:
            raise ValueError("the state has other levels than before, or than the site")
        by_column = own_estimates(self.rows, used, guard)
        return [by_column.get(column) for column in self._survey.columns(findings)]


class SiteEffectsAnalysis(RegressionAnalysis[SiteEffectsEntry, SiteEffectsState]):
    """A meta-analysis for each coefficient of one term."""

    state_type = SiteEffectsState
    reasons = REASONS | {
        "few_able_sites": (
            f"too few sites can estimate {{subject}} alone: a comparison needs {FEWEST_ABLE_SITES}, and with secure "
            f"aggregation {FEWEST_ABLE_MASKED_SITES}; choose a reference that all sites have, merge levels, or leave "
            "terms out"
        )
    }

    @cached_property
    def _survey(self) -> Survey:
        return Survey(self.entry)

    @cached_property
    def _exchange(self) -> _Exchange:
        kind = _InTotals if self.plan.is_masked else _InSlots
        return kind(self._survey, len(self.plan.sites))

    @property
    def releases(self) -> str:
        """All that a site sends for it."""
        of_outcome = ", and whether all outcomes are 0 or 1" if may_model_risks(self.entry.regression) else ""
        return f"{self._exchange.releases}; which levels of the term have rows{of_outcome}"

    def part_of(self, frame: Frame) -> Part[SiteEffectsState]:
        """Select a site's complete rows."""
        rows = RegressionRows(self.entry.regression, self.criteria, frame)
        return _SiteEffectsPart(rows, self._survey, self._exchange)

    def sums_length(self, state: SiteEffectsState) -> int:
        """Return the length of the survey, of all slots, or of the open poolings' sums."""
        return self._survey.length if state.is_first else WIDTH * self._exchange.length(state)

    def advanced(self, state: SiteEffectsState, total: Floats) -> SiteEffectsState:
        """Return the next state. Raise AnalysisRefusedError if no coefficient has enough able sites."""
        if state.is_first:
            return SiteEffectsState(findings=self._survey.findings(total))
        state = self._exchange.advanced(state, narrowed(total))
        if all(pooling.sites < self._exchange.fewest_sites for pooling in state.poolings):
            raise AnalysisRefusedError("few_able_sites", term_name(self.entry.regression.terms[self.entry.term]))
        return state

    def result(self, state: SiteEffectsState, minimum: int) -> SiteEffectsResult:
        """Return the meta-analyses of the coefficients with enough able sites."""
        effects = (self._meta_analysis(state, index) for index, pooling in enumerate(state.poolings) if pooling.common)
        return SiteEffectsResult(
            ratio=RISK_RATIO if state.models_risks else FAMILIES[self.entry.regression.family].ratio,
            effects=tuple(effects),
            method=tuple(self._method(state)),
            notes=tuple(self._notes(state)),
        )

    def _meta_analysis(self, state: SiteEffectsState, index: int) -> MetaAnalysis:
        column, pooling = self._survey.columns(state.findings)[index], state.poolings[index]
        assert pooling.common is not None
        assert pooling.random is not None
        slots = dict(zip(self.plan.sites, state.slots, strict=False))
        estimates = {site: slot.estimates[index] for site, slot in slots.items()}
        able = {site: estimate for site, estimate in estimates.items() if estimate}
        weights = sum(map(pooling.weight_of, able.values()))
        sites = []
        for site, estimate in able.items():
            share = pooling.weight_of(estimate) / weights
            sites.append(SiteEffect(site=site, rows=slots[site].rows, estimate=wald_estimate(*estimate), weight=share))
        return MetaAnalysis(
            name=column.name,
            label=self._label(column),
            site_count=pooling.sites,
            sites=tuple(sites),
            left_out=tuple(site for site in slots if site not in able),
            common=wald_estimate(*pooling.common),
            random=wald_estimate(*pooling.random),
            heterogeneity=significance("Cochran's Q", column.name, pooling.q, pooling.sites - 1),
            i_squared=pooling.i_squared,
            tau_squared=pooling.tau_squared,
        )

    def _label(self, column: DesignColumn) -> str:
        label = term_label(self.entry.regression.terms[column.term])
        contrast = " vs ".join(filter(None, [column.level, column.reference]))
        return f"{label}: {contrast}" if contrast else label

    def _method(self, state: SiteEffectsState) -> Iterator[str]:
        yield (
            "To compare sites, each fitted the model alone, and their estimates were pooled by inverse variance into a "
            "common effect and DerSimonian and Laird's random effect, with normal intervals, Cochran's Q and I²."
        )
        if all(pooling.sites == len(self.plan.sites) for pooling in state.poolings):
            return
        yield (
            "A comparison left out the sites whose rows gave no unique, finite estimate of the effect with a standard "
            "error, for example because a compared level had no rows or no events there."
        )
        if self.entry.regression.cluster is not None:
            yield (
                f"With clustered errors, it also left out sites with fewer than {FEWEST_CLUSTERS} clusters, or with no "
                "more clusters than coefficients."
            )

    def _notes(self, state: SiteEffectsState) -> Iterator[str]:
        if state.models_risks and self.entry.regression.cluster is None:
            yield WIDE_RISK_INTERVALS
        sites = number_of(len(self.plan.sites), "sites")
        for column, pooling in zip(self._survey.columns(state.findings), state.poolings, strict=True):
            able = f"{pooling.sites} of {sites} can estimate “{self._label(column)}” alone"
            if not pooling.common:
                yield f"{able}, and a comparison needs {self._exchange.fewest_sites}."
            elif pooling.sites < len(self.plan.sites):
                yield f"{able}. Leaving out the others can bias its common and random effects."
