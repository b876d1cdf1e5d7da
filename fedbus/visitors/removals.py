"""Recognise the request for a removal, and describe a removal for the output of commands."""

from __future__ import annotations

from fedbus.agents.core.schemas.class_sums import Removal
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.schemas.payload import Payload
from fedbus.data.wording import first_of

SHOWN_PARTS = 5
"""Most rounds and visitors that a sentence names."""


def round_before_removal(data: Payload) -> int:
    """Return the round that has to end because this event requests a removal, or else 0."""
    return data.round - 1 if isinstance(data, RoundStarted) and data.without else 0


def parts_in(removal: Removal) -> str:
    """Return a phrase that lists the removed rounds and the names of the removed visitors, shortened if it is long."""
    rounds = [f"round {number}" for number in removal.rounds]
    return first_of([*rounds, *removal.visitors], SHOWN_PARTS)
