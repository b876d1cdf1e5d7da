"""Decide which clients may connect to the gateway: one for each name, within the limits, and none that is banned."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import NamedTuple

from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import Hello, ProtocolError

BanKey = str | tuple[str, str]
"""A client's name, or a token's name and an IP address."""
MAX_REMEMBERED_CLIENTS = 4096
"""Number of remembered clients and addresses with rejected updates. Once it is reached, the gateway forgets those whose
last rejection is longer ago than a ban lasts."""

PUBLIC_SHARE = 0.8
"""Share of a gateway's connections that all tokens for one run can take together."""


class _Rejections(NamedTuple):
    """A number of rejected updates, and the time until which a ban for them lasts."""

    updates: int = 0
    until: float = 0.0


class ClientRegistry:
    """At most one connection per client name. Each connection counts towards its token's limit.

    A ban applies while a count of rejections has reached its limit, and the last of them is less than ``ban_s`` seconds
    old. The end of a ban does not reset the count. So the next rejection bans the client again, unless an accepted
    update has lowered the count in between.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._clients: dict[str, ClientSession] = {}
        self._rejections: dict[BanKey, _Rejections] = {}

    def __len__(self) -> int:
        return len(self._clients)

    def __iter__(self) -> Iterator[tuple[str, ClientSession]]:
        return iter(list(self._clients.items()))

    def get(self, name: str) -> ClientSession | None:
        """Return the client's connection, or None if it is not connected."""
        return self._clients.get(name)

    def admit(self, connection: ClientSession, hello: Hello, grant: Grant, now: float) -> None:
        """Register a connection. It replaces an older one with the same name.

        Raises:
            ProtocolError: the client is banned, or the gateway or the token has no free connection.
        """
        name = hello.client
        for key, limit in self._ban_limits(name, grant.name, connection.address):
            count, until = self._rejections.get(key, _Rejections())
            if count >= limit and now < until:
                reason = f"too many updates were rejected; reconnect in {math.ceil(until - now)} s"
                raise ProtocolError("shut_out", reason)
        older = self._clients.get(name)
        if older is None and len(self._clients) >= self._limits.max_clients:
            raise ProtocolError("full", "the gateway has the maximum number of clients")
        # A token for a single run is public, because a website hands it to all its visitors.
        if grant.run is not None:
            self._check_public_share(older)
            self._check_address(connection.address, grant, older)
        # A connection that replaces one with the same token is already counted.
        if older is None or older.grant is not grant:
            try:
                grant.enter()
            except AccessRefusedError as error:
                raise ProtocolError(error.code, error.message) from None
            if older is not None and older.grant is not None:
                older.grant.leave()
        connection.hello = hello
        connection.grant = grant
        self._clients[name] = connection

    def _check_public_share(self, replaced: ClientSession | None) -> None:
        """Keep room for the operator's own clients, whatever the limits of the public tokens are."""
        others = (session.grant for session in self._clients.values() if session is not replaced)
        public = sum(grant is not None and grant.run is not None for grant in others)
        if public >= max(1, math.floor(PUBLIC_SHARE * self._limits.max_clients)):
            raise ProtocolError("full", "the gateway has the maximum number of clients with tokens for one run")

    def _check_address(self, address: str, grant: Grant, replaced: ClientSession | None) -> None:
        """Keep one visitor from taking all connections of a public token."""
        of_token = (session for session in self._clients.values() if session.grant is grant)
        neighbours = sum(session.address == address and session is not replaced for session in of_token)
        limit = self._limits.max_address_clients
        if neighbours >= limit:
            raise ProtocolError("token_full", f"this token has {limit} clients at your address, which is the maximum")

    def remove(self, connection: ClientSession) -> bool:
        """Remove a closed connection; return False if it was not registered or a newer one has replaced it."""
        if self._clients.get(connection.client) is not connection:
            return False
        del self._clients[connection.client]
        if connection.grant is not None:
            connection.grant.leave()
        return True

    def count_rejection(self, name: str, token: str, address: str, now: float) -> bool:
        """Count a rejected update and return whether the client is banned now.

        The rejection also counts for the token at this address, because a client can choose a new name at any time.
        """
        if len(self._rejections) >= MAX_REMEMBERED_CLIENTS:
            self._rejections = {key: entry for key, entry in self._rejections.items() if entry.until > now}
        banned = False
        for key, limit in self._ban_limits(name, token, address):
            count = self._rejections.get(key, _Rejections()).updates + 1
            self._rejections[key] = _Rejections(count, now + self._limits.ban_s)
            banned |= count >= limit
        return banned

    def forgive(self, name: str, token: str, address: str) -> None:
        """Forget the client's rejections after an accepted update, and half of those of its token at this address.

        Several clients can share the second count, so the good update of one does not clear it for all.
        """
        self._rejections.pop(name, None)
        count, until = self._rejections.pop((token, address), _Rejections())
        if count > 1:
            self._rejections[token, address] = _Rejections(count // 2, until)

    def _ban_limits(self, name: str, token: str, address: str) -> tuple[tuple[BanKey, int], ...]:
        """Return the keys under which a client's rejections are counted, each with the count that causes a ban."""
        return (
            (name, self._limits.max_rejections),
            ((token, address), self._limits.max_address_rejections),
        )
