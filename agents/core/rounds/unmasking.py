"""Add the masked updates of a round, and subtract the helpers' sums from them. This needs no secret.

What remains is the noisy sum of the updates and of the users' reports, in the format of ``privacy.masks``.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property, partial

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import REPORT_LENGTH, Buffer, UpdateSizeError
from fedbus.agents.core.privacy.accounting import terms_of
from fedbus.agents.core.privacy.masks import LARGEST_REPORTED_LOSS, largest_sum, mean_report, report_deviation
from fedbus.agents.core.rounds.round_sum import RoundSum
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted
from fedbus.agents.core.schemas.protection import RoundPrivacy
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.strategy import StrategyFailedError
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Ref

MAX_REPORT_DEVIATION = 0.1
"""The means of the users' reports are published only if the standard deviation of their noise is below this."""


class UnusableSumError(FedbusError):
    """The unmasked sum of a round cannot come from clipped updates, so a client or a helper sent wrong bytes.

    The masks hide who it was. Continue with `fedbus fork`, and invite only people whom you know.
    """

    code = "unusable_sum"


def helper_sums_of(state: RoundState) -> list[Ref] | None:
    """Return the sum of each helper's masks, or None until all helpers have answered."""
    replies = state.helper_replies
    if replies is None or not replies.are_complete:
        return None
    return [reply.sum for reply in replies.sums.values()]


def check_inputs_of_helpers(state: RoundState) -> None:
    """Raise UnusableSumError unless each helper has summed the masks of exactly the updates that count."""
    assert state.helper_replies is not None
    inputs = state.inputs_digest()
    for reply in state.helper_replies.sums.values():
        if reply.inputs != inputs:
            raise UnusableSumError(f"the helper {reply.helper} has added the masks of other updates")


def without_masks(masked: NDArray[np.uint64], sums: Sequence[Buffer], helpers: int) -> NDArray[np.int64]:
    """Subtract the sums of this many helpers from a masked total. Raise UnusableSumError if one has the wrong size."""
    if len(sums) != helpers or any(len(data) != masked.nbytes for data in sums):
        raise UnusableSumError(f"each helper's sum must have {masked.nbytes} bytes")
    total = masked.copy()
    for data in sums:
        total -= np.frombuffer(data, "<u8")
    return total.view(np.int64)


class MaskedSum:
    """The sum of a round's masked updates, modulo 2**64.

    Attributes:
        privacy: what ``model.published`` says about privacy. ``unmask`` sets it.
    """

    def __init__(self, started: RunStarted, planned: RoundPlanned) -> None:
        if planned.protection is None:
            raise UnusableSumError(f"the plan of round {planned.round} is that of a plain run")
        self._terms = terms_of(started.config)
        self._planned = planned.protection
        is_measured = not started.simulated or started.simulated.has_reports
        self._has_reports = is_measured and started.config.population.reports_scores
        """Whether the reports contain accuracy and loss. A simulation's own training function sends none."""
        self._total = np.zeros(planned.values + REPORT_LENGTH, np.uint64)
        self._users = 0
        self.privacy: RoundPrivacy | None = None

    def add(self, data: Buffer) -> None:
        """Add a masked update.

        Raises:
            UpdateSizeError: it has the wrong size; nothing was added.
        """
        if len(data) != self._total.nbytes:
            raise UpdateSizeError(f"a masked update takes {self._total.nbytes} bytes, not {len(data)}")
        self._total += np.frombuffer(data, "<u8")
        self._users += 1

    def unmask(self, sums: Sequence[Buffer]) -> NDArray[np.int64]:
        """Return the sum of the updates with the helpers' noise, in fixed point, int64 [parameters].

        Args:
            sums: the object of each helper's ``masks.summed``.

        Raises:
            UnusableSumError: a sum has the wrong size, or the result is too large for clipped updates and noise.
        """
        values = without_masks(self._total, sums, len(self._terms.helpers))
        self._check_magnitude(values)
        self.privacy = RoundPrivacy(
            noise=self._terms.noise,
            clip_norm=self._planned.clip_norm,
            epsilon=self._terms.epsilon_after(self._planned.participations),
            delta=self._terms.delta,
            **self._report_means(values),
        )
        return values[:-REPORT_LENGTH]

    def _check_magnitude(self, values: NDArray[np.int64]) -> None:
        """Refuse a sum that honest clients and helpers cannot cause. Masks that do not cancel leave huge values."""
        limit = partial(largest_sum, self._users, len(self._terms.helpers), self._terms.noise, self._planned.clip_norm)
        largest_value = limit()
        largest_norm = limit(values=len(values))
        magnitudes = np.abs(values.astype(np.float64))
        if magnitudes.max() > largest_value or np.linalg.norm(magnitudes) > largest_norm:
            raise UnusableSumError(f"the unmasked sum is too large for {self._users} clipped updates and their noise")

    def _report_means(self, values: NDArray[np.int64]) -> dict[str, float]:
        """Return the means of the users' reports by name, or none if they would be mostly noise."""
        if report_deviation(self._users, len(self._terms.helpers), self._terms.noise) >= MAX_REPORT_DEVIATION:
            return {}
        mean = mean_report(values, self._users, self._planned.clip_norm)
        means = {"unclipped": mean.unclipped}
        if self._has_reports:
            means |= {"accuracy": mean.accuracy, "loss": mean.loss * LARGEST_REPORTED_LOSS}
        return {name: round(value, 4) for name, value in means.items()}


class MaskedRoundSum(RoundSum):
    """Collects the updates of a protected round in a ``MaskedSum``. The strategy gets only their unmasked sum."""

    @cached_property
    def _masked(self) -> MaskedSum:
        return MaskedSum(self._started, self._planned)

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add a masked update, unless it was added before."""
        if not self.has(pending):
            self._masked.add(data)
            self.added[pending.sequence] = None

    @property
    def can_merge(self) -> bool:
        """Whether aggregators may split the round. They may not, as a helper can reject an update after the close."""
        return False

    @property
    def helper_sums(self) -> list[Ref] | None:
        """The sum of each helper's masks, or None until all helpers have answered."""
        return helper_sums_of(self._state)

    def finish(self, helper_sums: Sequence[Buffer]) -> RunningMean:
        """Return a new accumulator with the sum of the updates, without their masks.

        Raises:
            UnusableSumError: the masks do not cancel.
            StrategyFailedError: the strategy needs single updates.
        """
        check_inputs_of_helpers(self._state)
        users = len(self._state.counted)
        total = self._masked.unmask(helper_sums)
        self.privacy = self._masked.privacy
        # The model can be computed twice, and the total must not be added twice.
        self._accumulator = None
        accumulator = self._ready_accumulator()
        if not isinstance(accumulator, RunningMean):
            raise StrategyFailedError(f"strategy {self._config.strategy} needs single updates")
        # Every user has the weight 1. The bound ``largest`` only serves to detect an overflow, which ``unmask`` has
        # already ruled out.
        accumulator.merge(total.astype("<i8", copy=False).data.cast("B"), weights=[1] * users, largest=0.0)
        return accumulator
