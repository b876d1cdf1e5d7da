"""Define what the holder of a token may do and see at the gateway.

The roles ``watch``, ``train`` (ordinary clients) and ``admin`` (the operator) are ranked. Three further roles stand
apart: ``help`` is for a helper, ``site`` for a site, and ``research`` for a researcher.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Literal, get_args

from fedbus.agents.core.client_protocol.rate_limits import TokenBucket
from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, Progress, RunDeleted, UserEvaluated, UserJoined
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.audit import MAX_PERSON
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.tokens import (
    Role,
    TokenRole,
)

ROLES: tuple[Role, ...] = get_args(Role)
"""The ranked roles in ascending order. Each includes the rights of those before it."""
Required = Literal[TokenRole, "any", "work"]
"""The role that a request needs. ``any`` is every valid token, and ``work`` is ``train`` or ``site``."""
JOIN, OPEN, OPERATOR = "join", "open", "operator"
"""Names of the grants that do not come from ``fedbus token create``: for the gateway's own join token, for access
without a token, and for the operator."""


class AccessRefusedError(FedbusError):
    """The gateway refuses a client or a request because of its token.

    Attributes:
        code: ``token`` if the token is not valid, ``role`` if its role is not sufficient, ``one_run`` if it is for
            one run and the request needs more, ``token_full`` and ``too_many_feeds`` if it has no free connection or
            event feed, ``too_many_failures`` after many wrong tokens from the same address, ``away`` if the broker does
            not answer and the client's leases cannot be checked.
    """

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message, hint="ask the operator for a token: fedbus token create")
        self.code = code


@dataclass
class Grant:
    """The rights and limits of a token, shared by all its connections.

    Attributes:
        name: usually the token's ID. A site has ``site-NAME`` instead, which stays the same when it gets a new token.
            Built-in grants are named ``JOIN``, ``OPEN``, ``OPERATOR``, or ``OWN_HELPER`` for the operator's helper.
        max_clients: limit for ``clients``; None for no limit.
        rate_limit: limits the bytes per second that its clients send together.
        clients: number of connected clients.
        feeds: by IP address, the number of open event feeds: HTTP responses that send a run's events as they happen.
        on_end: callbacks that get the reason when the token expires or is revoked.
        helper: with the role ``help``, the only helper that the token speaks for.
        site: with the role ``site``, the only site that the token speaks for.
        run: the only run that the token opens; None for all runs.
        researcher: with the role ``research``, the person whose runs the token opens.
        token_id: the ID of a stored token.
        end_reason: why the token has ended; empty while it is valid.
    """

    name: str
    role: TokenRole
    max_clients: int | None = None
    rate_limit: TokenBucket = field(default_factory=lambda: TokenBucket(None))
    clients: int = 0
    feeds: Counter[str] = field(default_factory=Counter)
    on_end: set[Callable[[str], None]] = field(default_factory=set)
    helper: str | None = None
    run: str | None = None
    site: str | None = None
    researcher: str | None = None
    token_id: str = ""
    end_reason: str = ""

    @property
    def token(self) -> str:
        """The token's ID, or the name of a token that has none."""
        return self.token_id or self.name

    @property
    def person(self) -> str:
        """The name of the token's user, for events and the audit trail."""
        unnamed = f"the {self.role} token {self.token_id}" if self.token_id else f"the {self.name} token"
        if self.helper:
            return f"the helper {self.helper}"[:MAX_PERSON]
        return self.researcher or self.site or unnamed

    @contextlib.contextmanager
    def notifying(self, callback: Callable[[str], None]) -> Iterator[None]:
        """Call ``callback`` with the reason if the token ends within the block."""
        self.on_end.add(callback)
        try:
            yield
        finally:
            self.on_end.discard(callback)

    @contextlib.contextmanager
    def open_feed(self, limit: int, address: str = "") -> Iterator[None]:
        """Count an event feed until the block ends.

        Raises:
            AccessRefusedError: the token already has ``limit`` open feeds. A token for one run may be public, so one
                address gets only half of them.
        """
        if self.feeds.total() >= limit:
            raise AccessRefusedError("too_many_feeds", f"this token has {limit} open event feeds, which is the maximum")
        if self.run is not None and 2 * self.feeds[address] >= limit:
            raise AccessRefusedError("too_many_feeds", "your address has half of this token's event feeds")
        self.feeds[address] += 1
        try:
            yield
        finally:
            # Subtracting a counter also removes an address whose count falls to 0.
            self.feeds -= Counter([address])

    def allows(self, role: Required) -> bool:
        """Return whether the token's role includes ``role``. A gateway that needs no tokens allows everything."""
        # Without tokens, everybody has the grant ``OPEN``. Below, a role outside the ranks includes no other role.
        if role in ("any", self.role) or self.name == OPEN:
            return True
        if role == "work":
            return self.role == "site" or self.allows("train")
        if role not in ROLES or self.role not in ROLES:
            return False
        return ROLES.index(self.role) >= ROLES.index(role)

    def opens(self, run: str) -> bool:
        """Return whether the token is for this run, or for all runs."""
        return self.run in (None, run)

    def sees(self, message: Payload | Progress) -> bool:
        """Return whether the token gets this message of a run that it may follow."""
        if isinstance(message, OpenRunsCheckpoint | RunDeleted):
            # These events name other runs, which a token for only some runs must not learn of.
            return not (self.run or self.site or self.researcher)
        if self.site is not None:
            # A site sees the messages about itself, and those that are about no single user.
            return getattr(message, "user", self.site) == self.site
        # These two events describe the data of a site. Helpers do not get them, because another site may run a helper.
        return self.helper is None or not isinstance(message, UserJoined | UserEvaluated)

    def enter(self) -> None:
        """Count a new client.

        Raises:
            AccessRefusedError: the token has the maximum number of clients.
        """
        if self.max_clients is not None and self.clients >= self.max_clients:
            raise AccessRefusedError(
                "token_full", f"this token has {self.max_clients} connected clients, which is the maximum"
            )
        self.clients += 1

    def leave(self) -> None:
        """Stop counting a client."""
        self.clients -= 1
