"""Decide which visitor may take a place of a round.

A visitor chooses its own name, so one person could fill a round under many names. A round therefore limits both the
places of one visitor (``per_visitor``) and the visitors of one network (``per_address``). Events contain no addresses,
so each gateway counts the visitors of a network alone, and forgets them when it restarts.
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
        """Record that an accepted update has filled a place, so that the limits apply before its event is read."""
        round_ = self._runs.visitor_round(lease.record.task.run, lease.record.task.round)
        if round_ is not None:
            visitor = lease.record.client
            # The ``user`` of such a task is the name of its place.
            round_.clients.setdefault(visitor, set()).add(lease.record.task.user)
            round_.networks.setdefault(network_of(lease.address), set()).add(visitor)

    def allows(self, visitor: ClientSession, run: str, number: int | None = None) -> bool:
        """Return whether a visitor may take a place of a round, by default of the run's newest one."""
        round_ = self._runs.visitor_round(run, number)
        if round_ is None or round_.planned is None or round_.over:
            return False
        # A visitor works on one place of a round at a time.
        held = self._leases.within((run, round_.planned.round))
        if any(lease.record.client == visitor.client for lease in held):
            return False
        if filled := round_.clients.get(visitor.client):
            # This visitor already counts towards the limit of its network.
            return len(filled) < round_.per_visitor
        network = network_of(visitor.address)
        working = {lease.record.client for lease in held if network_of(lease.address) == network}
        neighbours = working.union(round_.networks.get(network, ()))
        return len(neighbours) < round_.per_address or visitor.address in _OWN_MACHINE

    def has_any_for(self, visitor: ClientSession) -> bool:
        """Return whether a visitor may take a place in some run now."""
        open_runs = self._runs.models.keys()
        return any(self._runs.admits(visitor, run) and self.allows(visitor, run) for run in open_runs)
