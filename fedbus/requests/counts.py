"""Convert the counts that people give into the values that a config stores.

A quorum can be a number of updates, while a config has a fraction of the users.
"""

from __future__ import annotations

from fedbus.agents.core.schemas import fields
from fedbus.agents.core.schemas.draft import Draft
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.requests.data_defaults import DEFAULT_USERS


def convert_counts(draft: Draft, default_users: int = DEFAULT_USERS) -> Draft:
    """Return the settings with a count of updates as a fraction.

    Values of a wrong type stay as they are, and are refused when the draft is resolved.

    Raises:
        WrongUsageError: the run has no users, or the count is impossible.
    """
    users = draft.get(fields.USERS) if fields.USERS in draft else default_users
    _check_has_users(draft)

    updates = _quorum_count(draft)
    if updates is None or users is None:
        return draft
    if updates != int(updates):
        raise WrongUsageError("`quorum.fraction` is a fraction up to 1, or a whole number of updates")
    if updates > users:
        raise WrongUsageError(f"`quorum.fraction={updates:g}` is more than the run's {users} users")
    return draft.changed(fields.QUORUM_FRACTION.to(updates / users))


def _quorum_count(draft: Draft) -> float | None:
    """Return the quorum if it is above 1, and so means a number of updates."""
    quorum = draft.get(fields.QUORUM_FRACTION)
    return quorum if quorum is not None and quorum > 1 else None


def _check_has_users(draft: Draft) -> None:
    """Raise WrongUsageError if ``users`` is given, but is 0 or empty."""
    if fields.USERS not in draft or draft.is_on(fields.USERS):
        return
    if draft.is_on(fields.SITES):
        raise WrongUsageError("a run at sites cannot have `users`: each site is one user", hint="leave it out")
    raise WrongUsageError("`users` is at least 1")
