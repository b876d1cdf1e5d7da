"""Solve for the next model of a fit from the total of a round."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.learning.integer_sums import LARGEST_TOTAL, UNIT, Floats
from fedbus.agents.core.rounds.integer_sum import IntegerSum, MaskedIntegerSum
from fedbus.statistics.fits.interface import FitFailedError, Solved

_NOT_FROM_ROWS = "the sums of the round cannot come from rows, so a site has sent wrong ones"


class FitSum(IntegerSum):
    """The total of a fit's round."""

    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> Solved:
        """Return the next model. Raise FitFailedError if the fit fails, or UnusableSumError for wrong masks.

        Args:
            parent: the serialised model that the round began with.
            before: the server's state. Only a study has one.
            helper_sums: the sums of the masks to subtract, if the sites have masked their updates.
        """
        total = self._integers(helper_sums) / UNIT
        absent = sorted(set(self._config.sites) - self._state.counted.keys())
        try:
            if self._config.is_study:
                return self._solve_study(total, bytes(parent), absent, None if before is None else bytes(before))
            return self._solve_table(total, bytes(parent), absent)
        except (ArithmeticError, LookupError, ValidationError, ValueError) as error:
            # Impossible sums, such as a negative count, must fail the fit. As an unexpected error, they would stop the
            # aggregator at every retry.
            raise FitFailedError(f"{_NOT_FROM_ROWS} ({type(error).__name__})") from error

    def _solve_study(self, total: Floats, parent: bytes, absent: Sequence[str], before: bytes | None) -> Solved:
        from fedbus.statistics.studies.fit import StudyFit

        state = self._state
        fit = StudyFit(self._config, state.fit_answers, is_rehearsal=state.is_simulated, warnings=state.start_warnings)
        return fit.solve(total, parent, absent, before)

    def _solve_table(self, total: Floats, parent: bytes, absent: Sequence[str]) -> Solved:
        # Imported here, because every agent imports this module, and only the aggregator of a fit solves.
        from fedbus.statistics.fits.run_fit import fit_of
        from fedbus.statistics.fits.site_notes import with_site_notes, with_warnings
        from fedbus.statistics.fits.site_readers import label_conflicts, on_guessing_sites, on_other_labels

        if np.abs(total).max() > LARGEST_TOTAL:
            raise FitFailedError(_NOT_FROM_ROWS)
        if conflicts := label_conflicts(self._state.fit_answers, in_plan=False):
            raise FitFailedError(next(iter(conflicts.values())))
        fit = fit_of(self._config, filter(None, self._state.fit_answers.values()))
        with np.errstate(all="raise", under="ignore"):
            solved = fit.solve(total, parent, absent)
        if solved.result is None:
            return solved
        answers = {site: self._state.fit_answers.get(site) for site in self._config.sites if site not in absent}
        result = solved.result if self._config.row_epsilon else with_site_notes(solved.result, answers)
        warnings = [*on_guessing_sites(answers), *on_other_labels(answers, {}), *self._state.start_warnings]
        return solved._replace(result=with_warnings(result, warnings))


class MaskedFitSum(FitSum, MaskedIntegerSum):
    """The total of a fit's round in which the sites have masked their sums."""
