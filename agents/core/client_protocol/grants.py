"""Describe the holder of a token, and count what its connections use. ``rights`` decides what it gets.

The roles ``watch``, ``train`` (ordinary clients) and ``admin`` (the operator) are ranked. Three further roles stand
apart: ``help`` is for a helper, ``site`` for a site, and ``research`` for a researcher.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal, get_args

from fedbus.agents.core.client_protocol.rate_limits import TokenBucket
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.audit import MAX_PERSON
from fedbus.bus.schemas.tokens import Purpose, Role, TokenRole

ROLES: tuple[Role, ...] = get_args(Role)
"""The ranked roles in ascending order. Each includes the rights of those before it."""
Bearer = Literal[TokenRole, "run watch", "run train", "phone", "viewer"]
"""A role, or a limited form of one: for one run, only for training (``phone``), or for pooled results (``viewer``)."""
JOIN, OPEN, OPERATOR = "join", "open", "operator"
"""Names of the grants that do not come from ``fedbus token create``: for the gateway's own join token, for access
without a token, and for the operator."""


class AccessRefusedError(FedbusError):
    """The gateway refuses a client or a request because of its token or its version.

    Attributes:
        code: ``token`` if the token is not valid, ``role`` if its role is not sufficient, ``one_run`` if it is for
            one run and the request needs more, ``token_full`` and ``too_many_feeds`` if it has no free connection or
            event feed, ``too_many_failures`` after many wrong tokens from the same address, ``away`` if the broker does
            not answer and the client's leases cannot be checked, ``version`` for a program of another version.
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
        only: what the token is limited to, within its role.
        token_id: the ID of a stored token.
        created: when a stored token was made.
        followed: the run whose event feed the token has opened last.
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
    only: Purpose | None = None
    token_id: str = ""
    created: datetime | None = None
    followed: str = ""
    end_reason: str = ""

    @property
    def bearer(self) -> Bearer:
        """The token's column in the table of rights."""
        if self.only is not None:
            return "phone" if self.only == "training" else "viewer"
        if self.run is not None:
            return "run train" if self.role == "train" else "run watch"
        return self.role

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

    def opens(self, run: str) -> bool:
        """Return whether the token is for this run, or for all runs."""
        return self.run in (None, run)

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
