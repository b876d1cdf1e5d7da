"""Track which sites are connected to any gateway, so that runs can go on without absent ones.

Each gateway regularly broadcasts which sites it sees. If a run waits for a site that none has seen for long enough, a
gateway publishes an excuse.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Literal

from fedbus.agents.core.schemas.events import SITES_EVERY_S, SitesSeen, UpdateRejected, UserEvaluated
from fedbus.agents.core.schemas.real_users import Problem, SiteState, SiteStatus
from fedbus.agents.core.schemas.site_limits import MAX_SITES
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.bus.errors import ConflictingEventError, FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.invitations import invited_sites
from fedbus.bus.schemas.values import Ref

RECENT_S = 4 * SITES_EVERY_S
"""Seconds for which the report of a gateway holds. Each reports every ``SITES_EVERY_S``, so a few may be lost."""
log = logging.getLogger(__name__)


class SitePresence:
    """The sites of all gateways, while ``serve`` runs.

    Attributes:
        summaries: each site's newest summary. A site sends it again after a gateway's restart.
        statuses: each site's newest report of its privacy budget, and of why it withholds its summary, if it does.
    """

    def __init__(self, driver: CoreDriver) -> None:
        self._driver = driver
        self._bus = driver.bus
        self.summaries: dict[str, Ref] = {}
        self.statuses: dict[str, SiteStatus] = {}
        self._seen_at: dict[str, float] = {}
        """When a gateway last reported each site as connected. All times are those of ``time.monotonic``."""
        self._heard_at = time.monotonic()
        """When the latest report of any gateway arrived, including this one."""
        self._listening_since = self._heard_at
        """Since when reports have arrived without a gap."""

    def states(self) -> list[SiteState]:
        """Return all invited sites."""
        recent = time.monotonic() - RECENT_S
        reported = {site for site, seen_at in self._seen_at.items() if seen_at > recent}
        return self._states(self._here() | reported)

    def status_of(self, site: str) -> SiteStatus:
        """Return the newest status of a site. One that has sent none withholds nothing."""
        return self.statuses.get(site) or SiteStatus()

    def _states(self, connected: set[str]) -> list[SiteState]:
        """Return the state of each invited site, with the numbers of its open runs."""
        runs = self._driver.runs.attendance.values()
        open_runs = Counter((site, _standing(problem)) for run in runs for site, problem in run.problems.items())
        refused = self._driver.access.versions.refused_sites
        expired = self._driver.access.table.expired_sites(datetime.now(UTC))
        return [
            SiteState(
                site=site,
                state=_state_name(is_valid=is_valid, is_connected=site in connected),
                expired=site in expired,
                version=None if site in connected else refused.get(site),
                summary=self.summaries.get(site),
                withheld=self.status_of(site).withheld,
                budget=self.status_of(site).budget,
                undecided=open_runs[site, "undecided"],
                declined=open_runs[site, "declined"],
                joined=open_runs[site, "joined"],
            )
            for site, is_valid in self._invited().items()
        ]

    def _invited(self) -> dict[str, bool]:
        """Return for each invited site whether it still has a valid token."""
        return self._driver.access.table.sites(datetime.now(UTC))

    def _here(self) -> set[str]:
        """Return the sites that are connected to this gateway."""
        return {client.site for _, client in self._driver.core.clients if client.site}

    async def serve(self) -> None:
        """Exchange reports with the other gateways, and publish excuses, until cancelled."""
        # There is nothing to report until a site is invited.
        while not self._invited():  # noqa: ASYNC110
            await asyncio.sleep(SITES_EVERY_S)
        async with background(self._listen()), background(self._report()):
            while True:
                # Until this gateway has caught up with the stream, it excuses nobody, because a site's release may be
                # among the unread events.
                sequence = self._driver.runs.sequence
                if self._driver.core.is_caught_up:
                    await self._excuse()
                # Check again after the next event, or after one interval at the latest.
                with contextlib.suppress(TimeoutError):
                    await self._driver.reached(sequence + 1, within_s=SITES_EVERY_S)

    async def _report(self) -> None:
        """Broadcast the sites that are connected here, and their seats."""
        while True:
            valid = [state for state in self._states(self._here()) if state.state != "revoked"]
            seats = self._driver.seats.report(time.monotonic())
            await self._bus.publish_live(SitesSeen(sites=tuple(valid[:MAX_SITES]), seats=seats))
            await asyncio.sleep(SITES_EVERY_S)

    async def _listen(self) -> None:
        """Record the reports of all gateways, including this one."""
        async with self._bus.subscribe_live(SitesSeen) as reports:
            async for report in reports:
                now = time.monotonic()
                here = self._here()
                if now - self._heard_at > RECENT_S:
                    # The broker was away, and that time does not count against the sites.
                    self._listening_since = now
                self._heard_at = now
                self._driver.seats.hear(report.seats, now)
                for state in report.sites:
                    if state.state != "connected":
                        continue
                    self._seen_at[state.site] = now
                    self._driver.access.versions.refused_sites.pop(state.site, None)
                    # A site that is connected here sends its status and summary directly.
                    if state.site not in here:
                        self.statuses[state.site] = state.status
                        if state.summary:
                            self.summaries[state.site] = state.summary

    def _why_absent(self, invited: Mapping[str, bool], site: str, deadline_s: float) -> Problem | None:
        """Return why a run need not wait for a site: its token has ended, or it was away for ``deadline_s`` seconds.

        Return None if the run has to wait. Only time in which reports arrived counts as time away.
        """
        if invited.get(site) is False:
            return "revoked"
        # The absence begins at the site's last sighting, or when reports resumed if that is later. It ends at the
        # newest report and not now, so it stops growing while the broker is down. It must last at least ``RECENT_S``,
        # or a site at another gateway would look absent between two reports.
        away_since = max(self._listening_since, self._seen_at.get(site, 0.0))
        is_overdue = self._heard_at - away_since >= max(deadline_s, RECENT_S)
        if is_overdue and site not in self._here():
            return "away"
        return None

    async def _excuse(self) -> None:
        """Publish an excuse for each message that an absent site owes. After a failure, the next call tries again."""
        runs = self._driver.runs.attendance.values()
        if not runs:
            return
        invited = self._invited()
        why_absent = partial(self._why_absent, invited)
        excuses = [excuse for run in runs for excuse in run.excuses(why_absent, time.monotonic())]
        try:
            postponed = await self._with_missed_revocation(excuses)
        except FedbusError as error:
            log.warning("cannot read the tokens, so absent sites are still awaited: %s", error.message)
            return
        for event in excuses:
            if isinstance(event, UpdateRejected) and event.user in postponed:
                continue
            try:
                # After a conflict, the site's own release counts, or the excuse of another gateway.
                with contextlib.suppress(ConflictingEventError):
                    await self._bus.publish(event)
            except FedbusError as error:
                log.warning("cannot go on without %s: %s", event.user, error.message, extra={"run": event.run})
                return

    async def _with_missed_revocation(self, excuses: Sequence[UpdateRejected | UserEvaluated]) -> set[str]:
        """Return the sites that were revoked after the last look at the tokens. Their sums would stay in the model."""
        invited = self._invited()
        without_update = {excuse.user for excuse in excuses if isinstance(excuse, UpdateRejected)}
        sites = {site for site in without_update if invited.get(site)}
        if not sites:
            return sites
        try:
            # Read them once for all sites, because each record takes a request.
            records = await self._bus.tokens.all()
        except TimeoutError:
            return sites
        is_valid = invited_sites(records, datetime.now(UTC))
        return {site for site in sites if is_valid.get(site) is False}


def _standing(problem: Problem | None) -> str:
    """Return the field of ``SiteState`` that counts a run in which the site has this problem."""
    return problem if problem in ("undecided", "declined") else "joined"


def _state_name(*, is_valid: bool, is_connected: bool) -> Literal["revoked", "connected", "away"]:
    if not is_valid:
        return "revoked"
    return "connected" if is_connected else "away"
