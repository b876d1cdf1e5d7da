"""Run a site: stay connected to the gateway, and take part in each run that names the site."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
from collections.abc import Callable
from functools import partial
from http import HTTPStatus
from pathlib import Path

from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.client.objects import ClientObjects, default_cache
from fedbus.agents.client.trainer import Progress
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.privacy.client_rules import ClientPolicy
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.agents.core.schemas.real_users import SiteRuns
from fedbus.agents.helper.gateway import HelperRefusedError, http_client
from fedbus.agents.helper.service import FIRST_PAUSE_S, MAX_RUNS
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.errors import WrongUsageError
from fedbus.agents.tools.sites.connection import SENT_LOG, SiteClient, SiteGateway, patiently
from fedbus.agents.tools.sites.followed_run import WORK, FollowedRun, SiteContext
from fedbus.agents.tools.sites.learner import Learner, SiteProblemError, SiteRun, SiteSetup
from fedbus.bus.broker.tokens import POLL_S
from fedbus.bus.process.files import try_lock
from fedbus.bus.process.logs import without_login
from fedbus.bus.process.tasks import raise_first

log = logging.getLogger(__name__)


class _Done(Exception):
    """The site's only run has ended."""


class _Runs:
    """Follows the runs of a site. As the ``Trainer`` of its client, it passes each task to its run."""

    engine = "site native"

    def __init__(self, site: SiteContext, group: asyncio.TaskGroup) -> None:
        self._site, self._group = site, group
        self._runs: dict[str, FollowedRun] = {}

    def followed(self, name: str) -> FollowedRun:
        if name not in self._runs:
            self._runs[name] = FollowedRun(self._site, name)
            self._group.create_task(self._follow(name, self._runs[name]))
        return self._runs[name]

    async def _follow(self, name: str, run: FollowedRun) -> None:
        try:
            finished = await run.follow()
        except HelperRefusedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            del self._runs[name]
            return
        if name == self._site.only_run:
            if finished and finished.status == "failed":
                raise SiteProblemError("failed", f"the run {name} has failed: {finished.reason}")
            raise run.problem or _Done
        if (problem := run.problem) is not None:
            hint = f" ({problem.hint})" if problem.hint else ""
            log.error("%s: %s%s", name, problem.message, hint)
            log.error("%s: this site stays out of the run until you start the site again", name)

    def keep(self, data: bytes) -> None:
        self._site.objects.keep(data)

    async def prepare(self, task: TaskAssigned) -> None:
        self.followed(task.run)

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        return await self.followed(task.run).train(task, lambda: progress(TaskProgress("train", 0)))


async def serve_site(
    address: Address,
    setup: SiteSetup,
    folder: Path,
    open_learner: Callable[[SiteSetup, SiteRun], Learner],
    *,
    summary: bytes | None = None,
    policy: ClientPolicy | None = None,
    only_run: str | None = None,
) -> None:
    """Run a site until it is cancelled, or until ``only_run`` has ended.

    Args:
        folder: gets the log of all messages, and a folder for each run.
        summary: the counts and sums of the site's data as JSON, unless only its own code can read them.

    Raises:
        GatewayRefusedError: the token is wrong or revoked, or the address has no gateway for sites.
        SiteProblemError: the site cannot take part in ``only_run``, or that run has failed.
    """
    async with contextlib.AsyncExitStack() as stack:
        folder.mkdir(parents=True, exist_ok=True)
        sent = stack.enter_context((folder / SENT_LOG).open("a", encoding="utf-8"))
        if not try_lock(sent.fileno()):
            raise WrongUsageError(f"a site is already running in {folder.absolute()}", hint="stop it, or use --out")
        gateway = SiteGateway(await stack.enter_async_context(http_client(address)), sent)
        objects = ClientObjects(address, default_cache())
        stack.push_async_callback(objects.close)
        try:
            listed = await _introduce(gateway)
            site = SiteContext(
                listed.site, setup, folder, policy or ClientPolicy(), only_run, gateway, objects, open_learner
            )
            await _send_summary(gateway, listed, summary)
            log.info("%s is connected to %s, and waits for runs", site.name, without_login(address.url))
            try:
                async with asyncio.TaskGroup() as group:
                    runs = _Runs(site, group)
                    group.create_task(SiteClient(address, site.name, runs, sent).run())
                    # These runs may have ended while the site was away, and it still gets their models.
                    for name in [only_run] if only_run else [path.parent.name for path in folder.glob(f"*/{WORK}*")]:
                        runs.followed(name)
                    while True:
                        for name in listed.runs[:MAX_RUNS]:
                            runs.followed(name)
                        # This limits the requests to a gateway that does not wait for a change.
                        await asyncio.sleep(FIRST_PAUSE_S)
                        listed = await patiently(partial(gateway.site_runs, listed))
                        await _send_summary(gateway, listed, summary)
            except BaseExceptionGroup as failures:
                raise_first(failures)
        except _Done:
            return
        except (HelperRefusedError, GatewayRefusedError) as error:
            if "token" in error.message:
                hint = "copy the whole token again, or " * ("revoked" not in error.message)
                hint += "ask the coordinator for a new one: fedbus site invite NAME"
            else:
                hint = error.hint or "check the address, and that the coordinator has this version of fedbus"
            raise GatewayRefusedError(error.message, hint=hint) from None


async def _introduce(gateway: SiteGateway) -> SiteRuns:
    """Make the first request. Repeat a refused one once, because a new token takes a moment to reach the gateway."""
    with contextlib.suppress(HelperRefusedError):
        return await patiently(partial(gateway.site_runs, None))
    await asyncio.sleep(2 * POLL_S)
    return await patiently(partial(gateway.site_runs, None))


async def _send_summary(gateway: SiteGateway, listed: SiteRuns, summary: bytes | None) -> None:
    if summary is not None and listed.summary != hashlib.sha256(summary).hexdigest():
        await gateway.post("summary", summary)
