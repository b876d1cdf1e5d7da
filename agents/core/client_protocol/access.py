"""Access control of the gateway: join tokens, their roles and their limits.

Wrong tokens do not lock out their address, because honest clients can share it, for example behind a proxy.
"""

from __future__ import annotations

import contextlib
import hmac
from collections import Counter, OrderedDict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal, get_args

from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, Progress, RunDeleted, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.audit import MAX_PERSON
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.tokens import (
    Role,
    TokenRecord,
    TokenRole,
    digest_of,
    expired_sites,
    holder_of,
    id_of,
    invited_sites,
)

ROLES: tuple[Role, ...] = get_args(Role)
"""The roles in ascending order. Each includes the rights of those before it."""
Required = Literal[TokenRole, "any", "work"]
"""The role that a request needs. ``any`` is every valid token, and ``work`` is ``train`` or ``site``."""
FAILURES_REMEMBERED = 10_000
"""Maximum number of IP addresses whose wrong tokens are counted. Above it, the address whose last wrong token is oldest
is removed."""
BURST_S = 2.0
"""Seconds' worth of units that a token bucket allows at once, so that a batch of messages is not slowed down."""
UNGUESSABLE_LENGTH = 22
"""Minimum characters of a join token that counts as impossible to guess. Random base64 of this length has 132 bits."""
JOIN, OPEN, OPERATOR = "join", "open", "operator"
"""Names of the grants that do not come from ``fedbus token create``: for the gateway's own join token, for access
without a token, and for the operator."""
_DIGEST_OF_NOTHING = digest_of("")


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


class TokenBucket:
    """A rate limiter that returns waiting times and rejects nothing: ``rate`` units per second; None for no limit.

    Source: the token bucket of RFC 2697, except that the bucket may be overdrawn.
    """

    def __init__(self, rate: float | None) -> None:
        self._rate = rate
        self._ahead_s = 0.0
        self._at = 0.0

    def delay(self, cost: float, now: float) -> float:
        """Take ``cost`` units and return how many seconds to wait before taking more."""
        if self._rate is None:
            return 0.0
        self._ahead_s = max(0.0, self._ahead_s - max(0.0, now - self._at)) + cost / self._rate
        self._at = now
        return max(0.0, self._ahead_s - BURST_S)


@dataclass
class Grant:
    """The rights and limits of a token, shared by all its connections.

    Attributes:
        name: the token's ID, or a site's ``holder_of``, ``JOIN``, ``OPEN``, ``OPERATOR`` or ``OWN_HELPER``.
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
            self.feeds -= Counter([address])

    def allows(self, role: Required) -> bool:
        """Return whether the token's role includes ``role``. An open gateway allows everything."""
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
            # These events name other runs.
            return not (self.run or self.site or self.researcher)
        if self.site is not None:
            return getattr(message, "user", self.site) == self.site
        # A site can be a helper, too.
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


class AccessTable:
    """The tokens that the gateway accepts.

    Args:
        join_token: a token for training that never expires; empty for none.
        operators_token: a token for administration that never expires; empty for none.
        helpers_token: a token for the operator's helper that never expires; empty for none.
        open_without: allow everything without a token until the operator creates one. This has no effect if there is a
            ``join_token``. Tokens that fedbus commands create for themselves do not end the free access, because that
            would lock out every client.
    """

    def __init__(
        self, join_token: str, *, open_without: bool, operators_token: str = "", helpers_token: str = ""
    ) -> None:
        self._helper = Grant(OWN_HELPER, "help", helper=OWN_HELPER)
        self._helper_digest = digest_of(helpers_token) if helpers_token else ""
        self._operator = Grant(OPERATOR, "admin")
        self._operator_digest = digest_of(operators_token) if operators_token else ""
        self._join = Grant(JOIN, "train")
        self._join_digest = digest_of(join_token) if join_token else ""
        self._join_is_guessable = len(join_token) < UNGUESSABLE_LENGTH
        self._open = Grant(OPEN, "admin") if open_without and not join_token else None
        self._records: dict[str, TokenRecord] = {}
        self._learned: dict[str, TokenRecord] = {}
        self._grants: dict[str, Grant] = {}

    @property
    def is_open(self) -> bool:
        """True if clients need no token."""
        return self._open is not None and all(record.is_of_command for record in self._records.values())

    def check(self, token: str, role: Required, now: datetime, *, after_failures: bool = False) -> Grant:
        """Return the token's grant.

        Args:
            after_failures: many wrong tokens came from the same address. Then the gateway's own join token is refused
                if it is short enough to guess. Tokens that the operator created cannot be guessed.

        Raises:
            AccessRefusedError: the token is unknown or has ended, or its role does not include ``role``.
        """
        grant = self._find(token, now, after_failures)
        if not grant.allows(role):
            wanted = "train" if role == "work" else role
            raise AccessRefusedError("role", f"this token has the role {grant.role}, but {wanted} is required")
        return grant

    def sites(self, now: datetime) -> dict[str, bool]:
        """Return whether each invited site has a valid token."""
        return invited_sites(self._records.values(), now)

    def expired_sites(self, now: datetime) -> set[str]:
        """Return the sites whose invitation has expired."""
        return expired_sites(self._records.values(), now)

    def update(self, records: Iterable[TokenRecord], now: datetime) -> None:
        """Replace the token records, and end the grants of tokens that are not valid any more."""
        self._records = {record.id: record for record in records}
        # A record from ``learn`` may be newer than ``records``, and is kept until they contain it.
        self._learned = {name: record for name, record in self._learned.items() if name not in self._records}
        self._records |= self._learned
        self._apply(now)

    def is_unknown(self, token: str) -> bool:
        """Return whether the token may have been created after the latest ``update``."""
        return bool(id_of(token)) and id_of(token) not in self._records

    def learn(self, record: TokenRecord, now: datetime) -> None:
        """Add one record that was created after the latest ``update``."""
        if record.id not in self._records:
            self._records[record.id] = self._learned[record.id] = record
            self._apply(now)

    def _apply(self, now: datetime) -> None:
        if self._open is not None and not self.is_open:
            self._end(self._open, "a join token is required now")
        self.expire(now)

    def expire(self, now: datetime) -> None:
        """End the grants of expired tokens."""
        for name, grant in list(self._grants.items()):
            record = self._records.get(name)
            ended = record.ended(now) if record is not None else "the token does not exist any more"
            if ended is not None:
                del self._grants[name]
                grant.end_reason = ended
                self._end(grant, ended)

    def _find(self, token: str, now: datetime, after_failures: bool) -> Grant:
        digest = digest_of(token)
        if self._helper_digest and hmac.compare_digest(digest, self._helper_digest):
            return self._helper
        if self._open is not None and self.is_open:
            return self._open
        if self._operator_digest and hmac.compare_digest(digest, self._operator_digest):
            return self._operator
        is_join = bool(self._join_digest) and hmac.compare_digest(digest, self._join_digest)
        if is_join and not (after_failures and self._join_is_guessable):
            return self._join
        record = self._records.get(id_of(token))
        # Compare digests even if the ID is unknown. Otherwise the response time would reveal which IDs exist.
        genuine = hmac.compare_digest(digest, record.sha256 if record is not None else _DIGEST_OF_NOTHING)
        if record is None or not genuine:
            raise AccessRefusedError("token", "the join token is wrong" if token else "a join token is required")
        if (ended := record.ended(now)) is not None:
            raise AccessRefusedError("token", ended)
        rate_limit = TokenBucket(record.limits.bytes_per_s)
        name = holder_of(record.site) if record.site else record.id
        grant = Grant(
            name,
            record.role,
            record.limits.clients,
            rate_limit,
            helper=record.helper,
            run=record.run,
            site=record.site,
            researcher=record.researcher,
            token_id=record.id,
        )
        return self._grants.setdefault(record.id, grant)

    def _end(self, grant: Grant, reason: str) -> None:
        for callback in list(grant.on_end):
            callback(reason)


class Failures:
    """Counts wrong tokens by IP address, to prevent guessing.

    An address may fail ``limit`` times within ``window_s`` seconds.
    """

    def __init__(self, limit: int, window_s: float = 60.0) -> None:
        self._limit = limit
        self._window_s = window_s
        self._seen: OrderedDict[str, tuple[float, int]] = OrderedDict()

    def count(self, address: str, now: float) -> None:
        """Count a wrong token from this address."""
        since, times = self._seen.pop(address, (now, 0))
        self._seen[address] = (now, 1) if now - since >= self._window_s else (since, times + 1)
        while len(self._seen) > FAILURES_REMEMBERED:
            self._seen.popitem(last=False)

    def wait_s(self, address: str, now: float) -> float:
        """Return how many seconds the address must wait after too many wrong tokens; 0 if it need not wait."""
        since, times = self._seen.get(address, (now, 0))
        return max(0.0, since + self._window_s - now) if times >= self._limit else 0.0
