"""Add places to a round in which visitors send more than one update.

A place accepts only one update, but class sums are sent again after each new answer. So the dispatcher adds a *further
place* for each one that a returning visitor has used.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.kinds import FurtherUsers
from fedbus.agents.core.schemas.events import RoundPlanned, UpdateSubmitted
from fedbus.bus.schemas.payload import Payload


class FurtherPlaces(FurtherUsers):
    """The places that the dispatcher adds to a run's newest round."""

    def __init__(self, planned_places: int) -> None:
        self._planned_places = planned_places
        self._round = 0
        self._filled: set[str] = set()
        self._visitors: set[str] = set()

    def fold(self, data: Payload) -> None:
        """Apply one event of the run. Applying it twice changes nothing."""
        if isinstance(data, RoundPlanned) and data.round > self._round:
            self._round = data.round
            self._filled.clear()
            self._visitors.clear()
        elif isinstance(data, UpdateSubmitted) and data.round == self._round:
            self._filled.add(data.user)
            self._visitors.add(data.client)

    def of_round(self, number: int) -> tuple[str, ...]:
        """Return the further places so far, named like the users of the run's dataset."""
        # Each visitor's first update uses a planned place. Every other update needs a further one.
        count = len(self._filled) - len(self._visitors) if number == self._round else 0
        first = self._planned_places + 1
        return tuple(f"place-{first + offset}" for offset in range(count))
