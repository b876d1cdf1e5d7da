"""Create the state machine of a round."""

from __future__ import annotations

from dataclasses import replace

from fedbus.agents.core.rounds.helper_replies import HelperReplies
from fedbus.agents.core.rounds.kinds import population_of
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import RunStarted


def round_state(started: RunStarted, number: int, *, rejects_outliers: bool = False) -> RoundState:
    """Return the state of round ``number`` before its first event.

    Args:
        rejects_outliers: whether the round closes without updates that are absurdly larger than the others. Readers
            that only follow a round, and never close it, do not need that.
    """
    config = started.config
    return replace(
        population_of(config).new_round(started, number),
        equal_weights=config.has_equal_weights,
        # ``Protection`` does not create this tracker, because then every view would have to import the strategies.
        helper_replies=None if config.protection is None else HelperReplies(config.protection),
        rejects_outliers=rejects_outliers,
    )
