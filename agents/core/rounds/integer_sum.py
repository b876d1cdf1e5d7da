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
from fedbus.agents.core.rounds.server_update import NewModel
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.unmasking import UnusableSumError, check_inputs_of_helpers, helper_sums_of, without_masks
from fedbus.agents.core.schemas.protection import MAX_CLIP_NORM, RoundPrivacy
from fedbus.bus.schemas.values import Ref


class IntegerSum(RoundSum, ABC):
    """The total of a round, modulo 2**64. No update has a weight, because its sums grow with its examples."""

    _standing: Integers | None = None

    @cached_property
    def _total(self) -> NDArray[np.uint64]:
        return np.zeros(encoded_size(self._config.encoding, self._planned.values) // 8, np.uint64)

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

    def carry_over(self, standing: Sequence[Buffer]) -> None:
        """Let ``integers`` include these updates of earlier rounds. They replace those of an earlier call."""
        self._standing = np.zeros(len(self._total), np.int64) if standing else None
        for update in standing:
            self._standing += np.frombuffer(update, "<i8")

    def _check_size(self, data: Buffer) -> None:
        if len(data) != self._total.nbytes:
            raise UpdateSizeError(f"the sums of this round take {self._total.nbytes} bytes, not {len(data)}")

    @property
    def helper_sums(self) -> list[Ref] | None:
        """The helpers' sums of the masks, or None while one is missing. A round without users has no masks."""
        return helper_sums_of(self._state) if self._is_masked and self._planned.users else []

    @abstractmethod
    def solve(self, parent: Buffer, before: Buffer | None, helper_sums: Sequence[Buffer]) -> NewModel:
        """Return the next model.

        Args:
            parent: the model that the round began with.
            before: the server state that it began with, if any.
            helper_sums: the argument for ``integers``.

        Raises:
            StrategyBrokenError, UnusableSumError: the round fails.
        """

    def integers(self, helper_sums: Sequence[Buffer]) -> Integers:
        """Return the total, in which ``UNIT`` stands for 1. Masks cancel exactly, so they change no bit of it.

        Raises:
            UnusableSumError: a helper has added the masks of other updates, or the masks do not cancel.
        """
        if not self._is_masked:
            own = self._total.view(np.int64)
            return own if self._standing is None else own + self._standing
        terms = terms_of(self._config)
        check_inputs_of_helpers(self._state)
        total = without_masks(self._total, helper_sums, len(terms.helpers))
        # A masked update ends with a report of accuracy and loss, for which users of these runs send zeros. So any
        # other value there is the remainder of a mask.
        if total[-REPORT_LENGTH:].any():
            raise UnusableSumError("the masks of the round do not cancel")
        # Nothing was clipped, but the record requires a norm.
        self.privacy = RoundPrivacy(noise=0, clip_norm=self._config.clip_norm or MAX_CLIP_NORM, delta=terms.delta)
        return total[:-REPORT_LENGTH]
