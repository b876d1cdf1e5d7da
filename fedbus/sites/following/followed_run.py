"""Take a site through one run, from the coordinator's request to the exported model.

``FollowedRun.follow`` goes through these steps:

1. Read what the run asks for, and record it as a request for the site's operator.
2. Wait until the operator has approved it, and until the data are usable.
3. Read the data, and join the run.
4. Score each model that the run publishes. Meanwhile, the site's WebSocket client calls ``train`` for each task.
5. Export the last and the best model.

If a teacher labels the site's photos, steps 3 and 5 recur for as long as the run is open: see ``photo_follower.py``.

After a pause or a rewind, the caller starts over with a new ``FollowedRun``.
"""

from __future__ import annotations

import asyncio
import contextlib
import enum
import hashlib
import logging
import shutil
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.agents.client.trainer import TaskGivenUpError
from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError, check_task
from fedbus.agents.core.privacy.client_uploads import TaskUpload, uploads_for
from fedbus.agents.core.schemas.events import RunFinished, SiteEvaluation, TaskAssigned, UserJoined
from fedbus.agents.core.schemas.real_users import PROBLEMS, RunWaiting
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.runtime.gateway_connection import OtherVersionError, RequestRefusedError
from fedbus.artifacts.code_manifest import parse_manifest
from fedbus.artifacts.manifest import TRAINABLE
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.file_names import to_file_name
from fedbus.bus.process.systems import create_private_folder
from fedbus.bus.process.tasks import background
from fedbus.sites.approvals.consent import DECISION_EVERY_S, Consent, PausedError
from fedbus.sites.approvals.run_description import describe_study, joined_line
from fedbus.sites.approvals.study_request import run_request
from fedbus.sites.examples.data_watch import DataVersion
from fedbus.sites.examples.split_history import choose_split
from fedbus.sites.following.context import SiteContext
from fedbus.sites.following.model_folder import ModelFolder
from fedbus.sites.following.results import keep_results, round_line
from fedbus.sites.following.run_feed import RunFeed, RunOverError, RunRewoundError
from fedbus.sites.following.run_objects import ObjectDownloader
from fedbus.sites.following.run_worker import RunWorker
from fedbus.sites.learner import SiteProblemError, SiteRun, parsing
from fedbus.sites.learners.opening import cells_to_approve, check_terms, participant_with
from fedbus.sites.participant import OwnCells, Participant, SiteScores
from fedbus.sites.problems import as_problem
from fedbus.sites.records.audit import SENT_LOG
from fedbus.sites.records.full_disk import DiskFullError, is_from_full_disk
from fedbus.sites.records.study_book import INEXACT, OPEN

if TYPE_CHECKING:
    from fedbus.sites.following.photo_follower import PhotoFollower

WORK = ".work-"
"""Start of the name of a run's private folder. It exists from the site's consent until the model is exported."""
CHECK_EVERY_S = 0.5
"""Seconds between two checks whether a task that waits for its event is revoked."""
_MAX_COLUMN_NAME = 200
"""Most characters of a column's name that an event can contain."""
log = logging.getLogger(__name__)


class _Stage(enum.Enum):
    """How far ``FollowedRun.follow`` has come.

    It is PREPARING until the site has JOINED in step 3. From either stage, it ends as LEFT or OUTDATED.
    """

    PREPARING = enum.auto()
    JOINED = enum.auto()
    LEFT = enum.auto()
    """The run has finished, the site has a problem, or the site is stopping."""
    OUTDATED = enum.auto()
    """The run was paused, rewound or refused by the gateway, or the disk is full. Its tasks belong to a new object."""


class FollowedRun:
    """A run of a site. After a problem, the site stays out of it until the site is started again.

    Attributes:
        feed: the run's events so far.
        problem: why the site does not take part.
    """

    def __init__(self, site: SiteContext, run: str) -> None:
        self._site = site
        self._run = run
        self._objects = ObjectDownloader(site, self._check_active)
        self._stage = _Stage.PREPARING
        self._worker = RunWorker(run, self._check_active)
        self._decided = asyncio.Event()
        """Is set once ``train`` can accept or refuse a task: the site has joined the run, has left it, or waits."""
        self._waiting: RunWaiting | None = None
        """Why the site waits, as it has last told the coordinator: for an approval, or for data that it can use."""
        self._consent: Consent | None = None
        self._version: DataVersion | None = None
        """The data on which the site answers. A run keeps those that it has read, even if the files change."""
        self._participant: Participant | None = None
        self._photos: PhotoFollower | None = None
        self.feed = RunFeed(site.gateway, run)
        self.problem: SiteProblemError | None = None

    @property
    def _work_folder(self) -> Path:
        # Another coordinator can have a run of the same name.
        identity = hashlib.sha256(self.feed.start_id.encode()).hexdigest()[:12]
        return self._site.folder / to_file_name(self._run) / f"{WORK}{identity}"

    @property
    def _has_left(self) -> bool:
        return self._stage in (_Stage.LEFT, _Stage.OUTDATED)

    @property
    def takes_part(self) -> bool:
        """Whether the site has joined the run, has not left it, and is not busy with its photos."""
        is_ready = self._photos is None or self._photos.is_ready
        return self._stage is _Stage.JOINED and self.problem is None and is_ready

    def check_consent(self) -> None:
        """Raise PausedError if nothing that depends on the data may leave for this run now."""
        if self._consent is not None:
            self._consent.check()
        if self._consent and self._participant:
            has_read_with_small_cells = self._participant.run.has_approved_small_cells
            if has_read_with_small_cells != self._consent.approves_small_cells:
                raise PausedError("the decision on the small cells has changed")
        # fedbus reads the data once, so later changes do no harm. But the site's own code can read its file again at
        # any time, and would then use data that were never checked. ``data.usable`` stays the same object until the
        # files change, so versions are compared by identity.
        version = self._version
        if version and version.is_read_by_code and version is not self._site.data.usable:
            raise PausedError("the data have changed")

    async def follow(self) -> RunFinished | None:
        """Take part until the run has finished and its model is exported. Return None after a problem.

        Raises:
            RunRewoundError: the coordinator has lost events of the run. Follow it with a new object.
            PausedError: the approval has ended, or the data have changed. Follow it with a new object too.
            RequestRefusedError: the gateway has no such run for this site, or refuses the token.
            OtherVersionError: the coordinator has changed its version.
            DiskFullError: the site has to wait for space.
        """
        try:
            return await self._follow_feed()
        except RunRewoundError, PausedError, RequestRefusedError, OtherVersionError, DiskFullError:
            self._stage = _Stage.OUTDATED
            raise
        finally:
            self._leave()

    async def _follow_feed(self) -> RunFinished | None:
        """Take part while the run's events are read. Any error but a pause or a refused site becomes a problem."""
        async with background(self.feed.read()):
            await self.feed.caught_up.wait()
            try:
                await self._take_part()
            except PausedError, OtherVersionError:
                raise
            except Exception as error:
                if isinstance(error, RequestRefusedError) and error.concerns_token:
                    raise
                self._fail(error)
            if self.problem is None:
                return self.feed.finished
            # A refused message or a missing model can be the first sign of a rewind. In that case, this raises
            # RunRewoundError, and the problem is not reported.
            await self.feed.check_history()
        if self.feed.finished is None:
            await self._report(self.problem)
        return None

    def _leave(self) -> None:
        """Mark the run as left, wake any waiting task, and release the data."""
        if self._stage is not _Stage.OUTDATED:
            self._stage = _Stage.LEFT
        self._decided.set()
        if self._participant is not None:
            self._participant.learner.close()
            self._participant = None
        self._photos = None

    async def _report(self, problem: SiteProblemError) -> None:
        """Send the kind of a problem to the coordinator. Its message stays at the site, because it can quote data."""
        column = problem.column[:_MAX_COLUMN_NAME]
        refusal = UserJoined(run=self._run, user=self._site.name, problem=problem.problem, column=column)
        try:
            await self._send(refusal)
        except RequestRefusedError as error:
            if error.concerns_token:
                raise
            log.warning("%s: cannot tell the coordinator of the problem: %s", self._run, error.message)

    async def _take_part(self) -> None:
        """Go through the five steps. A run that has finished while the site was away needs only the first and last."""
        run = await self._worker.do("reading the study", self._read_study)
        consent = await self._enter_request(run)
        self._consent = consent
        teaches = run.started.config.teaches_sites
        models = ModelFolder(self.feed, run, self._site.setup.data) if teaches else None
        # Groups of photos hide a small change, so a run with a teacher does not wait for data that are held back.
        if await self._await_permission(consent, needs_usable_data=not teaches):
            async with background(self._watch_consent()):
                await (self._follow_photos(run, consent, models) if models else self._follow_data(run, consent))
        if self.feed.finished is not None and self.problem is None:
            await self._finish(run, consent, self.feed.finished, models)

    async def _follow_data(self, run: SiteRun, consent: Consent) -> None:
        """Go through steps 3 and 4, with the data as they are now."""
        participant = await self._read_data(run)
        if participant.joined.problem:
            await self._await_exact_rows(participant, consent)
            return
        if self.feed.finished is None:
            await self._describe(participant)
            await self._send(participant.joined)
            self._note_joined()
            log.info("%s: %s", self._run, joined_line(participant.joined, run.started.config))
        self._decided.set()
        await self._score_models(participant)

    async def _follow_photos(self, run: SiteRun, consent: Consent, models: ModelFolder) -> None:
        """Go through steps 3 to 5 side by side, with the photos and labels that the site has at each moment."""
        participant = self._participant = await self._worker.do("reading the study", partial(self._open, run))
        # Imported here, because a site with tables lacks the packages. ``_open`` has checked them.
        from fedbus.sites.following.photo_follower import PhotoFollower

        await self._describe(participant)
        self._photos = PhotoFollower(self._site, self.feed, self._worker, participant, consent, models, self._send)
        self._note_joined()
        self._decided.set()
        with contextlib.suppress(RunOverError):
            async with background(models.keep_up()):
                await self._photos.follow()

    # Step 1: the request

    def _read_study(self) -> SiteRun:
        """Return what the run asks for. Neither this nor its errors depend on the site's data."""
        site = self._site
        started = self.feed.started
        if started is None:
            raise SiteProblemError("failed", "this site cannot read the start of the run")
        if site.only_run not in (None, self._run):
            raise SiteProblemError("other_run", f"this site takes part only in {site.only_run}")
        if not site.policy.accepts_plain_runs and not contents_of(started).helpers:
            raise ProtectionRefusedError("the run has no secure aggregation, and this site requires it")
        dataset = self._objects.document(RunDataset, started.dataset)
        manifest_file = self._objects.file_of(started.artifacts)
        with parsing("this site cannot read the run's model"):
            manifest = parse_manifest(started.config.kind, manifest_file.read_bytes(), started.config.fit)
        run = SiteRun(site.name, started, dataset, manifest, self._work_folder, self._objects.file_of)
        return replace(run, check=self._check_active, site_folder=site.folder)

    async def _enter_request(self, run: SiteRun) -> Consent:
        """Record the request for the operator. Raise SiteProblemError if the site's options rule it out."""
        site = self._site
        request = await self._worker.do("reading the study", partial(run_request, site.terms, run, self.feed.start_id))
        if site.book.asks and self.feed.finished is None:
            # With --no-ask, the site reads its rows at once anyway, and records its cells then.
            cells = await self._worker.do("reading the data", partial(cells_to_approve, site.setup, run))
            if cells is not None:
                request.small_cells = [*cells.small]
                request.misfits = [*cells.invalid_values]
                request.at_stake = cells.at_stake
        consent = Consent(site.book, site.book.enter(request))
        for sentence in request.misfits:
            log.warning("%s: %s", self._run, sentence)
        if self.feed.finished is None:
            # A run that the site's options rule out is refused before the operator is asked. No approval could allow
            # it, and the refusal reveals nothing about the data.
            check_terms(site.setup, run)
        return consent

    # Step 2: the permission

    async def _await_permission(self, consent: Consent, *, needs_usable_data: bool) -> bool:
        """Return True once the run is approved and the data are usable, or False if the run ends before that."""
        site = self._site
        await site.data.look()
        while self.feed.finished is None:
            waiting = consent.why_waiting(has_usable_data=site.data.usable is not None or not needs_usable_data)
            if waiting is None:
                return True
            if waiting != self._waiting:
                # Report each new reason once: in the book as a run that is still open, in the log, and to the server.
                self._waiting = waiting
                self._decided.set()
                site.book.note_progress(self._run, OPEN)
                consent.explain(waiting)
                await site.gateway.send(UserJoined(run=self._run, user=site.name, problem=waiting))
            await asyncio.sleep(DECISION_EVERY_S)
        return False

    async def _watch_consent(self) -> None:
        """Raise PausedError as soon as the consent ends, which interrupts the steps that run meanwhile."""
        while True:
            self.check_consent()
            await asyncio.sleep(DECISION_EVERY_S)

    # Step 3: the data

    async def _read_data(self, run: SiteRun) -> Participant:
        """Read the data for the run. If the files change meanwhile, raise PausedError in place of any other error."""
        version = self._site.data.usable
        assert version is not None
        try:
            self._participant = await self._worker.do("reading the data", partial(self._open, run))
        except Exception:
            await self._check_unchanged(version)
            raise
        await self._check_unchanged(version)
        # Store the hashes of the rows before any release leaves, so that later versions can be compared with them.
        version.remember()
        self._version = version
        if (cells := self._participant.own_cells) is not None:
            self._site.book.note_cells(self._run, cells.small, cells.invalid_values, cells.at_stake)
        return self._participant

    async def _check_unchanged(self, version: DataVersion) -> None:
        """Look at the files again, and raise PausedError unless they are still this very version."""
        await self._site.data.look()
        if self._site.data.usable is not version:
            raise PausedError("the data have changed")

    def _open(self, run: SiteRun) -> Participant:
        """Create the run's work folder, and return a participant that has read the data."""
        site = self._site
        folder = self._work_folder
        untrained = run.manifest.files[TRAINABLE].sha256
        run = replace(run, split_file=choose_split(site.folder / SENT_LOG, folder, run.started, untrained))
        run = replace(run, has_approved_small_cells=bool(self._consent and self._consent.approves_small_cells))
        run = replace(run, is_approved=bool(self._consent and self._consent.is_approved))
        is_new = not folder.exists()
        create_private_folder(folder.parent)
        create_private_folder(folder)
        try:
            return participant_with(site.setup, run, site.open_learner(site.setup, run))
        except Exception:
            # After a restart, the site would take the folder for that of a run which it has joined.
            if is_new:
                shutil.rmtree(folder)
            raise

    async def _await_exact_rows(self, participant: Participant, consent: Consent) -> None:
        """Tell the coordinator why a linear fit or a plan gets no sums, and return when the run ends.

        Raises:
            PausedError: the operator has approved the run or its small cells, or has changed the data.
        """
        site = self._site
        self._waiting = "inexact"
        self._decided.set()
        if self.feed.finished is None:
            site.book.note_progress(self._run, INEXACT)
            consent.explain_inexact(participant.own_cells or OwnCells())
            await self._send(participant.joined)
        while self.feed.finished is None:
            if consent.is_approved != participant.run.is_approved:
                raise PausedError("the operator has decided")
            if site.data.usable is not self._version:
                raise PausedError("the data have changed")
            await asyncio.sleep(DECISION_EVERY_S)

    async def _describe(self, participant: Participant) -> None:
        """Log what the study does."""
        for line in await self._worker.do("reading the study", partial(describe_study, participant.run)):
            log.info("%s: %s", self._run, line)
        if participant.run.started.config.is_study and (cells := participant.own_cells):
            # The report refers to this log for the causes of a refusal.
            for sentence in (*cells.small, *cells.invalid_values):
                log.info("%s: %s", self._run, sentence)

    def _note_joined(self) -> None:
        self._stage = _Stage.JOINED
        self._waiting = None
        self._site.book.note_progress(self._run, "running")

    # Step 4: the rounds

    async def _score_models(self, participant: Participant) -> None:
        """Score each published model, until the run finishes or the site has a problem."""
        feed = self.feed
        while feed.finished is None and self.problem is None:
            feed.changed.clear()
            if feed.unscored and participant.run.started.config.learning.has_scores:
                await self._score_next(participant)
            else:
                await feed.changed.wait()

    async def _score_next(self, participant: Participant) -> None:
        """Score the oldest model that has no evaluation yet, and send the result."""
        number, model = min(self.feed.unscored.items())
        del self.feed.unscored[number]

        def check() -> None:
            self._check_active()
            self.feed.check_open()

        def work() -> SiteScores:
            assert self._consent is not None
            self._consent.admit_model(participant.run.started, number, model)
            return participant.evaluate(number, model, check)

        try:
            measured = await self._compute(f"scoring round {number}", work)
        except PausedError:
            # A pause is a kind of TaskGivenUpError, but has to reach the caller of ``follow``.
            raise
        except TaskGivenUpError:
            return
        await self._send(measured.message)
        log.info("%s: %s", self._run, round_line(measured))

    async def train(self, task: TaskAssigned, check: Callable[[], None]) -> TaskUpload:
        """Train a task, and mask its update if the run is protected. ``check`` raises once the task is revoked.

        Raises:
            TaskGivenUpError: the task was revoked.
            ProtectionRefusedError: the site has a problem, or waits. The client then takes no more tasks of the run.
            RunRewoundError: the coordinator has lost events of the run. Pass the task to its new object.
        """

        await self._decided.wait()
        if self._waiting:
            # The client trains one task at a time, so a task that waited here would hold up the other runs.
            raise ProtectionRefusedError(PROBLEMS[self._waiting])
        # Tasks and events come over separate connections. After a rewind, a task can arrive before the feed has noticed
        # the rewind. So train only once the feed has the event that assigned this task.
        await self._wait_until(lambda: self.feed.has_task(task) or self.problem is not None, check)
        if self._photos is not None and self.problem is None:
            await self._photos.prepare(task.round)
        if self._participant is not None and self._stage is _Stage.JOINED and self.problem is None:
            work = partial(self._trained_upload, self._participant, task, check)
            try:
                return await self._compute(f"training round {task.round}", work)
            except PausedError as pause:
                raise ProtectionRefusedError(pause.message) from None
            except TaskGivenUpError:
                # Either the gateway has revoked the task, or the site has left the run, which is explained below.
                is_revoked = self.problem is None and not self._has_left
                if is_revoked:
                    raise
            except Exception as error:
                self._fail(error)
        raise await self._why_not_trained(check)

    def _trained_upload(self, participant: Participant, task: TaskAssigned, check: Callable[[], None]) -> TaskUpload:
        """Check a task against the site's policy and the approval, train it, and encode the update."""

        def check_both() -> None:
            self._check_active()
            check()

        assert self._consent is not None
        spec = self._objects.document(TaskSpec, task.spec)
        helpers = check_task(task, spec, self._site.policy)
        self._consent.admit_task(participant.run.started, task, spec, helpers)
        # In a run with helpers, the encoder also masks the update.
        encoder = uploads_for(spec, helpers)
        upload = encoder.encode(task, participant.train(task, spec, check_both))
        if participant.run.started.config.is_study and not participant.run.has_approved_small_cells:
            self.check_consent()
            self._site.book.note_update_without_small_cells(self._run)
        return upload

    async def _why_not_trained(self, check: Callable[[], None]) -> Exception:
        """Return the error for a task of a run in which the site no longer takes part."""
        # Only the end of `follow` shows whether a rewind has caused the problem.
        await self._wait_until(lambda: self._has_left, check)
        if self._stage is _Stage.OUTDATED:
            return RunRewoundError()
        # A rewind can also reopen a run after ``follow`` has ended. Nobody reads the feed then, so ask the coordinator
        # now. This raises RunRewoundError if it has lost events.
        await self.feed.check_history()
        if self.problem is None or self.feed.finished is not None:
            return RunOverError()
        # Without an approval, not even the kind of the problem may leave.
        waiting = self._consent.lacking if self._consent else None
        return ProtectionRefusedError(PROBLEMS[waiting or self.problem.problem])

    async def _wait_until(self, holds: Callable[[], bool], check: Callable[[], None]) -> None:
        """Return when a condition holds or the site has left the run. ``check`` can end the wait with an error."""
        while not (holds() or self._has_left):
            check()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(CHECK_EVERY_S):
                    await self.feed.next_event()

    # Step 5: the export

    async def _finish(self, run: SiteRun, consent: Consent, finished: RunFinished, models: ModelFolder | None) -> None:
        """Log the outcome, export the models if the run has any for this site, and delete the work folder."""
        outcome = f"{finished.status}: {finished.reason}" if finished.reason else finished.status
        log.info("%s: %s", self._run, outcome)
        # A run can end while a site that has taken part waits for a new approval, as after a start without --no-ask.
        # Nobody can approve it then, and the site would lose the model.
        has_taken_part = consent.lacking == "undecided" and self._work_folder.exists()
        has_model = finished.rounds > 0 and not finished.has_learned_nothing
        may_export = has_taken_part or not consent.lacking
        if may_export and models:
            await models.update()
        elif may_export and has_model:
            if self._participant is None:
                # The export sends nothing to the coordinator, so it may also read data that are not usable for
                # releases.
                self._participant = await self._worker.do("reading the data", partial(self._open, run))
            await keep_results(self.feed, self._participant, self._worker)
        shutil.rmtree(self._work_folder, ignore_errors=True)

    # Shared by all steps

    async def _send(self, message: UserJoined | SiteEvaluation) -> None:
        await self._site.gateway.send(message, self.check_consent)

    def _fail(self, error: Exception) -> None:
        """Keep the first error as the run's problem, and wake ``_score_models`` so that it ends.

        Raises:
            DiskFullError: the run is not at fault. The whole site waits, and then goes on with the run.
        """
        if is_from_full_disk(error, self._site.folder):
            raise DiskFullError from error
        if self.problem is None and self._stage is not _Stage.OUTDATED:
            if not isinstance(error, FedbusError | MemoryError):
                log.error("%s: unexpected error", self._run, exc_info=error)
            self.problem = as_problem(error)
        self.feed.changed.set()

    async def _compute[T](self, step: str, work: Callable[[], T]) -> T:
        """Return a release for the coordinator. Raise PausedError if own code may have read a changed file for it."""
        result = await self._worker.do(step, work)
        if self._version and self._version.is_read_by_code:
            await self._check_unchanged(self._version)
        return result

    def _check_active(self) -> None:
        if self._has_left or self.problem:
            raise TaskGivenUpError("the site has left the run")
