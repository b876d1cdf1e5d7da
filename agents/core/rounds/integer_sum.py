"""Add updates that are sums over examples in fixed point, with or without masks."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import REPORT_LENGTH, Buffer, UpdateSizeError, encoded_size
from fedbus.agents.core.learning.integer_sums import Integers
from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.rounds.round_sum import RoundSum
from fedbus.agents.core.rounds.server_update import AggregatedModel
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.unmasking import MaskedRoundSum, UnusableSumError, without_masks
from fedbus.agents.core.rounds.update_scaling import NormLimit
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM, RoundPrivacy
from fedbus.statistics.fits.interface import Solved


class IntegerSum(RoundSum, ABC):
    """The total of a round, modulo 2**64. No update has a weight, because its sums grow with its examples."""

    @cached_property
    def _total(self) -> NDArray[np.uint64]:
        return np.zeros(encoded_size(self._config.encoding, self._plan.values) // 8, np.uint64)

    def _new_limit(self) -> NormLimit:
        """Return a limit that clips nothing, because the statistics must stay exact."""
        return NormLimit(self._state)

    @property
    def can_merge(self) -> bool:
        """Whether several aggregators may split the round. These updates are too few and too small for that."""
        return False

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update, unless it was added before. Raise UpdateSizeError if it has the wrong size."""
        self._check_size(data)
        if not self.has(pending):
            self._total += np.frombuffer(data, "<u8")
            self.added[pending.sequence] = None

    def _check_size(self, data: Buffer) -> None:
        if len(data) != self._total.nbytes:
            raise UpdateSizeError(f"the sums of this round take {self._total.nbytes} bytes, not {len(data)}")

    @abstractmethod
    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> AggregatedModel | Solved:
        """Return the next model, from the total, the previous model (``parent``) and the server state (``before``)."""

    def _integers(self, helper_sums: Sequence[Buffer]) -> Integers:
        """Return the total as signed integers, for ``solve``."""
        return self._total.view(np.int64)


class MaskedIntegerSum(IntegerSum, MaskedRoundSum):
    """The total of masked sums. The masks cancel exactly, so it has the same bits as without them."""

    def _integers(self, helper_sums: Sequence[Buffer]) -> Integers:
        """Return the total without its masks, and set ``privacy``, which is published with the model.

        Raises:
            UnusableSumError: a helper has added the masks of other updates, or the masks do not cancel.
        """
        terms = terms_of(self._config)
        self._check_inputs_of_helpers()
        total = without_masks(self._total, helper_sums, len(terms.helpers))
        # A masked update ends with a report of accuracy and loss, for which users of these runs send zeros. So any
        # other value there is the remainder of a mask.
        if total[-REPORT_LENGTH:].any():
            raise UnusableSumError("the masks of the round do not cancel")
        # Nothing was clipped, but the record requires a norm.
        self.privacy = RoundPrivacy(noise=0, clip_norm=self._config.clip_norm or MAX_CLIP_NORM, delta=terms.delta)
        return total[:-REPORT_LENGTH]
