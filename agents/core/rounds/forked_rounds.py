"""Map the rounds of a forked run to those of the run that it continues."""

from __future__ import annotations

from fedbus.agents.core.schemas.events import RunStarted


def round_since_origin(started: RunStarted, number: int) -> int:
    """Return the number that round ``number`` would have if the run had not been forked.

    Seeds, the selected users, stragglers and the learning rate of a round depend on this number. So a fork without
    other settings repeats the rest of the original run. For other runs, it is ``number``.
    """
    origin = started.forked_from
    return number if origin is None else origin.earlier_rounds + origin.round + number
