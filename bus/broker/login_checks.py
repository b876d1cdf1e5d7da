"""Tell what this version allows a login, to explain why a broker refuses it.

A broker keeps the permissions with which it was started. So if it denies what ``permissions.py`` allows, its config
comes from an earlier version.
"""

from __future__ import annotations

from typing import TypeGuard

from fedbus.bus.broker.permissions import denied_subjects, writable_subjects
from fedbus.bus.broker.settings import inbox_prefix
from fedbus.bus.errors import BrokerOutdatedError, NoWordsError
from fedbus.bus.schemas.buckets import buckets_of
from fedbus.bus.schemas.payload import OPERATOR, roles
from fedbus.bus.schemas.subjects import matches


def outdated_error(address: str) -> BrokerOutdatedError:
    """Return the error for a broker at ``address`` that refuses what this version's permissions allow."""
    return BrokerOutdatedError(
        f"the broker at {address} runs with the logins of an earlier version",
        hint="restart it with this version; for your own nats-server, repeat your `fedbus nats-config`",
    )


def should_allow(role: str | None, subject: str) -> bool:
    """Return whether this version's permissions let ``role`` publish on ``subject``."""
    if not is_role(role):
        return False
    return _matches_any(writable_subjects(role), subject) and not _matches_any(denied_subjects(role), subject)


def is_own_inbox(role: str | None, subject: str) -> bool:
    """Return whether this version's permissions let ``role`` receive replies on ``subject``, which is in lower case."""
    return is_role(role) and subject.startswith(f"{inbox_prefix(role)}.".lower())


def is_agent(user: str | None) -> bool:
    """Return whether a login is a role other than the operator. Such a login may not create streams."""
    return user != OPERATOR and is_role(user)


def is_role(user: str | None) -> TypeGuard[str]:
    """Return whether a login is that of a role. Any other login has no limits that fedbus knows of."""
    try:
        return user is not None and user in roles()
    except NoWordsError:
        # The permissions are derived from the declared events, and this process has not declared any.
        return False


def readable_buckets(user: str | None) -> list[str]:
    """Return the names of the buckets that a login may read, the shared one first."""
    return buckets_of(user if is_role(user) else OPERATOR)


def _matches_any(filters: list[str], subject: str) -> bool:
    return any(matches(filter_, subject) for filter_ in filters)
