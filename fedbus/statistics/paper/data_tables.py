"""Give a study's results at full precision, for CSV files and data frames."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Literal, NamedTuple

from fedbus.result_tables.typed import ResultTable
from fedbus.statistics.estimate_text import interval_of, ratio_of
from fedbus.statistics.paper.entries import criteria_text, sentences, short_name
from fedbus.statistics.paper.medians import survival_text, time_text
from fedbus.statistics.paper.names import group_names, level_names
from fedbus.statistics.studies import plan
from fedbus.statistics.studies.results import StudyResult
from fedbus.statistics.studies.results.comparisons import CalibrationResult, SiteEffectsResult, ValidationResult
from fedbus.statistics.studies.results.descriptions import BaselineResult, CurvesResult, FlowResult
from fedbus.statistics.studies.results.inference import Described, Estimate
from fedbus.statistics.studies.results.models import ModelResult, ShownCount

StudyTableName = Literal[
    "flow",
    "baseline",
    "coefficients",
    "levels",
    "models",
    "tests",
    "curves",
    "medians",
    "site_effects",
    "heterogeneity",
    "validation",
    "calibration",
    "refusals",
]
_Rows = Iterator[tuple[Any, ...]]
_LIMITS: dict[str, type] = {"standard_error": float, "ci_low": float, "ci_high": float}
_ESTIMATE: dict[str, type] = {"estimate": float, **_LIMITS, "p_value": float}
_TIMES = "median", "ci_low", "ci_high", "follow_up"
_RATIO: dict[str, type] = {"ratio_name": str, "ratio": float, "ratio_low": float, "ratio_high": float}


def _with_limits(estimate: Estimate) -> tuple[float, ...]:
    return estimate.value, estimate.standard_error, estimate.low, estimate.high


def _estimate(estimate: Estimate | None) -> tuple[float | None, ...]:
    return (*_with_limits(estimate), estimate.p_value) if estimate else (None,) * len(_ESTIMATE)


def _ratio(name: str, estimate: Estimate) -> tuple[str | float | None, ...]:
    return (name, *map(ratio_of, interval_of(estimate))) if name else ("", None, None, None)


def _flow(entry: plan.FlowEntry, result: FlowResult) -> _Rows:
    before = result.rows
    yield "all rows", before, 0
    for step in result.steps:
        yield step.label, step.left, before - step.left
        before = step.left


def _why_hidden(count: int | None, is_small: bool) -> str:
    if count is not None:
        return ""
    return "small" if is_small else "would reveal a small count"


def _baseline(entry: plan.BaselineEntry, result: BaselineResult) -> _Rows:
    for line in result.lines:
        for group, cell in zip(result.groups, line.cells, strict=True):
            names = line.kind, line.variable, line.label, line.level, group
            yield *names, cell.rows, _why_hidden(cell.rows, cell.is_small), cell.percent, cell.mean, cell.deviation


def _coefficients(entry: plan.ModelEntry, result: ModelResult) -> _Rows:
    for coefficient in result.coefficients:
        yield (
            *(short_name(entry), coefficient.name, coefficient.term, coefficient.level, coefficient.reference),
            *_estimate(coefficient.estimate),
            *_ratio(result.ratio, coefficient.estimate),
            *_estimate(coefficient.crude),
            *(coefficient.label, entry.regression.modelled, entry.regression.family),
        )


def _with_reason(count: ShownCount | None) -> tuple[int | None, str]:
    return (count.value, _why_hidden(count.value, count.is_small)) if count else (None, "")


def _levels(entry: plan.ModelEntry, result: ModelResult) -> _Rows:
    variables = {variable.text: variable for term in entry.regression.terms for variable in term.variables}
    names = {text: level_names(variable) for text, variable in variables.items()}
    for counted in result.levels:
        yield (
            *(short_name(entry), counted.variable + counted.level, counted.variable, counted.level),
            *_with_reason(counted.rows),
            *_with_reason(counted.events),
            *(variables[counted.variable].label, names[counted.variable][counted.level]),
        )


def _models(entry: plan.ModelEntry, result: ModelResult) -> _Rows:
    yield (
        *(short_name(entry), entry.label, entry.regression.text, entry.regression.family, criteria_text(entry.where)),
        *(result.rows, result.incomplete, result.events, result.clusters),
        *(result.deviance, result.residual_freedom, result.log_likelihood, result.aic),
    )


def _tests(entry: plan.Entry, result: ModelResult | CurvesResult) -> _Rows:
    if isinstance(result, ModelResult):
        tests_by_kind = {"term": result.term_tests, "hazards": result.hazard_tests}
    else:
        tests_by_kind = {"curves": result.tests}
    for kind, tests in tests_by_kind.items():
        for test in tests:
            names = entry.name, kind, test.name, test.subject
            yield *names, test.statistic, test.freedom, test.residual_freedom, test.p_value


def _curves(entry: plan.CurvesEntry, result: CurvesResult) -> _Rows:
    for curve in result.curves:
        for point in curve.points:
            yield entry.name, curve.group, point.time, point.at_risk, point.events, *_with_limits(point.survival)


def _medians(entry: plan.CurvesEntry, result: CurvesResult) -> _Rows:
    names = group_names(entry.by)
    for curve in result.curves:
        if medians := curve.medians:
            times = medians.survival, medians.low, medians.high, medians.follow_up
            yield (
                *(entry.name, curve.group, curve.rows, curve.events),
                *(time.exact for time in times),
                *(limit for time in times for limit in (time.earliest, time.latest)),
                *(names.get(curve.group, curve.group), survival_text(medians), time_text(medians.follow_up)),
            )


def _site_effects(entry: plan.SiteEffectsEntry, result: SiteEffectsResult) -> _Rows:
    for effect in result.effects:
        for site in effect.sites:
            names = short_name(entry), effect.name, site.site
            yield *names, site.rows, site.weight, *_estimate(site.estimate), *_ratio(result.ratio, site.estimate)


def _heterogeneity(entry: plan.SiteEffectsEntry, result: SiteEffectsResult) -> _Rows:
    for effect in result.effects:
        test = effect.heterogeneity
        yield (
            *(short_name(entry), effect.name, effect.site_count, " ".join(effect.left_out)),
            *(test.statistic, test.freedom, test.p_value, effect.i_squared, effect.tau_squared),
            *_estimate(effect.common),
            *_estimate(effect.random),
        )


def _validation(entry: plan.ValidationEntry, result: ValidationResult) -> _Rows:
    sizes = result.rows, result.incomplete, result.events
    for score in result.scores:
        yield entry.name, score.key, score.label, *_estimate(score.estimate), *sizes


def _calibration(entry: plan.CalibrationEntry, result: CalibrationResult) -> _Rows:
    for group in result.groups:
        yield entry.name, group.above, group.at_most, group.rows, group.predicted, *_with_limits(group.observed)


def _texts(*names: str) -> dict[str, type]:
    return dict.fromkeys(names, str)


def _counts(*names: str) -> dict[str, type]:
    return dict.fromkeys(names, int)


def _numbers(*names: str) -> dict[str, type]:
    return dict.fromkeys(names, float)


def _estimate_named(prefix: str) -> dict[str, type]:
    return {f"{prefix}_{name}": float for name in _ESTIMATE}


class _Layout(NamedTuple):
    """The kinds of results in a table, the rows of one entry with its result, and their columns."""

    results: type[Described] | tuple[type[Described], ...]
    rows_of: Callable[[Any, Any], _Rows]
    columns: dict[str, type]


_LAYOUTS = {
    "flow": _Layout(FlowResult, _flow, _texts("criterion") | _counts("rows", "excluded")),
    "baseline": _Layout(
        BaselineResult,
        _baseline,
        _texts("kind", "variable", "label", "level", "group")
        | _counts("rows")
        | _texts("hidden")
        | _numbers("percent", "mean", "deviation"),
    ),
    "coefficients": _Layout(
        ModelResult,
        _coefficients,
        _texts("model", "name", "term", "level", "reference")
        | _ESTIMATE
        | _RATIO
        | _estimate_named("crude")
        | _texts("label", "outcome", "family"),
    ),
    "levels": _Layout(
        ModelResult,
        _levels,
        _texts("model", "name", "variable", "level")
        | {"rows": int, "rows_hidden": str, "events": int, "events_hidden": str}
        | _texts("label", "level_label"),
    ),
    "models": _Layout(
        ModelResult,
        _models,
        _texts("model", "label", "formula", "family", "where")
        | _counts("rows", "incomplete", "events", "clusters")
        | {"deviance": float, "residual_freedom": int, "log_likelihood": float, "aic": float},
    ),
    "tests": _Layout(
        (ModelResult, CurvesResult),
        _tests,
        _texts("analysis", "kind", "test", "subject")
        | {"statistic": float, "freedom": int, "residual_freedom": int, "p_value": float},
    ),
    "curves": _Layout(
        CurvesResult,
        _curves,
        _texts("analysis", "group") | {"time": float, "at_risk": int, "events": int, "survival": float} | _LIMITS,
    ),
    "medians": _Layout(
        CurvesResult,
        _medians,
        _texts("analysis", "group")
        | _counts("rows", "events")
        | _numbers(*_TIMES)
        | _numbers(*(f"{time}_{limit}" for time in _TIMES for limit in ("from", "to")))
        | _texts("group_label", "median_text", "follow_up_text"),
    ),
    "site_effects": _Layout(
        SiteEffectsResult,
        _site_effects,
        _texts("model", "name", "site") | _counts("rows") | _numbers("weight") | _ESTIMATE | _RATIO,
    ),
    "heterogeneity": _Layout(
        SiteEffectsResult,
        _heterogeneity,
        _texts("model", "name")
        | {"sites": int, "left_out": str, "q": float, "freedom": int}
        | _numbers("p_value", "i_squared", "tau_squared")
        | _estimate_named("common")
        | _estimate_named("random"),
    ),
    "validation": _Layout(
        ValidationResult,
        _validation,
        _texts("analysis", "score", "label") | _ESTIMATE | _counts("rows", "incomplete", "events"),
    ),
    "calibration": _Layout(
        CalibrationResult,
        _calibration,
        _texts("analysis")
        | _numbers("above", "at_most")
        | _counts("rows")
        | _numbers("predicted", "observed")
        | _LIMITS,
    ),
}
COLUMNS = {name: layout.columns | _texts("notes") for name, layout in _LAYOUTS.items()}
COLUMNS["refusals"] = _texts("analysis", "reason")


def study_table(study: StudyResult, name: str) -> ResultTable:
    """Return one of the tables in ``COLUMNS``. It has no rows if no such analysis has a result.

    Warnings and notes are a column too, so that they stay with each number that is copied elsewhere.
    """
    if name == "refusals":
        reasons = [(analysis, " ".join(result.reasons)) for analysis, result in study.refused.items()]
        return ResultTable(COLUMNS[name], reasons)
    layout = _LAYOUTS[name]
    rows = []
    notes = [*study.warnings, *(f"Refused {line}" for line in study.refusals)]
    for entry, result in zip(study.plan.entries, study.results, strict=True):
        if isinstance(result, layout.results):
            on_rows = sentences(*study.warnings, *result.notes)
            rows += [(*row, on_rows) for row in layout.rows_of(entry, result)]
            notes += [f"{entry.name}: {note}" for note in result.notes]
    return ResultTable(COLUMNS[name], rows, tuple(notes))
