"""Solve for the next model of a fit from the total of a round.

A *fit* is a statistical model of a table, such as a logistic regression. Sites send sums over their rows instead of
trained weights, and the server takes one step of the solver in each round. ``agents/core/fits`` has the solvers.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from pydantic import ValidationError

from fedbus.agents.core.fits.interface import LARGEST_TOTAL, UNIT, FitFailedError
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.integer_sum import IntegerSum, MaskedIntegerSum
from fedbus.agents.core.rounds.server_update import AggregatedModel

_NOT_FROM_ROWS = "the sums of the round cannot come from rows, so a site has sent wrong ones"


class FitSum(IntegerSum):
    """The total of a fit's round. ``IntegerSum`` adds the updates, and the aggregator calls ``solve`` at the end."""

    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> AggregatedModel:
        """Return the next model. Raise FitFailedError if the fit fails, or UnusableSumError for wrong masks.

        Args:
            parent: the serialised model that the round began with.
            before: the server's state. It is unused, because a fit keeps all its state in the model.
            helper_sums: the sums of the masks to subtract, if the sites have masked their updates.
        """
        # Imported here, because every agent imports this module, and only the aggregator of a fit solves.
        from fedbus.agents.core.fits.noisy.fit import noisy_fit_of
        from fedbus.agents.core.fits.registry import fit_named

        assert self._config.fit is not None
        # ``config.fit`` names the model. If the sites add noise for differential privacy, it needs another solver.
        fit = noisy_fit_of(self._config) or fit_named(self._config.fit)
        # The sums are in fixed point, in which ``UNIT`` stands for 1.
        total = self._integers(helper_sums) / UNIT
        absent = sorted(set(self._config.sites) - self._state.counted.keys())
        if np.abs(total).max() > LARGEST_TOTAL:
            raise FitFailedError(_NOT_FROM_ROWS)
        try:
            with np.errstate(all="raise", under="ignore"):
                solved = fit.solve(total, bytes(parent), absent)
        except (ArithmeticError, LookupError, ValidationError, ValueError) as error:
            # Impossible sums, such as a negative count, must fail the fit. As an unexpected error, they would stop the
            # aggregator at every retry.
            raise FitFailedError(f"{_NOT_FROM_ROWS} ({type(error).__name__})") from error
        # The aggregator stores every model as a float32 array, so the serialised model's bytes are viewed as one.
        return AggregatedModel(np.frombuffer(solved.model, "<f4"), None, solved=solved)


class MaskedFitSum(FitSum, MaskedIntegerSum):
    """The total of a fit's round in which the sites have masked their sums."""
