"""Follow how far a run has got, with so little state that the gateway and the commands can list thousands of runs.

``RunPhase`` has only the status, and is also the base of the complete ``RunView``. ``RunSummary`` adds the scores.

A run with a stop rule shows its scores on the report half, which that rule has not biased.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from fedbus.agents.core.schemas.events import (
    ImagesLabelled,
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.best import Contenders, ScoredRound, best_round, contenders_with, rounds_in
from fedbus.agents.core.views.contents import BEFORE_START, RunContents, contents_of
from fedbus.agents.core.views.model_choice import ModelChoice
from fedbus.agents.core.views.result import RunResult, is_chosen, result_model, result_of
from fedbus.agents.core.views.wording import DEFAULT_WORDING, Wording, wording_of
from fedbus.artifacts.task_type_names import DEFAULT_TASK_TYPE
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload

RunStatus = Literal["waiting", "labelling", "running", "completed", "failed", "cancelled"]
BEFORE_TRAINING = (ImagesLabelled,)
"""Event types that matter only to the status of an open run. A list of finished runs need not read them."""


@dataclass(kw_only=True)
class RunPhase:
    """The facts that decide the status of one run. Subclasses pass its events to ``_follow``.

    Attributes:
        started_at: time of ``run.started``; None before it.
        users: the number of users, or 0 before the run starts.
        has: the capabilities of the run.
        wording: the phrases that depend on who takes part.
    """

    started_at: datetime | None = None
    users: int = 0
    has: RunContents = BEFORE_START
    wording: Wording = field(default=DEFAULT_WORDING, repr=False)
    finished: RunFinished | None = None
    _is_requested: bool = field(default=False, repr=False)
    """Whether any round has been requested."""
    _labelled: set[str] | None = field(default_factory=set, repr=False)
    """The users with labels; None from the first ``round.planned`` on, when labels no longer matter."""
    ended_round: int = field(default=0, repr=False)
    """If rounds come on request: the newest one that has a model, or was dropped."""
    _last_round: int = field(default=0, repr=False)
    _later_rounds: frozenset[int] = field(default=frozenset(), repr=False)
    """If rounds come on request: those after ``ended_round`` that were requested."""

    def _follow(self, stored: Stored) -> None:
        """Apply an event of the run. Repeated events have no effect."""
        match data := stored.event.data:
            case RunStarted() if self.started_at is None:
                self.started_at = stored.time
                self.users = data.users
                self._last_round = data.config.rounds
                self.has = contents_of(data)
                self.wording = wording_of(data)
            case RunFinished() if self.finished is None:
                self.finished = data
                self._labelled = None
            case RoundPlanned():
                self._is_requested = True
                self._labelled = None
            case ImagesLabelled() if self._labelled is not None:
                self._labelled.add(data.user)
            case RoundPayload() if data.round:
                # Events of round 0 are about the base model, and do not show that training has begun.
                self._is_requested = True
        if isinstance(data, RoundPayload) and self.has.rounds_on_request:
            self._follow_requests(data)

    def _follow_requests(self, data: RoundPayload) -> None:
        is_dropped = isinstance(data, RoundFailed) and self.has.survives(data.code)
        if is_dropped or isinstance(data, ModelPublished):
            self.ended_round = max(self.ended_round, data.round)
        rounds = (*self._later_rounds, data.round)
        self._later_rounds = frozenset(number for number in rounds if number > self.ended_round)

    @property
    def is_between_rounds(self) -> bool:
        """Whether a round has ended, and the run waits for the request of the next."""
        has_next_round = self.finished is None and 0 < self.ended_round < self._last_round
        return has_next_round and self.ended_round + 1 not in self._later_rounds

    @property
    def status(self) -> RunStatus:
        """The status. It is ``waiting`` before ``run.started``, and whenever only a ``round.started`` is missing."""
        if self.finished is not None:
            return self.finished.status
        if self.has.labels and self._labelled is not None and len(self._labelled) < self.users:
            return "labelling"
        return "running" if self._is_requested and not self.is_between_rounds else "waiting"


@dataclass(kw_only=True)
class RunSummary(RunPhase):
    """One run in a list. It keeps little, because there may be thousands.

    Attributes:
        sequence: stream sequence of ``run.started``.
        rounds: the number of rounds in the run's settings.
        kind: the task type.
        models: the number of rounds with a model.
        evaluated: the newest round with an evaluated model, or the one that visitors' pages get.
        score, base: the scores of that model and of the base model; None until a model was evaluated.
        has_stop_rule: whether the run can stop early. The scores are then those on the report half.
    """

    sequence: int = 0
    rounds: int = 0
    kind: str = DEFAULT_TASK_TYPE
    models: int = 0
    evaluated: int = 0
    score: Score | None = None
    base: Score | None = None
    has_stop_rule: bool = False
    _contenders: Contenders = ()
    """The few scored rounds that can still turn out to be the best."""
    _trained: Contenders = ()
    """The same without the base model."""
    _published: int = 0
    """The newest round with a model."""
    _choice: ModelChoice | None = None
    """Which model the pages get, in a run with visitors."""
    _scores: dict[int, ScoredRound] = field(default_factory=dict)
    """The base model and the newest evaluated one, and in a run with visitors all of them."""

    def fold(self, stored: Stored) -> None:
        """Apply an event of the run. Repeated events have no effect, and evaluations may come in any order."""
        is_before_start = self.started_at is None
        self._follow(stored)
        match data := stored.event.data:
            case RunStarted() if is_before_start:
                self.sequence = stored.sequence
                self.rounds = data.config.rounds
                self.kind = data.config.kind
                self.has_stop_rule = data.config.has_stop_rule
                self._choice = ModelChoice(data) if self.has.shared_model else None
            case ModelPublished() if data.round > self._published:
                # Models are published in order, so the condition only skips repeated events.
                self.models += 1
                self._published = data.round
            case ModelEvaluated() if not data.side_by_side:
                # Any evaluation can change the best round, but only the newest one changes the shown scores.
                self._contenders = contenders_with(data, self._contenders)
                self._keep_scores(data)
                if data.round >= self.evaluated:
                    self.evaluated = data.round
                    base_round, evaluated_round = rounds_in(data)
                    self.base = self.shown_score(base_round)
                    self.score = self.shown_score(evaluated_round)
        if self._choice is not None:
            self._follow_pages(self._choice, data)

    def _keep_scores(self, evaluation: ModelEvaluated) -> None:
        """Keep the scores that ``result`` can need."""
        base, updated = rounds_in(evaluation)
        self._scores.setdefault(0, base)
        self._scores[updated.round] = updated
        if updated.round > 0:
            self._trained = contenders_with(evaluation, self._trained, with_base=False)
        if self._choice is None:
            self._scores = {number: self._scores[number] for number in (0, max(self._scores))}

    def shown_score(self, scored: ScoredRound) -> Score:
        """Return the score that lists show: that on the report half if the run has a stop rule, else that on all."""
        return scored.reported if self.has_stop_rule else scored.score

    def _follow_pages(self, choice: ModelChoice, data: Payload) -> None:
        """Show the score of the model that pages get, instead of the newest one."""
        choice.fold(data)
        # Some callers pass the evaluations but no ``model.published``. ``models`` is then 0 and the choice is unknown,
        # so the newest score stays.
        if self._scores and self.models:
            self.evaluated = choice.round
            shared = self._scores.get(choice.round)
            self.score = self.shown_score(shared) if shared else None

    @property
    def best(self) -> ScoredRound | None:
        """The round with the best model so far."""
        return best_round(self._contenders)

    @property
    def result(self) -> RunResult | None:
        """The model that all views of the run are about, or None while it has no score."""
        scores = (*self._scores.values(), *self._trained)
        shared = self.evaluated if self._choice else None
        model = result_model(scores, has_ended=self.finished is not None, shared=shared)
        if model is None or self.has.only_guesses(model.round):
            return None
        chosen = is_chosen(scores, self.has, has_ended=self.finished is not None, has_stop_rule=self.has_stop_rule)
        return result_of(model, self._scores[0], self.has, is_chosen=chosen)
