"""Know which sites are connected to any gateway, and excuse absent ones by the rules of ``client_protocol.absence``."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import Counter
from datetime import UTC, datetime

from fedbus.agents.core.schemas.events import SITES_EVERY_S, SitesSeen
from fedbus.agents.core.schemas.real_users import MAX_SITES, Problem, SiteState, SiteStatus
from fedbus.agents.gateway.core_driver import CoreDriver
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.values import Ref

RECENT_S = 4 * SITES_EVERY_S
"""Seconds for which the report of a gateway holds."""
log = logging.getLogger(__name__)


class SitePresence:
    """The sites of all gateways, while ``serve`` runs.

    Attributes:
        summaries: the newest summary of each site. A site sends it again to a gateway that has restarted.
        statuses: the same for what each site says about itself.
    """

    def __init__(self, driver: CoreDriver) -> None:
        self._driver, self._bus = driver, driver.bus
        self.summaries: dict[str, Ref] = {}
        self.statuses: dict[str, SiteStatus] = {}
        self._seen_at: dict[str, float] = {}
        self._heard_at = self._listening_since = time.monotonic()

    def states(self) -> list[SiteState]:
        """Return all invited sites."""
        recent = time.monotonic() - RECENT_S
        return self._states(self._here() | {site for site, at in self._seen_at.items() if at > recent})

    def status_of(self, site: str) -> SiteStatus:
        """Return the newest status of a site. One that has sent none withholds nothing."""
        return self.statuses.get(site) or SiteStatus()

    def _states(self, connected: set[str]) -> list[SiteState]:
        runs = self._driver.runs.attendance.values()
        answers = Counter(answer for run in runs for answer in run.problems.items())
        expired = self._driver.access.table.expired_sites(datetime.now(UTC))
        return [
            SiteState(
                site=site,
                state="revoked" if not is_valid else "connected" if site in connected else "away",
                expired=site in expired,
                summary=self.summaries.get(site),
                withheld=self.status_of(site).withheld,
                budget=self.status_of(site).budget,
                undecided=answers[site, "undecided"],
                declined=answers[site, "declined"],
            )
            for site, is_valid in self._invited().items()
        ]

    def _invited(self) -> dict[str, bool]:
        return self._driver.access.table.sites(datetime.now(UTC))

    def _here(self) -> set[str]:
        return {each.site for _, each in self._driver.core.clients if each.site}

    async def serve(self) -> None:
        """Exchange reports with the other gateways, and publish excuses, until cancelled."""
        # A broker with the permissions of an earlier version refuses the reports, but serves runs without sites.
        while not self._invited():  # noqa: ASYNC110
            await asyncio.sleep(SITES_EVERY_S)
        async with background(self._listen()), background(self._report()):
            while True:
                sequence = self._driver.runs.sequence
                if self._driver.core.is_caught_up:
                    await self._excuse()
                with contextlib.suppress(TimeoutError):
                    await self._driver.reached(sequence + 1, within_s=SITES_EVERY_S)

    async def _report(self) -> None:
        while True:
            valid = [each for each in self._states(self._here()) if each.state != "revoked"]
            seats = self._driver.seats.report(time.monotonic())
            await self._bus.publish_live(SitesSeen(sites=tuple(valid[:MAX_SITES]), seats=seats))
            await asyncio.sleep(SITES_EVERY_S)

    async def _listen(self) -> None:
        async with self._bus.subscribe_live(SitesSeen) as reports:
            async for report in reports:
                now, here = time.monotonic(), self._here()
                if now - self._heard_at > RECENT_S:
                    # The broker was away, and that time does not count against the sites.
                    self._listening_since = now
                self._heard_at = now
                self._driver.seats.hear(report.seats, now)
                for each in report.sites:
                    if each.state == "connected":
                        self._seen_at[each.site] = now
                        if each.site not in here:
                            self.statuses[each.site] = each.status
                        if each.summary and each.site not in here:
                            self.summaries[each.site] = each.summary

    def _why_absent(self, site: str, deadline_s: float) -> Problem | None:
        if self._invited().get(site) is False:
            return "revoked"
        away_s = self._heard_at - max(self._listening_since, self._seen_at.get(site, 0.0))
        return "away" if away_s >= max(deadline_s, RECENT_S) and site not in self._here() else None

    async def _excuse(self) -> None:
        runs = self._driver.runs.attendance.values()
        for event in [each for run in runs for each in run.excuses(self._why_absent, time.monotonic())]:
            try:
                # After a conflict, the site's own answer counts, or the excuse of another gateway.
                with contextlib.suppress(ConflictingEventError):
                    await self._bus.publish(event)
            except FedbusError as error:
                log.warning("cannot go on without %s: %s", event.user, error.message, extra={"run": event.run})
                return
