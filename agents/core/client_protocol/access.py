"""Check the tokens that clients present to the gateway, and end their grants when they expire or are revoked.

Besides the stored tokens, there are up to three fixed ones from the gateway's settings. A site's *invitation* is its
token.

An IP address that sends wrong tokens is not locked out, because honest clients can share it, such as behind a proxy.
"""

from __future__ import annotations

import hmac
from collections.abc import Iterable
from datetime import datetime

from fedbus.agents.core.client_protocol.grants import JOIN, OPEN, OPERATOR, AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.rate_limits import TokenBucket
from fedbus.agents.core.client_protocol.rights import Kind, require
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.bus.schemas.invitations import expired_sites, holder_of, invited_sites
from fedbus.bus.schemas.tokens import TokenRecord, digest_of, id_of

UNGUESSABLE_LENGTH = 22
"""Minimum characters of a join token that counts as impossible to guess. Random base64 of this length has 132 bits."""
_DIGEST_OF_NOTHING = digest_of("")


class AccessTable:
    """The tokens that the gateway accepts.

    Args:
        join_token: a token for training that never expires; empty for none.
        operators_token: a token for administration that never expires; empty for none.
        helpers_token: a token that never expires, for the operator's own helper in secure aggregation; empty for none.
        open_without: allow everything without a token until the operator creates one. This has no effect if there is a
            ``join_token``. Tokens that fedbus commands create for themselves do not end the free access, because that
            would lock out every client.
    """

    def __init__(
        self, join_token: str, *, open_without: bool, operators_token: str = "", helpers_token: str = ""
    ) -> None:
        self._helper = Grant(OWN_HELPER, role="help", helper=OWN_HELPER)
        self._helper_digest = digest_of(helpers_token) if helpers_token else ""
        self._operator = Grant(OPERATOR, role="admin")
        self._operator_digest = digest_of(operators_token) if operators_token else ""
        self._join = Grant(JOIN, role="train")
        self._join_digest = digest_of(join_token) if join_token else ""
        self._join_is_guessable = len(join_token) < UNGUESSABLE_LENGTH
        self._open = Grant(OPEN, role="admin") if open_without and not join_token else None
        """The grant that everybody gets while ``is_open``, or None if a token is always required."""
        self._records: dict[str, TokenRecord] = {}
        self._learned: dict[str, TokenRecord] = {}
        """The records from ``learn`` that no ``update`` has contained yet, by token ID."""
        self._grants: dict[str, Grant] = {}
        """The grants of the stored tokens that clients have presented, by token ID."""

    @property
    def is_open(self) -> bool:
        """True if clients need no token: all stored tokens, if any, are those that commands made for themselves."""
        return self._open is not None and all(record.is_of_command for record in self._records.values())

    def check(self, token: str, kind: Kind, now: datetime, *, after_failures: bool = False) -> Grant:
        """Return the token's grant.

        Args:
            kind: the kind of thing that the request is for.
            after_failures: many wrong tokens came from the same address. Then the gateway's own join token is refused
                if it is short enough to guess. Tokens that the operator created cannot be guessed.

        Raises:
            AccessRefusedError: the token is unknown or has ended, or does not get this kind of thing.
        """
        grant = self._find(token, now, after_failures)
        require(grant, kind)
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
        self._learned = {
            token_id: record for token_id, record in self._learned.items() if token_id not in self._records
        }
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
        """End the grants that changed records make invalid, including the access without a token."""
        if self._open is not None and not self.is_open:
            self._end(self._open, "a join token is required now")
        self.expire(now)

    def expire(self, now: datetime) -> None:
        """End the grants of expired tokens."""
        for token_id, grant in list(self._grants.items()):
            record = self._records.get(token_id)
            end_reason = record.ended(now) if record is not None else "the token does not exist any more"
            if end_reason is not None:
                del self._grants[token_id]
                grant.end_reason = end_reason
                self._end(grant, end_reason)

    def _find(self, token: str, now: datetime, after_failures: bool) -> Grant:
        """Return the grant of a token, and create it on first use. Raise AccessRefusedError for an invalid token."""
        digest = digest_of(token)
        # Check the helper's token first, because the grant of an open gateway does not contain the helper's name.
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
        # A site's grant is named after the site, so that the name stays the same when the site gets a new token.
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
            only=record.only,
            token_id=record.id,
            created=record.created,
        )
        return self._grants.setdefault(record.id, grant)

    def _end(self, grant: Grant, reason: str) -> None:
        """Notify the connections that use a grant that it has ended."""
        for callback in list(grant.on_end):
            callback(reason)
