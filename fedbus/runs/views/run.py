"""The view of one run, built from its events and from live progress messages.

Use ``RunView.of(events)`` for stored events, or pass each new event to ``fold``.

This module reads no clock. ``browser_client/src/runs/run_view.ts`` implements the same view for the dashboard, and
``tests/vectors/run_views.json`` has the expected results for both.

Commands and reports take a run's state only from here. If each computed its own, they would disagree on which updates
count.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.rivals import Ranked
from fedbus.agents.core.rounds.round_states import round_state
from fedbus.agents.core.rounds.router import RoundRouter
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.engine_kinds import EngineKind
from fedbus.agents.core.schemas.events import (
    HelperJoined,
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    Progress,
    RoundClosed,
    RoundFailed,
    RoundPayload,
    RunStarted,
    SiteWithdrawn,
    UpdateRejected,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from fedbus.agents.core.schemas.fits import FitResult
from fedbus.agents.core.schemas.real_users import EXCUSED, NO_NEW_SUMS
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.views.best import ScoredRound, best_round, comparable_rounds, name_of, rounds_in
from fedbus.agents.core.views.result import RunResult, is_chosen, result_model, result_of, result_round
from fedbus.agents.core.views.status import RunPhase
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref
from fedbus.runs.views.classes import ClassResults
from fedbus.runs.views.cost import RunCost
from fedbus.runs.views.migration import lacks_class_means, with_class_means
from fedbus.runs.views.real_user import RealUserView
from fedbus.runs.views.round import RoundView
from fedbus.runs.views.visitors import VisitorsView
from fedbus.statistics.studies.results import StudyResult

LATEST_UPDATES = 6
"""Number of latest updates that a view keeps for display."""


@dataclass(slots=True)
class ClientView:
    """One client of a run.

    Attributes:
        engine, kind: the software that trains, and its sort, such as native. Both are known from the first update on.
        trained_examples, predict_s, train_s: sums over all its updates.
        progress: its latest live message, until the round has its model or has failed.
    """

    client: str
    engine: str = ""
    kind: EngineKind = "other"
    updates: int = 0
    trained_examples: int = 0
    predict_s: float = 0.0
    train_s: float = 0.0
    last_at: datetime | None = None
    progress: Progress | None = None


@dataclass(slots=True)
class LabelsView:
    """The progress of labelling. ``dropped`` counts the examples without a label by reason."""

    provider: str
    model: str | None
    last_at: datetime
    examples: int = 0
    labelled_examples: int = 0
    by_class: Counter[int] = field(default_factory=Counter)
    """The number of labels of each class that has any."""
    by_person: int = 0
    labeller_weight: float = 1.0
    dropped: Counter[str] = field(default_factory=Counter)
    prompt_tokens: int = 0
    completion_tokens: int = 0


@dataclass
class RunView(RunPhase):
    """One run.

    Events before ``run.started`` or after ``run.finished`` are ignored. So are events of other runs, of rounds that the
    run does not have, and events that were applied before. Evaluations of the run's models always count, because a
    cancelled run can end before its last model is evaluated.

    Attributes:
        sequence: the position of the last applied event in the broker's stream.
        last_at: time of the last applied event, at most that of ``run.finished``.
        labelled: when each user's examples were labelled, in that order.
        photos_seen: how many photos the labellers have seen, if the caller follows their heartbeats.
        base: the score of the base model, from the first evaluation of the run.
        base_halves: its scores on each half of the held-out examples.
        base_evaluation: the event ``model.evaluated`` of round 0, which evaluates only the base model.
        rounds: the rounds by number, in the order of their first event.
        clients: the clients by name, in the order in which they were first seen.
        latest: round and user of the latest updates, newest first.
        real_users: the real users by name.
        visitors: the figures that a website's visitors report, and the model that they get. None in other runs.
        helper_keys: the public key of each helper that has joined.
        cost: the bytes and seconds of the rounds.
        by_class: the results by class of the rounds whose details were given to ``note_details``.
        base_ranked: the base model's rivals on the held-out examples, once ``note_details`` has got those of round 0.
        result_details: the details of the ``earlier_result`` of ``doubts.py``, once a report has fetched them.
        class_names: the run's classes, once a report that names some has fetched them.
        fit_result, study_result: the object to which ``fit_result_ref`` refers, once a report has fetched it.
    """

    run: str
    sequence: int = 0
    started: RunStarted | None = None
    last_at: datetime | None = None
    labels: LabelsView | None = None
    labelled: dict[str, datetime] = field(default_factory=dict)
    photos_seen: int = 0
    base: Score | None = None
    base_halves: Halves | None = None
    base_evaluation: ModelEvaluated | None = None
    rounds: dict[int, RoundView] = field(default_factory=dict)
    clients: dict[str, ClientView] = field(default_factory=dict)
    latest: deque[tuple[int, str]] = field(default_factory=lambda: deque(maxlen=LATEST_UPDATES))
    helper_keys: dict[str, str] = field(default_factory=dict)
    cost: RunCost = field(default_factory=RunCost)
    by_class: dict[int, ClassResults] = field(default_factory=dict)
    base_ranked: tuple[Ranked, ...] = ()
    result_details: EvaluationDetails | None = None
    class_names: tuple[str, ...] = ()
    fit_result_ref: Ref | None = None
    fit_result: FitResult | None = None
    study_result: StudyResult | None = None
    real_users: dict[str, RealUserView] = field(default_factory=dict)
    visitors: VisitorsView | None = None
    _router: RoundRouter | None = field(default=None, repr=False)
    _hostile: frozenset[str] = frozenset()

    @classmethod
    def of(cls, events: Iterable[Stored]) -> RunView:
        """Return the view of a run from its events in stream order. It is empty without ``run.started``."""
        view = cls("")
        for stored in events:
            if not view.run and isinstance(stored.event.data, RunStarted):
                view.run = stored.event.data.run
            view.fold(stored)
        return view

    @property
    def rounds_planned(self) -> int:
        """The number of rounds in the run's settings, or 0 before the run starts."""
        return self.started.config.rounds if self.started else 0

    @property
    def criterion(self) -> Criterion:
        """The measure that selects the best round, such as the accuracy or the recall of one class.

        The training code of sites may report no accuracy. Their evaluation then names the loss, despite the settings.
        """
        if self.real_users and (newest := self.newest_evaluation):
            return Criterion.parse(newest.best_by)
        return self.started.config.criterion if self.started else Criterion()

    @property
    def unlabelled_users(self) -> int:
        """The number of users that still need labels. It is 0 if the users keep their examples."""
        return self.users - len(self.labelled) if self.has.labels else 0

    @property
    def needs_base_details(self) -> bool:
        """Whether the run may have a baseline (``comparison.py``), for which it lacks the details of round 0."""
        has_baseline = self.has.labeller and self.has.images and not self.has.untrained_base
        return has_baseline and self.base_evaluation is not None and not self.base_ranked

    @property
    def absent_helpers(self) -> tuple[str, ...]:
        """The helpers that have not joined. A protected run plans no round without them."""
        return tuple(name for name in self.has.helpers if name not in self.helper_keys)

    @property
    def awaited_users(self) -> dict[str, str]:
        """What each real user owes an open run next, such as "its update of round 2"."""
        if self.finished:
            return {}
        users = {name: user for name, user in self.real_users.items() if not user.has_few_photos}
        # A site with too few photos holds a round up only if the other sites are too few for it.
        if self.newest_round and len(users) < self.newest_round.quorum:
            users = self.real_users
        owed = {name: self._owed_by(user) for name, user in users.items()}
        return {name: reply for name, reply in owed.items() if reply}

    def _owed_by(self, user: RealUserView) -> str:
        """Name the user's missing update, or else its oldest missing scores. Return "" if nothing is missing."""
        if self.has.side_by_side:
            # Nothing waits for the scores of the base model. Once there is a round, its tasks tell who is awaited.
            is_settled = bool(self.rounds) or bool(user.joined and user.joined.problem in (None, "few_photos"))
            owed = "" if is_settled else "its consent"
        elif self.has.evaluations:
            # A site scores every model, beginning with the base model.
            owed = "" if 0 in user.evaluations else f"its scores of {name_of(0)}"
        else:
            owed = "" if user.joined and not user.joined.problem else "its consent"
        for number, round_ in sorted(self.rounds.items()):
            if round_.phase == "open":
                task = round_.tasks.get(user.user)
                # The round does not wait for an excused site.
                if task and not task.counts and task.state != "excused":
                    owed = f"its update of round {number}"
            elif self.has.evaluations and self._has_model(number) and number not in user.evaluations:
                owed = owed or f"its scores of {name_of(number)}"
        return owed

    @property
    def newest_round(self) -> RoundView | None:
        """The round with the highest number, or None before the first."""
        return self.rounds[max(self.rounds)] if self.rounds else None

    @property
    def evaluations(self) -> dict[int, ModelEvaluated]:
        """The evaluations by round, in ascending order from round 0. Side-by-side ones have no score to list."""
        if self.has.side_by_side:
            return {}
        by_round = {0: self.base_evaluation}
        by_round |= {number: round_.evaluation for number, round_ in sorted(self.rounds.items())}
        return {number: evaluation for number, evaluation in by_round.items() if evaluation is not None}

    @property
    def incomplete_evaluations(self) -> list[ModelEvaluated]:
        """The evaluations that get some of their scores only from ``note_details``."""
        if self.started is None:
            return []
        return [data for data in self.evaluations.values() if lacks_class_means(data, self.started)]

    @property
    def newest_evaluation(self) -> ModelEvaluated | None:
        """The evaluation of the last evaluated round that ``is_kept``, which can be round 0."""
        return next((data for data in reversed(self.evaluations.values()) if self.is_kept(data.round)), None)

    def class_name(self, index: int) -> str:
        """Return the name of a class, or its number if ``class_names`` lacks it."""
        return self.class_names[index] if index < len(self.class_names) else f"class {index + 1}"

    def is_kept(self, number: int) -> bool:
        """Return whether a round's model counts as a result.

        That is always so, except in a run with visitors. Their pages use the model of ``shared_round``. Later models do
        not count, because they await their evaluation, were worse, or were undone.
        """
        return self.visitors is None or number <= self.visitors.shared_round

    @property
    def scored(self) -> dict[int, ScoredRound]:
        """The scores of each evaluated model by round, in ascending order from round 0."""
        rounds = {}
        if self.base is not None:
            examples = next((evaluation.images for evaluation in self.evaluations.values()), 0)
            rounds[0] = ScoredRound(0, self.base, self.base_halves, self.criterion, examples=examples)
        for number, evaluation in self.evaluations.items():
            # Round 0 was added above. Replace it only if sites have scored it, so that its entry names these sites.
            if number > 0 or evaluation.users:
                _base, evaluated = rounds_in(evaluation)
                rounds[number] = evaluated
        return rounds

    @property
    def best(self) -> ScoredRound | None:
        """The round with the best model so far. See ``best_round``."""
        return best_round(self.scored.values())

    @property
    def result(self) -> RunResult | None:
        """The model that all views of the run are about, or None while it has no score."""
        scored = self.scored
        shared = self.visitors.shared_round if self.visitors else None
        model = result_model(scored.values(), has_ended=self.finished is not None, shared=shared)
        if model is None or self.started is None or self.has.only_guesses(model.round):
            return None
        has_stop_rule = self.started.config.has_stop_rule
        chosen = is_chosen(scored.values(), self.has, has_ended=self.finished is not None, has_stop_rule=has_stop_rule)
        return result_of(model, scored.get(0), self.has, is_chosen=chosen)

    @property
    def newest_model_round(self) -> int:
        """The last round that has a model, or 0."""
        return max((number for number, round_ in self.rounds.items() if round_.rules.published), default=0)

    @property
    def is_idle(self) -> bool:
        """Whether the run is between two rounds, and no longer waits for the scores of its newest model."""
        if not self.is_between_rounds:
            return False
        round_ = self.rounds[self.ended_round]
        return round_.phase != "published" or round_.has_evaluation_failed

    @property
    def why_no_new_model(self) -> str:
        """Why the last round before the run became idle has made no model. Empty if it has, or if nobody was there."""
        failed = self.rounds[self.ended_round].rules.failed if self.is_idle else None
        if failed is None or failed.reason == NO_NEW_SUMS:
            return ""
        return f"round {failed.round} has made no model: {failed.reason}"

    @property
    def result_round(self) -> int:
        """The round of the run's result, also if no model has a score."""
        shared = self.visitors.shared_round if self.visitors else None
        has_ended = self.finished is not None
        return result_round(self.scored.values(), self.newest_model_round, has_ended=has_ended, shared=shared)

    @property
    def merits(self) -> dict[int, float]:
        """Each model's merit by round: its score on all held-out examples, with the sign that makes more better.

        Models that a different set of sites has scored are not comparable, and are left out.
        """
        return {entry.round: entry.criterion.merit(entry.score) for entry in comparable_rounds(self.scored.values())}

    @property
    def best_before_newest(self) -> ScoredRound | None:
        """The best round if it is better than the last evaluated one on all held-out examples, else None."""
        best = self.best
        if best is None:
            return None
        merits = self.merits
        newest = max(merits)
        return best if merits[best.round] > merits[newest] else None

    @property
    def independent_result(self) -> ScoredRound | None:
        """The last evaluated round, if the run may stop early because of its scores, and otherwise None.

        Only the selection half decides when to stop, so this round's score on the report half is an unbiased result.
        """
        if self.started is None or not self.started.config.has_stop_rule:
            return None
        newest = next(reversed(self.scored.values()), None)
        return newest if newest and newest.halves else None

    @property
    def own_accuracy(self) -> dict[int, float]:
        """The accuracy of each model on the users' own labelled examples, by round.

        Clients measure a model before they train it, so its accuracy is known once the next round has closed. The last
        model of a run has none, and neither has any model of a protected run.
        """
        if not (self.has.classes and self.has.user_predictions):
            return {}
        # ``base_agreement`` is the accuracy of the model that a round starts from, which is that of the round before.
        rounds = ((number - 1, round_.base_agreement) for number, round_ in sorted(self.rounds.items()))
        return {number: agreement for number, agreement in rounds if agreement is not None}

    @property
    def shown_own_accuracy(self) -> dict[int, float]:
        """``own_accuracy`` without that of a head which can only guess."""
        return {number: value for number, value in self.own_accuracy.items() if not self.has.only_guesses(number)}

    def fold(self, stored: Stored) -> bool:
        """Apply one event. Return whether it was accepted."""
        data = stored.event.data
        if not self._accepts(data) or stored.sequence <= self.sequence:
            return False
        self.sequence = stored.sequence
        if self.finished is None:
            self.last_at = stored.time
        self._follow(stored)
        self.cost.fold(data, stored.time)
        if self.visitors:
            self.visitors.fold(data)
        match data:
            case RunStarted():
                self.visitors = VisitorsView(data) if self.has.places else None
                self.started = data
                self._router = RoundRouter(data.config)
                self._hostile = frozenset(data.attackers)
                may_grow = self.has.side_by_side
                self.real_users = {name: RealUserView(name, may_grow=may_grow) for name in data.config.sites}
            case UserJoined() | UserEvaluated():
                # No round's view needs a site's joins or evaluations.
                if user := self.real_users.get(data.user):
                    user.fold(data)
            case SiteWithdrawn():
                self.real_users[data.user].is_withdrawn = True
            case ImagesLabelled():
                self._count_labels(stored, data)
            case HelperJoined():
                # A helper's first key counts.
                self.helper_keys.setdefault(data.helper, data.signed.key)
            case RoundPayload():
                self._in_round(stored, data)
        return True

    def note(self, progress: Progress) -> None:
        """Apply a client's live progress, unless its task is already done."""
        round_ = self.rounds.get(progress.round)
        if progress.run == self.run and self.finished is None and round_ is not None and round_.note(progress):
            self._client(progress.client).progress = progress

    def note_details(self, number: int, details: EvaluationDetails) -> None:
        """Keep the results by class of a round's model and of the base model, if the model predicts classes."""
        if self.started is not None and self.has.classes:
            if 0 not in self.by_class:
                self.by_class[0] = ClassResults.of(details.classes, details.base)
            self.by_class[number] = ClassResults.of(self.by_class[0].names, details.updated)
            if number == 0:
                self.base_ranked = details.ranked
            self._complete_evaluation(number, details)

    def _complete_evaluation(self, number: int, details: EvaluationDetails) -> None:
        assert self.started is not None
        stored = self.rounds[number].evaluation if number else self.base_evaluation
        if stored is None or not lacks_class_means(stored, self.started):
            return
        evaluated = with_class_means(stored, details, self.started)
        if self.base == stored.base:
            self.base = evaluated.base
        if number:
            self.rounds[number].evaluation = evaluated
        else:
            self.base_evaluation = evaluated

    def _accepts(self, data: Payload) -> bool:
        """Return whether an event belongs to the run in its present state. The class docstring has the rules."""
        if data.run != self.run:
            return False
        if isinstance(data, SiteWithdrawn):
            # A site can withdraw its data even after the run has ended.
            return data.user in self.real_users
        if self.finished is not None:
            return isinstance(data, ModelEvaluated | UserEvaluated) and self._has_model(data.round)
        if self.started is None or isinstance(data, RunStarted):
            return self.started is None and isinstance(data, RunStarted)
        if isinstance(data, RoundPayload):
            first_round = 0 if isinstance(data, ModelEvaluated | UserEvaluated) else 1
            return first_round <= data.round <= self.rounds_planned
        return True

    def _has_model(self, number: int) -> bool:
        round_ = self.rounds.get(number)
        return number == 0 or (round_ is not None and round_.rules.published is not None)

    def _client(self, name: str) -> ClientView:
        return self.clients.setdefault(name, ClientView(name))

    def _count_labels(self, stored: Stored, data: ImagesLabelled) -> None:
        if data.user in self.labelled:
            return
        self.labelled[data.user] = stored.time
        if self.labels is None:
            self.labels = LabelsView(data.provider, data.model, stored.time)
        labels = self.labels
        labels.last_at = stored.time
        labels.examples += len(data.labels)
        labels.labelled_examples += sum(label is not None for label in data.labels)
        labels.by_class.update(label for label in data.labels if label is not None)
        labels.by_person += data.by_person
        labels.labeller_weight = min(labels.labeller_weight, data.labeller_weight)
        labels.dropped.update(image.reason for image in data.dropped)
        labels.prompt_tokens += data.prompt_tokens
        labels.completion_tokens += data.completion_tokens

    def _in_round(self, stored: Stored, data: RoundPayload) -> None:
        """Pass an event to the rounds that it concerns, and update what the run keeps across rounds."""
        assert self.started is not None
        if isinstance(data, ModelEvaluated):
            if self.base is None and not data.side_by_side:
                self.base = data.base
                self.base_halves = data.base_halves
            if data.round == 0:
                self.base_evaluation = self.base_evaluation or data
                return
        assert self._router is not None
        # The router usually delivers the event to its own round. In an asynchronous run, a late update goes to a later
        # round, and may wait for its ``round.planned``. That event is then delivered together with the waiting updates.
        for number, event in self._router.deliveries(stored):
            self._round(number).fold(event)
            if isinstance(event.event.data, UpdateSubmitted):
                self._show_update(number, event.sequence, event.event.data)
        match data:
            case UpdateSubmitted():
                self._count_update(stored, data)
            case UpdateRejected() if user := self.real_users.get(data.user):
                # The gateway reports that it no longer waits for a site as a rejection with the mark ``EXCUSED``. That
                # has no effect if the site's update has already arrived.
                if data.attempt == EXCUSED and not self.rounds[data.round].tasks[data.user].counts:
                    user.excused[data.round] = data.reason
            case RoundClosed():
                self._forget_postponed_updates()
            case ModelPublished() | RoundFailed():
                if isinstance(data, ModelPublished) and data.fit:
                    self.fit_result_ref = data.fit.any_result
                next_round = self.rounds.get(data.round + 1)
                if next_round is not None and next_round.started_at is not None and next_round.planned_at is None:
                    # The next round was requested while this one was running, and begins now.
                    next_round.started_at = stored.time
                # The round is over, so the clients' live progress is outdated.
                for client in self.clients.values():
                    client.progress = None
            case _:
                pass

    def _forget_postponed_updates(self) -> None:
        """Remove the late updates from ``latest`` that an asynchronous round has passed on to the next one."""
        kept = []
        for number, user in self.latest:
            task = self.rounds[number].tasks.get(user)
            # A task has a sequence only while its round holds its update.
            if task is not None and task.sequence:
                kept.append((number, user))
        self.latest = deque(kept, maxlen=LATEST_UPDATES)

    def _count_update(self, stored: Stored, data: UpdateSubmitted) -> None:
        """Add an update to the totals of its client. For a site, also note its size, and that it was not absent."""
        client = self._client(data.client)
        client.engine = data.engine
        client.kind = data.client_kind
        client.last_at = stored.time
        client.updates += 1
        client.trained_examples += data.metrics.trained_images
        client.predict_s += data.metrics.predict_s
        client.train_s += data.metrics.train_s
        if user := self.real_users.get(data.user):
            # The update has no true count if it is masked, or if it consists of the sums of a fit.
            if self.has.user_figures and not self.has.coefficients:
                # That count is its weight, so a site cannot hide a large one by joining with a small one.
                user.examples = max(user.examples or 0, data.metrics.examples)
            if self.rounds[data.round].tasks[data.user].counts:
                user.excused.pop(data.round, None)

    def _show_update(self, number: int, sequence: int, data: UpdateSubmitted) -> None:
        """Add an update to ``latest``, unless round ``number`` holds another update of this user, or none."""
        task = self.rounds[number].tasks.get(data.user)
        if task is None or task.sequence != sequence:
            return
        self.latest.appendleft((number, data.user))
        if task.staleness:
            # The task was assigned in an earlier round.
            task.assigned_at = self.rounds[data.round].tasks[data.user].assigned_at

    def _round(self, number: int) -> RoundView:
        assert self.started is not None
        if number not in self.rounds:
            self.rounds[number] = RoundView(round_state(self.started, number), self.has, self._hostile)
        return self.rounds[number]
