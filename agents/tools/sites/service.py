"""Run a site: stay connected to the gateway, and take part in each run that names the site."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from http import HTTPStatus
from pathlib import Path

from fedbus.agents.client.handshake import GatewayRefusedError, TokenRefusedError
from fedbus.agents.client.objects import ClientObjects, default_cache
from fedbus.agents.client.trainer import Progress
from fedbus.agents.core.client_protocol.messages import UploadRejected
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import PROBLEMS, SiteRuns
from fedbus.agents.runtime.address import Address, GatewayUnreachableError
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.runtime.gateway_connection import (
    FIRST_PAUSE_S,
    MAX_RUNS,
    ForeignAnswerError,
    RequestRefusedError,
    Retries,
    http_client,
    patiently,
)
from fedbus.agents.tools.sites.audit import SENT_LOG, has_answered, write_note
from fedbus.agents.tools.sites.budget import Budget, Ledger
from fedbus.agents.tools.sites.connection import SiteClient, SiteGateway, SiteUpload
from fedbus.agents.tools.sites.consent import PausedError
from fedbus.agents.tools.sites.context import SiteContext
from fedbus.agents.tools.sites.data_watch import DataWatch
from fedbus.agents.tools.sites.followed_run import WORK, FollowedRun
from fedbus.agents.tools.sites.learner import SiteLearner, SiteProblemError, SiteRun, SiteSetup
from fedbus.agents.tools.sites.run_feed import RunRewoundError
from fedbus.agents.tools.sites.seed_secret import with_secret
from fedbus.agents.tools.sites.study_book import OPEN, StudyBook, operator
from fedbus.agents.tools.sites.summary_offer import SummaryOffer
from fedbus.bus.broker.tokens import POLL_S
from fedbus.bus.process.files import try_lock
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.tasks import raise_first

_NEW_TOKEN = "ask the coordinator for a new token: fedbus site invite NAME"
log = logging.getLogger(__name__)


class _Done(Exception):
    """The site's only run has ended."""


class _Runs:
    """Follows the runs of a site. As the ``Trainer`` of its client, it passes each task to its run."""

    engine = "site native"

    def __init__(self, site: SiteContext, group: asyncio.TaskGroup) -> None:
        self._site = site
        self._group = group
        self._runs: dict[str, FollowedRun] = {}
        self._left: set[str] = set()
        """The runs that have finished, or in which the site has a problem."""

    def followed(self, name: str) -> FollowedRun:
        """Return a run, and begin to follow it if it is new."""
        if name not in self._runs:
            self._runs[name] = FollowedRun(self._site, name)
            self._group.create_task(self._unless_lost(name, self._follow(name)))
        return self._runs[name]

    def review(self, open_runs: Iterable[str]) -> None:
        """Check the open runs that the site has left. After a restore they can be open again, or be other runs."""
        for name in self._left.intersection(open_runs):
            self._left.remove(name)
            self._group.create_task(self._unless_lost(name, self._stay_out(name)))

    async def _unless_lost(self, name: str, work: Awaitable[None]) -> None:
        """Await work on a run, and forget the run if the coordinator has lost some or all of its events."""
        try:
            await work
        except PausedError:
            del self._runs[name]
            self.followed(name)
        except RunRewoundError:
            log.warning("%s: the coordinator has gone back to an earlier state, and the site continues there", name)
            del self._runs[name]
            self.followed(name)
        except RequestRefusedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            self._site.book.note_progress(name, "gone from the server", is_over=True)
            if self._runs.pop(name).feed.started is not None:
                log.warning("%s: the coordinator does not have this run any more", name)

    async def _stay_out(self, name: str) -> None:
        await self._runs[name].feed.check_history()
        self._left.add(name)

    async def _follow(self, name: str) -> None:
        run = self._runs[name]
        finished = await run.follow()
        self._left.add(name)
        if ended := run.feed.finished:
            self._site.book.note_progress(name, ended.status, is_over=True)
        elif run.problem:
            self._site.book.note_progress(name, PROBLEMS[run.problem.problem])
        if name == self._site.only_run:
            if finished and finished.status == "failed":
                raise SiteProblemError("failed", f"the run {name} has failed: {finished.reason}")
            raise run.problem or _Done
        if (problem := run.problem) is not None:
            hint = f" ({problem.hint})" if problem.hint else ""
            log.error("%s: %s%s", name, problem.message, hint)
            log.error("%s: this site stays out of the run until you start the site again", name)

    def takes_part(self, run: str) -> bool:
        return run in self._runs and self._runs[run].takes_part

    def keep(self, data: bytes) -> None:
        self._site.objects.keep(data)

    async def prepare(self, task: TaskAssigned) -> None:
        self.followed(task.run)

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        def check() -> None:
            progress(TaskProgress("train", 0))

        while True:
            with contextlib.suppress(RunRewoundError):
                run = self.followed(task.run)
                upload = await run.train(task, check)
                return SiteUpload(**vars(upload), check=run.check_consent)
            await asyncio.sleep(FIRST_PAUSE_S)
            check()

    def log_rejection(self, task: TaskAssigned, rejection: UploadRejected) -> None:
        """Log that the gateway has rejected the update of a task."""
        self.followed(task.run).feed.log_rejection(task.round, rejection.code, rejection.reason)


async def serve_site(
    address: Address,
    setup: SiteSetup,
    folder: Path,
    open_learner: Callable[[SiteSetup, SiteRun], SiteLearner],
    *,
    data: DataWatch,
    asks: bool | None = None,
    policy: ClientPolicy | None = None,
    only_run: str | None = None,
) -> None:
    """Run a site until it is cancelled, or until ``only_run`` has ended.

    Args:
        folder: gets the log of all messages, and a folder for each run.
        asks: whether each study needs the operator's approval. By default, as at the last start in this folder.

    Raises:
        GatewayRefusedError: the token is wrong or revoked, or the address has no gateway for sites.
        SiteProblemError: the site cannot take part in ``only_run``, or that run has failed.
    """
    async with contextlib.AsyncExitStack() as stack:
        folder.mkdir(parents=True, exist_ok=True)
        sent = stack.enter_context((folder / SENT_LOG).open("a", encoding="utf-8"))
        if not try_lock(sent.fileno()):
            raise WrongUsageError(f"a site is already running in {folder.absolute()}", hint="stop it, or use --out")
        _choose_asking(StudyBook(folder), asks)
        _keep_budget(setup.budget, folder)
        setup = with_secret(setup, folder)
        gateway = SiteGateway(await stack.enter_async_context(http_client(address)), sent)
        objects = ClientObjects(address, default_cache())
        stack.push_async_callback(objects.close)
        listed = await _introduce(gateway)
        site = SiteContext(
            name=listed.site,
            coordinator=without_login(address.url),
            setup=setup,
            folder=folder,
            policy=policy or ClientPolicy(),
            only_run=only_run,
            gateway=gateway,
            objects=objects,
            open_learner=open_learner,
            data=data,
        )
        for option in site.book.dropped_limits(site.terms.limits):
            log.warning("this site had %s at its last start, and now runs without that option", option)
        try:
            await data.begin()
            offer = SummaryOffer(site, listed)
            await offer.update()
            log.info("%s is connected to %s, and waits for runs", site.name, site.coordinator)
            await _take_part(address, site, listed, offer)
        except _Done:
            return
        except RequestRefusedError as error:
            raise GatewayRefusedError(error.message, hint=_NEW_TOKEN if error.concerns_token else "") from None
        except TokenRefusedError as error:
            raise GatewayRefusedError(error.message, hint=_NEW_TOKEN) from None


def _keep_budget(budget: Budget | None, folder: Path) -> None:
    if budget is None:
        return
    earlier = Ledger.of_site(folder)
    if earlier is None and has_answered(folder):
        log.warning("this site has answered without noise before, and --epsilon cannot take that back")
    if earlier is None or earlier.epsilon != budget.epsilon:
        write_note(folder, "budget", by=operator(), lines=[f"ε = {budget.epsilon:g}"])
    budget.keep()
    for line in budget.ledger.in_words():
        log.info("%s", line)


def _choose_asking(book: StudyBook, asks: bool | None) -> None:
    if asks is not None:
        book.set_asking(asks)
    if not book.asks:
        log.info("this site takes part in every study that you have not refused; to approve each one first, add --ask")
    elif asks is None:
        log.info("this site asks before each study, as it did before in this folder; --no-ask ends that")


async def _introduce(gateway: SiteGateway) -> SiteRuns:
    """Make the first request. Only here does the answer of another server end the site: the address may be wrong.

    Raises:
        GatewayRefusedError: the request was refused twice. A new token takes a moment to reach the gateway.
    """
    retries = Retries()
    was_refused = False
    while True:
        try:
            return await gateway.site_runs()
        except RequestRefusedError as error:
            refusal = GatewayRefusedError(error.message, hint=f"copy the whole token again, or {_NEW_TOKEN}")
        except ForeignAnswerError as error:
            hint = "check the address, and that the coordinator has this version of fedbus"
            refusal = GatewayRefusedError(error.message, hint=hint)
        except GatewayUnreachableError as error:
            await retries.pause(f"cannot reach the coordinator: {error.message}")
            continue
        if was_refused:
            raise refusal
        was_refused = True
        await asyncio.sleep(2 * POLL_S)


async def _take_part(address: Address, site: SiteContext, listed: SiteRuns, offer: SummaryOffer) -> None:
    """Train and follow the site's runs until an error or ``_Done`` is raised."""
    try:
        async with asyncio.TaskGroup() as group:
            runs = _Runs(site, group)
            group.create_task(SiteClient(address, site.name, runs, site.gateway, runs.log_rejection).run())
            group.create_task(site.data.watch())
            group.create_task(offer.serve())
            # These runs may have ended while the site was away, and it still gets their models.
            unfinished = [path.parent.name for path in site.folder.glob(f"*/{WORK}*")]
            unfinished += [each.name for each in site.book.requests() if each.progress == OPEN]
            for name in [site.only_run] if site.only_run else unfinished:
                runs.followed(name)
            await _watch_list(site.gateway, runs, listed, offer)
    except BaseExceptionGroup as failures:
        raise_first(failures)


async def _watch_list(gateway: SiteGateway, runs: _Runs, listed: SiteRuns, offer: SummaryOffer) -> None:
    """Follow each run that the gateway lists, until cancelled."""
    while True:
        for name in listed.runs[:MAX_RUNS]:
            runs.followed(name)
        runs_before = listed.runs
        failures_before = gateway.failures
        # This limits the requests to a gateway that does not wait for a change.
        await asyncio.sleep(FIRST_PAUSE_S)
        listed = await patiently(partial(gateway.site_runs, waits=True))
        if listed.runs != runs_before or gateway.failures != failures_before:
            runs.review(listed.runs)
        offer.compare_with(listed)
