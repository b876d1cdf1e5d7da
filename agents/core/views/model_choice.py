"""Decide which model of a run is the shared one.

That is the newest model, unless the run has held-out examples and is trained by visitors, who can spoil it. Then a new
model is *held back* from the pages until it is evaluated, and for good if it is clearly worse than the best one that
pages have had. A comparison with only the last shared model would let many small losses add up. Training continues from
the newest model, so that a run can recover. A model's score can come after further rounds have ended.

The operator can overrule the scores by going back to any model, or by a removal. Later models are then compared with
the result. If a removal's model also has rounds that are held back, it needs its score like any other. Until then,
pages get an earlier model without the removed answers.

The events alone decide, so gateways, views, exports and the garbage collector agree, also after a restart.
``browser_client/src/runs/model_choice.ts`` does the same for the dashboard.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Literal, NamedTuple

from fedbus.agents.core.schemas.class_sums import HeadCounts, Removal
from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundFailed,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.views.clearly_worse import deciding_criterion, lowest_merit
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

CHOICE_EVENTS = (RoundStarted, RoundPlanned, RoundFailed, ModelPublished, ModelEvaluated, EvaluationFailed, RunFinished)
"""The event types that ``ModelChoice.fold`` needs."""


class ModelVersion(NamedTuple):
    """The model of one round.

    Attributes:
        parent: the round whose model it continues.
        answers: how many examples it has learned from. In a trained model, an example counts again in each round.
        head: only with class sums: the numbers of examples behind the solved linear head. Rounds before its
            ``first_removable`` are merged into one total, and can no longer be taken out.
        sums: only with class sums: the reference to the stored sums.
    """

    weights: Ref
    parent: int
    answers: int
    head: HeadCounts | None
    sums: Ref | None


class ModelChoice:
    """The models of one run.

    Attributes:
        round, weights: the model that pages get.
        newest: the round of the model that training continues from.
        planned: the latest planned round.
        held_back: why pages have not got a round's model.
        went_back: for each round that starts from a model of the operator's choice, the round of that model.
        taken_out: for each round that is a removal, the rounds and visitors whose answers it takes out.
    """

    def __init__(self, started: RunStarted) -> None:
        # With class sums, even the base model is a solved head, and the server state contains its sums.
        answers = started.head.answers if started.head else 0
        base = ModelVersion(started.base_model, parent=0, answers=answers, head=started.head, sums=started.server_state)
        self.models = {0: base}
        self.round = self.newest = self.planned = 0
        self.weights = started.base_model
        self.held_back: dict[int, Literal["unevaluated", "failed", "worse"]] = {}
        self.went_back: dict[int, int] = {}
        self.taken_out: dict[int, Removal] = {}
        self._waits_for_scores = started.config.population.shares_model and started.config.has_held_out
        self._made_in = {started.base_model.sha256: 0}
        """The latest round that has made each model, by the SHA-256 of its weights."""
        self._requested: set[int] = set()
        """The rounds for which the operator has named a model."""
        self._ended: float = 0
        """No round up to this one can get a model any more."""
        self._decided: float = 0
        """A late score of a round up to this one changes nothing, because a newer model or the operator has won."""
        self._merits: dict[int, float] = {}
        """The score of each round's model, with the sign that makes more better."""
        self._best = 0
        """The round of the best model that pages have had since the operator's last choice."""

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        match data:
            case RoundStarted() if data.base_model:
                # The operator asks to go back to a model. That takes effect when this round is planned.
                self._requested.add(data.round)
            case RoundPlanned() if data.round > max(self.planned, self._ended):
                # The guard ignores a repeated event, and that of a round that has already ended.
                self._fold_planned(data)
            case RoundFailed():
                # The pages keep their model. If a model of this round still arrives, the next case ignores it.
                self._ended = max(self._ended, data.round)
            case ModelPublished() if data.round > self._ended:
                self._fold_model(data)
            case ModelEvaluated():
                self._fold_score(data)
            case EvaluationFailed() if self.held_back.get(data.round) == "unevaluated":
                # The model stays held back, unless a repeated evaluation gives it a score.
                self.held_back[data.round] = "failed"
            case RunFinished():
                # The choice is now final: no later model or score changes it.
                self._ended = self._decided = math.inf

    def round_of(self, weights: Ref) -> int:
        """Return the latest round that has made this model, or 0 for a model from elsewhere."""
        return self._made_in.get(weights.sha256, 0)

    def removable(self) -> dict[int, frozenset[str]]:
        """Return the rounds that can be taken out of the newest model, each with the visitors that are out already."""
        head = self.models[self.newest].head
        if head is None:
            return {}
        gone_rounds = set[int]()
        gone_visitors = frozenset[str]()
        rounds = {}
        # The walk goes from new to old, so each removal is seen before the rounds that it applies to.
        for number in self._ancestry(head.first_removable):
            if removal := self.taken_out.get(number):
                gone_rounds.update(removal.rounds)
                gone_visitors = gone_visitors.union(removal.visitors)
            elif number not in gone_rounds:
                rounds[number] = gone_visitors
        return rounds

    def models_before(self, first: int) -> Iterator[int]:
        """Yield the rounds before ``first`` whose models pages may get again, the newest first, and at last 0."""
        latest = first - 1
        for number in self._ancestry(1):
            if number <= latest and number not in self.held_back:
                yield number
            if removal := self.taken_out.get(number):
                # The models between its fallback and a removal have answers that must not come back.
                latest = min(latest, removal.fallback)
        yield 0

    def _ancestry(self, first: int) -> Iterator[int]:
        """Yield the rounds that have led to the newest model, back to round ``first``."""
        number = self.newest
        while number >= max(1, first):
            yield number
            number = self.models[number].parent

    def _fold_planned(self, planned: RoundPlanned) -> None:
        """Note ``round.planned``. If the operator has chosen its base model, share that model whatever its score is."""
        self.planned = planned.round
        if planned.without:
            self.taken_out[planned.round] = planned.without
        origin = self.round_of(planned.base_model)
        # Naming the newest model is a choice too, because it shares that model even if it was held back.
        if planned.round in self._requested or origin != self.newest:
            self.went_back[planned.round] = origin
            self.newest = origin
            self._best = origin
            self._decided = planned.round - 1
            self._share(origin)
            # ``origin`` is also 0 for a model that this run has not made, so take the weights from the
            # ``round.planned`` itself.
            self.weights = planned.base_model

    def _fold_model(self, published: ModelPublished) -> None:
        """Record a new model, and share it unless it has to wait for its score."""
        number = published.round
        head = published.head
        # A solved head states its total, which a removal can lower. A trained model adds this round's examples.
        answers = head.answers if head else self.models[self.newest].answers + published.examples
        sums = published.server_state if head else None
        self.models[number] = ModelVersion(published.model, self.newest, answers, head, sums)
        self._made_in[published.model.sha256] = number
        self.newest = number
        self._ended = number
        if self._waits_for_scores:
            self.held_back[number] = "unevaluated"
            self._follow_removals()
        else:
            self._share(number)

    def _fold_score(self, evaluated: ModelEvaluated) -> None:
        """Record a score, and share its model if that was held back and is not clearly worse than the best."""
        number = evaluated.round
        criterion = deciding_criterion(evaluated)
        self._merits[0] = criterion.merit(evaluated.base)
        merit = criterion.merit(evaluated.updated)
        self._merits[number] = merit
        # A model that was not held back has already been shared, so its score decides nothing.
        if self.held_back.pop(number, None) is None:
            return
        # The operator can choose a model without a score. The base model always has one.
        best = self._merits.get(self._best, self._merits[0])
        is_clearly_worse = merit < lowest_merit(best, criterion, examples=evaluated.images)
        if is_clearly_worse:
            self.held_back[number] = "worse"
        elif number > self._decided:
            if merit > best:
                self._best = number
            self._share(number)
            self._follow_removals()

    def _follow_removals(self) -> None:
        """Give pages a model without the answers that the operator has taken out, whatever its score is.

        The rounds ascend, so one pass follows a whole chain of removals.
        """
        for number, removal in self.taken_out.items():
            model = self.models.get(number)
            if model is None or number <= self._decided:
                continue
            if model.parent == self.round:
                self._best = number
                self._share(number)
            elif self.round > removal.fallback:
                # A request of another program can name a round without a model.
                self._best = removal.fallback if removal.fallback in self.models else 0
                self._share(self._best)

    def _share(self, number: int) -> None:
        self.round = number
        self.weights = self.models[number].weights
        self._decided = max(self._decided, number)
        self.held_back.pop(number, None)
