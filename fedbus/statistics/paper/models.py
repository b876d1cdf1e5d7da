"""Make the table of a regression: crude beside adjusted estimates, and its tests."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby

from fedbus.data.wording import number_of
from fedbus.result_tables.text import NONE
from fedbus.statistics.estimate_text import (
    decimals_for,
    interval_of,
    interval_text,
    p_text,
    round_text,
    statistic_text,
    with_decimals,
)
from fedbus.statistics.fits.results.site_notes import NOT_ADJUSTED
from fedbus.statistics.paper.blocks import Grid, Row, Table
from fedbus.statistics.paper.entries import capital, sentences, short_name, size_text, subgroup_text
from fedbus.statistics.studies.models.design import term_name
from fedbus.statistics.studies.plan import CalibrationEntry, ModelEntry, PlanVariable, Regression, ValidationEntry
from fedbus.statistics.studies.results import StudyResult
from fedbus.statistics.studies.results.inference import Estimate, Significance
from fedbus.statistics.studies.results.models import Coefficient, ModelResult, ShownCount

INTERCEPT = "(Intercept)"
_FAMILIES = {"gaussian": "linear", "binomial": "logistic", "poisson": "Poisson", "cox": "Cox"}
_SELF_EVIDENT = ("1", "true", "yes", "y")
"""An outcome's label says enough if this is the level that a model predicts."""


def outcome_text(regression: Regression) -> str:
    """Name what a model predicts."""
    outcome = regression.event or regression.outcome
    if outcome.levels and outcome.levels[-1].lower() not in _SELF_EVIDENT:
        return f"{outcome.label} = {outcome.levels[-1]}"
    return outcome.label


def outcome_title(entry: ModelEntry | ValidationEntry | CalibrationEntry, method: str) -> str:
    """Return a title such as "Death: validation (model published)"."""
    name = entry.label or f"model {short_name(entry)}"
    return f"{outcome_text(entry.regression)}: {method} ({name})"


def model_title(entry: ModelEntry, study: StudyResult) -> str:
    """Return a title such as "Death: logistic regression (model main), not adjusted for the site"."""
    regression = entry.regression
    title = outcome_title(entry, f"{_FAMILIES[regression.family]} regression")
    # Cox's model has a baseline hazard for each site anyway.
    is_adjusted = regression.has_site_intercepts or regression.family == "cox"
    return title if is_adjusted or len(study.plan.sites) == 1 else f"{title}, {NOT_ADJUSTED.format(site='site')}"


def measure_of(ratio: str) -> str:
    """Name the effects of a model that has this ratio, or none."""
    return capital(ratio or "coefficient")


def contrast_text(coefficient: Coefficient) -> str:
    """Say what an effect compares, such as "low vs control" or "per 10"."""
    parts = []
    if coefficient.level:
        # An interaction compares two effects. "low, male vs control, female" would read as a comparison of two groups.
        has_versus = coefficient.reference and ":" not in coefficient.term
        parts.append(f"{coefficient.level} vs {coefficient.reference}" if has_versus else coefficient.level)
    is_slope = not coefficient.level and coefficient.name != INTERCEPT
    if is_slope or coefficient.usual_step != 1:
        parts.append(f"per {round_text(coefficient.usual_step)}")
    return ", ".join(parts)


def condition_text(regression: Regression, term: str, result: ModelResult | None = None) -> str:
    """Say for which rows a term's effect holds if it is part of an interaction, such as "at Sex = Female"."""
    variables_by_term = {term_name(other): other.variables for other in regression.terms}
    own = variables_by_term.get(term, ())
    # The plan's first level is not the reference if no row has it.
    references = {coefficient.term: coefficient.reference for coefficient in result.coefficients} if result else {}

    def condition(other: PlanVariable) -> str:
        value = references.get(other.text) if other.levels else "0"
        return f"{other.label} = {value}" if value else f"the reference of {other.label}"

    conditions = []
    for variables in variables_by_term.values():
        if own and all(variable in variables for variable in own):
            conditions += [condition(other) for other in variables if other not in own]
    return f"at {', '.join(dict.fromkeys(conditions))}" if conditions else ""


def effect_cells(estimate: Estimate | None, step: float, ratio: str) -> list[str]:
    """Return an effect with its interval, and its p-value."""
    if estimate is None:
        return [NONE, ""]
    return [interval_text(interval_of(estimate, step), is_ratio=bool(ratio)), p_text(estimate.p_value)]


def shown_coefficients(result: ModelResult) -> Sequence[Coefficient]:
    """Leave out an intercept among ratios, because its exponential is none."""
    effects = [coefficient for coefficient in result.coefficients if coefficient.name != INTERCEPT]
    return effects if result.ratio else result.coefficients


def count_headings(result: ModelResult) -> list[str]:
    """Name the counts that a model has for its levels."""
    if not result.levels:
        return []
    return ["Rows"] if result.events is None else ["Rows", "Events"]


def level_cells(result: ModelResult, variable: str, level: str, minimum: int) -> list[str]:
    """Return the cells below ``count_headings``. They are empty for a slope or an interaction."""
    for counted in result.levels:
        if (counted.variable, counted.level) == (variable, level):
            return [_count_text(count, minimum) for count in (counted.rows, counted.events) if count]
    return [""] * len(count_headings(result))


def _count_text(count: ShownCount, minimum: int) -> str:
    if count.value is None:
        return f"< {minimum}" if count.is_small else "hidden"
    return f"{count.value:,}"


def model_table(entry: ModelEntry, result: ModelResult, study: StudyResult) -> Table:
    """Return the estimates, the tests of whole terms, and those of proportional hazards."""
    minimum = study.minimum
    labels = {"site": "Site", "GLOBAL": "All terms"}
    labels |= {coefficient.term: coefficient.label for coefficient in result.coefficients}
    of_terms = [_test_row(test, labels, capital(test.name)) for test in result.term_tests]
    of_hazards = [_test_row(test, labels) for test in result.hazard_tests]
    grids = [
        _estimates(entry.regression, result, minimum),
        _other_levels(entry.regression, result, minimum),
        Grid(["Whole term", "Test", "Statistic", "p"], of_terms),
        Grid(["Proportional hazards", "Statistic", "p"], of_hazards),
    ]
    lead = sentences(
        entry.regression.text, subgroup_text(entry), size_text(result.rows, result.events, result.incomplete)
    )
    notes = sentences(*_about_fit(entry.regression, result), *_on_counts(result, minimum), *result.notes)
    return Table(model_title(entry, study), lead, grids, notes)


def _estimates(regression: Regression, result: ModelResult, minimum: int) -> Grid:
    coefficients = shown_coefficients(result)
    has_crude = any(coefficient.crude not in (None, coefficient.estimate) for coefficient in coefficients)
    measure = measure_of(result.ratio)
    names = [f"Crude {measure.lower()}", f"Adjusted {measure.lower()}"] if has_crude else [measure]
    factors = {term_name(term) for term in regression.terms if len(term.variables) == 1}

    def cells(coefficient: Coefficient) -> list[str]:
        crude = effect_cells(coefficient.crude, coefficient.usual_step, result.ratio) if has_crude else []
        counts = level_cells(result, coefficient.term, coefficient.level, minimum)
        return counts + crude + effect_cells(coefficient.estimate, coefficient.usual_step, result.ratio)

    rows = []
    for term, group in groupby(coefficients, lambda coefficient: coefficient.term):
        levels = list(group)
        first = levels[0]
        label = f"{first.label}†" if condition_text(regression, term) else first.label
        if not first.level:
            rows.append(Row(", ".join(filter(None, [label, contrast_text(first)])), cells(first)))
            continue
        if term in factors and first.reference:
            of_crude = ["Reference" if first.crude else NONE, ""] if has_crude else []
            counts = level_cells(result, term, first.reference, minimum)
            rows += [Row(label, kind="heading"), Row(first.reference, [*counts, *of_crude, "Reference"], "level")]
            rows += [Row(level.level, cells(level), "level") for level in levels]
        else:
            rows.append(Row(f"{label} (reference: {first.reference})" if first.reference else label, kind="heading"))
            rows += [Row(contrast_text(level), cells(level), "level") for level in levels]
    headings = [heading for name in names for heading in (f"{name} (95% CI)", "p")]
    return Grid(["Term", *count_headings(result), *headings], rows)


def _other_levels(regression: Regression, result: ModelResult, minimum: int) -> Grid:
    """Return the counts of the factors that are only in interactions, and so have no lines among the estimates."""
    labels = {variable.text: variable.label for term in regression.terms for variable in term.variables}
    terms = {coefficient.term for coefficient in result.coefficients}
    rows = []
    for variable, levels in groupby(result.levels, lambda counted: counted.variable):
        if variable not in terms:
            rows.append(Row(labels[variable], kind="heading"))
            rows += [Row(one.level, level_cells(result, variable, one.level, minimum), "level") for one in levels]
    return Grid(["Factor in an interaction", *count_headings(result)], rows)


def _on_counts(result: ModelResult, minimum: int) -> Iterator[str]:
    counts = [count for level in result.levels for count in (level.rows, level.events) if count]
    if any(count.value is None for count in counts):
        yield (
            f"This table hides counts below {minimum}, and those that would give them away here or in another table. "
            "They may still follow from other results, such as crude estimates or the events of a curve"
        )
    if counts and result.clusters is not None:
        yield "The counts are of rows, and a patient can have several"


def _test_row(test: Significance, labels: dict[str, str], *first_cells: str) -> Row:
    return Row(labels.get(test.subject, test.subject), [*first_cells, statistic_text(test), p_text(test.p_value)])


def _about_fit(regression: Regression, result: ModelResult) -> Iterator[str]:
    for coefficient in result.coefficients:
        if condition := condition_text(regression, coefficient.term, result):
            yield f"† The effect of {coefficient.label} holds {condition}"
    for coefficient in result.coefficients:
        if coefficient.name == INTERCEPT and result.ratio:
            yield f"Intercept of the linear predictor: {interval_text(interval_of(coefficient.estimate))}"
    if result.deviance is not None:
        freedom = "" if result.residual_freedom is None else f" on {result.residual_freedom:,} degrees of freedom"
        yield f"Deviance {with_decimals(result.deviance, max(1, decimals_for(result.deviance)))}{freedom}"
    likelihood = "Partial log-likelihood" if regression.event else "Log-likelihood"
    if result.log_likelihood is not None and result.aic is not None:
        yield f"{likelihood} {with_decimals(result.log_likelihood, 1)}, AIC {with_decimals(result.aic, 1)}"
    if result.clusters is not None:
        yield f"Standard errors allow for {number_of(result.clusters, 'clusters')} by {regression.cluster or 'person'}"
