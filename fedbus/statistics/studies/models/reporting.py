"""Express a converged model in the units of its table, with its tests and its method."""

from __future__ import annotations

import math
from collections.abc import Iterator

import numpy as np

from fedbus.agents.core.learning.algebra import dot, quadratic
from fedbus.data.wording import quoted, some_of
from fedbus.statistics.fits.clusters import ENOUGH_CLUSTERS
from fedbus.statistics.fits.results.effects import usual_step
from fedbus.statistics.studies.models.design import INTERCEPT, nesting_of, term_label, term_name
from fedbus.statistics.studies.models.families import RISK_RATIO, may_model_risks
from fedbus.statistics.studies.models.reasons import WIDE_RISK_INTERVALS
from fedbus.statistics.studies.models.solving import chi_square
from fedbus.statistics.studies.models.state import ModelState, VariantState
from fedbus.statistics.studies.models.variants import Layout, Variant, relatives_of
from fedbus.statistics.studies.results.inference import Estimate, Significance, significance, wald_estimate
from fedbus.statistics.studies.results.models import Coefficient, ModelResult

_CLEAR_DISPERSION = 1.5
_CLEAR_P_VALUE = 0.01
"""Overdispersion is clear if it would widen the intervals by a fifth, and is hardly chance."""


class _Fitted:
    """A converged variant. ``unit`` is that of its linear predictor, and ``freedom`` that of Student's t."""

    def __init__(self, layout: Layout, variant: Variant, state: VariantState) -> None:
        assert state.optimum is not None
        self._layout = layout
        self._variant = variant
        self._scales = layout.pooled.columns[variant.span]
        self.optimum = state.optimum
        self.unit = 1.0
        self.freedom = None
        if layout.family.is_least_squares:
            self.unit = layout.pooled.outcome.spread
            self.freedom = layout.pooled.patients - 1 if variant.is_clustered else layout.residual_freedom(variant)
        self.deviance = max(0.0, state.optimum.deviance) * self.unit**2
        self._coefficients = np.array(state.coefficients) * self.unit
        self._covariance = np.reshape(state.optimum.covariance, (variant.width, variant.width)) * self.unit**2

    def slopes(self) -> Iterator[Estimate]:
        """Yield the effect of one unit of each column."""
        for index, scale in enumerate(self._scales, int(self._variant.has_intercept)):
            variance = self._covariance[index, index] / scale.spread**2
            yield self._estimate(self._coefficients[index] / scale.spread, variance)

    def intercept(self) -> Estimate:
        """Return the linear predictor where all columns and the offset are 0."""
        pooled = self._layout.pooled
        shift = pooled.outcome.centre if self._layout.family.is_least_squares else -pooled.mean_offset
        weights = np.array([1.0, *(-scale.centre / scale.spread for scale in self._scales)])
        return self._estimate(dot(weights, self._coefficients) + shift, quadratic(self._covariance, weights))

    def _estimate(self, value: float, variance: float) -> Estimate:
        return wald_estimate(value, math.sqrt(max(0.0, variance)), self.freedom)

    def wald(self, *terms: int) -> float | None:
        """Return Wald's χ² for some terms together, if their covariance allows it."""
        return chi_square(self._coefficients, self._covariance, self._variant.indices_of(*terms))


def result_of(layout: Layout, state: ModelState) -> ModelResult:
    """Return the result of a model whose variants have all ended."""
    fits = {
        index: _Fitted(layout, variant, progress)
        for index, (variant, progress) in enumerate(zip(layout.variants, state.variants, strict=True))
        if progress.optimum
    }
    main, pooled, family = fits[0], layout.pooled, layout.family
    parameters = layout.parameters(layout.main)
    log_likelihood = None if pooled.saturated is None else pooled.saturated - main.deviance / 2
    if family.is_least_squares:
        log_likelihood = -pooled.rows / 2 * (math.log(2 * math.pi * main.deviance / pooled.rows) + 1)
        parameters += 1  # R counts the variance.
    result = ModelResult(
        ratio=RISK_RATIO if _models_risks(layout) else family.ratio,
        rows=pooled.rows,
        incomplete=pooled.incomplete,
        events=None if family.is_least_squares or pooled.saturated is None else pooled.events,
        clusters=pooled.patients if layout.main.is_clustered else None,
        coefficients=tuple(_coefficients(layout, fits)),
        deviance=main.deviance if family.has_intercept else None,
        residual_freedom=layout.residual_freedom(layout.main) if family.has_intercept else None,
        log_likelihood=log_likelihood,
        aic=None if log_likelihood is None else 2 * (parameters - log_likelihood),
        term_tests=(*_term_tests(layout, main), *_site_test(layout, fits)),
        hazard_tests=tuple(_hazard_tests(layout, main)),
    )
    notes = (*_on_levels(layout), *_on_terms(layout), *_on_errors(layout, main), *_on_omissions(layout, fits, result))
    return result.model_copy(update={"method": tuple(_method(layout, result)), "notes": notes})


def _coefficients(layout: Layout, fits: dict[int, _Fitted]) -> Iterator[Coefficient]:
    if layout.main.has_intercept:
        yield Coefficient(name=INTERCEPT, term=INTERCEPT, label="Intercept", estimate=fits[0].intercept())
    crude = {term: fits[index].slopes() for term, index in layout.crude.items() if index in fits}
    for column, scale, estimate in zip(layout.columns, layout.pooled.columns, fits[0].slopes(), strict=True):
        term = layout.regression.terms[column.term]
        yield Coefficient(
            name=column.name,
            term=term_name(term),
            label=term_label(term),
            level=column.level,
            reference=column.reference,
            usual_step=usual_step(scale.spread),
            estimate=estimate,
            crude=next(crude[column.term]) if column.term in crude else None,
        )


def _term_tests(layout: Layout, main: _Fitted) -> Iterator[Significance]:
    """Yield tests of type II: what each term adds to the statistic of the interactions that contain it."""
    name = "F" if layout.family.is_least_squares else "Wald"
    for index, term in enumerate(layout.regression.terms):
        relatives = relatives_of(term, layout.regression)
        with_term, without = main.wald(index, *relatives), main.wald(*relatives)
        if with_term is not None and without is not None:
            freedom = len(layout.main.indices_of(index))
            yield significance(name, term_name(term), with_term - without, freedom, main.freedom)


def _site_test(layout: Layout, fits: dict[int, _Fitted]) -> Iterator[Significance]:
    if layout.without_sites not in fits:
        return
    main = fits[0]
    explained = fits[layout.without_sites].deviance - main.deviance
    freedom = layout.pooled.sites - 1
    if main.freedom is None:
        yield significance("Likelihood ratio", "site", explained, freedom)
    else:
        yield significance("F", "site", explained * main.freedom / main.deviance, freedom, main.freedom)


def _hazard_tests(layout: Layout, main: _Fitted) -> Iterator[Significance]:
    terms = enumerate(layout.regression.terms)
    subjects = [(term_name(term), len(layout.main.indices_of(index))) for index, term in terms]
    subjects.append(("GLOBAL", layout.main.width))
    for (subject, freedom), statistic in zip(subjects, main.optimum.hazards, strict=False):
        if statistic is not None:
            yield significance("Proportional hazards", subject, statistic, freedom)


def _method(layout: Layout, result: ModelResult) -> Iterator[str]:
    yield "Each model used the rows without a missing value in any of its variables."
    yield layout.family.method
    if layout.main.is_clustered:
        yield layout.family.clustered
    if layout.main.has_site_intercepts:
        yield "Models with the term site had a fixed intercept for each site."
    if any(coefficient.crude for coefficient in result.coefficients):
        yield "Each crude estimate comes from a model with only that term, on the rows of the adjusted model."
    if layout.regression.terms:
        yield "Each term was tested after all others except the interactions that contain it (type II)."
    if result.hazard_tests:
        yield "Proportional hazards were checked with Grambsch and Therneau's score test, on untransformed time."


def _on_levels(layout: Layout) -> Iterator[str]:
    for factor, used in layout.used.items():
        unused = [quoted(level) for index, level in enumerate(factor.levels) if index not in used]
        if unused:
            reference = f" The reference is {quoted(factor.levels[used[0]])}." if used[0] else ""
            yield f"No row of this model has {factor.text} = {some_of(unused)}.{reference}"


def _on_terms(layout: Layout) -> Iterator[str]:
    for term in layout.regression.terms:
        effect, groups = nesting_of(term)
        if effect and groups:
            yield (
                f"The test of {term_label(term)} asks whether {effect} has an effect at any level of {groups}. "
                "To test whether the effects differ, write the interaction with *."
            )


def _models_risks(layout: Layout) -> bool:
    return may_model_risks(layout.regression) and _has_single_events(layout)


def _has_single_events(layout: Layout) -> bool:
    """Return whether all counts are 0 or 1. Only then does each event add -1 to the saturated log-likelihood."""
    saturated = layout.pooled.saturated
    return saturated is not None and round(saturated) == -layout.pooled.events


def _on_errors(layout: Layout, main: _Fitted) -> Iterator[str]:
    freedom = layout.residual_freedom(layout.main)
    dispersion = main.optimum.pearson / freedom
    is_chance = significance("", "", main.optimum.pearson, freedom).p_value >= _CLEAR_P_VALUE
    # If each row's time ends with its only event, Pearson's χ² is large even for a true model.
    if dispersion > _CLEAR_DISPERSION and not is_chance and not _has_single_events(layout):
        yield (
            f"The counts are overdispersed: Pearson's χ² is {dispersion:,.1f} times its degrees of freedom, so the "
            "intervals are too narrow. For robust ones, set cluster to a column that identifies patients."
        )
    if _models_risks(layout) and not layout.main.is_clustered:
        yield WIDE_RISK_INTERVALS
    if layout.main.is_clustered and layout.pooled.patients < ENOUGH_CLUSTERS:
        yield f"With only {layout.pooled.patients} clusters, the intervals may be too narrow."
    if layout.main.is_clustered and layout.main.tests_hazards:
        yield "The tests of proportional hazards treat the rows of a cluster as independent."


def _on_omissions(layout: Layout, fits: dict[int, _Fitted], result: ModelResult) -> Iterator[str]:
    names = [term_name(term) for term in layout.regression.terms]
    cause = "did not converge within the sites' rules"
    for term, index in layout.crude.items():
        if index not in fits:
            yield f"{names[term]} has no crude estimate, because that model {cause}."
    if layout.without_sites is not None and layout.without_sites not in fits:
        yield f"The term site has no test, because the model without it {cause}."
    if result.log_likelihood is None:
        yield (
            f"{layout.regression.outcome.text} is not always a whole number, so the model has no likelihood or AIC, "
            "and intervals without clusters depend on its unit. For a rate, model the count with an offset."
        )
    tested = {test.subject for test in result.term_tests}
    untested = [name for name in names if name not in tested]
    if untested:
        yield f"Too few clusters differ in {some_of(untested)} for a test, so do not rely on these intervals either."
    if None in fits[0].optimum.hazards:
        yield "The events have too few different times for some tests of proportional hazards."
