"""Turn the last model of a study into its result, with sentences on the run and on what the sites have noticed."""

from __future__ import annotations

from collections.abc import Iterator

from fedbus.agents.core.fits.site_notes import remarked_columns
from fedbus.agents.core.schemas.fits import Remark, RemarkKind
from fedbus.agents.core.studies.model import Cause, StudyModel
from fedbus.agents.core.studies.reasons import Circumstances, reasons_for
from fedbus.agents.core.studies.refusals import WRONG_NUMBERS, AnalysisRefusedError
from fedbus.agents.core.studies.results import AnalysisResult, RefusedResult, StudyResult
from fedbus.data.wording import number_of, one_line, some_of

_SHOWN_ANALYSES = 10
_WARNINGS: dict[RemarkKind, str] = {
    "codes": "A number such as 999 or 9 seems to mean 'missing' in {columns}, and counts as a value in {analyses}. The "
    "site's log names it. Declare it under [variables], as in missing = [999].",
    "repeated": "Persons have several rows at {sites}, which count as independent in {analyses}. So intervals and "
    "p-values may be far too small. Give each model a 'cluster', or select one row for each person.",
    "mostly_gaps": "Most rows have a gap in {columns}. This concerns {analyses}.",
    "missing_misfits": "Cells that do not fit the plan count as missing in {columns}. This concerns {analyses}.",
}


def conclusion_of(study: StudyModel, run: Circumstances) -> StudyResult:
    """Return the result of a study whose analyses have all ended."""
    results = tuple(_result_of(study, index, run) for index in range(len(study.analyses)))
    names = {
        index: entry.name
        for index, entry in enumerate(study.plan.entries)
        if not isinstance(results[index], RefusedResult)
    }
    return StudyResult(
        plan=study.plan,
        results=results,
        rounds=study.progress.rounds,
        minimum=run.minimum,
        method=tuple(_method(study, run)),
        warnings=tuple(_warnings(names, run)),
    )


def _result_of(study: StudyModel, index: int, run: Circumstances) -> AnalysisResult | RefusedResult:
    analysis = study.analyses[index]
    causes = study.progress.analyses[index].causes
    try:
        if not causes:
            return analysis.result(study.states[index], run.minimum)
    except AnalysisRefusedError as error:
        causes = (Cause(kind=error.refusal.kind, subject=error.refusal.subject),)
    except WRONG_NUMBERS:
        causes = (Cause(kind="wrong_numbers"),)
    return RefusedResult(reasons=reasons_for(analysis, index, causes, run))


def _method(study: StudyModel, run: Circumstances) -> Iterator[str]:
    sites = number_of(len(study.plan.sites), "sites")
    rounds = number_of(study.progress.rounds, "rounds")
    if run.is_rehearsal:
        yield f"This study was rehearsed with fedbus on one machine, with files that stood for {sites}, in {rounds}."
    else:
        yield f"The data were analysed with fedbus at {sites}, in {rounds} of aggregates. No row left its site."
    if study.plan.is_masked and run.is_rehearsal:
        yield "The masking of the sites' sums (secure aggregation) was simulated."
    elif study.plan.is_masked:
        yield "The sites masked their sums (secure aggregation), so that the coordinator received only their totals."

    approving = sum(answer.has_approved_small_cells for answer in run.answers.values())
    minima = sorted({answer.min_count for answer in run.answers.values()})
    if shared := run.config.share_min_count:
        yield f"A minimum cell size of {shared} applied to the total of all sites."
    elif run.minimum > 1:
        size = minima[0] if len(minima) == 1 else f"{minima[0]} to {minima[-1]}"
        if approving == len(study.plan.sites):
            yield f"Every site waived its minimum cell size of {size} for the sums that it sent."
        else:
            exception = f", except at {number_of(approving, 'sites')} that waived it" if approving else ""
            yield f"A minimum cell size of {size} applied at each site{exception}."
    if run.minimum > 1:
        yield "Smaller counts, such as those of rows left out, can still appear in the results or follow from them."
    if approving and shared:
        yield f"Smaller cells were approved for this study at {number_of(approving, 'sites')}."
    criteria = "; ".join(criterion.label or criterion.text for criterion in study.plan.where)
    if criteria:
        yield one_line(f"Only rows that met these criteria were analysed: {criteria}.")


def _warnings(names: dict[int, str], run: Circumstances) -> Iterator[str]:
    """Yield the sites' findings in the analyses that have a result, whose ``names`` are given by index."""
    for kind, warning in _WARNINGS.items():
        remarks: list[Remark] = []
        sites = set()
        for site, answer in run.answers.items():
            for remark in answer.remarks:
                if remark.kind == kind and names.keys() & remark.analyses:
                    remarks.append(remark)
                    sites.add(site)
        if remarks:
            indices = {index for remark in remarks for index in remark.analyses}
            analyses = some_of([name for index, name in names.items() if index in indices], _SHOWN_ANALYSES)
            columns = remarked_columns(remarks)
            yield one_line(warning.format(columns=columns, analyses=analyses, sites=number_of(len(sites), "sites")))
