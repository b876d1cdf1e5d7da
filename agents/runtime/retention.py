"""Decide which objects a run without a last round keeps, so that its store does not grow for ever.

Such a run learns from the visitors of web pages, which predict with one of its models meanwhile. It keeps everything of
its latest rounds, and of older rounds fewer and fewer models.

What it keeps follows from the run's events alone. So the garbage collector, recordings and replays agree on it, whether
or not anything was deleted yet.
"""

from __future__ import annotations

from collections.abc import Iterable

from fedbus.agents.core.schemas.events import (
    EvaluationFailed,
    ModelEvaluated,
    ModelPublished,
    RoundPayload,
    RoundPlanned,
    RunStarted,
)
from fedbus.agents.core.views.best import ScoredRound, best_round, rounds_in
from fedbus.agents.core.views.model_choice import ModelChoice
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.object_references import references
from fedbus.bus.schemas.payload import Payload

KEPT_ROUNDS = 100
"""Rounds before the newest ``round.planned`` that keep all their objects. Do not raise this: replays would then expect
objects that existing recordings lack."""
SPARE_ROUNDS = 10
"""Rounds by which deletion lags behind, so that a command can finish reading while the run goes on."""


class _KeptRounds:
    """The digests that one run keeps.

    Attributes:
        rounds: for each of the latest rounds, all digests that its events name.
        models: for each round whose model is kept, the digests of the model and of its evaluation's details.
        choice: tracks which round's model the web pages get. That can be an old one, if newer ones score worse.
    """

    def __init__(self, started: RunStarted) -> None:
        self._is_evaluated = started.config.has_held_out
        self.rounds: dict[int, set[str]] = {}
        self.models: dict[int, set[str]] = {}
        self._unevaluated: set[int] = set()
        self._best: ScoredRound | None = None
        """The round with the best score so far, whose model is always kept."""
        self.choice = ModelChoice(started)

    @property
    def in_use(self) -> set[str]:
        """The digests of the model that pages get, however old, and of the state that is needed to continue from it.

        Only a model that is solved from class sums has such a state, namely these ``sums``.
        """
        if self.choice.round == 0:
            # Pages get the base model, which the event ``run.started`` keeps forever.
            return set()
        sums = self.choice.models[self.choice.round].sums
        return {ref.sha256 for ref in (self.choice.weights, sums) if ref}

    def fold(self, data: RoundPayload, digests: list[str]) -> None:
        """Record the digests of an event, which models still await their evaluation, and the best round so far."""
        self.rounds.setdefault(data.round, set()).update(digests)
        if isinstance(data, ModelPublished):
            self.models[data.round] = {data.model.sha256}
            if self._is_evaluated:
                self._unevaluated.add(data.round)
        if isinstance(data, ModelEvaluated | EvaluationFailed):
            self._unevaluated.discard(data.round)
        if isinstance(data, ModelEvaluated):
            self.models.get(data.round, set()).update(digests)
            base, evaluated = rounds_in(data)
            self._best = best_round(filter(None, (self._best, base, evaluated)))

    def release(self, newest: int) -> set[str]:
        """Drop and return what the run no longer keeps once round ``newest`` is planned."""
        first_full_round = newest - KEPT_ROUNDS
        dropped = [self.rounds.pop(number) for number in list(self.rounds) if number < first_full_round]
        last_model = max(self.models, default=0)
        best_model = self._best.round if self._best else 0
        needed = {*self._unevaluated, last_model, best_model, self.choice.round}
        previous = 0
        for number in [number for number in self.models if number < first_full_round]:
            # Keep only the first model in each block of rounds. A block's length is the largest power of two within a
            # quarter of the model's age, which leaves about four models for each doubling of the age.
            age = newest - number
            block = 1 << max(0, age.bit_length() - 3)  # This is 2 ** (floor(log2(age)) - 2).
            if number // block == previous // block and number not in needed:
                dropped.append(self.models.pop(number))
            previous = number
        return set[str]().union(*dropped)


class Retention:
    """The garbage collector's ``Rule`` for the rounds of all runs without a last round."""

    def __init__(self, spare_rounds: int = SPARE_ROUNDS) -> None:
        self._spare_rounds = spare_rounds
        self._runs: dict[str, _KeptRounds] = {}
        self.released: set[str] = set()

    def take(self, data: Payload, digests: list[str]) -> bool:
        """Apply an event with the digests that it names.

        Return True if this rule decides when they expire, and False if the event keeps them forever.
        """
        if isinstance(data, RunStarted) and data.config.is_endless:
            self._runs[data.run] = _KeptRounds(data)
        if (run := self._runs.get(data.run)) is None:
            return False
        run.choice.fold(data)
        # Events about the whole run, and those about the base model in round 0, never expire.
        if not isinstance(data, RoundPayload) or not data.round:
            return False
        run.fold(data, digests)
        if isinstance(data, RoundPlanned):
            self.released |= run.release(data.round - self._spare_rounds)
        return True

    def kept(self) -> set[str]:
        """Return the digests that the taken events still need."""
        groups = (group for run in self._runs.values() for group in (*run.rounds.values(), *run.models.values()))
        return set[str]().union(*groups, *(run.in_use for run in self._runs.values()))


def expired_in(events: Iterable[Payload]) -> set[str]:
    """Return the digests that the events of a run name, but that it no longer keeps."""
    retention = Retention(spare_rounds=0)
    forever = set[str]()
    for data in events:
        if isinstance(data, RunStarted) and not data.config.is_endless:
            break
        digests = [reference.ref.sha256 for reference in references(data)]
        if not retention.take(data, digests):
            forever.update(digests)
    return retention.released - retention.kept() - forever


def first_kept_round(started: RunStarted, events: Iterable[Stored]) -> int:
    """Return the first round from which a run keeps all objects."""
    if not started.config.is_endless:
        return 1
    planned = (stored.event.data.round for stored in events if isinstance(stored.event.data, RoundPlanned))
    return max(1, max(planned, default=0) - KEPT_ROUNDS)
