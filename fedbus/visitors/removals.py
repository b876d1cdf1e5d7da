"""Describe a ``Removal`` in words, for the output of commands."""

from __future__ import annotations

from fedbus.agents.core.schemas.class_sums import Removal
from fedbus.data.wording import first_of

SHOWN_PARTS = 5
"""Most rounds and visitors that a sentence names."""


def parts_in(removal: Removal) -> str:
    """Return a phrase that lists the removed rounds and the names of the removed visitors, shortened if it is long."""
    rounds = [f"round {number}" for number in removal.rounds]
    return first_of([*rounds, *removal.visitors], SHOWN_PARTS)
