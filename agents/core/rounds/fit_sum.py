"""Add the sums of a fit's round as integers, with or without masks, and let the fit solve for the next model."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.fits.interface import LARGEST_TOTAL, UNIT, FitFailedError, Integers
from fedbus.agents.core.learning.encodings import REPORT_LENGTH, Buffer, UpdateSizeError, encoded_size
from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.rounds.round_sum import RoundSum
from fedbus.agents.core.rounds.server_update import AggregatedModel, NormLimit
from fedbus.agents.core.rounds.state import PendingUpdate
from fedbus.agents.core.rounds.unmasking import MaskedRoundSum, UnusableSumError, without_masks
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM, RoundPrivacy

_NOT_FROM_ROWS = "the sums of the round cannot come from rows, so a site has sent wrong ones"


class FitSum(RoundSum):
    """The total of a fit's round, modulo 2**64. No update has a weight, because its sums grow with its rows."""

    @cached_property
    def _total(self) -> NDArray[np.uint64]:
        return np.zeros(encoded_size(self._config.encoding, self._plan.values) // 8, np.uint64)

    def _new_limit(self) -> NormLimit:
        return NormLimit(self._state)

    @property
    def can_merge(self) -> bool:
        """False, because the updates are too few and too small to share the work."""
        return False

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update, unless it was added before. Raise UpdateSizeError if it has the wrong size."""
        if len(data) != self._total.nbytes:
            raise UpdateSizeError(f"the sums of this round take {self._total.nbytes} bytes, not {len(data)}")
        if not self.has(pending):
            self._total += np.frombuffer(data, "<u8")
            self.added[pending.sequence] = None

    def solve(self, parent: Buffer, helper_sums: Sequence[Buffer]) -> AggregatedModel:
        """Return the next model. Raise FitFailedError if the fit fails, or UnusableSumError for wrong masks."""
        # Imported here, because every agent imports this module, and only the aggregator of a fit solves.
        from fedbus.agents.core.fits.noisy.fit import noisy_fit_of
        from fedbus.agents.core.fits.registry import fit_named

        assert self._config.fit is not None
        fit = noisy_fit_of(self._config) or fit_named(self._config.fit)
        total = self._integers(helper_sums) / UNIT
        absent = sorted(set(self._config.sites) - self._state.counted.keys())
        if np.abs(total).max() > LARGEST_TOTAL:
            raise FitFailedError(_NOT_FROM_ROWS)
        try:
            with np.errstate(all="raise", under="ignore"):
                solved = fit.solve(total, bytes(parent), absent)
        except (ArithmeticError, LookupError, ValidationError, ValueError) as error:
            # Sums such as a negative count would otherwise stop the aggregator again at each retry.
            raise FitFailedError(f"{_NOT_FROM_ROWS} ({type(error).__name__})") from error
        return AggregatedModel(np.frombuffer(solved.model, "<f4"), None, solved=solved)

    def _integers(self, helper_sums: Sequence[Buffer]) -> Integers:
        return self._total.view(np.int64)


class MaskedFitSum(FitSum, MaskedRoundSum):
    """The same with masks. They cancel exactly, so the model has the same bits as without them."""

    def _integers(self, helper_sums: Sequence[Buffer]) -> Integers:
        terms = terms_of(self._config)
        self._check_inputs_of_helpers()
        total = without_masks(self._total, helper_sums, len(terms.helpers))
        # Owners send zeros in place of a report.
        if total[-REPORT_LENGTH:].any():
            raise UnusableSumError("the masks of the round do not cancel")
        self.privacy = RoundPrivacy(noise=0, clip_norm=MAX_CLIP_NORM, delta=terms.delta)
        return total[:-REPORT_LENGTH]
