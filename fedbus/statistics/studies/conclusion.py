"""Turn the last model of a study into its result, with sentences on the run and on what the sites have noticed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from fedbus.agents.core.schemas.fits import Remark, RemarkKind
from fedbus.data.wording import number_of, one_line, some_of
from fedbus.statistics.fits.results.site_notes import remarked_columns
from fedbus.statistics.fits.site_answers import label_conflicts, missing_ids, on_other_labels
from fedbus.statistics.studies.descriptions.curves import without_tests
from fedbus.statistics.studies.differences import differences_in, stopped_columns
from fedbus.statistics.studies.doubts import doubts_in_words, is_among
from fedbus.statistics.studies.expressions import columns_of
from fedbus.statistics.studies.method import method_sentences
from fedbus.statistics.studies.model import Cause, SetAside, StudyModel
from fedbus.statistics.studies.models.level_counts import with_level_counts
from fedbus.statistics.studies.plan import (
    BaselineEntry,
    CurvesEntry,
    Entry,
    ModelEntry,
    SiteEffectsEntry,
    ValidationEntry,
    analysed_in,
    columns_used,
)
from fedbus.statistics.studies.reasons import SHOWN_SITES, Circumstances, reasons_for
from fedbus.statistics.studies.refusals import WRONG_NUMBERS, AnalysisRefusedError
from fedbus.statistics.studies.results import AnalysisResult, RefusedResult, StudyResult
from fedbus.statistics.studies.results.descriptions import CurvesResult
from fedbus.statistics.studies.results.models import ModelResult

_SHOWN_ANALYSES = 10
_WARNINGS: dict[RemarkKind, str] = {
    "repeated": "Persons have several rows at {sites}, which count as independent in {analyses}. So intervals and "
    "p-values may be far too small. Select one row for each person.",
    "mostly_gaps": "Most rows have a missing value in {columns}. This concerns {analyses}.",
    "missing_misfits": "Invalid values count as missing in {columns}. This concerns {analyses}.",
}
_FIRST_ROWS = (
    'To count each person once, add under [{name}]: rows = "first". That takes the first row in the site\'s table; '
    "'where' can choose another."
)
_ALL_ROWS = 'To describe visits or other rows instead, add: rows = "all".'


def conclusion_of(study: StudyModel, aside: SetAside, run: Circumstances) -> StudyResult:
    """Return the result of a study whose analyses have all ended."""
    misread = stopped_columns(study.plan, run.answers.values(), run.warnings)
    misread |= label_conflicts(run.answers, in_plan=True)
    results = tuple(_result_of(study, index, run, misread) for index in range(len(study.analyses)))
    names = {
        index: entry.name
        for index, entry in enumerate(study.plan.entries)
        if not isinstance(results[index], RefusedResult)
    }
    return StudyResult(
        plan=study.plan,
        results=tuple(with_level_counts(study.plan.entries, results, aside.sums, run.minimum)),
        rounds=study.progress.rounds,
        minimum=run.minimum,
        method=tuple(method_sentences(study, run)),
        warnings=(
            *_on_readers(study, run),
            *_differences(study, names, run),
            *run.warnings,
            *_warnings(study, names, run),
        ),
    )


def _result_of(
    study: StudyModel, index: int, run: Circumstances, misread: Mapping[str, str]
) -> AnalysisResult | RefusedResult:
    analysis = study.analyses[index]
    causes = study.progress.analyses[index].causes
    wrong = tuple(one_line(misread[name]) for name in columns_used(analysis.entry, study.plan) if name in misread)
    try:
        if not (causes or wrong):
            result = analysis.result(study.states[index], run.minimum)
            if isinstance(analysis.entry, BaselineEntry | CurvesEntry):
                return _unless_persons_recur(analysis.entry, index, result, study, run)
            return _unless_ids_are_missing(analysis.entry, result, run)
    except AnalysisRefusedError as error:
        causes = (Cause(kind=error.refusal.kind, subject=error.refusal.subject),)
    except WRONG_NUMBERS:
        causes = (Cause(kind="wrong_numbers"),)
    return RefusedResult(reasons=reasons_for(analysis, index, causes, run) or wrong)


def _unless_persons_recur(
    entry: BaselineEntry | CurvesEntry, index: int, result: AnalysisResult, study: StudyModel, run: Circumstances
) -> AnalysisResult | RefusedResult:
    sites = [
        site
        for site, answer in run.answers.items()
        for remark in answer.remarks
        if remark.kind == "repeated" and index in remark.analyses
    ]
    if sites and entry.rows is None:
        cause = f"At {some_of(sites, SHOWN_SITES)}, persons have several rows, and would count once for each."
        others = [_ALL_ROWS] if isinstance(entry, BaselineEntry) else []
        return RefusedResult(reasons=(one_line(cause), _FIRST_ROWS.format(name=entry.name), *others))
    if entry.rows != "first":
        return result
    columns = columns_used(entry, study.plan)
    if columns and (refusal := missing_ids(run.answers, columns[0], is_clustered=True, in_plan=True)):
        return RefusedResult(reasons=(one_line(refusal),))
    return without_tests(result) if sites and isinstance(result, CurvesResult) else result


def _unless_ids_are_missing(entry: Entry, result: AnalysisResult, run: Circumstances) -> AnalysisResult | RefusedResult:
    # A column that the plan names as its cluster has to exist at every site.
    if not isinstance(entry, ModelEntry | SiteEffectsEntry | ValidationEntry) or entry.regression.cluster is not None:
        return result
    is_clustered = any(answer.counts_persons for answer in run.answers.values())
    if isinstance(result, ModelResult):
        # Its criteria may leave one row of each person.
        is_clustered = bool(result.clusters)
    outcome = columns_of(*(variable.expression for variable in analysed_in(entry)))[0]
    refusal = missing_ids(run.answers, outcome, is_clustered=is_clustered, in_plan=True)
    return RefusedResult(reasons=(one_line(refusal),)) if refusal else result


def _on_readers(study: StudyModel, run: Circumstances) -> list[str]:
    names = {column.name: study.plan.names_of_values(column) for column in study.plan.columns}
    return [*map(one_line, on_other_labels(run.answers, names))]


def _differences(study: StudyModel, indices: Iterable[int], run: Circumstances) -> Iterator[str]:
    """Yield the differences between the sites in the analyses with these indices, unless the start has found them."""
    used = {name for index in indices for name in columns_used(study.plan.entries[index], study.plan)}
    doubts = differences_in(study.plan, run.answers.values(), used)
    return doubts_in_words([doubt for doubt in doubts if not is_among(doubt, run.warnings)])


def _warnings(study: StudyModel, names: dict[int, str], run: Circumstances) -> Iterator[str]:
    """Yield the sites' findings in the analyses that have a result, whose ``names`` are given by index."""
    entries = enumerate(study.plan.entries)
    descriptions = {index: entry for index, entry in entries if isinstance(entry, BaselineEntry | CurvesEntry)}
    settled = {index for index, entry in descriptions.items() if entry.rows}
    for kind, warning in _WARNINGS.items():
        concerned = names.keys() - settled if kind == "repeated" else {*names}
        remarks: list[Remark] = []
        sites = set()
        for site, answer in run.answers.items():
            for remark in answer.remarks:
                if remark.kind == kind and concerned.intersection(remark.analyses):
                    remarks.append(remark)
                    sites.add(site)
        if remarks:
            indices = {index for remark in remarks for index in remark.analyses} & concerned
            analyses = some_of([name for index, name in names.items() if index in indices], _SHOWN_ANALYSES)
            columns = remarked_columns(remarks)
            yield one_line(warning.format(columns=columns, analyses=analyses, sites=number_of(len(sites), "sites")))
