"""Make the paper of a plan for a viewer, who gets no figure of a single site."""

from __future__ import annotations

from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.runs.views.run import RunView
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.studies.expressions import SiteIndex, nodes_of
from fedbus.statistics.studies.plan import Entry, SiteEffectsEntry, StudyPlan, variables_of
from fedbus.statistics.studies.results import AnalysisResult, RefusedResult

_REFUSED = RefusedResult(reasons=("It has no result. The study's coordinator knows why.",))
"""The real reasons say which site has few rows of which kind."""
_BY_SITE = RefusedResult(reasons=("It is about single sites, which this report does not show.",))


def pooled_paper(view: RunView) -> Paper:
    """Return the paper of a finished plan. Raise WrongUsageError for any other run."""
    if (study := view.study_result) is None:
        raise WrongUsageError(
            f"only a finished analysis plan has a report for viewers, and {view.run} is none",
            hint="open the run's page on the dashboard, and print that",
        )
    pairs = zip(study.plan.entries, study.results, strict=True)
    results = tuple(_pooled(study.plan, entry, result) for entry, result in pairs)
    return Paper(study.model_copy(update={"results": results}), view.run)


def _pooled(plan: StudyPlan, entry: Entry, result: AnalysisResult | RefusedResult) -> AnalysisResult | RefusedResult:
    if isinstance(result, RefusedResult):
        return _REFUSED
    # Even the pooled effects of a comparison go: with their heterogeneity, they give away the estimates of two sites.
    return _BY_SITE if isinstance(entry, SiteEffectsEntry) or _has_site_as_value(plan, entry) else result


def _has_site_as_value(plan: StudyPlan, entry: Entry) -> bool:
    """Return whether an analysis groups or selects its rows by their site, as a table of patients by site does."""
    variables = [*plan.where, *variables_of(entry)]
    return any(isinstance(node, SiteIndex) for variable in variables for node in nodes_of(variable.expression))
