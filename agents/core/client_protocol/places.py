"""Decide which visitor may take a place of a round.

A *place* is a task that any visitor of a website may take, and fill with an update from its own examples.

A visitor chooses its own name, so one person can be many. So the visitors of one network address are limited too.
Events have no addresses, so each gateway counts them alone, and forgets them when it restarts.
"""

from __future__ import annotations

import functools
import ipaddress

from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.leases import Lease, LeaseTable
from fedbus.agents.core.client_protocol.runs import Runs

_OWN_MACHINE = ("127.0.0.1", "::1")
"""Addresses without a limit, so that operators can try their page with several browsers."""


@functools.lru_cache(maxsize=4096)
def network_of(address: str) -> str:
    """Return an IPv4 address, or the /64 network of an IPv6 address: a household can use all of its addresses."""
    try:
        parsed = ipaddress.IPv6Address(address)
    except ValueError:
        return address
    return str(parsed.ipv4_mapped or ipaddress.IPv6Network((int(parsed), 64), strict=False))


class PlaceRules:
    """Counts the places that visitors work on or have filled."""

    def __init__(self, runs: Runs, leases: LeaseTable) -> None:
        self._runs = runs
        self._leases = leases

    def fill(self, lease: Lease) -> None:
        """Count an accepted update at once. The gateway reads its event later."""
        round_ = self._runs.visitor_round(lease.record.task.run, lease.record.task.round)
        if round_ is not None:
            visitor = lease.record.client
            round_.clients.setdefault(visitor, set()).add(lease.record.task.user)
            round_.networks.setdefault(network_of(lease.address), set()).add(visitor)

    def allows(self, visitor: ClientSession, run: str, number: int | None = None) -> bool:
        """Return whether a visitor may take a place of a round, by default of the run's newest one."""
        round_ = self._runs.visitor_round(run, number)
        if round_ is None or round_.plan is None or round_.over:
            return False
        held = self._leases.within((run, round_.plan.round))
        if any(lease.record.client == visitor.client for lease in held):
            return False
        if filled := round_.clients.get(visitor.client):
            return len(filled) < round_.per_visitor
        network = network_of(visitor.address)
        working = {lease.record.client for lease in held if network_of(lease.address) == network}
        neighbours = working.union(round_.networks.get(network, ()))
        return len(neighbours) < round_.per_address or visitor.address in _OWN_MACHINE

    def has_any_for(self, visitor: ClientSession) -> bool:
        """Return whether a visitor may take a place in some run now."""
        return any(self._runs.admits(visitor, run) and self.allows(visitor, run) for run in self._runs.models)
