"""The round's L2 clipping norm. It is computed from events only, so every reader of the stream gets the same value."""

from __future__ import annotations

from functools import cached_property

from fedbus.agents.core.learning.limits import round_limit
from fedbus.agents.core.rounds.state import PendingUpdate, RoundState
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import FedbusError


class UpdateNormUnknownError(FedbusError):
    """A run clips updates to a multiple of their median norm, and an update was submitted without its norm."""

    code = "norm"


class NormLimit:
    """The L2 norm to which larger updates of a round are scaled down.

    It is a fixed limit (``clip_norm``), a multiple of the accepted updates' median norm (``clip_to_median``), or the
    smaller of both.

    Args:
        clips: whether the run's strategy supports ``clip_to_median``.
    """

    def __init__(self, config: RunConfig, state: RoundState, *, clips: bool) -> None:
        self._state = state
        # If hostile users forge their updates, the limits apply to the forged ones: see ``attacks/forged_round.py``.
        is_forged = config.attack is not None and config.attack.changes_updates
        self._fixed = None if is_forged else config.clip_norm
        self._multiple = config.clip_to_median if clips and not is_forged else None

    @property
    def norm(self) -> float | None:
        """The limit, or None if there is none. With ``clip_to_median``, it is final only when the round has closed."""
        return self._fixed if self._state.closed is None else self._final_norm

    @cached_property
    def _final_norm(self) -> float | None:
        """The limit of a closed round, whose set of accepted updates is final."""
        norms = [pending.update.norm for pending in self._state.counted.values() if pending.weight > 0]
        return round_limit([norm for norm in norms if norm is not None], self._fixed, self._multiple)

    def of(self, pending: PendingUpdate) -> float | None:
        """Return the norm to which this update has to be clipped, or None if it needs no clipping.

        For an update whose norm is not known, this is the limit, because the update may need clipping.
        """
        norm, limit = pending.update.norm, self.norm
        return None if norm is not None and limit is not None and norm <= limit else limit

    def check(self, pending: PendingUpdate) -> None:
        """Check that the update has a norm if the limit depends on the median norm.

        Raises:
            UpdateNormUnknownError: it has none.
        """
        if pending.update.norm is None and self._multiple is not None:
            raise UpdateNormUnknownError("the run clips updates to their median norm, and this one has no norm")
