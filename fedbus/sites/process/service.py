"""Run a site for ``fedbus site join``, until it is stopped.

The site locks its folder, and connects to the gateway of the coordinator. Six tasks then run side by side: the
WebSocket client receives training tasks, ``DataWatch`` notices changed files, ``SummaryOffer`` sends the summary of the
data, ``serve_review`` lets the operator label photos, ``keep_erasing`` removes the thumbnails of deleted ones, and a
loop polls the gateway for the runs that name the site. ``RunRoster`` adds a task for each of these runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any

from fedbus.agents.client.handshake import GatewayRefusedError, TokenRefusedError
from fedbus.agents.client.objects import ClientObjects, default_cache
from fedbus.agents.core.schemas.real_users import SiteRuns
from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import (
    FIRST_PAUSE_S,
    MAX_RUNS,
    ForeignResponseError,
    RequestRefusedError,
    Retries,
    http_client,
    patiently,
)
from fedbus.bus.process.file_names import from_file_name
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.tasks import raise_first
from fedbus.bus.schemas.tokens import POLL_S
from fedbus.sites.connection import SiteGateway
from fedbus.sites.examples.data_watch import DataWatch
from fedbus.sites.following.context import SiteContext
from fedbus.sites.following.followed_run import WORK
from fedbus.sites.learner import SiteLearner, SiteRun, SiteSetup
from fedbus.sites.learners.seed_secret import with_secret
from fedbus.sites.photos.deleted import keep_erasing
from fedbus.sites.photos.review_page import serve_review
from fedbus.sites.process.folder import locked
from fedbus.sites.process.run_roster import OnlyRunEnded, RunRoster
from fedbus.sites.process.site_client import SiteClient
from fedbus.sites.process.summary_offer import SummaryOffer
from fedbus.sites.records.audit import append_entry, has_released, last_note, write_note
from fedbus.sites.records.budget import Ledger, RowBudget
from fedbus.sites.records.protections import Protections
from fedbus.sites.records.study_book import OPEN, StudyBook, operator

_NEW_TOKEN = "ask the coordinator for a new token: fedbus site invite NAME"
log = logging.getLogger(__name__)


async def serve_site(
    address: Address,
    setup: SiteSetup,
    folder: Path,
    open_learner: Callable[[SiteSetup, SiteRun], SiteLearner[Any]],
    *,
    data: DataWatch,
    protections: Protections,
    asks: bool,
) -> None:
    """Run a site until it is cancelled, or until the only run that it takes part in has ended.

    Args:
        setup: the operator's options for the data, including any privacy budget.
        folder: gets the log of all messages, and a folder for each run.
        open_learner: creates the object that trains and evaluates for one run.
        data: tracks which version of the site's files may be used.
        protections: the options that the folder has to remember. ``setup`` already follows them.
        asks: whether each study needs the operator's approval.

    Raises:
        GatewayRefusedError: the token is wrong or revoked, or the address has no gateway for sites.
        OtherVersionError: the gateway has another version.
        SiteProblemError: the site cannot take part in its only run, or that run has failed.
        DiskFullError: the site has to wait for space, and start again. An OSError can mean the same.
    """
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(locked(folder))
        book = StudyBook(folder)

        @cache
        def keep_options() -> None:
            protections.keep(folder)
            _choose_asking(book, asks)
            _keep_budget(setup.budget, folder)

        gateway = SiteGateway(await stack.enter_async_context(http_client(address)), partial(append_entry, folder))
        objects = ClientObjects(address, default_cache())
        stack.push_async_callback(objects.close)
        coordinator = without_login(address.url)
        # A start that is refused changes no option. One that waits keeps them, because the next may rely on that.
        listed = await _introduce(gateway, is_known=book.has_reached(coordinator), before_waiting=keep_options)
        keep_options()
        book.note_reached(coordinator)
        site = SiteContext(
            name=listed.site,
            coordinator=coordinator,
            setup=with_secret(setup, folder),
            folder=folder,
            policy=protections.policy,
            only_run=protections.only_run,
            gateway=gateway,
            objects=objects,
            open_learner=open_learner,
            data=data,
        )
        try:
            await _serve(address, site, listed)
        except OnlyRunEnded:
            return
        except RequestRefusedError as error:
            raise GatewayRefusedError(error.message, hint=_NEW_TOKEN if error.concerns_token else "") from None
        except TokenRefusedError as error:
            raise GatewayRefusedError(error.message, hint=_NEW_TOKEN) from None


def _keep_budget(budget: RowBudget | None, folder: Path) -> None:
    """Store the privacy budget of ``--epsilon``, note a changed ε in the audit trail, and log how much is left."""
    if budget is None:
        return
    is_first = Ledger.of_site(folder) is None
    if is_first and has_released(folder):
        log.warning("this site has answered without noise before, and --epsilon cannot take that back")
    # The note comes second, because one without a ledger means that the ledger is lost.
    budget.keep()
    lines = [f"ε = {budget.epsilon:g}"]
    noted = last_note(folder, "budget")
    if noted is None or noted["lines"] != lines:
        write_note(folder, "budget", by=operator(), lines=lines)
    for line in budget.ledger.in_words():
        log.info("%s", line)


def _choose_asking(book: StudyBook, asks: bool) -> None:
    """Store whether this start needs approvals, and tell the operator."""
    book.set_asking(asks)
    if asks:
        log.info("this site sends nothing about its data without your approval; --no-ask answers at once")
    else:
        log.info("with --no-ask, this site takes part in every study that you have not refused")


async def _introduce(gateway: SiteGateway, *, is_known: bool, before_waiting: Callable[[], None]) -> SiteRuns:
    """Return the gateway's first list of runs, which also has the site's name. Wait while it is unreachable.

    A response from something other than a gateway counts as a refusal here, because the address may be wrong. Later
    requests only retry after such a response. So does this one if the address ``is_known`` from an earlier start,
    because a site's machine can boot while a proxy shows its maintenance page.

    Raises:
        GatewayRefusedError: the request was refused twice. One refusal is tolerated, because a new token takes a moment
            to reach the gateway.
    """
    retries = Retries()

    async def pause(reason: str) -> None:
        before_waiting()
        await retries.pause(f"cannot reach the coordinator: {reason}")

    was_refused = False
    while True:
        try:
            return await gateway.site_runs()
        except RequestRefusedError as error:
            refusal = GatewayRefusedError(error.message, hint=f"copy the whole token again, or {_NEW_TOKEN}")
        except ForeignResponseError as error:
            if is_known:
                await pause(error.message)
                continue
            hint = "check the address; if it is right, the coordinator has to check its proxy"
            refusal = GatewayRefusedError(error.message, hint=hint)
        except GatewayUnreachableError as error:
            await pause(error.message)
            continue
        if was_refused:
            raise refusal
        was_refused = True
        await asyncio.sleep(2 * POLL_S)


async def _serve(address: Address, site: SiteContext, listed: SiteRuns) -> None:
    """Run the site's tasks until one of them raises an error or ``OnlyRunEnded``."""
    await site.data.begin()
    offer = SummaryOffer(site, listed)
    await offer.update()
    log.info("%s is connected to %s, and waits for runs", site.name, site.coordinator)
    try:
        async with asyncio.TaskGroup() as group:
            runs = RunRoster(site, group)
            client = SiteClient(address, site.name, runs, site.gateway, runs.log_rejection)
            group.create_task(client.run())
            group.create_task(site.data.watch())
            group.create_task(offer.serve())
            ended = {request.name for request in site.book.requests()}.difference(listed.runs)
            group.create_task(serve_review(site.folder, ended))
            group.create_task(keep_erasing(site.setup, site.folder, lambda: site.data.changes))
            for name in _runs_to_resume(site):
                runs.followed(name)
            await _watch_list(site.gateway, runs, listed, offer)
    except BaseExceptionGroup as failures:
        raise_first(failures)


def _runs_to_resume(site: SiteContext) -> list[str]:
    """Return the runs to follow even if the gateway does not list them. They may have ended while the site was away."""
    # A run's working folder exists from the site's consent until the model is exported.
    joined = [from_file_name(path.parent.name) for path in site.folder.glob(f"*/{WORK}*")]
    # The site has refused these runs or waits to join them, and the book has not recorded their end.
    waiting = [request.name for request in site.book.requests() if request.progress == OPEN]
    return [site.only_run] if site.only_run else joined + waiting


async def _watch_list(gateway: SiteGateway, runs: RunRoster, listed: SiteRuns, offer: SummaryOffer) -> None:
    """Follow each run that the gateway lists, until cancelled."""
    while True:
        for name in listed.runs[:MAX_RUNS]:
            runs.followed(name)
        runs_before = listed.runs
        failures_before = gateway.failures
        # The gateway should answer only after a change. The pause prevents a busy loop if it answers at once.
        await asyncio.sleep(FIRST_PAUSE_S)
        listed = await patiently(partial(gateway.site_runs, waits=True))
        # Another list or an outage can mean that the coordinator was restored from a backup. Runs that the site has
        # left can then be open again, which ``review`` checks.
        may_be_restored = listed.runs != runs_before or gateway.failures != failures_before
        if may_be_restored:
            runs.review(listed.runs)
        # The list also names the summary of the data that the gateway holds. It has none after its restart.
        offer.compare_with(listed)
