"""Look up what the stored events say about a run: its start, its end, and the models that it has so far.

Commands use these functions for a single question. To follow a run as it goes on, they use a ``RunView``.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Literal

from fedbus.agents.core.rounds.model_choice import CHOICE_EVENTS, ModelChoice
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RunDeleted,
    RunFinished,
    RunStarted,
)
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.best import ScoredRound, best_round, is_clearly_worse, name_of, rounds_in
from fedbus.agents.core.views.metric import criterion_text
from fedbus.agents.runtime.retention import expired_in
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus, stored_events
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of, events_of_type, valid_token
from fedbus.bus.schemas.values import Ref

CONNECT_S = 5.0
"""Seconds that a command waits for the broker before it fails."""
BEST: Literal["best"] = "best"
RoundChoice = int | Literal["best"] | None
"""The number of a round, ``best``, or ``None`` for the newest. Round 0 is the base model."""


class RunUnknownError(FedbusError):
    """No run has this name. `fedbus run list` shows all."""

    code = "run_unknown"


class RunStartLostError(FedbusError):
    """The broker's store is damaged, and the event that started this run is unreadable.

    The dispatcher fails the run. Start another one, or restore a [backup](maintenance.md#backup).
    """

    code = "run_start_lost"


class ModelUnknownError(FedbusError):
    """The run has no model for this round.

    The message lists the rounds that have one; 0 is the base model. `--round best` needs an evaluated round.
    """

    code = "model_unknown"


async def find_run(bus: EventBus, run: str) -> RunStarted:
    """Return the event that started ``run``.

    Raises:
        RunStartLostError: the broker has lost this event.
        RunUnknownError: the bus has no run of this name.
        MalformedSubjectError: ``run`` is not a valid name of a run.
    """
    stored = await bus.find(events_of_type("run.started", valid_token(run)))
    if await is_deleted(bus, run):
        raise RunUnknownError(f"the run {run} was deleted", hint="fedbus run list shows all runs")
    if stored is None and await _has_lost_start(bus, run):
        raise RunStartLostError(
            f"run {run} has lost its first event: the broker's store is damaged", hint="start another run"
        )
    if stored is None or not isinstance(stored.event.data, RunStarted):
        near = get_close_matches(run, await _run_names(bus), n=1)
        suggestion = f"did you mean {near[0]}? " if near else ""
        raise RunUnknownError(
            f"there is no run {run!r} on this bus", hint=f"{suggestion}fedbus run list shows all runs"
        )
    return stored.event.data


async def is_deleted(bus: EventBus, run: str) -> bool:
    """Return whether the deletion of a run has begun."""
    return await bus.find(events_of_type(RunDeleted.TYPE, valid_token(run))) is not None


async def _has_lost_start(bus: EventBus, run: str) -> bool:
    """Return whether the broker has lost the first event of a run. Call this only if that event was not found.

    A damaged stream may list events of the run that it cannot read, or still contain later ones.
    """
    if await bus.unreadable_subjects(events_of(run)):
        return True
    # If no event is lost, the run never started. It may still have events, such as a request for a round.
    return bool(bus.unreadable) and await first_event(bus, run) is not None


async def _run_names(bus: EventBus) -> list[str]:
    """Return the names of all runs, newest first."""
    return [item.event.data.run for item in reversed(await events_so_far(bus, "*", RunStarted))]


async def events_so_far(bus: EventBus, run: str, *types: type[Payload]) -> Sequence[Stored]:
    """Return the stored events of a run, in order: those of these types, or else all."""
    subjects = [events_of_type(event.TYPE, run) for event in types] or events_of(run)
    return [stored async for stored in stored_events(bus, subjects)]


async def users_at_edges(bus: EventBus, started: RunStarted) -> int:
    """Return how many of a run's users are at edge sites, which keep their examples behind a broker of their own.

    The result is 0 if the run's dataset was deleted or is damaged.
    """
    try:
        dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    except (FedbusError, ValueError):
        return 0
    return sum(bool(user.shard and user.shard.edge) for user in dataset.users)


async def end_of(bus: EventBus, run: str) -> RunFinished | None:
    """Return the event that ended a run, or ``None`` if it has not ended."""
    stored = await bus.find(events_of_type(RunFinished.TYPE, run))
    return stored.event.data if stored is not None and isinstance(stored.event.data, RunFinished) else None


async def first_event(bus: EventBus, run: str) -> Stored | None:
    """Return the oldest stored event with the name of this run, if there is any."""
    async with bus.follow(events_of(run), live=False) as items:
        async for item in items:
            if isinstance(item, Stored):
                return item
    return None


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

    @property
    def best(self) -> ScoredRound | None:
        """The round with the best model, or ``None`` if no model was evaluated."""
        return best_round(scored for number, scored in self.scores.items() if number in self.models)

    def pick(self, choice: RoundChoice) -> int:
        """Return the number of the chosen round.

        Raises:
            ModelUnknownError: the run has no such model.
        """
        if choice == BEST:
            if (best := self.best) is None:
                is_early = not self.scores and self.shared is None
                lacking = "been evaluated yet" if is_early else "a score that selects the best round"
                raise ModelUnknownError(
                    f"no model of {self.run} has {lacking}",
                    hint=f"choose one of its rounds: {listed(self.models)}",
                )
            return best.round
        newest = max(self.models) if self.shared is None else self.shared
        number = newest if choice is None else choice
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
        # The default criterion is the main metric: accuracy or R².
        if best.criterion == Criterion():
            metric = scored.score.metric
            worse = f"an {metric.name} of {metric.text(scored.score.value)}"
        else:
            worse = criterion_text(best.criterion, scored.score)
        better = criterion_text(best.criterion, best.score)
        return f"{name_of(number)} has {worse}, and {best.name} {better}: --round best selects that one"


async def find_models(bus: EventBus, started: RunStarted) -> RunModels:
    """Return the models that a run has so far. Its base model is round 0."""
    models = {0: started.base_model}
    scores: dict[int, ScoredRound] = {}
    events = await events_so_far(bus, started.run, *CHOICE_EVENTS)
    # ``ModelChoice`` follows the events to find the model that a website uses.
    choice = ModelChoice(started)
    for item in events:
        data = item.event.data
        choice.fold(data)
        if isinstance(data, ModelPublished):
            models.setdefault(data.round, data.model)
        elif isinstance(data, ModelEvaluated):
            # Each evaluation repeats the base model's score, but without naming the sites that measured it. Such a
            # repetition must not replace the score that names them.
            for scored in rounds_in(data):
                if scored.users or scored.round not in scores:
                    scores[scored.round] = scored
    gone = expired_in([started, *(item.event.data for item in events)])
    kept = {number: model for number, model in models.items() if model.sha256 not in gone}
    shared = choice.round if started.config.visitors else None
    return RunModels(started.run, kept, scores, models.keys() - kept.keys(), shared)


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
