"""Decide which objects a token must not download from ``GET /objects/<sha256>``.

Secret objects, such as held-out examples, are hidden from every token. Three kinds of token get only the objects that
``ObjectsByRun`` lists for their runs: a token for one run, that of a site, and that of a researcher. A researcher also
gets the summaries that sites offer of their data.
"""

from __future__ import annotations

import asyncio

from fedbus.agents.core.client_protocol.grants import Grant
from fedbus.agents.gateway.driver.core_driver import LAG_S, CoreDriver
from fedbus.agents.gateway.routes.run_objects import ObjectsByRun
from fedbus.agents.gateway.routes.site_presence import SitePresence
from fedbus.bus.schemas.subjects import events_of


class ObjectVisibility:
    """The rules, with the gateway's knowledge of runs and sites."""

    def __init__(self, driver: CoreDriver, presence: SitePresence) -> None:
        self._presence = presence
        self._driver = driver
        self._bus = driver.bus
        self._of_runs = ObjectsByRun(driver.bus)

    async def is_hidden(self, sha256: str, grant: Grant) -> bool:
        """Return whether this token must not get the object, or learn whether it exists.

        Raises:
            TimeoutError, FedbusError: the gateway cannot read the runs on which the result depends.
        """
        if grant.researcher is not None and not await self._is_for_researcher(sha256, grant.researcher):
            return True
        if grant.site is not None and not await self._is_of_site(sha256, grant.site):
            return True
        if grant.run is not None:
            async with asyncio.timeout(LAG_S):
                if not await self._of_runs.has(grant.run, sha256):
                    return True
        # Being listed is not enough, because secret objects stay hidden from every token.
        if self._driver.runs.is_secret(sha256) is None:
            # None means undecided: no open run needs the object, and a finished run that is unread may make it secret.
            await self._driver.wait_for_recall()
        if self._driver.runs.is_secret(sha256):
            return True
        return await self._is_secret_sum(sha256, grant)

    async def _is_for_researcher(self, sha256: str, researcher: str) -> bool:
        """Return whether the object is a site's offered summary, or is shared by one of the researcher's runs.

        A run shares objects such as its models and evaluations, but not the state that it keeps for a single user.
        """
        for site in self._presence.states():
            # A site no longer offers its summary if its token was revoked, or if it has declined to send a new one.
            is_offered = site.state != "revoked" and site.withheld != "declined"
            if is_offered and site.summary and site.summary.sha256 == sha256:
                return True
        await self._driver.wait_for_recall()
        async with asyncio.timeout(LAG_S):
            for run in reversed(self._driver.runs.of_researcher(researcher)):
                if await self._of_runs.shares(run, sha256):
                    return True
        return False

    async def _is_of_site(self, sha256: str, site: str) -> bool:
        """Return whether the site may get the object as part of one of its runs. The newest run is searched first."""
        await self._driver.wait_for_recall()
        async with asyncio.timeout(LAG_S):
            for run in self._driver.runs.of_sites[site][::-1]:
                if await self._of_runs.has(run, sha256, site):
                    return True
        return False

    async def _is_secret_sum(self, sha256: str, grant: Grant) -> bool:
        """Return whether the object contains class sums that this token must not read.

        Class sums can reveal examples, so only administrators read them.
        """
        # These tokens have passed the lists of ``ObjectsByRun``, which never contain class sums.
        gets_only_listed = grant.run or grant.site or grant.researcher
        if gets_only_listed or grant.allows("admin"):
            return False
        sums = self._driver.runs.secret_sums
        for run in list(sums.open_runs):
            # A client can learn a digest from an event before this gateway has read that event and marked the object as
            # secret. So the gateway first catches up with the run.
            if newest := await self._bus.newest(events_of(run)):
                await self._driver.reached(newest.sequence)
        return sha256 in sums
