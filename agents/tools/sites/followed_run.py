"""Follow one run at a site: join it, train its tasks, score each of its models, and export the result."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import shutil
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TypeVar

from pydantic import BaseModel, ValidationError

from fedbus.agents.client.trainer import TaskGivenUpError
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError, check_task
from fedbus.agents.core.privacy.client_uploads import TaskUpload, uploads_for
from fedbus.agents.core.privacy.seals import StatementError
from fedbus.agents.core.schemas.events import RunFinished, TaskAssigned, UserJoined
from fedbus.agents.core.schemas.real_users import PROBLEMS, Waiting
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.gateway_connection import RequestRefusedError, patiently
from fedbus.agents.tools.sites.audit import SENT_LOG
from fedbus.agents.tools.sites.consent import DECISION_EVERY_S, Consent, PausedError
from fedbus.agents.tools.sites.context import SiteContext
from fedbus.agents.tools.sites.data_watch import DataVersion
from fedbus.agents.tools.sites.export import export_models
from fedbus.agents.tools.sites.learner import SiteProblemError, SiteRun
from fedbus.agents.tools.sites.opening import check_noise, participant_with
from fedbus.agents.tools.sites.participant import Measured, Participant
from fedbus.agents.tools.sites.run_feed import RunFeed, RunRewoundError
from fedbus.agents.tools.sites.split_history import choose_split
from fedbus.agents.tools.sites.study import describe_study
from fedbus.agents.tools.sites.study_book import OPEN
from fedbus.agents.tools.sites.study_request import run_request
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.values import Ref

T = TypeVar("T")
M = TypeVar("M", bound=BaseModel)
WORK = ".work-"
"""Start of the name of a run's private folder. It exists from the site's consent until the model is exported."""
REMIND_EVERY_S = 60.0
"""Seconds after which the site says that a step is still running. The pause then doubles."""
CHECK_EVERY_S = 0.5
"""Seconds between two checks whether a task that waits for its event is revoked."""
_UPGRADE = "if the coordinator has a later version of fedbus, install that one"
log = logging.getLogger(__name__)


class FollowedRun:
    """A run of a site. After a problem, the site stays out of it until the site is started again.

    Attributes:
        feed: the run's events.
        problem: why the site does not take part.
    """

    def __init__(self, site: SiteContext, run: str) -> None:
        self._site = site
        self._run = run
        self._participant: Participant | None = None
        self._busy = asyncio.Lock()
        self._decided = asyncio.Event()
        """Is set when the site has joined the run or left it, or waits."""
        self._is_stopped = False
        self._is_outdated = False
        """Whether the run has ended here because the coordinator has lost its events, or for a pause."""
        self._consent: Consent | None = None
        self._waiting: Waiting | None = None
        self._version: DataVersion | None = None
        """The data on which the site answers. A run keeps those that it has read, even if the files change."""
        self._has_joined = False
        self._loop = asyncio.get_running_loop()
        self.feed = RunFeed(site.gateway, run)
        self.problem: SiteProblemError | None = None

    @property
    def _work(self) -> Path:
        # Another coordinator can have a run of the same name.
        identity = hashlib.sha256(self.feed.start_id.encode()).hexdigest()[:12]
        return self._site.folder / self._run / f"{WORK}{identity}"

    @property
    def takes_part(self) -> bool:
        """Whether the site has joined the run, and has not left it."""
        return self._has_joined and not self._is_stopped and self.problem is None

    def check_consent(self) -> None:
        """Raise PausedError if nothing that depends on the data may leave for this run now."""
        if self._consent is not None:
            self._consent.check()
        # Own code can read its file again at any time.
        version = self._version
        if version and version.summary is None and version is not self._site.data.usable:
            raise PausedError("the data have changed")

    async def follow(self) -> RunFinished | None:
        """Take part until the run has finished and its model is exported. Return None after a problem.

        Raises:
            RunRewoundError: the coordinator has lost events of the run. Follow it with a new object.
            PausedError: the approval has ended, or the data have changed. Follow it with a new object too.
            RequestRefusedError: the gateway has no such run for this site, or refuses the token.
        """
        try:
            async with background(self.feed.read()):
                await self.feed.caught_up.wait()
                try:
                    await self._take_part()
                except PausedError:
                    raise
                except Exception as error:
                    if isinstance(error, RequestRefusedError) and error.concerns_token:
                        raise
                    self._fail(error)
                if self.problem is None:
                    return self.feed.finished
                # A refused message or a missing model can be the first sign of a restore, and is no problem then.
                await self.feed.check_history()
            if self.feed.finished is None:
                await self._report(self.problem)
            return None
        except (RunRewoundError, PausedError, RequestRefusedError):
            self._is_outdated = True
            raise
        finally:
            self._is_stopped = True
            self._decided.set()
            if self._participant is not None:
                self._participant.learner.close()
                self._participant = None

    async def _report(self, problem: SiteProblemError) -> None:
        refusal = UserJoined(run=self._run, user=self._site.name, problem=problem.problem, column=problem.column[:200])
        try:
            await self._site.gateway.send(refusal, self.check_consent)
        except RequestRefusedError as error:
            if error.concerns_token:
                raise
            log.warning("%s: cannot tell the coordinator of the problem: %s", self._run, error.message)

    async def _take_part(self) -> None:
        site = self._site
        run = await self._in_thread("reading the study", self._read_study)
        request = await self._in_thread("reading the study", partial(run_request, site.terms, run, self.feed.start_id))
        consent = Consent(site.book, site.book.enter(request))
        for misfit in request.misfits:
            log.warning("%s: %s", self._run, misfit)
        if self.feed.finished is None:
            # No approval could help, and this refusal says nothing about the data.
            check_noise(site.setup, run)
        self._consent = consent
        if version := await self._await_permission(consent):
            async with background(self._watch_consent()):
                await self._answer(await self._open_on(version, run))
        if self.feed.finished is not None and self.problem is None:
            await self._finish(run, consent, self.feed.finished)

    async def _await_permission(self, consent: Consent) -> DataVersion | None:
        """Return the data once the run is approved and they are usable, or None if the run ends before that."""
        site = self._site
        await site.data.look()
        while self.feed.finished is None:
            waiting = consent.lacking or (None if site.data.usable else "held_back")
            if waiting is None:
                return site.data.usable
            if waiting != self._waiting:
                self._waiting = waiting
                self._decided.set()
                site.book.note_progress(self._run, OPEN)
                consent.explain(waiting)
                await site.gateway.send(UserJoined(run=self._run, user=site.name, problem=waiting))
            await asyncio.sleep(DECISION_EVERY_S)
        return None

    async def _watch_consent(self) -> None:
        while True:
            self.check_consent()
            await asyncio.sleep(DECISION_EVERY_S)

    async def _open_on(self, version: DataVersion, run: SiteRun) -> Participant:
        """Read the data for the run. If the files have changed meanwhile, not even a problem with them counts."""
        try:
            self._participant = await self._in_thread("reading the data", partial(self._open, run))
        except Exception:
            await self._check_unchanged(version)
            raise
        await self._check_unchanged(version)
        version.remember()
        self._version = version
        return self._participant

    async def _check_unchanged(self, version: DataVersion) -> None:
        await self._site.data.look()
        if self._site.data.usable is not version:
            raise PausedError("the data have changed")

    async def _answer(self, participant: Participant) -> None:
        feed = self.feed
        if feed.finished is None:
            await self._join(participant)
        self._decided.set()
        while feed.finished is None and self.problem is None:
            feed.changed.clear()
            if feed.unscored:
                await self._score_next(participant)
            else:
                await feed.changed.wait()

    async def _join(self, participant: Participant) -> None:
        for line in describe_study(participant.run):
            log.info("%s: %s", self._run, line)
        joined = participant.joined
        await self._site.gateway.send(joined, self.check_consent)
        self._has_joined = True
        self._waiting = None
        self._site.book.note_progress(self._run, "running")
        counts = f" with {joined.examples:,} examples, and {joined.held_out or 0:,} held out" if joined.examples else ""
        log.info("%s: joined%s", self._run, counts)

    async def _finish(self, run: SiteRun, consent: Consent, finished: RunFinished) -> None:
        log.info("%s: %s", self._run, ": ".join(filter(None, (finished.status, finished.reason))))
        if finished.rounds and not consent.lacking:
            if self._participant is None:
                # Nothing leaves any more, so data that are held back will do.
                self._participant = await self._in_thread("reading the data", partial(self._open, run))
            export = partial(export_models, self.feed.events, self._participant)
            for number, out in (await self._in_thread("the export", export)).items():
                log.info("%s: the model of round %d is in %s", self._run, number, out)
            if finished.status == "completed" and (model := self.feed.newest_model):
                scores = await self._in_thread("scoring", partial(self._participant.own_scores, model))
                for name, score in scores.items():
                    log.info("%s: exact scores that stay here, %s: %s", self._run, name, _in_words(score))
        shutil.rmtree(self._work, ignore_errors=True)

    def _read_study(self) -> SiteRun:
        """Return what the run asks for. Neither this nor its errors depend on the site's data."""
        site, started = self._site, self.feed.started
        if started is None:
            raise SiteProblemError("failed", "this site cannot read the start of the run", hint=_UPGRADE)
        if site.only_run not in (None, self._run):
            raise SiteProblemError("other_run", f"this site takes part only in {site.only_run}")
        if not site.policy.accepts_plain_runs and not contents_of(started).helpers:
            raise ProtectionRefusedError("the run does not mask updates, and this site requires it")
        dataset = self._document(RunDataset, started.dataset)
        manifest = parse_manifest(
            started.config.kind, self._file_of(started.artifacts).read_bytes(), started.config.fit
        )
        return SiteRun(site.name, started, dataset, manifest, self._work, self._file_of, self._check)

    def _open(self, run: SiteRun) -> Participant:
        site = self._site
        split_file = choose_split(site.folder / SENT_LOG, self._work, run.started, run.manifest.files[TRAINABLE].sha256)
        is_new = not self._work.exists()
        self._work.mkdir(mode=0o700, parents=True, exist_ok=True)
        run = replace(run, split_file=split_file)
        try:
            return participant_with(site.setup, run, site.open_learner(site.setup, run))
        except Exception:
            if is_new:
                shutil.rmtree(self._work)
            raise

    async def _score_next(self, participant: Participant) -> None:
        number, model = min(self.feed.unscored.items())
        del self.feed.unscored[number]

        def check() -> None:
            self._check()
            if self.feed.finished is not None:
                raise TaskGivenUpError("the run is over")

        def work() -> Measured:
            assert self._consent is not None
            self._consent.admit_model(participant.run.started, number, model)
            return participant.evaluate(number, model, check)

        try:
            measured = await self._compute(f"scoring round {number}", work)
        except PausedError:
            raise
        except TaskGivenUpError:
            return
        await self._site.gateway.send(measured.message, self.check_consent)
        if measured.message.event.problem == "last_only":
            log.info("%s: round %d is done", self._run, number)
            return
        parts = [_in_words(measured.score)] if measured.score else []
        parts += [f"alone: {_in_words(measured.alone)}"] if measured.alone else []
        parts += [f"no scores are sent, because {PROBLEMS[why]}"] if (why := measured.message.event.problem) else []
        log.info("%s: round %d at this site: %s", self._run, number, "; ".join(parts))

    async def train(self, task: TaskAssigned, check: Callable[[], None]) -> TaskUpload:
        """Train a task, and mask its update if the run is protected. ``check`` raises once the task is revoked.

        Raises:
            TaskGivenUpError: the task was revoked.
            ProtectionRefusedError: the site has a problem, or waits. The client then takes no more tasks of the run.
            RunRewoundError: the coordinator has lost events of the run. Pass the task to its new object.
        """

        def check_both() -> None:
            self._check()
            check()

        def work(participant: Participant) -> TaskUpload:
            assert self._consent is not None
            spec = self._document(TaskSpec, task.spec)
            helpers = check_task(task, spec, self._site.policy)
            self._consent.admit_task(participant.run.started, task, spec, helpers)
            return uploads_for(spec, helpers).encode(task, participant.train(task, spec, check_both))

        await self._decided.wait()
        if self._waiting:
            # The client trains one task at a time, so a task that waited here would hold up the other runs.
            raise ProtectionRefusedError(PROBLEMS[self._waiting])
        # After a restore, a task can arrive before the feed has shown that the site's view of the run is outdated.
        await self._wait_until(lambda: self.feed.has_task(task) or self.problem is not None, check)
        if (participant := self._participant) is not None and self.takes_part:
            try:
                return await self._compute(f"training round {task.round}", lambda: work(participant))
            except PausedError as pause:
                raise ProtectionRefusedError(pause.message) from None
            except TaskGivenUpError:
                if self.problem is None and not self._is_stopped:
                    raise
            except Exception as error:
                self._fail(error)
        # Only then is it known whether a restore has caused the problem.
        await self._wait_until(lambda: self._is_stopped, check)
        if self._is_outdated:
            raise RunRewoundError
        # A restore can reopen a run that the site has left, and its task can arrive before the list of runs does.
        await self.feed.check_history()
        if self.problem is None or self.feed.finished is not None:
            raise TaskGivenUpError("the run is over")
        if self._consent and (waiting := self._consent.lacking):
            raise ProtectionRefusedError(PROBLEMS[waiting])
        raise ProtectionRefusedError(PROBLEMS[self.problem.problem])

    async def _wait_until(self, holds: Callable[[], bool], check: Callable[[], None]) -> None:
        """Return when a condition holds or the site has left the run. ``check`` can end the wait with an error."""
        while not (holds() or self._is_stopped):
            check()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHECK_EVERY_S):
                    await self.feed.next_event()

    def _fail(self, error: Exception) -> None:
        """Keep the first problem. No text of an error leaves the site, because it can quote data."""
        if self.problem is None and not self._is_outdated:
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
        self.feed.changed.set()

    async def _compute(self, step: str, work: Callable[[], T]) -> T:
        """Return an answer for the coordinator. Raise PausedError if own code may have read a changed file for it."""
        answer = await self._in_thread(step, work)
        if self._version and self._version.summary is None:
            await self._check_unchanged(self._version)
        return answer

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

    def _document(self, kind: type[M], ref: Ref) -> M:
        """Return a JSON object of the run. An unknown field is a problem, because it can change the training."""
        try:
            return kind.model_validate_json(self._file_of(ref).read_bytes())
        except ValidationError as error:
            message = f"this site cannot read the run's {kind.__name__}: {describe_error(error)}"
            raise SiteProblemError("failed", message, hint=_UPGRADE) from None

    def _file_of(self, ref: Ref) -> Path:
        """Return the file with an object. Call this in a thread, which waits for as long as the gateway is away."""
        return asyncio.run_coroutine_threadsafe(patiently(partial(self._download, ref)), self._loop).result()

    async def _download(self, ref: Ref) -> Path:
        self._check()
        try:
            return await self._site.objects.path(ref)
        except ObjectCorruptError as error:
            # Such bytes come from a proxy. The gateway sends no object that does not have its digest.
            raise GatewayUnreachableError(error.message) from None


def _in_words(score: Score) -> str:
    known = [score.metric.named(score.value)] if score.value is not None else []
    others = {"loss": score.loss, "AUC": score.auc, **score.metrics}
    known += [f"{name} {value:.4g}" for name, value in others.items() if value is not None]
    return ", ".join(known)
