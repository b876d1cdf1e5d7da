"""Find the models of a run in its events, and select one by its round."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunFinished, RunStarted
from fedbus.agents.core.views.best import ScoredRound, best_round, is_clearly_worse, name_of, rounds_in
from fedbus.agents.core.views.metric import criterion_text
from fedbus.agents.core.views.model_choice import CHOICE_EVENTS, ModelChoice
from fedbus.agents.core.views.result import result_round
from fedbus.agents.runtime.retention import expired_in
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.schemas.values import Ref
from fedbus.runs.lookup import events_so_far

BEST: Literal["best"] = "best"
NEWEST: Literal["newest"] = "newest"
RoundChoice = int | Literal["best", "newest"] | None
"""The number of a round, ``BEST``, ``NEWEST``, or ``None`` for the run's result."""


class ModelUnknownError(FedbusError):
    """The run has no model for this round.

    The message lists the rounds that have one; 0 is the base model. `--round best` needs an evaluated round.
    """

    code = "model_unknown"


@dataclass(frozen=True)
class RunModels:
    """The models of a run by round, with the scores of the evaluated ones.

    An endless run deletes its old models. ``expired`` lists their rounds.
    """

    run: str
    models: Mapping[int, Ref]
    scores: Mapping[int, ScoredRound]
    expired: Collection[int] = ()
    shared: int | None = None
    """If a website's visitors train the run: the round whose model the website uses. It counts as the newest, although
    later models may exist that were withheld or undone. It is None for other runs."""
    has_ended: bool = False
    is_newest_result: bool = False
    """Whether the last model is the result even without a score, as in a fit, or if rounds come on request."""
    sums: Mapping[int, Ref] = field(default_factory=dict)
    """With class sums: the server state behind each round's model, where that is still kept."""

    @property
    def best(self) -> ScoredRound | None:
        """The round with the best model, or ``None`` if no model was evaluated."""
        return best_round(scored for number, scored in self.scores.items() if number in self.models)

    @property
    def newest(self) -> int:
        """The last round with a model, or the ``shared`` one."""
        return max(self.models) if self.shared is None else self.shared

    @property
    def result_round(self) -> int:
        """The round of the run's result."""
        if self.is_newest_result:
            return self.newest
        kept = [scored for number, scored in self.scores.items() if number in self.models]
        return result_round(kept, self.newest, has_ended=self.has_ended, shared=self.shared)

    def pick(self, choice: RoundChoice) -> int:
        """Return the number of the chosen round.

        Raises:
            ModelUnknownError: the run has no such model.
        """
        if choice == BEST:
            if (best := self.best) is None:
                is_early = not self.scores and self.shared is None and not self.is_newest_result
                lacking = "been evaluated yet" if is_early else "a score that selects the best round"
                raise ModelUnknownError(
                    f"no model of {self.run} has {lacking}",
                    hint=f"choose one of its rounds: {listed(self.models)}",
                )
            return best.round
        if choice == NEWEST:
            return self.newest
        number = self.result_round if choice is None else choice
        if number not in self.models:
            lacks = "no longer keeps the" if number in self.expired else "has no"
            raise ModelUnknownError(f"{self.run} {lacks} model of round {number}", hint=f"it has {listed(self.models)}")
        return number

    def warning(self, number: int) -> str:
        """Return a warning if round ``number`` is clearly worse than the best one, else an empty string."""
        scored = self.scores.get(number)
        best = self.best
        if scored is None or best is None:
            return ""
        # Scores that different sites have measured cannot be compared.
        if scored.users != best.users or not is_clearly_worse(scored.score, best):
            return ""
        if best.criterion == Criterion():
            metric = scored.score.metric
            worse = f"an {metric.name} of {metric.text(scored.score.value)}"
        else:
            worse = criterion_text(best.criterion, scored.score)
        better = criterion_text(best.criterion, best.score)
        return f"{name_of(number)} has {worse}, and {best.name} {better}: --round best selects that one"


async def find_models(bus: EventBus, started: RunStarted) -> RunModels:
    """Return the models that a run has so far, including its base model."""
    models = {0: started.base_model}
    scores: dict[int, ScoredRound] = {}
    events = await events_so_far(bus, started.run, *CHOICE_EVENTS)
    choice = ModelChoice(started)
    for item in events:
        data = item.event.data
        choice.fold(data)
        if isinstance(data, ModelPublished):
            models.setdefault(data.round, data.model)
        elif isinstance(data, ModelEvaluated) and not data.side_by_side:
            # Each evaluation repeats the base model's score, but without naming the sites that measured it. Such a
            # repetition must not replace the score that names them.
            for scored in rounds_in(data):
                if scored.users or scored.round not in scores:
                    scores[scored.round] = scored
    gone = expired_in([started, *(item.event.data for item in events)])
    kept = {number: model for number, model in models.items() if model.sha256 not in gone}
    shared = choice.round if started.config.population.shares_model else None
    has_ended = any(isinstance(item.event.data, RunFinished) for item in events)
    expired = models.keys() - kept.keys()
    sums = {}
    for number, version in choice.models.items():
        if version.sums and version.sums.sha256 not in gone:
            sums[number] = version.sums
    is_newest_result = started.config.learning.converges or started.config.teaches_sites
    return RunModels(started.run, kept, scores, expired, shared, has_ended, is_newest_result, sums)


def listed(models: Collection[int]) -> str:
    """Format the rounds, such as ``0 (its base), 1 to 10``."""
    rounds = sorted(set(models) - {0})
    if not rounds:
        return "only round 0, the base model"
    spans: list[list[int]] = []
    for number in rounds:
        if spans and spans[-1][-1] == number - 1:
            spans[-1].append(number)
        else:
            spans.append([number])
    return "0 (its base), " + ", ".join(map(_span_text, spans))


def _span_text(consecutive: Sequence[int]) -> str:
    if len(consecutive) > 2:
        return f"{consecutive[0]} to {consecutive[-1]}"
    return ", ".join(map(str, consecutive))
