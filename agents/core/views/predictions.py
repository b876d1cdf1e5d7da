"""Compare what two models predict for the users' examples, and choose the examples to show.

Clients predict their examples before they train. So the updates of a round have the predictions of the model before it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

from fedbus.agents.core.schemas.events import TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.views.best import ScoredRound, best_round
from fedbus.bus.schemas.payload import Payload

Outcome = Literal["corrected", "wrong", "lost", "right"]
Predictions = Mapping[str, tuple[TaskAssigned, UpdateMetrics]]
"""The task of each user in one round, and what its client reported."""


class Compared(NamedTuple):
    """The example ``at`` of a task, with its label and the classes that two models predict."""

    task: TaskAssigned
    at: int
    label: int
    before: int
    after: int

    @property
    def outcome(self) -> Outcome:
        """What the training did to the prediction."""
        if self.after == self.label:
            return "right" if self.before == self.label else "corrected"
        return "lost" if self.before == self.label else "wrong"


def predicted_rounds(rounds: Collection[int], scores: Iterable[ScoredRound]) -> list[int]:
    """Return the rounds whose model a finished round has used, nearest to the best trained model first."""
    best = best_round(scored for scored in scores if scored.round)
    wanted = best.round if best else max(rounds, default=0)
    known = (number for number in rounds if number and number + 1 in rounds)
    return sorted(known, key=lambda number: (abs(number - wanted), -number))


def predictions_of(events: Sequence[Payload], model: str, hostile: Collection[str]) -> Predictions:
    """Return the predictions of the model with this digest in a round, for honest users with examples on the server."""
    tasks = {
        data.user: data
        for data in events
        if isinstance(data, TaskAssigned)
        and data.shard
        and not (data.holder or data.shard.edge or data.user in hostile)
    }
    updates = (data for data in reversed(events) if isinstance(data, UpdateSubmitted) and data.base_model == model)
    return {
        data.user: (task, data.metrics)
        for data in updates
        if (task := tasks.get(data.user))
        and not data.metrics.own_examples
        and len(data.metrics.predictions) == len(task.labels)
    }


def compared(before: Predictions, after: Predictions) -> list[Compared]:
    """Return the labelled examples that both models predicted, sorted by user. Their tasks are those of ``before``."""
    return [
        Compared(task, at, label, first, last)
        for user, (task, metrics) in sorted(before.items())
        if user in after and after[user][0].shard == task.shard
        for at, (label, first, last) in enumerate(
            zip(task.labels, metrics.predictions, after[user][1].predictions, strict=False)
        )
        if label is not None
    ]


def varied(examples: Iterable[Compared]) -> list[Compared]:
    """Sort the examples so that every label comes once before any comes again."""
    seen = Counter[int]()

    def turn(example: Compared) -> int:
        seen[example.label] += 1
        return seen[example.label]

    return sorted(examples, key=turn)
