"""Say why an analysis of a study has no result, at which sites, and how to go on."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from fedbus.agents.core.schemas.fits import (
    BEYOND_APPROVAL,
    BEYOND_TOTAL,
    MAX_SUMS,
    OBSTACLES,
    PLAN_ADVICE,
    FitAnswer,
    Remark,
    RemarkKind,
    answers_to,
)
from fedbus.agents.core.schemas.protection import FEWEST_MASKED_SITES
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import one_line, quoted, some_of
from fedbus.statistics.studies.expressions import Bands, nodes_of
from fedbus.statistics.studies.layout import BY_RULES, UNABLE
from fedbus.statistics.studies.limits import MAX_STUDY_ROUNDS
from fedbus.statistics.studies.model import Cause
from fedbus.statistics.studies.plan import variables_of
from fedbus.statistics.studies.registry import AnyAnalysis
from fedbus.statistics.studies.singled_out import may_hide_split

SHOWN_SITES = 8
_OF_STUDY = {
    BY_RULES: "The rules of {sites} do not allow it. The site's log has the cause.",
    UNABLE: "Its sums cannot be computed at {sites}. The site's log has the cause.",
    "step": "A step of the fit would rest on very few rows at {sites}. Merge rare levels, or use fewer terms.",
    "too_large": "A sum is too large at {sites}. Declare a huge number such as 99999999 as missing, or rescale it.",
    "no_rows": "No site has a complete row that meets the criteria. Check them, and variables that are often missing.",
    "few_masked_sites": f"Fewer than {FEWEST_MASKED_SITES} sites have rows for it, so a total would not hide their "
    "sums. Widen its criteria, or run it without secure aggregation.",
    "small_total": "In all sites together, '{subject}' has a group of fewer than {minimum} {unit}.",
    "few_in_total": "All sites together have too few {unit} for a minimum of {minimum}, or for so many coefficients. "
    "Widen the criteria, or use fewer terms.",
    "close_subsets": "In all sites together, the rows of {subject} differ by fewer than {minimum}. Give both the same "
    "rows: move their own criteria to the plan's 'where', and add !is.na(COLUMN) for an incomplete column.",
    "many_rounds": f"It has not ended within {MAX_STUDY_ROUNDS} rounds. Merge rare levels, or use fewer terms.",
    "many_sums": f"With it, a round would need more than {MAX_SUMS:,} sums. Move it to a separate analysis plan.",
    "wrong_numbers": "Its totals allow no result. Look for huge or constant values; or else a site sent wrong sums.",
}
"""The study's own reasons, beside ``Analysis.reasons``."""
_ADVICE = {**PLAN_ADVICE, "may_be_unlisted": "list all its categories under [variables]"}


class Circumstances(NamedTuple):
    """What a study's result needs besides its model. ``answers`` come from the joins, ``warnings`` from the start."""

    config: RunConfig
    answers: Mapping[str, FitAnswer]
    is_rehearsal: bool
    warnings: tuple[str, ...] = ()

    @property
    def minimum(self) -> int:
        """The strictest minimum of rows."""
        return max([self.config.share_min_count or 1, *(answer.min_count for answer in self.answers.values())])


def reasons_for(analysis: AnyAnalysis, index: int, causes: Collection[Cause], run: Circumstances) -> tuple[str, ...]:
    """Return the reasons for the refusal of the plan's analysis with this index."""
    reasons = []
    for cause in causes:
        remarked = [*_from_remarks(analysis, index, run)] if cause.kind == BY_RULES else []
        reasons += remarked or [_in_words(cause, analysis, run)]
    kinds = {cause.kind for cause in causes}
    have_all_approved = all(answer.has_approved_small_cells for answer in run.answers.values())
    if "step" in kinds and not (have_all_approved or run.config.share_min_count):
        reasons.append(_with_small_cells(run))
    if "small_total" in kinds:
        subjects = [cause.subject for cause in causes if cause.kind == "small_total"]
        reasons += (_on_small_cell(subject, analysis) for subject in subjects)
    return tuple(dict.fromkeys(map(one_line, reasons)))


def _in_words(cause: Cause, analysis: AnyAnalysis, run: Circumstances) -> str:
    reason = analysis.reasons.get(cause.kind) or _OF_STUDY.get(cause.kind, cause.kind)
    sites = some_of([analysis.plan.sites[site] for site in cause.sites], SHOWN_SITES)
    unit = "persons" if any(answer.counts_persons for answer in run.answers.values()) else "rows"
    minimum = run.config.share_min_count
    return reason.format(subject=cause.subject, sites=sites or "one or more sites", minimum=minimum, unit=unit)


def _from_remarks(analysis: AnyAnalysis, index: int, run: Circumstances) -> Iterator[str]:
    sites_by_cause = defaultdict[str, list[str]](list)
    remarks = []
    for site, answer in run.answers.items():
        for remark in answer.remarks:
            if index in remark.analyses and (cause := _cause_of(remark, answer)):
                sites_by_cause[cause].append(site)
                remarks.append(remark)
    for cause, sites in sites_by_cause.items():
        yield f"At {some_of(sites, SHOWN_SITES)}, {cause}."
    yield from answers_to(remarks, in_plan=True)
    kinds = dict.fromkeys(remark.kind for remark in remarks if not remark.question)
    if kinds.keys() & (OBSTACLES.keys() - BEYOND_APPROVAL):
        yield _with_small_cells(run, may_share=BEYOND_TOTAL.isdisjoint(kinds))
    for kind in kinds:
        if kind == "small_cells":
            yield from (_on_small_cell(remark.column, analysis) for remark in remarks if remark.kind == kind)
        elif kind in _ADVICE:
            yield _advice(kind)
    if "unfit" in kinds and _has_bands(analysis):
        yield "If a value is outside the bands of cut(), add include.lowest = TRUE, or widen the breaks."


def _cause_of(remark: Remark, answer: FitAnswer) -> str:
    if remark.kind == "may_be_unlisted":
        return f"{quoted(remark.column)} may have a word that the analysis plan does not list"
    return remark.cause(answer.min_count, counts_persons=answer.counts_persons) if remark.kind in OBSTACLES else ""


def _has_bands(analysis: AnyAnalysis) -> bool:
    variables = [*analysis.plan.where, *variables_of(analysis.entry)]
    return any(isinstance(node, Bands) for variable in variables for node in nodes_of(variable.expression))


def _on_small_cell(subject: str, analysis: AnyAnalysis) -> str:
    """Return how to avoid the small cell of a variable or a criterion."""
    if any(criterion.text == subject for criterion in analysis.criteria):
        return "A criterion, and each condition in it, must keep and exclude enough: leave it out, or move its limit."
    numbers = (variable for variable in variables_of(analysis.entry) if not variable.levels)
    if any(number.text == subject and may_hide_split(number) for number in numbers):
        return "A computed number must not set a few rows apart: move its limits, or use the plain column."
    return _advice("small_cells")


def _advice(kind: RemarkKind) -> str:
    advice = _ADVICE[kind]
    return f"{advice[0].upper()}{advice[1:]}."


def _with_small_cells(run: Circumstances, *, may_share: bool = True) -> str:
    """Return the ways to the same analysis despite small cells."""
    if run.is_rehearsal:
        approve = "pass approve_small_cells=True"
        share = f"pass masked=True, share_min_count={run.minimum}"
    else:
        approve = "start the study again, and have these sites run fedbus site approve NAME --small-cells"
        share = f"they join with --share-min-count, and you add --masked --helper NAME --share-min-count {run.minimum}"
    if not may_share or run.config.users < FEWEST_MASKED_SITES or run.config.share_min_count:
        return f"To allow small cells, {approve}."
    return f"To allow small cells, {approve}. To apply the minimum to the total instead, {share}."
