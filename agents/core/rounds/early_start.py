"""Decide whether a round begins while its users are still being labelled, which can take a remote labeller minutes.

Usually, a round waits for all labels, and counts only the users who got one. With ``RoundStarted.while_labelling``, it
waits for the first such user, and counts all selected ones. Each of them then gets a task as soon as their labels
arrive, or ``task.dropped`` if there are none. So the round has the same tasks and the same model either way.
"""

from __future__ import annotations

from fedbus.agents.core.rounds.run_protection import protection_of
from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.schemas.run_config import RunConfig

MOST_USERS = 1_000
"""Most users of such a run. It has to assume the largest weight for each, which lowers the limit on the values of
an update. With this many users, the limit is still above 40."""


def starts_early(config: RunConfig, request: RoundStarted) -> bool:
    """Return whether a round is requested to begin during the labelling, and its run allows that."""
    if not request.while_labelling or config.users > MOST_USERS:
        return False
    # Any other round would prefer the users who are labelled first.
    waits_for_all = config.asynchronous is None and (request.quorum or config.quorum.fraction) == 1
    # Masks, noise and sums are planned for a known number of users.
    is_masked = bool(protection_of(config).helpers)
    has_plain_updates = not (is_masked or config.sends_sums)
    return waits_for_all and has_plain_updates and not config.population.keeps_examples
