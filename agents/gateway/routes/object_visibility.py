"""Find out what an object is, so that ``rights`` can decide whether a token gets it from ``GET /objects/<sha256>``.

Secret objects, such as held-out examples, are hidden from every token. Administrators get all others. Anybody else gets
an object only as a part of a run, as the summary that a site offers of its data, or as a model that a lesson offers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

from fedbus.agents.core.client_protocol import rights
from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.core.client_protocol.object_kinds import RunObject
from fedbus.agents.core.schemas.real_users import SiteState
from fedbus.agents.gateway.driver.core_driver import LAG_S, CoreDriver
from fedbus.agents.gateway.routes.site_presence import SitePresence


class ObjectVisibility:
    """The search, with the gateway's knowledge of runs and sites."""

    def __init__(self, driver: CoreDriver, presence: SitePresence) -> None:
        self._presence = presence
        self._driver = driver
        self._runs = driver.runs

    async def is_hidden(self, sha256: str, grant: Grant) -> bool:
        """Return whether this token must not get the object, or learn whether it exists.

        Raises:
            TimeoutError, FedbusError, sqlite3.Error: the gateway cannot read the runs on which the result depends.
        """
        if not await self._is_for(grant, sha256):
            return True
        if self._runs.is_secret(sha256) is None:
            # None means undecided: no open run needs the object, and a finished run that is unread may make it secret.
            await self._driver.wait_for_recall()
        return bool(self._runs.is_secret(sha256))

    async def _is_for(self, grant: Grant, sha256: str) -> bool:
        if rights.allows(grant, "administration") or self._gets_any(grant, self._runs.objects.find(sha256)):
            return True
        if rights.allows(grant, "models") and sha256 in self._driver.offered_objects:
            return True
        if rights.allows(grant, "summaries") and sha256 in offered_summaries(self._presence.states()):
            return True
        async with asyncio.timeout(LAG_S):
            # A client can get a task before this gateway has read the task's event.
            await self._driver.catch_up()
            return self._gets_any(grant, self._runs.objects.find(sha256)) or await self._is_earlier(grant, sha256)

    async def _is_earlier(self, grant: Grant, sha256: str) -> bool:
        """Return whether the token gets the object in a run that is not in memory. Read only as many as necessary."""
        earlier = self._driver.earlier_objects
        await self._driver.wait_for_recall()
        if self._gets_any(grant, earlier.find(sha256)):
            return True
        known = [scope.run for scope in self._runs.scopes() if rights.knows(grant, scope)]
        not_in_memory = [run for run in reversed(known) if run not in self._runs.objects]
        unread = [run for run in not_in_memory if not earlier.has(run)]
        # The digest most likely comes from the feed that the token has opened last, or else from a new run.
        for run in sorted(unread, key=lambda run: run != grant.followed):
            await earlier.read(run)
            if self._gets_any(grant, earlier.find(sha256)):
                return True
        return False

    def _gets_any(self, grant: Grant, found: Iterable[tuple[str, RunObject]]) -> bool:
        return any(rights.gets(grant, named.kind, self._runs.scope_of(run), named.user) for run, named in found)


def offered_summaries(sites: Iterable[SiteState]) -> set[str]:
    """Return the digests of the sites' summaries, except after a revocation, or a refusal to send a new one."""
    offering = (site for site in sites if site.state != "revoked" and site.withheld != "declined")
    return {site.summary.sha256 for site in offering if site.summary}
