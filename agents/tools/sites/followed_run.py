"""Follow one run at a site: join it, train its tasks, score each of its models, and export the result."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import shutil
import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import TypeVar

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.trainer import TaskGivenUpError
from fedbus.agents.core.privacy.client_rules import ClientPolicy, ProtectionRefusedError, check_task
from fedbus.agents.core.privacy.client_uploads import TaskUpload, uploads_for
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.helper.gateway import HelperRefusedError
from fedbus.agents.tools.sites.connection import SiteGateway, patiently
from fedbus.agents.tools.sites.export import export_models
from fedbus.agents.tools.sites.learner import Learner, SiteProblemError, SiteRun, SiteSetup
from fedbus.agents.tools.sites.participant import Participant
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.memory.log import EventLog
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored, parse_event
from fedbus.bus.schemas.values import Ref

T = TypeVar("T")
WORK = ".work-"
"""Start of the name of a run's private folder. It exists from the site's consent until the model is exported."""
REMIND_EVERY_S = 60.0
"""Seconds after which the site says that a step is still running. The pause then doubles."""
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class SiteContext:
    """What all runs of a site share. ``only_run`` is the only run to which it consents, if it names one."""

    name: str
    setup: SiteSetup
    folder: Path
    policy: ClientPolicy
    only_run: str | None
    gateway: SiteGateway
    objects: ClientObjects
    open_learner: Callable[[SiteSetup, SiteRun], Learner]


class FollowedRun:
    """A run of a site. After a problem, the site stays out of it until the site is started again.

    Attributes:
        problem: why the site does not take part.
    """

    def __init__(self, site: SiteContext, run: str) -> None:
        self._site, self._run = site, run
        self._events = EventLog(lambda: datetime.now(UTC))
        self._started: RunStarted | None = None
        self._work = Path()
        self._unscored: dict[int, Ref] = {}
        self._finished: RunFinished | None = None
        self._participant: Participant | None = None
        self._caught_up, self._changed, self._decided = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._busy, self._is_stopped = asyncio.Lock(), False
        self._loop = asyncio.get_running_loop()
        self.problem: SiteProblemError | None = None

    async def follow(self) -> RunFinished | None:
        """Take part until the run has finished and its model is exported. Return None after a problem.

        Raises:
            HelperRefusedError: the gateway has no such run for this site, or refuses the token.
        """
        try:
            async with background(patiently(self._read)):
                await self._caught_up.wait()
                try:
                    await self._take_part()
                except Exception as error:
                    if isinstance(error, HelperRefusedError) and error.concerns_token:
                        raise
                    self._fail(error)
            if (problem := self.problem) is None:
                return self._finished
            refusal = UserJoined(
                run=self._run, user=self._site.name, problem=problem.problem, column=problem.column[:200]
            )
            await self._post("joined", refusal.model_dump_json())
            return None
        finally:
            self._is_stopped = True
            self._decided.set()
            if self._participant is not None:
                self._participant.learner.close()
                self._participant = None

    async def _read(self) -> None:
        async with contextlib.aclosing(self._site.gateway.events(self._run)) as feed:
            async for item in feed:
                if item is None:
                    self._caught_up.set()
                elif item.sequence > self._events.last_sequence:
                    self._take(Stored(item.sequence, datetime.now(UTC), parse_event(item.body)))

    def _take(self, stored: Stored) -> None:
        self._events.restore(stored)
        match data := stored.event.data:
            case RunStarted():
                # Another coordinator can have a run of the same name.
                identity = hashlib.sha256(stored.event.id.encode()).hexdigest()[:12]
                self._started, self._work = data, self._site.folder / self._run / f"{WORK}{identity}"
                self._unscored[0] = data.base_model
            case ModelPublished():
                self._unscored[data.round] = data.model
            case UserEvaluated():
                self._unscored.pop(data.round, None)
            case RunFinished():
                self._finished = data
        self._changed.set()

    async def _take_part(self) -> None:
        participant = self._participant = await self._in_thread("reading the data", self._open)
        if self._finished is None:
            await self._post("joined", (joined := participant.joined).model_dump_json())
            counts = (
                f" with {joined.examples:,} examples, and {joined.held_out or 0:,} held out" if joined.examples else ""
            )
            log.info("%s: joined%s", self._run, counts)
        self._decided.set()
        while self._finished is None and self.problem is None:
            self._changed.clear()
            await (self._score_next(participant) if self._unscored else self._changed.wait())
        if (finished := self._finished) is not None and self.problem is None:
            log.info("%s: %s", self._run, ": ".join(filter(None, (finished.status, finished.reason))))
            if finished.rounds:
                export = partial(export_models, self._events, participant.run, participant.learner)
                for number, out in (await self._in_thread("the export", export)).items():
                    log.info("%s: the model of round %d is in %s", self._run, number, out)
            shutil.rmtree(self._work)

    def _open(self) -> Participant:
        site, started = self._site, self._started
        assert started is not None, "the gateway has a feed only for a run that has started"
        if site.only_run not in (None, self._run):
            raise SiteProblemError("other_run", f"this site takes part only in {site.only_run}")
        if not site.policy.accepts_plain_runs and not contents_of(started).helpers:
            raise ProtectionRefusedError("the run does not mask updates, and this site requires it")
        dataset = RunDataset.model_validate_json(self._file_of(started.dataset).read_bytes())
        manifest = parse_manifest(started.config.kind, self._file_of(started.artifacts).read_bytes())
        is_new = not self._work.exists()
        self._work.mkdir(mode=0o700, parents=True, exist_ok=True)
        run = SiteRun(site.name, started, dataset, manifest, self._work, self._file_of, self._check)
        try:
            return Participant(site.setup, run, site.open_learner(site.setup, run))
        except Exception:
            if is_new:
                shutil.rmtree(self._work)
            raise

    async def _score_next(self, participant: Participant) -> None:
        number, model = min(self._unscored.items())
        del self._unscored[number]

        def check() -> None:
            self._check()
            if self._finished is not None:
                raise TaskGivenUpError("the run is over")

        try:
            measured = await self._in_thread(
                f"scoring round {number}", lambda: participant.evaluate(number, model, check)
            )
        except TaskGivenUpError:
            return
        await self._post("evaluations", measured.message.model_dump_json())
        parts = [_in_words(measured.score)] if measured.score else []
        parts += [f"alone: {_in_words(measured.alone)}"] if measured.alone else []
        parts += [f"no scores are sent, because {PROBLEMS[why]}"] if (why := measured.message.event.problem) else []
        log.info("%s: round %d at this site: %s", self._run, number, "; ".join(parts))

    async def train(self, task: TaskAssigned, check: Callable[[], None]) -> TaskUpload:
        """Train a task, and mask its update if the run is protected. ``check`` raises once the task is revoked.

        Raises:
            TaskGivenUpError: the task was revoked.
            ProtectionRefusedError: the site has a problem. The client then takes no more tasks of the run.
        """

        def work(participant: Participant) -> TaskUpload:
            spec = TaskSpec.model_validate_json(self._file_of(task.spec).read_bytes())
            uploads = uploads_for(spec, check_task(task, spec, self._site.policy))
            return uploads.encode(task, participant.train(task, spec, check))

        await self._decided.wait()
        if (participant := self._participant) is not None and self.problem is None:
            try:
                return await self._in_thread(f"training round {task.round}", lambda: work(participant))
            except TaskGivenUpError:
                if self.problem is None:
                    raise
            except Exception as error:
                self._fail(error)
        raise ProtectionRefusedError(PROBLEMS[self.problem.problem if self.problem else "failed"])

    def _fail(self, error: Exception) -> None:
        """Keep the first problem. No text of an error leaves the site, because it can quote data."""
        if self.problem is None:
            if isinstance(error, SiteProblemError):
                self.problem = error
            elif isinstance(error, FedbusError):
                is_demand = isinstance(error, ProtectionRefusedError | StatementError)
                self.problem = SiteProblemError(
                    "unprotected" if is_demand else "failed", error.message, hint=error.hint
                )
            else:
                log.error("%s: unexpected error", self._run, exc_info=error)
                self.problem = SiteProblemError("failed", f"{type(error).__name__}: {error}")
        self._changed.set()

    async def _post(self, kind: str, message: str) -> None:
        try:
            await self._site.gateway.post(kind, message.encode())
        except HelperRefusedError as error:
            if error.status != HTTPStatus.GONE:
                raise

    async def _in_thread(self, step: str, work: Callable[[], T]) -> T:
        async def remind() -> None:
            began = time.monotonic()
            while True:
                await asyncio.sleep(max(REMIND_EVERY_S, time.monotonic() - began))
                log.info("%s: %s has taken %.0f min so far", self._run, step, (time.monotonic() - began) / 60)

        async with self._busy, background(remind()):
            self._check()
            return await asyncio.to_thread(work)

    def _check(self) -> None:
        if self._is_stopped or self.problem:
            raise TaskGivenUpError("the site has left the run")

    def _file_of(self, ref: Ref) -> Path:
        return asyncio.run_coroutine_threadsafe(patiently(lambda: self._site.objects.path(ref)), self._loop).result()


def _in_words(score: Score) -> str:
    known = [score.metric.named(score.value)] if score.value is not None else []
    others = ({} if score.loss is None else {"loss": score.loss}) | score.metrics
    return ", ".join([*known, *(f"{name} {value:.4g}" for name, value in others.items())])
