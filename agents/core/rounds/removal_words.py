"""Name what the operator takes out of a run's class sums."""

from __future__ import annotations

from fedbus.agents.core.schemas.class_sums import Removal
from fedbus.data.wording import first_of

SHOWN_PARTS = 5
"""Most rounds and visitors that a sentence names."""


def parts_in(removal: Removal) -> str:
    """Return the rounds and visitors for the middle of a sentence."""
    rounds = [f"round {number}" for number in removal.rounds]
    return first_of([*rounds, *removal.visitors], SHOWN_PARTS)
