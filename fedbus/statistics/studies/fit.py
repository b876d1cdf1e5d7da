"""Advance all analyses of a study by one round.

The first round only settles which analyses take place, so no site sends sums for one that another site refuses.
A study never begins again: the difference between two attempts would show the rows that have changed.

The analyses share one fit, which takes as many rounds as the slowest of them. As separate runs, each would need its own
approval, and no operator would see that two of them differ by one patient.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

import numpy as np

from fedbus.agents.core.learning.integer_sums import LARGEST_TOTAL, Floats
from fedbus.agents.core.learning.threads import one_thread
from fedbus.agents.core.schemas.fits import MAX_SUMS, FitAnswer
from fedbus.agents.core.schemas.protection import FEWEST_MASKED_SITES
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.data.wording import listed
from fedbus.statistics.fits.interface import Fit, FitFailedError, Solved, SolvedStudy
from fedbus.statistics.studies.conclusion import conclusion_of
from fedbus.statistics.studies.contributor import StudyContributor
from fedbus.statistics.studies.layout import Layout
from fedbus.statistics.studies.limits import MAX_STUDY_ROUNDS
from fedbus.statistics.studies.model import AnalysisProgress, Cause, SetAside, StudyModel, StudyProgress, read_study
from fedbus.statistics.studies.reasons import Circumstances
from fedbus.statistics.studies.refusals import WRONG_NUMBERS, AnalysisRefusedError, Refusal
from fedbus.statistics.studies.registry import AnyAnalysis
from fedbus.statistics.studies.singled_out import shared_counts
from fedbus.statistics.studies.subsets import shared_subsets


class StudyFit(Fit[StudyContributor]):
    """The fit of a plan. The arguments after ``config`` affect only the result, and no model."""

    def __init__(
        self,
        config: RunConfig,
        answers: Mapping[str, FitAnswer | None] | None = None,
        *,
        is_rehearsal: bool = False,
        warnings: tuple[str, ...] = (),
    ) -> None:
        self._minimum = config.share_min_count
        in_order = sorted(answers.items()) if answers else []
        by_site = {site: answer for site, answer in in_order if answer}
        self._circumstances = Circumstances(config, by_site, is_rehearsal, warnings)

    def layout_of(self, model: StudyModel) -> Layout:
        """Return the layout of the updates that a model asks for."""
        return Layout(model, shares_minimum=self._minimum is not None)

    @one_thread()
    def sums(self, examples: StudyContributor, model: bytes) -> Floats:
        """Return a site's update. Raise ValueError or PlanError if the model does not belong to its plan."""
        return examples.sums_at(read_study(model), self._minimum)

    @one_thread()
    def solve(self, total: Floats, model: bytes, absent: Sequence[str], server_state: bytes | None = None) -> Solved:
        """Return the next model. Raise FitFailedError if a site is absent, or has changed its rows."""
        parent = read_study(model)
        layout = self.layout_of(parent)
        stamps = float(total[0])
        if absent:
            raise FitFailedError(
                f"an analysis plan needs all its sites; start it again with or without {listed(absent)}"
            )
        if not layout.is_first and stamps != parent.progress.stamps:
            raise FitFailedError("a site has changed its rows or lost its folder during the study; start it again")

        analyses = list(parent.progress.analyses)
        aside = SetAside.model_validate_json(server_state or b"{}").sums.copy()
        for index, causes, sums in layout.blocks(total):
            analyses[index] = AnalysisProgress(causes=causes) if causes else self._advanced(parent, index, sums)
            has_advanced = not (layout.is_first or analyses[index].causes)
            if has_advanced and (for_result := parent.analyses[index].set_aside(parent.states[index], sums)):
                aside[index] = for_result
        progress = StudyProgress(rounds=parent.progress.rounds + 1, stamps=stamps, analyses=tuple(analyses))
        study = replace(parent, progress=progress)
        if layout.is_first and self._minimum:
            study = _refusing(study, _refusals_of_total(study, layout, total, self._minimum))
        study = self._within_limits(study)

        if study.open_lengths:
            next_state = SetAside(sums=aside).model_dump_json().encode() if aside else None
            return Solved(study.to_bytes(), self.layout_of(study).length, server_state=next_state)
        result = conclusion_of(study, SetAside(sums=aside), self._circumstances)
        return Solved(study.to_bytes(), study=SolvedStudy(result, len(result.results), len(result.refused)))

    def _advanced(self, parent: StudyModel, index: int, total: Floats) -> AnalysisProgress:
        """Return one analysis after a round in which no site has refused it."""
        analysis = parent.analyses[index]
        if np.abs(total).max() > LARGEST_TOTAL:
            return _refused(Refusal(kind="wrong_numbers"))
        try:
            with np.errstate(all="raise", under="ignore"):
                if parent.progress.rounds == 0:
                    return self._admitted(analysis, sites_with_rows=total[0], counts=total[1:])
                state = analysis.advanced(parent.states[index], total).model_dump(mode="json")
            # A state that cannot be read back would cost all analyses in the next round.
            analysis.sums_length(analysis.state_type.model_validate(state))
        except AnalysisRefusedError as error:
            return _refused(error.refusal)
        except WRONG_NUMBERS:
            return _refused(Refusal(kind="wrong_numbers"))
        return AnalysisProgress(state=state)

    def _admitted(self, analysis: AnyAnalysis, sites_with_rows: float, counts: Floats) -> AnalysisProgress:
        """Return an analysis after the first round. Every site reads the model, so it must not keep the counts."""
        if sites_with_rows < 1:
            return _refused(Refusal(kind="no_rows"))
        if analysis.plan.is_masked and sites_with_rows < FEWEST_MASKED_SITES:
            return _refused(Refusal(kind="few_masked_sites"))
        small_cells = analysis.small_cells(counts, self._minimum) if self._minimum else ()
        subjects = dict.fromkeys(cell.subject for cell in small_cells)
        causes = (Cause(kind="small_total" if subject else "few_in_total", subject=subject) for subject in subjects)
        return AnalysisProgress(causes=tuple(causes))

    def _within_limits(self, study: StudyModel) -> StudyModel:
        """Refuse what is open after the last round, and the largest analyses while an update has no room for all."""
        if study.progress.rounds == MAX_STUDY_ROUNDS:
            return _refusing(study, dict.fromkeys(study.open_lengths, Refusal(kind="many_rounds")))
        while self.layout_of(study).length > MAX_SUMS:
            largest = max(study.open_lengths, key=study.open_lengths.__getitem__)
            study = _refusing(study, {largest: Refusal(kind="many_sums")})
        return study


def _refusals_of_total(study: StudyModel, layout: Layout, total: Floats, minimum: int) -> dict[int, Refusal]:
    """Judge the counts at the end of the first update. An analysis with a small condition blocks no other."""
    _, differences, of_conditions = np.split(total, [layout.end_of_blocks, layout.end_of_differences])
    still_open = study.states.keys()
    subsets = shared_subsets(study.analyses)
    close = subsets.refusals(differences, still_open, minimum)
    if not layout.has_conditions:
        return close
    small = shared_counts(study.analyses).refusals(of_conditions, still_open, minimum)
    # A close pair tells the analyst more about the cause.
    refusals = {index: close.get(index, refusal) for index, refusal in small.items()}
    return refusals | subsets.refusals(differences, still_open - small.keys(), minimum)


def _refused(refusal: Refusal) -> AnalysisProgress:
    return AnalysisProgress(causes=(Cause(kind=refusal.kind, subject=refusal.subject),))


def _refusing(study: StudyModel, refusals: Mapping[int, Refusal]) -> StudyModel:
    analyses = list(study.progress.analyses)
    for index, refusal in refusals.items():
        analyses[index] = _refused(refusal)
    return replace(study, progress=study.progress.model_copy(update={"analyses": tuple(analyses)}))
