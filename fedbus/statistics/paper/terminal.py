"""Summarise a study for a terminal."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from rich.table import Table

from fedbus.data.wording import number_of, one_line
from fedbus.result_tables.terminal import plain_table
from fedbus.statistics.estimate_text import interval_of, interval_text, significance_text
from fedbus.statistics.paper.entries import finished, sentences, size_text, subgroup_text, tally
from fedbus.statistics.paper.medians import survival_text, time_text
from fedbus.statistics.paper.models import (
    condition_text,
    contrast_text,
    count_headings,
    effect_cells,
    level_cells,
    measure_of,
    model_title,
    shown_coefficients,
)
from fedbus.statistics.paper.names import with_readable_names
from fedbus.statistics.studies.plan import CurvesEntry, ModelEntry, SiteEffectsEntry, ValidationEntry
from fedbus.statistics.studies.results import StudyResult
from fedbus.statistics.studies.results.comparisons import SiteEffectsResult, ValidationResult
from fedbus.statistics.studies.results.descriptions import CurvesResult
from fedbus.statistics.studies.results.models import ModelResult

_SHOWN_EFFECTS = 12
"""Most effects of one model. A formula usually begins with those that matter."""
_SHOWN_LEVELS = 2 * _SHOWN_EFFECTS


def study_summary(study: StudyResult) -> Iterator[str | Table]:
    """Yield the main estimates. Refusals and warnings come last, where they do not scroll away."""
    study = with_readable_names(study)
    for entry, result in finished(study, ModelEntry, ModelResult):
        yield ""
        title = model_title(entry, study)
        yield one_line(sentences(title, size_text(result.rows, result.events), subgroup_text(entry)))
        yield _effects(entry, result)
        yield from map(one_line, _level_lines(entry, result, study.minimum))
        yield from map(one_line, result.notes)
    yield ""
    yield from map(one_line, _other_lines(study))


def _effects(entry: ModelEntry, result: ModelResult) -> Table:
    coefficients = shown_coefficients(result)
    hidden = len(coefficients) - _SHOWN_EFFECTS
    caption = f"the report has {hidden} more" if hidden > 0 else None
    table = plain_table(["term", "", f"{measure_of(result.ratio).lower()} (95% CI)", "p"], "<<>", caption=caption)
    table.columns[2].no_wrap = True
    for coefficient in coefficients[:_SHOWN_EFFECTS]:
        contrast = f"{contrast_text(coefficient)} {condition_text(entry.regression, coefficient.term, result)}".strip()
        cells = effect_cells(coefficient.estimate, coefficient.usual_step, result.ratio)
        table.add_row(one_line(coefficient.label), one_line(contrast), *cells)
    return table


def _level_lines(entry: ModelEntry, result: ModelResult, minimum: int) -> Iterator[str]:
    labels = {variable.text: variable.label for term in entry.regression.terms for variable in term.variables}
    heading = "/".join(reversed(count_headings(result))).lower()
    for variable, levels in groupby(result.levels[:_SHOWN_LEVELS], lambda counted: counted.variable):
        texts = [
            f"{one.level}: {'/'.join(reversed(level_cells(result, variable, one.level, minimum)))}" for one in levels
        ]
        yield f"{labels[variable]} ({heading}) – {'; '.join(texts)}"
    if (more := len(result.levels) - _SHOWN_LEVELS) > 0:
        yield f"the report has {number_of(more, 'more levels')}"


def _other_lines(study: StudyResult) -> Iterator[str]:
    for curves, survival in finished(study, CurvesEntry, CurvesResult):
        for curve in survival.curves:
            if medians := curve.medians:
                times = f"median survival {survival_text(medians)}, median follow-up {time_text(medians.follow_up)}"
                yield f"{curves.name}, {curve.group}: {times}"
        for test in survival.tests:
            yield f"{curves.name}: {test.name}, {significance_text(test)}"
    for by_site, pooled in finished(study, SiteEffectsEntry, SiteEffectsResult):
        for effect in pooled.effects:
            sites = f"{effect.site_count} of {len(study.plan.sites)} sites"
            yield f"{by_site.name}: {effect.label}, I² = {effect.i_squared:.0%} among {sites}"
    for validation, scored in finished(study, ValidationEntry, ValidationResult):
        for score in scored.scores:
            yield f"{validation.name}: {score.label} {interval_text(interval_of(score.estimate))}"
    yield tally(study)
    yield from (f"refused {line}" for line in study.refusals)
    yield from (f"warning: {warning}" for warning in study.warnings)
