"""Follow a client's connection from its handshake to its end."""

from __future__ import annotations

import logging
from collections.abc import Iterable

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.effects import CheckToken, CloseConnection, Effects
from fedbus.agents.core.client_protocol.error_codes import (
    ERRORS,
    NO_HELLO,
    REPLACED,
    SILENCE,
    STOPPING,
    CloseReason,
    close_reason_after,
)
from fedbus.agents.core.client_protocol.grants import OPEN, AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.leases import LeaseRecord
from fedbus.agents.core.client_protocol.limits import Limits
from fedbus.agents.core.client_protocol.messages import SILENT_HEARTBEATS, ErrorMessage, Hello, ProtocolError, Welcome
from fedbus.agents.core.client_protocol.pool import TaskPool
from fedbus.agents.core.client_protocol.rate_limits import TokenBucket
from fedbus.agents.core.client_protocol.uploads import Uploads
from fedbus.bus.schemas.values import MAX_SHORT_TEXT

log = logging.getLogger(__name__)
HELLO_S = 5.0
"""Seconds that a handshake may take. Until it ends, a connection without a valid token occupies a slot."""


class Presence:
    """Starts and ends the connections of clients.

    When a connection ends, its uploads stop. Its leases stay for some time if the client may return.
    """

    def __init__(
        self, limits: Limits, effects: Effects, clients: ClientRegistry, uploads: Uploads, pool: TaskPool
    ) -> None:
        self._limits = limits
        self._effects = effects
        self._clients = clients
        self._uploads = uploads
        self._pool = pool

    def connected(self, address: str = "") -> ClientSession:
        """Return the state of a new connection from this IP address."""
        return ClientSession(TokenBucket(self._limits.messages_per_s), address)

    def timeout_s(self, connection: ClientSession) -> float:
        """Return how many seconds the client may be silent. During the handshake, return how long that may take."""
        return SILENT_HEARTBEATS * self._limits.heartbeat_s if connection.welcomed else HELLO_S

    def is_silent(self, connection: ClientSession, now: float) -> bool:
        """Return whether a client has missed a ping, which shows after half of its timeout."""
        return now - connection.last_frame_at > SILENT_HEARTBEATS / 2 * self._limits.heartbeat_s

    def timed_out(self, connection: ClientSession, now: float) -> None:
        """Close a connection that exceeded ``timeout_s``."""
        self.close(connection, SILENCE if connection.welcomed else NO_HELLO, now)

    def disconnected(self, connection: ClientSession, now: float) -> None:
        """Handle the end of a connection; does nothing the second time."""
        if connection.open:
            connection.open = False
            self._uploads.drop_all(connection)
            if self._clients.remove(connection):
                self._pool.disconnect(connection.client, now)

    def close(self, connection: ClientSession, reason: CloseReason, now: float) -> None:
        """Close a connection and ignore further frames."""
        if connection.open:
            self._effects.add(CloseConnection(connection, reason))
            self.disconnected(connection, now)

    def close_all(self, now: float) -> None:
        """Disconnect all clients, because the gateway stops. They can resume their leases at another process."""
        for _, connection in self._clients:
            self.close(connection, STOPPING, now)

    def token_ended(self, connection: ClientSession, reason: str, now: float) -> None:
        """Disconnect a client whose token is not valid any more. Its leases end, too."""
        if connection.open and connection.welcomed:
            self.refuse(connection, ProtocolError("token", reason), now)
            self._pool.take_back(connection.client)

    def handshake(self, connection: ClientSession, hello: Hello) -> None:
        """Request a check of the token and the version in a ``hello``.

        The gateway then calls ``admit`` or ``turned_away``.

        Raises:
            ProtocolError: ``twice`` for a second ``hello``.
        """
        if connection.welcomed:
            raise ProtocolError("twice", "send hello only once")
        connection.busy = True
        self._effects.add(CheckToken(connection, hello))

    def turned_away(self, connection: ClientSession, error: AccessRefusedError, now: float) -> None:
        """Refuse a client for its token or its version, or because its leases could not be verified."""
        connection.busy = False
        self.refuse(connection, ProtocolError(error.code, error.message), now)

    def admit(
        self, connection: ClientSession, hello: Hello, grant: Grant, now: float, brought: Iterable[LeaseRecord] = ()
    ) -> None:
        """Welcome a client whose token allows training, or refuse it because of its name, a limit or a ban.

        If it is welcomed, it replaces an older connection with its name.

        Args:
            brought: verified leases in ``hello`` that another gateway or an earlier process granted.
        """
        connection.busy = False
        if connection.open:
            try:
                self._join(connection, hello, grant, now, brought)
            except ProtocolError as error:
                self.refuse(connection, error, now)

    def _join(
        self, connection: ClientSession, hello: Hello, grant: Grant, now: float, brought: Iterable[LeaseRecord]
    ) -> None:
        """Register the client, resume its leases and send ``welcome``. Raise ProtocolError if it may not join."""
        limits = self._limits
        name = hello.client
        older = self._clients.get(name)
        if older and older.grant:
            reserved_by = {older.grant.name}
        else:
            reserved_by = {lease.record.token for lease in self._pool.leases.of_client(name)}
        # While a client is connected or has leases, its name is reserved for its token. ``OPEN`` is the grant of
        # clients without a token, and reserves nothing. A site's name is part of its token, so a site always gets that
        # name.
        if reserved_by - {grant.name, OPEN} and grant.site is None:
            raise ProtocolError("name_taken", "a client with another token has this name")
        if older is not None and self._is_another_device(older, connection, hello, now):
            raise ProtocolError("away", "a client at another address has this name and is active")
        self._clients.admit(connection, hello, grant, now)
        if older is not None:
            self.close(older, REPLACED, now)
        resumed = self._pool.resume(name, hello.resume, now, brought=brought)
        self._effects.send(
            connection,
            Welcome(
                heartbeat_s=limits.heartbeat_s, lease_s=limits.lease_s, chunk_bytes=limits.chunk_bytes, resumed=resumed
            ),
        )
        log.info("client %s joined with %s and resumes %d tasks", name, hello.engine, len(resumed))

    def _is_another_device(self, older: ClientSession, connection: ClientSession, hello: Hello, now: float) -> bool:
        """Return True if another device with the same token probably tries to take the client's name.

        A client that returns from another address usually was silent at the old one, or names one of its leases.
        """
        silent = self.is_silent(older, now)
        held = {lease.id for lease in self._pool.leases.of_client(hello.client)}
        return older.address != connection.address and not silent and held.isdisjoint(hello.resume)

    def refuse(
        self,
        connection: ClientSession,
        error: ProtocolError,
        now: float,
        lease: str | None = None,
        upload: int | None = None,
    ) -> None:
        """Send an error to the client, with the lease and the upload number that its message named.

        Close the connection if the error is fatal, or if the client has reached ``Limits.max_errors``.
        """
        meaning = ERRORS[error.code]
        if meaning.counts:
            connection.errors += 1
        message = ErrorMessage(code=error.code, message=error.message[:MAX_SHORT_TEXT], lease=lease, upload=upload)
        self._effects.send(connection, message)
        if meaning.fatal or connection.errors >= self._limits.max_errors:
            self.close(connection, close_reason_after(error.code), now)
