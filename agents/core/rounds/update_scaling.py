"""Decide how much the server scales an update down before adding it, because it is too large or stale.

The factors follow from the events alone, so every reader of the stream gets the same model.

A round's median norm is known only when it closes. So updates are summed as they arrive, and the large ones are then
subtracted and added again, scaled down. The previous round's median would avoid that, but leave the first round open.

Clipping is off by default, because published methods do not clip. If users differ much, it hits those who learn most.
"""

from __future__ import annotations

from functools import cached_property

import numpy as np

from fedbus.agents.core.learning.limits import round_limit
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.bus.errors import FedbusError


class UpdateNormUnknownError(FedbusError):
    """A run clips updates to a multiple of their median norm, and an update was submitted without its norm."""

    code = "norm"


class NormLimit:
    """The L2 norm to which larger updates of a round are scaled down.

    It is ``fixed`` (the setting ``clip_norm``), a ``multiple`` of the accepted updates' median norm (the setting
    ``clip_to_median``), or the smaller of both.
    """

    def __init__(self, state: RoundState, fixed: float | None = None, multiple: float | None = None) -> None:
        self._state = state
        self._fixed = fixed
        self._multiple = multiple

    def reset(self) -> None:
        """Clear the cache of ``_final_norm``. Call this when the set of the round's accepted updates has changed."""
        vars(self).pop("_final_norm", None)

    @property
    def norm(self) -> float | None:
        """The limit, or None if there is none. With ``clip_to_median``, it is final only when the round has closed."""
        return self._fixed if self._state.closed is None else self._final_norm

    @cached_property
    def _final_norm(self) -> float | None:
        """The limit after the round has closed. Updates without weight do not count towards the median."""
        norms = [pending.update.norm for pending in self._state.counted.values() if pending.weight > 0]
        return round_limit([norm for norm in norms if norm is not None], self._fixed, self._multiple)

    def of(self, pending: PendingUpdate) -> float | None:
        """Return the norm to which this update has to be clipped, or None if it needs no clipping.

        For an update whose norm is not known, this is the limit, because the update may need clipping.
        """
        norm = pending.update.norm
        limit = self.norm
        if norm is None or limit is None:
            return limit
        return None if norm <= limit else limit

    def check(self, pending: PendingUpdate) -> None:
        """Check that the update has a norm if the limit depends on the median norm.

        Raises:
            UpdateNormUnknownError: it has none.
        """
        if pending.update.norm is None and self._multiple is not None:
            raise UpdateNormUnknownError("the run clips updates to their median norm, and this one has no norm")


def staleness_factor(spec: AsynchronousSpec | None, staleness: int) -> np.float32 | None:
    """Return the factor for the values of an update that is ``staleness`` models old, or None if it is 1.

    CPUs differ in the last digits of a power. Rounding to float32 nearly always gives them the same factor.
    """
    if spec is None or staleness <= 0 or spec.staleness_exponent == 0:
        return None
    return np.float32((1.0 + staleness) ** -spec.staleness_exponent)
