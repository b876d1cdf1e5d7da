"""Keep a site ready for the rounds of a run in which a teacher labels its photos.

Such a run stays open for days, while photos and labels come. Passing photos through the encoder can take an hour. The
site's client trains one task at a time, so a task must not wait for that: it goes back, and comes again afterwards.
If the round has gone on without a site that has never sent sums, the site requests one for itself.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from http import HTTPStatus

from fedbus.agents.core.privacy.client_rules import ProtectionRefusedError
from fedbus.agents.core.schemas.events import MAX_JOINS, ModelPublished, SiteEvaluation, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.real_users import PROBLEMS
from fedbus.agents.runtime.gateway_connection import RequestRefusedError
from fedbus.bus.schemas.values import Ref
from fedbus.data.wording import number_of
from fedbus.sites.approvals.consent import DECISION_EVERY_S, Consent
from fedbus.sites.following.context import SiteContext
from fedbus.sites.following.model_folder import ModelFolder
from fedbus.sites.following.run_feed import RunFeed
from fedbus.sites.following.run_worker import RunWorker
from fedbus.sites.participant import Participant
from fedbus.sites.photos.own_labels import OwnLabels
from fedbus.sites.photos.participant import PhotoParticipant
from fedbus.sites.photos.review_page import list_file
from fedbus.sites.photos.scores import PhotoScores
from fedbus.sites.records.file_versions import stamp_of

TASK_WAITS_S = 10.0
"""Seconds for which a task waits until new photos are read."""
LABELS_SETTLE_S = 10.0
"""Seconds without a further label after which the log sums them up. A round does not wait for that."""
MAX_REQUESTS = 3
"""Most rounds that a site requests for its first sums. One is enough, unless the site is away or slow in it."""
log = logging.getLogger(__name__)


class PhotoFollower:
    """Reads a site's photos and labels whenever they change, and scores each new model.

    Args:
        send: delivers a message about the run.
    """

    def __init__(
        self,
        site: SiteContext,
        feed: RunFeed,
        worker: RunWorker,
        participant: Participant,
        consent: Consent,
        models: ModelFolder,
        send: Callable[[UserJoined | SiteEvaluation], Awaitable[None]],
    ) -> None:
        assert isinstance(participant, PhotoParticipant)
        self._site = site
        self._feed = feed
        self._worker = worker
        self._participant = participant
        self._learner = participant.learner
        self._consent = consent
        self._models = models
        self._send = send
        self._run = participant.run.started.run
        self._answer = feed.answer
        """What the coordinator has last been told."""
        self._changes: int | None = None
        """The value of ``DataWatch.changes`` when the photos were last read."""
        self._wanted_round = 0
        self._wanted = asyncio.Event()
        """Set when a task needs another reading."""
        self._read = asyncio.Event()
        """Set unless a reading is due or under way."""
        self._requests_left = MAX_REQUESTS
        self._requested_round = 0
        """The round that the site has last tried to request."""
        self._scored: ModelPublished | None = None
        """The model whose scores were last logged."""
        self._remarks: list[str] = []
        """The remarks on that model's scores. The log does not repeat them for the next model."""
        self._labels = OwnLabels({}, {})
        """The labels that the log last summarised."""
        self._labels_stamp = 0
        self._labels_changed_at: float | None = None

    @property
    def is_ready(self) -> bool:
        """Whether the site would answer a task at once."""
        return self._read.is_set() and self._can_send

    @property
    def _can_send(self) -> bool:
        return self._answer is not None and self._answer.problem is None

    async def follow(self) -> None:
        """Join the run, and do whatever is due. This ends with RunOverError, or with the error of the run's check."""
        while True:
            self._participant.run.check()
            self._feed.check_open()
            newest = self._feed.newest_model
            if self._wanted.is_set() or self._changes != self._site.data.changes:
                await self._read_photos()
            elif self._needs_own_round:
                await self._request_round()
            elif newest and newest is not self._scored:
                await self._score_up_to(newest)
            elif self._have_labels_settled():
                await self._sum_up_labels()
            else:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._wanted.wait(), DECISION_EVERY_S)

    async def prepare(self, number: int) -> None:
        """Return once the photos are read for the task of a round.

        Raises:
            ProtectionRefusedError: that takes long, or the photos are too few. Take the task when ``is_ready``.
        """
        if number > self._wanted_round:
            self._wanted_round = number
            self._wanted.set()
            self._read.clear()
        try:
            await asyncio.wait_for(self._read.wait(), TASK_WAITS_S)
        except TimeoutError:
            raise ProtectionRefusedError("it is still reading its photos") from None
        if self._answer and self._answer.problem:
            raise ProtectionRefusedError(PROBLEMS[self._answer.problem])

    # Photos

    async def _read_photos(self) -> None:
        is_first = self._changes is None
        newest = self._feed.newest_model
        # A task that has gone back comes again as soon as the site is ready, and asks for no further reading.
        is_for_task = self._wanted.is_set() or self._wanted_round > (newest.round if newest else 0)
        has_changed = self._changes != self._site.data.changes
        self._changes = self._site.data.changes
        self._read.clear()
        self._wanted.clear()
        had_too_few = self._answer is not None and self._answer.problem == "few_photos"
        # The gateway limits a site's answers, and one must be left for when it has enough photos.
        has_spare_joins = self._feed.answer is None or self._feed.answer.attempt < MAX_JOINS // 2
        if has_changed and (has_spare_joins or not had_too_few):
            # Otherwise a round would go on without the site during the pass, for a reason that may no longer hold.
            await self._tell(UserJoined(run=self._run, user=self._site.name))
        await self._worker.do("reading the photos", partial(self._learner.refresh, self._feed.check_open))
        if is_first:
            self._labels = await self._worker.do("reading the labels", self._learner.labels)
        if is_for_task:
            # Only now is it certain whether the site has a group.
            await self._worker.do("grouping the photos", self._learner.form_groups)
        joined = self._participant.joined
        if joined.problem and (has_changed or not had_too_few):
            self._learner.explain_lack()
        elif not joined.problem and had_too_few:
            log.info("%s: has enough photos now, and takes part in the next round", self._run)
        elif not joined.problem and is_first:
            log.info("%s: is ready; leave the site running, so that each round gets its latest labels", self._run)
        await self._tell(joined)
        if not self._wanted.is_set():
            self._read.set()

    async def _tell(self, answer: UserJoined) -> None:
        if self._answer is None or self._answer.problem != answer.problem:
            await self._send(answer)
            self._answer = answer

    # The site's own round

    @property
    def _needs_own_round(self) -> bool:
        """Whether the site has missed a round, could send its first sums now, and no round is open."""
        if not self._requests_left or self._feed.has_sent_update or not self.is_ready:
            return False
        summary = self._feed.summary
        return summary.is_between_rounds and summary.ended_round >= self._requested_round

    async def _request_round(self) -> None:
        self._requested_round = self._feed.summary.ended_round + 1
        try:
            await self._site.gateway.request_round(self._run, self._consent.check)
        except RequestRefusedError as error:
            if error.concerns_token:
                raise
            # After a conflict, somebody else was quicker, and the site tries again when that round has ended.
            if error.status != HTTPStatus.CONFLICT:
                self._requests_left = 0
                log.info("%s: cannot request a round: %s", self._run, error.reason)
        else:
            self._requests_left -= 1
            log.info("%s: has missed the earlier rounds, and has requested one for its first sums", self._run)

    # Models

    async def _score_up_to(self, newest: ModelPublished) -> None:
        """Send the scores of the newest model, and log them. Models that came while the site was away get none.

        Scores need groups, and labels make better ones. So the base model waits for the first round too.
        """
        sent = None
        # The evaluation of an earlier model may still wait for this site.
        for number, model in sorted(self._feed.unscored.items()):
            if number in (0, newest.round):
                sent = await self._worker.do(f"scoring round {number}", partial(self._evaluation, number, model))
                await self._send(sent)
            elif number < newest.round:
                event = UserEvaluated(run=self._run, round=number, user=self._site.name, model=model.sha256)
                await self._send(SiteEvaluation(event=event.model_copy(update={"problem": "away"})))
        await self._log_scores(newest, sent)

    def _evaluation(self, number: int, model: Ref) -> SiteEvaluation:
        self._consent.admit_model(self._participant.run.started, number, model)
        return self._participant.evaluate(number, model, self._feed.check_open).message

    async def _log_scores(self, published: ModelPublished, sent: SiteEvaluation | None = None) -> None:
        """Write a model's scores with the present labels into the log and the model's README."""

        def score() -> PhotoScores:
            return self._learner.scores(self._participant.read(published.model))

        scores = await self._worker.do(f"scoring round {published.round}", score)
        unconfirmed = self._unconfirmed(published)
        figures, *remarks = scores.lines(unconfirmed, sent)
        log.info("%s: round %d at this site: %s", self._run, published.round, figures)
        for remark in remarks:
            if remark not in self._remarks:
                log.info("%s: %s", self._run, remark)
        self._remarks = remarks
        self._scored = published
        self._models.describe(published, scores.lines(unconfirmed))

    def _unconfirmed(self, published: ModelPublished) -> Sequence[str]:
        indices = published.head.unconfirmed if published.head else ()
        return [name for index, name in enumerate(self._participant.run.dataset.classes) if index in indices]

    # Labels

    def _have_labels_settled(self) -> bool:
        """Return whether the label list has changed since it was last summed up, and has then stayed the same."""
        file = list_file(self._site.folder)
        stamp = stamp_of([file, file.with_suffix(".sqlite")])
        if stamp != self._labels_stamp:
            self._labels_stamp = stamp
            self._labels_changed_at = time.monotonic()
        return self._labels_changed_at is not None and time.monotonic() - self._labels_changed_at >= LABELS_SETTLE_S

    async def _sum_up_labels(self) -> None:
        """Tell the operator of new labels and of mistakes in the CSV file, before a round needs them. Send nothing."""
        self._labels_changed_at = None
        earlier = self._labels
        self._labels = labels = await self._worker.do("reading the labels", self._learner.labels)
        if labels.training != earlier.training and self._can_send and self._learner.has_unsent_labels:
            count = number_of(len(labels.training), "labels")
            log.info("%s: has %s from your review for the next round, which the coordinator starts", self._run, count)
        if labels.tests != earlier.tests and self._scored:
            await self._log_scores(self._scored)
