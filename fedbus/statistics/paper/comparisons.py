"""Make the blocks that compare: an exposure across models, an effect across sites, and predictions with outcomes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from fedbus.data.wording import number_of
from fedbus.statistics.estimate_text import interval_of, interval_text, number_text, round_text, significance_text
from fedbus.statistics.paper.blocks import Block, Figure, Grid, Row, Table
from fedbus.statistics.paper.entries import capital, finished, sentences, short_name, size_text, subgroup_text, title_of
from fedbus.statistics.paper.figures.calibration import draw_calibration
from fedbus.statistics.paper.figures.forest import Forest, ForestRow
from fedbus.statistics.paper.models import condition_text, contrast_text, measure_of, outcome_text, outcome_title
from fedbus.statistics.studies.models.design import term_name
from fedbus.statistics.studies.plan import CalibrationEntry, ModelEntry, SiteEffectsEntry, ValidationEntry
from fedbus.statistics.studies.results import StudyResult
from fedbus.statistics.studies.results.comparisons import (
    CalibrationResult,
    MetaAnalysis,
    SiteEffectsResult,
    ValidationResult,
)
from fedbus.statistics.studies.results.models import Coefficient, ModelResult

_Model = tuple[ModelEntry, ModelResult]


def exposure_figures(study: StudyResult) -> Iterator[Figure]:
    """Yield a forest plot for each outcome whose models share an exposure, which is the first term of any of them."""
    models_by_outcome: dict[tuple[str, ...], list[_Model]] = {}
    for entry, result in finished(study, ModelEntry, ModelResult):
        regression = entry.regression
        outcome = regression.family, result.ratio, regression.outcome.text, regression.modelled
        models_by_outcome.setdefault(outcome, []).append((entry, result))
    for models in models_by_outcome.values():
        entry, result = models[0]
        if rows := list(_exposure_rows(models)):
            headings = ["Rows"] if result.events is None else ["Rows", "Events"]
            forest = Forest("Model", headings, measure_of(result.ratio), bool(result.ratio), rows)
            lead = "Each line is the estimate of one model above. To test whether subgroups differ, fit an interaction."
            yield Figure(f"Estimates for {outcome_text(entry.regression)} across models", lead, forest.draw)


def _exposure_rows(models: Sequence[_Model]) -> Iterator[ForestRow]:
    exposures = {term_name(entry.regression.terms[0]) for entry, _ in models if entry.regression.terms}
    by_contrast: dict[tuple[str, ...], list[tuple[Coefficient, _Model]]] = {}
    for entry, result in models:
        for coefficient in result.coefficients:
            if coefficient.term in exposures:
                contrast = coefficient.term, coefficient.level, coefficient.reference
                by_contrast.setdefault(contrast, []).append((coefficient, (entry, result)))
    for estimates in by_contrast.values():
        if len(estimates) == 1:
            continue
        # A subgroup can have another usual step, so all take that of the first model.
        first, _ = estimates[0]
        yield ForestRow(f"{first.label}: {contrast_text(first)}")
        for coefficient, (entry, result) in estimates:
            counts = [f"{count:,}" for count in (result.rows, result.events) if count is not None]
            yield ForestRow(
                _model_label(entry, result, first.term), interval_of(coefficient.estimate, first.usual_step), counts
            )


def _model_label(entry: ModelEntry, result: ModelResult, term: str) -> str:
    subgroup = [] if entry.label else [criterion.label for criterion in entry.where]
    remarks = "; ".join(filter(None, [*subgroup, condition_text(entry.regression, term, result)]))
    return f"{title_of(entry)} ({remarks})" if remarks else title_of(entry)


def site_figures(study: StudyResult) -> Iterator[Figure]:
    """Yield a forest plot for each effect that sites have estimated alone, with the step of its model's table."""
    steps = {
        (short_name(model), coefficient.name): coefficient.usual_step
        for model, fitted in finished(study, ModelEntry, ModelResult)
        for coefficient in fitted.coefficients
    }
    for entry, result in finished(study, SiteEffectsEntry, SiteEffectsResult):
        for effect in result.effects:
            yield _site_figure(entry, result, effect, steps.get((short_name(entry), effect.name), 1.0))


def _site_figure(entry: SiteEffectsEntry, result: SiteEffectsResult, effect: MetaAnalysis, step: float) -> Figure:
    rows = [
        ForestRow(site.site, interval_of(site.estimate, step), [f"{site.rows:,}", f"{site.weight:.1%}"], site.weight)
        for site in effect.sites
    ]
    rows.append(ForestRow("Common effect", interval_of(effect.common, step), is_pooled=True))
    rows.append(ForestRow("Random effects", interval_of(effect.random, step), is_pooled=True))
    footer = (
        f"Heterogeneity among {number_of(effect.site_count, 'sites')}: I² = {effect.i_squared:.0%}, "
        f"τ² = {number_text(effect.tau_squared * step**2)}, {significance_text(effect.heterogeneity)}"
    )
    headings = ["Rows", "Weight"] if effect.sites else []
    forest = Forest(
        "Site" if effect.sites else "", headings, measure_of(result.ratio), bool(result.ratio), rows, footer
    )
    regression = entry.regression
    condition = condition_text(regression, term_name(regression.terms[entry.term]))
    name = ", ".join(filter(None, [effect.label, "" if step == 1 else f"per {round_text(step)}", condition]))
    if effect.sites:
        reading = "A square's area shows its weight among the random effects, and an arrow that the interval goes on"
    else:
        reading = "Secure aggregation hides each site's own estimate, so there are only the pooled effects"
    left_out = f"Left out: {', '.join(effect.left_out)}" if effect.left_out else ""
    lead = sentences(f"Model: {title_of(entry)}", subgroup_text(entry), reading)
    return Figure(
        f"Estimates for {outcome_text(regression)} across sites ({name})",
        lead,
        forest.draw,
        sentences(*result.notes, left_out),
    )


def validation_table(entry: ValidationEntry, result: ValidationResult) -> Table:
    """Return the scores of given coefficients."""
    rows = [Row(capital(score.label), [interval_text(interval_of(score.estimate))]) for score in result.scores]
    title = outcome_title(entry, "validation")
    lead = sentences(
        entry.regression.text, subgroup_text(entry), size_text(result.rows, result.events, result.incomplete)
    )
    return Table(title, lead, [Grid(["Measure", "Estimate (95% CI)"], rows)], sentences(*result.notes))


def validation_blocks(study: StudyResult) -> Iterator[Block]:
    """Yield each validation, and its calibration plot."""
    for entry, result in zip(study.plan.entries, study.results, strict=True):
        if isinstance(entry, ValidationEntry) and isinstance(result, ValidationResult):
            yield validation_table(entry, result)
        if isinstance(entry, CalibrationEntry) and isinstance(result, CalibrationResult):
            lead = sentences(
                f"Observed risks with 95% confidence intervals, in {number_of(len(result.groups), 'groups')}",
                "On the dashed line they equal the predicted risks",
                subgroup_text(entry),
            )
            title = outcome_title(entry, "calibration")
            yield Figure(title, lead, partial(draw_calibration, result.groups), sentences(*result.notes))
