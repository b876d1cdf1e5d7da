"""Keep one ``FollowedRun`` for each run of a site, and replace it when that run has to start over.

The site follows a run from when the gateway first lists it or sends a task of it. That ends in one of three ways:

- The run *starts over* with a new ``FollowedRun``, after a pause or a rewind.
- The site *leaves* the run, because it has finished or because of a problem.
- The site forgets the run, because the gateway no longer has it.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Iterable
from http import HTTPStatus
from typing import NoReturn

from fedbus.agents.client.trainer import Progress
from fedbus.agents.core.client_protocol.messages import UploadRejected
from fedbus.agents.core.learning.task import TaskProgress
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import RunFinished, TaskAssigned
from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.runtime.gateway_connection import FIRST_PAUSE_S, RequestRefusedError
from fedbus.sites.approvals.consent import PausedError
from fedbus.sites.following.context import SiteContext
from fedbus.sites.following.followed_run import FollowedRun
from fedbus.sites.following.run_feed import RunRewoundError
from fedbus.sites.learner import SiteProblemError
from fedbus.sites.process.site_client import SiteUpload

log = logging.getLogger(__name__)


class OnlyRunEnded(Exception):
    """The run to which the site was limited has ended, so the site stops."""


class RunRoster:
    """Follows the runs of a site.

    It is also the ``TaskTrainer`` of the site's client, which calls ``keep``, ``prepare`` and ``run`` for its tasks.
    """

    engine = "site native"
    """The name of the training engine that the client reports to the gateway."""

    def __init__(self, site: SiteContext, group: asyncio.TaskGroup) -> None:
        self._site = site
        self._group = group
        self._runs: dict[str, FollowedRun] = {}
        self._left: set[str] = set()
        """The runs that the site has left. They stay in ``_runs``, so that ``followed`` does not begin them again."""

    def followed(self, name: str) -> FollowedRun:
        """Return a run, and begin to follow it if it is new."""
        if name not in self._runs:
            self._runs[name] = FollowedRun(self._site, name)
            self._group.create_task(self._supervise(name, self._follow(name)))
        return self._runs[name]

    def review(self, open_runs: Iterable[str]) -> None:
        """Check the runs that the gateway lists as open, although the site has left them.

        After a restore from a backup, a finished run can be open again, or a new run can have its name.
        """
        for name in self._left.intersection(open_runs):
            # The name stays out of ``_left`` during the check, so that the next list does not start a second one.
            self._left.remove(name)
            self._group.create_task(self._supervise(name, self._stay_out(name)))

    async def _supervise(self, name: str, work: Awaitable[None]) -> None:
        """Await work on a run. Start the run over after a pause or a rewind, and forget it if it no longer exists."""
        try:
            await work
        except PausedError:
            self._start_over(name)
        except RunRewoundError:
            log.warning("%s: the coordinator has gone back to an earlier state, and the site continues there", name)
            self._start_over(name)
        except RequestRefusedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            self._site.book.note_progress(name, "gone from the server", is_over=True)
            run = self._runs.pop(name)
            if run.feed.started is not None:
                log.warning("%s: the coordinator does not have this run any more", name)

    def _start_over(self, name: str) -> None:
        del self._runs[name]
        self.followed(name)

    async def _stay_out(self, name: str) -> None:
        """Mark a run as left again. Raise RunRewoundError instead if the server has lost or changed its events."""
        await self._runs[name].feed.check_history()
        self._left.add(name)

    async def _follow(self, name: str) -> None:
        """Take part in a run until it ends or the site has a problem, and then record and log the outcome."""
        run = self._runs[name]
        # ``finished`` is the run's last event, or None after a problem. The feed may have read that event even then.
        finished = await run.follow()
        self._left.add(name)
        if ended := run.feed.finished:
            self._site.book.note_progress(name, ended.status, is_over=True)
        elif run.problem:
            self._site.book.note_progress(name, PROBLEMS[run.problem.problem])
        if name == self._site.only_run:
            _end_site(name, finished, run.problem)
        if problem := run.problem:
            log.error("%s: %s", name, problem.with_hint)
        if problem and not ended:
            log.error("%s: this site stays out of the run until you start the site again", name)

    def takes_part(self, run: str) -> bool:
        """Return whether the site would train a task of this run now."""
        return run in self._runs and self._runs[run].takes_part

    def keep(self, data: bytes) -> None:
        """Cache an object that has arrived through the WebSocket."""
        self._site.objects.keep(data)

    async def prepare(self, task: TaskAssigned) -> None:
        """Begin to follow the run of a task, which can arrive before the gateway lists that run."""
        self.followed(task.run)

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        """Train a task. If its run starts over meanwhile, pass the task to the new ``FollowedRun``."""

        def check() -> None:
            # This reports progress without a count, and raises an error once the gateway has revoked the task.
            progress(TaskProgress("train", 0))

        while True:
            with contextlib.suppress(RunRewoundError):
                run = self.followed(task.run)
                upload = await run.train(task, check)
                # The operator can withdraw the approval while the upload waits, so it is checked again before sending.
                return SiteUpload(**vars(upload), check=run.check_consent)
            # Give ``_supervise`` time to replace the run.
            await asyncio.sleep(FIRST_PAUSE_S)
            check()

    def log_rejection(self, task: TaskAssigned, rejection: UploadRejected) -> None:
        """Log that the gateway has rejected the update of a task."""
        self.followed(task.run).feed.log_rejection(task.round, rejection.code, rejection.reason)


def _end_site(name: str, finished: RunFinished | None, problem: SiteProblemError | None) -> NoReturn:
    """Raise the outcome of the only run that the site takes part in."""
    if finished and finished.status == "failed":
        raise SiteProblemError("failed", f"the run {name} has failed: {finished.reason}")
    if problem:
        raise problem
    raise OnlyRunEnded
