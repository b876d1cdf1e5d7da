"""Track which process uses the token of each site, so that the gateway can refuse a second one.

A process has the token's seat while it is connected to any gateway. It names itself with a random ID. The ID is empty
if a proxy has removed its header.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from fedbus.agents.core.client_protocol.client_registry import ClientRegistry
from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.schemas.events import SITES_EVERY_S, TakenSeat

KEPT_S = 3 * SITES_EVERY_S
"""Seconds for which a seat stays taken after an HTTP request of its process, or after a gateway has reported it.

That is three intervals between such reports, and bridges a quick reconnection."""


class Holder(NamedTuple):
    """The process in a seat, and the time of its last sign of life."""

    process: str
    heard_at: float


class Seats:
    """One seat for each token. A site that is invited again has a new token, so its old process cannot block it."""

    def __init__(self, clients: ClientRegistry) -> None:
        self._clients = clients
        self._kept: dict[str, tuple[Holder, float]] = {}
        """By the ID of a token, the holder that ``keep`` has recorded, and the time at which that record expires."""

    def holder(self, grant: Grant, now: float) -> Holder | None:
        """Return the process that uses a site's token, or None if the seat is free."""
        # A site connects with its own name as the client's name.
        connection = self._clients.get(grant.site or "")
        if connection is not None and connection.grant is grant:
            return Holder(connection.process, connection.last_frame_at)
        holder, until = self._kept.get(grant.token, (None, now))
        return holder if now < until else None

    def keep(self, token: str, holder: Holder, now: float) -> None:
        """Keep a seat for a process that may have no WebSocket at this gateway."""
        self._kept[token] = (holder, now + KEPT_S)

    def check_socket(self, grant: Grant, process: str, now: float) -> None:
        """Refuse a new WebSocket unless the seat is free or this process holds it. An empty ID matches no holder.

        Raises:
            AccessRefusedError: with the code ``away``, after which a site tries again.
        """
        holder = self.holder(grant, now)
        if holder is not None and not (process and process == holder.process):
            raise AccessRefusedError("away", f"another process is connected as {grant.site}")

    def report(self, now: float) -> tuple[TakenSeat, ...]:
        """Return the seats of this gateway's connections, for the other gateways."""
        return tuple(
            TakenSeat(token=session.grant.token, process=session.process, silent_s=now - session.last_frame_at)
            for _, session in self._clients
            if session.grant and session.site
        )

    def hear(self, seats: Iterable[TakenSeat], now: float) -> None:
        """Keep the seats that a gateway has listed in its ``report``."""
        for seat in seats:
            self.keep(seat.token, Holder(seat.process, now - seat.silent_s), now)
