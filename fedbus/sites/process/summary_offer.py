"""Keep the gateway's copy of a site's summary up to date, as far as the site's operator allows.

A separate message, the *status*, states why a summary is withheld and how much of the site's privacy budget is left.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging

from fedbus.agents.core.schemas.real_users import SiteRuns, SiteStatus, Waiting
from fedbus.agents.runtime.gateway_connection import RequestRefusedError
from fedbus.sites.approvals.consent import DECISION_EVERY_S, Consent, PausedError
from fedbus.sites.approvals.study_request import summary_request
from fedbus.sites.examples.data_watch import DataVersion
from fedbus.sites.following.context import SiteContext
from fedbus.sites.records.study_book import SUMMARY, Request

_SENT = "sent"
log = logging.getLogger(__name__)


class SummaryOffer:
    """Sends the summary of each usable version of the data, and tells the gateway why it does not.

    A summary passes four steps: it is recorded as a request, waits for any approval that it needs, is paid for if the
    site has a privacy budget, and is sent. A new version of the data begins again at the first step.

    Args:
        listed: the gateway's response with the SHA-256 of the summary that it has, and with the status that it has.
    """

    def __init__(self, site: SiteContext, listed: SiteRuns) -> None:
        self._site = site
        self._version: DataVersion | None = None
        """The latest usable version of the site's files that ``_offer_newest`` has seen."""
        self._digest = ""
        """The SHA-256 of the summary of ``_version``."""
        self._was_sent = False
        """Whether that summary had left before it was offered this time, as in an earlier start."""
        self._rejected = ""
        """The SHA-256 of a summary that the gateway or the budget has refused, so that it is not tried again."""
        self._explained: Waiting | None = None
        """The latest reason to withhold the summary, so that it is logged only once."""
        # After a restart, continue with the stored request.
        earlier = site.book.load(SUMMARY, Request)
        self._consent = Consent(site.book, earlier) if earlier else None
        """Reads the operator's decision on the present summary. None if there is no summary."""
        self.compare_with(listed)

    def compare_with(self, listed: SiteRuns) -> None:
        """Note the summary and the status that the gateway has."""
        # A gateway has no summary after its restart, and may then accept one that it has refused before.
        if listed.summary is None:
            self._rejected = ""
        self._stored_summary = listed.summary
        self._stored_status = listed.status

    async def serve(self) -> None:
        """Send each change, until cancelled."""
        while True:
            await asyncio.sleep(DECISION_EVERY_S)
            await self.update()

    async def update(self) -> None:
        """Send the summary if the gateway lacks it and the operator allows it. Then send the status if it changed."""
        self._offer_newest()
        withheld = self._why_withheld()
        # ``DataWatch`` itself logs why data are held back.
        needs_explaining = withheld not in (self._explained, "held_back")
        if self._consent and withheld and needs_explaining:
            self._consent.explain(withheld)
        self._explained = withheld
        if withheld is None:
            with contextlib.suppress(PausedError):
                await self._send_summary()
        budget = self._site.setup.budget
        status = SiteStatus(withheld=withheld, budget=budget.status() if budget else None)
        if self._stored_status != status:
            await self._site.gateway.send_status(status)
            self._stored_status = status

    def _pay_for(self, summary: bytes) -> bool:
        """Pay for a summary from the site's budget, if it has one. Return whether the summary may leave."""
        budget = self._site.setup.budget
        if budget is None:
            return True
        # Imported here, because it loads the readers of data files, which a site with own code may not need.
        from fedbus.sites.statistics.private.summary import pay_for_summary

        return pay_for_summary(summary, budget)

    def _offer_newest(self) -> None:
        """Record a request for the operator if the data have a new usable version."""
        site = self._site
        version = site.data.usable
        # ``usable`` stays the same object until the files change.
        if version is None or version is self._version:
            return
        self._version = version
        self._consent = None
        self._explained = None
        if version.summary is not None:
            self._digest = hashlib.sha256(version.summary).hexdigest()
            request = summary_request(site.terms, version.summary)
            if self._would_pay_again():
                # A restart that omits an option such as --allow changes the summary, and would spend budget again by
                # accident. A renewed request needs the operator's approval, even at a site with --no-ask.
                request.renewals = 1
            request = site.book.enter(request)
            self._was_sent = request.progress == _SENT
            self._consent = Consent(site.book, request)

    def _would_pay_again(self) -> bool:
        """Return whether the site has paid for another summary than the present one."""
        budget = self._site.setup.budget
        # The ledger has an account for each paid summary, under its digest.
        if budget is None or self._digest in budget.ledger.accounts:
            return False
        return budget.ledger.share_of(SUMMARY) > 0

    def _why_withheld(self) -> Waiting | None:
        """Return "undecided", "declined" or "held_back" if the summary must wait, and otherwise None."""
        if self._consent is None:
            return None
        has_usable_data = self._site.data.usable is not None
        waiting = self._consent.why_waiting(has_usable_data=has_usable_data)
        # After a start with --no-ask, the gateway can have a summary that nobody has approved. If the site withheld it
        # now, the coordinator would take it for outdated. The gateway's word is not enough, because it could guess.
        has_arrived = has_usable_data and self._was_sent and self._digest == self._stored_summary
        return None if waiting == "undecided" and has_arrived else waiting

    async def _send_summary(self) -> None:
        """Pay for the summary and send it, unless it was sent or refused. Raise PausedError if its approval ends."""
        version = self._version
        if version is None or version.summary is None or self._consent is None:
            return
        # Record these rows before anything about them leaves. The site can then hold back a later version that differs
        # by so few rows that a comparison of both summaries would reveal them.
        version.remember()
        if self._digest in (self._stored_summary, self._rejected):
            return
        if not self._pay_for(version.summary):
            self._site.book.note_progress(SUMMARY, "too little budget is left")
            self._rejected = self._digest
            return
        try:
            await self._site.gateway.send_summary(version.summary, self._consent.check)
        except RequestRefusedError as error:
            if error.concerns_token:
                raise
            # A gateway limits the number of summaries, and the site's runs do not need one.
            self._rejected = self._digest
            log.warning("the coordinator does not take the summary: %s", error.message)
            return
        self._stored_summary = self._digest
        self._site.book.note_progress(SUMMARY, _SENT)
        log.info("sent the summary of %s", self._site.setup.data)
