"""Choose the state machine for the rounds of a run: synchronous, asynchronous, or with a website's visitors."""

from __future__ import annotations

from fedbus.agents.core.rounds.asynchronous import AsynchronousRound
from fedbus.agents.core.rounds.helper_replies import HelperReplies
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.schemas.events import (
    RunStarted,
)
from fedbus.visitors.removal_round import RoundWithRemovals
from fedbus.visitors.visitor_round import VisitorRound


def round_state(started: RunStarted, number: int, *, rejects_outliers: bool = False) -> RoundState:
    """Return the state of round ``number`` before its first event.

    Args:
        rejects_outliers: whether the round closes without updates that are absurdly larger than the others. Readers
            that only follow a round, and never close it, do not need that.
    """
    config = started.config
    # ``Protection`` does not create this tracker, because then every view would have to import the strategies.
    helper_replies = None if config.protection is None else HelperReplies(config.protection)
    equal_weights = config.has_equal_weights
    if config.visitors is not None:
        period_s = config.visitors.period_s or 0.0
        round_type = RoundWithRemovals if config.allows_revisions else VisitorRound
        return round_type(
            started.run,
            number,
            config.quorum,
            equal_weights=equal_weights,
            helper_replies=helper_replies,
            rejects_outliers=rejects_outliers,
            period_s=period_s,
        )
    spec = config.asynchronous
    if spec is None:
        return RoundState(
            started.run,
            number,
            config.quorum,
            equal_weights=equal_weights,
            helper_replies=helper_replies,
            rejects_outliers=rejects_outliers,
            # No other client can train on a site's data, so a round of sites has no deadline.
            waits_for_all=bool(config.sites),
        )
    return AsynchronousRound(
        started.run,
        number,
        config.quorum,
        equal_weights=equal_weights,
        helper_replies=helper_replies,
        rejects_outliers=rejects_outliers,
        period_s=spec.period_s,
        max_staleness=spec.max_staleness,
        is_last=number == config.rounds,
    )
