"""Tell pages what the newest round of a run with visitors waits for.

fedbus/visitors/visitor_round.py has the rule that closes the round.
"""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RoundClosed, RoundPlanned, UpdateRejected, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.shared_model import Places
from fedbus.bus.schemas.payload import Payload


class OpenPlaces:
    """Follows the visitors of the newest planned round."""

    def __init__(self, config: RunConfig) -> None:
        self._config = config
        self._planned: RoundPlanned | None = None
        self._is_closed = False
        self._visitors: set[str] = set()
        """The clients that have submitted an update. Even a rejected one uses up a place."""
        self._valid: dict[str, str] = {}
        """The client of each place whose update is not rejected."""

    @property
    def _round(self) -> int:
        return self._planned.round if self._planned else 0

    def fold(self, data: Payload) -> None:
        """Apply the run's next event. Late events of earlier rounds change nothing."""
        match data:
            case RoundPlanned() if data.round > self._round:
                self._planned = data
                self._is_closed = False
                self._visitors.clear()
                self._valid.clear()
            case UpdateSubmitted() if data.round == self._round:
                self._visitors.add(data.client)
                self._valid[data.user] = data.client
            case UpdateRejected() if data.round == self._round and self._valid.get(data.user) == data.client:
                # A repetition is rejected although the first update counts.
                if data.code != "duplicate":
                    del self._valid[data.user]
            case RoundClosed() if data.round == self._round:
                self._is_closed = True

    def described(self) -> Places:
        """Return the round as pages get it."""
        config, planned = self._config, self._planned
        free = 0 if self._is_closed else max(0, config.users - len(self._visitors))
        # A round that takes labels out has no places, and the next one will.
        quorum = planned.quorum if planned and planned.users > 0 else config.users
        below_quorum = max(0, quorum - len(set(self._valid.values())))
        missing = min(free, below_quorum)
        period_s = config.visitors.period_s if config.visitors else None
        # A round that needs all its free places closes with the last one, whatever the time.
        has_spare_places = missing < free
        return Places(
            round=self._round,
            count=config.users,
            taken=len(self._visitors),
            max_examples=config.images_per_user,
            missing=missing,
            period_end=planned.time_after(period_s) if planned and period_s and has_spare_places else None,
        )
