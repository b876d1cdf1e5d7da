"""Write the gateway's entries in the audit trail of sites.

An entry records which token has read a site's summary, updates or scores, or that a second process has tried to use a
site's token.

Callers wait for the entry before they send the data, so a crash cannot lose it.
"""

from __future__ import annotations

import time
from collections.abc import Iterable

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.site_data import SiteData, SiteDataIndex
from fedbus.agents.core.schemas.events import UpdateSubmitted, UserEvaluated
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.schemas.audit import Action, AuditEntry
from fedbus.bus.schemas.subjects import filter_of

PERIOD_S = 3_600
"""Seconds in which equal entries are written once. Otherwise an open dashboard would add some for each round."""


class AccessLog:
    """The entries of one gateway process."""

    def __init__(self, bus: Bus, index: SiteDataIndex) -> None:
        self._bus = bus
        self._index = index
        self._trail = AuditTrail(bus.connection)
        self._indexed_runs: set[str] = set()
        self._period = 0
        self._written: set[tuple[str, SiteData]] = set()

    async def read(self, grant: Grant, data: Iterable[SiteData]) -> None:
        """Record that a token gets these data. A site gets only its own, which needs no entry."""
        if grant.site is None:
            for part in data:
                await self._write("read", grant, part)

    async def read_object(self, grant: Grant, sha256: str) -> None:
        """Record that a token gets an object, if it has updates or scores of sites."""
        if grant.site is not None:
            return
        # The gateway has skipped the events of runs that ended before its start. So the index first reads the updates
        # and scores of each run with sites (the keys of ``sites_of``), once.
        for run in self._index.sites_of.keys() - self._indexed_runs:
            subjects = [filter_of(kind, run=run) for kind in (UpdateSubmitted, UserEvaluated)]
            async for stored in stored_events(self._bus, subjects):
                self._index.fold(stored.event.data)
            self._indexed_runs.add(run)
        await self.read(grant, self._index.in_object(sha256))

    async def refused(self, grant: Grant, site: str, address: str) -> None:
        """Record that a second process has used the token of a site."""
        # The entry concerns no run, and the text in place of the kind of data becomes its detail.
        await self._write("refused", grant, SiteData(site, None, f"a second process at {address:.64}"))

    async def _write(self, action: Action, grant: Grant, data: SiteData) -> None:
        """Add an entry to the trail, unless this token already has one about the same data in the current period."""
        if (period := int(time.time() // PERIOD_S)) != self._period:
            self._period = period
            self._written.clear()
        if (grant.token, data) in self._written:
            return
        entry = AuditEntry(
            action=action, by=grant.person, token=grant.token, sites=(data.site,), run=data.run, detail=data.kind
        )
        await self._trail.add(entry)
        self._written.add((grant.token, data))
