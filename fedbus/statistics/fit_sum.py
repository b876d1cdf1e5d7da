"""Solve for the next model of a fit from the total of a round."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.learning.integer_sums import LARGEST_TOTAL, UNIT, Floats
from fedbus.agents.core.rounds.integer_sum import IntegerSum
from fedbus.agents.core.rounds.round_sum import SumInputs
from fedbus.agents.core.rounds.server_update import StoreResult
from fedbus.agents.core.schemas.fits import FitAnswer, FitProgress, StudyEnd
from fedbus.agents.core.schemas.run_dataset import lines_of
from fedbus.bus.process.installation import installed_version
from fedbus.statistics.fits.interface import FitFailedError, Solved, SolvedStudy

_NOT_FROM_ROWS = "the sums of the round cannot come from rows, so a site has sent wrong ones"


@dataclass(frozen=True)
class SolvedRound:
    """What a fit has made of a round's total, as the ``NewModel`` that the aggregator stores and publishes."""

    solved: Solved

    @property
    def model(self) -> bytes:
        """The serialised model."""
        return self.solved.model

    @property
    def server_state(self) -> bytes | None:
        """What an analysis plan keeps for its result."""
        return self.solved.server_state

    async def event_fields(self, store: StoreResult) -> Mapping[str, object]:
        """Return the progress of the fit, and store its result once it has one."""
        solved = self.solved
        if solved.study:
            return {"fit": FitProgress(sums=0, study=await _stored(solved.study, store))}
        result = await store(solved.result) if solved.result else None
        return {"fit": FitProgress(sums=solved.sums, result=result, begins_again=solved.begins_again)}


async def _stored(study: SolvedStudy, store: StoreResult) -> StudyEnd:
    result = await store(study.result.with_version(installed_version()))
    return StudyEnd(result=result, analyses=study.analyses, refused=study.refused)


class FitSum(IntegerSum):
    """The total of a fit's round. The subclasses import their solvers late, so that a run loads only one."""

    def __init__(self, inputs: SumInputs) -> None:
        super().__init__(inputs)
        self._joined = inputs.joined

    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> SolvedRound:
        """Return the next model. Raise FitFailedError if the fit fails, or UnusableSumError for wrong masks."""
        total = self.integers(helper_sums) / UNIT
        absent = sorted(set(self._config.sites) - self._state.counted.keys())
        try:
            return SolvedRound(self._solve(total, bytes(parent), absent, None if before is None else bytes(before)))
        except (ArithmeticError, LookupError, ValidationError, ValueError) as error:
            # Impossible sums, such as a negative count, must fail the fit. As an unexpected error, they would stop the
            # aggregator at every retry.
            raise FitFailedError(f"{_NOT_FROM_ROWS} ({type(error).__name__})") from error

    @abstractmethod
    def _solve(self, total: Floats, parent: bytes, absent: Sequence[str], before: bytes | None) -> Solved: ...

    @property
    def _answers(self) -> dict[str, FitAnswer | None]:
        return {site: joined.fit for site, joined in self._joined.items()}

    @property
    def _start_warnings(self) -> tuple[str, ...]:
        """The warnings at the start of a run at sites, which its result repeats."""
        return lines_of(self._started.findings) if self._config.sites else ()


class StudySum(FitSum):
    """The total of a round of an analysis plan."""

    def _solve(self, total: Floats, parent: bytes, absent: Sequence[str], before: bytes | None) -> Solved:
        from fedbus.statistics.studies.fit import StudyFit

        is_rehearsal = self._started.simulated is not None
        fit = StudyFit(self._config, self._answers, is_rehearsal=is_rehearsal, warnings=self._start_warnings)
        return fit.solve(total, parent, absent, before)


class TableSum(FitSum):
    """The total of a round of a linear or additive model."""

    def _solve(self, total: Floats, parent: bytes, absent: Sequence[str], before: bytes | None) -> Solved:
        from fedbus.statistics.fits.model import read_model
        from fedbus.statistics.fits.results.site_notes import with_site_notes, with_title_for_sites, with_warnings
        from fedbus.statistics.fits.run_fit import fit_of
        from fedbus.statistics.fits.site_answers import label_conflicts, missing_ids, on_other_labels
        from fedbus.statistics.studies.differences import differences_among, stopping

        if np.abs(total).max() > LARGEST_TOTAL:
            raise FitFailedError(_NOT_FROM_ROWS)
        all_answers = self._answers
        if conflicts := label_conflicts(all_answers, in_plan=False):
            raise FitFailedError(next(iter(conflicts.values())))
        formula = read_model(parent).formula
        answered = {site: answer for site, answer in all_answers.items() if answer}
        doubts = differences_among([variable.name for variable in formula.variables], answered.values())
        if doubt := next(stopping(doubts, self._start_warnings), None):
            raise FitFailedError(doubt.refusal(in_plan=False))
        is_clustered = any(answer.has_clusters for answer in answered.values())
        if refusal := missing_ids(answered, formula.label.name, is_clustered=is_clustered, in_plan=False):
            raise FitFailedError(refusal)
        fit = fit_of(self._config, answered.values())
        with np.errstate(all="raise", under="ignore"):
            solved = fit.solve(total, parent, absent)
        if solved.result is None:
            return solved
        answers = {site: all_answers.get(site) for site in self._config.sites if site not in absent}
        result = solved.result if self._config.row_epsilon else with_site_notes(solved.result, answers)
        model = read_model(solved.model)
        if len(answers) > 1 or (model.grouping and model.grouping.users):
            result = with_title_for_sites(result, model)
        warnings = [*on_other_labels(answers, {}), *self._start_warnings]
        return solved._replace(result=with_warnings(result, warnings))
