"""Compare what two models predict for the users' examples, for the photos that a report shows before and after.

Clients predict their examples before they train. So the updates of a round have the predictions of the model before it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

import numpy as np

from fedbus.agents.core.schemas.events import TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.agents.core.views.best import ScoredRound, best_round
from fedbus.bus.recording.migration import edge_of
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

Outcome = Literal["corrected", "wrong", "lost", "right"]
"""Whether a prediction went from wrong to right, stayed wrong, went from right to wrong, or stayed right."""
Predictions = Mapping[str, tuple[TaskAssigned, UpdateMetrics]]
"""The task of each user in one round, and what its client reported."""


class Compared(NamedTuple):
    """The example with the index ``at`` in a stored object, with its label and the classes that two models predict.

    ``wrong_label`` is what the user got instead of ``label``, if the run made it wrong on purpose.
    """

    user: str  # Empty for a held-out example.
    stored: Ref
    at: int
    label: int
    before: int
    after: int
    wrong_label: int | None = None

    @property
    def outcome(self) -> Outcome:
        """What the training did to the prediction."""
        if self.after == self.label:
            return "right" if self.before == self.label else "corrected"
        return "lost" if self.before == self.label else "wrong"


def predicted_rounds(rounds: Collection[int], scores: Iterable[ScoredRound]) -> list[int]:
    """Return the trained rounds whose models have predictions, nearest to the best trained model first.

    ``rounds`` are the finished rounds. A model has predictions if the round after it is among them. Without scores, the
    newest model counts as the best, and ties go to the later round.
    """
    best = best_round(scored for scored in scores if scored.round)
    wanted = best.round if best else max(rounds, default=0)
    predicted = [number for number in rounds if number + 1 in rounds]
    trained = [number for number in predicted if number > 0]
    return sorted(trained, key=lambda number: (abs(number - wanted), -number))


def predictions_of(events: Sequence[Payload], model: str, hostile: Collection[str]) -> Predictions:
    """Return the predictions of the model with this digest in a round, for honest users with examples on the server."""
    tasks = {}
    for data in events:
        if isinstance(data, TaskAssigned) and _has_examples_on_server(data) and data.user not in hostile:
            tasks[data.user] = data
    predictions = {}
    # Go backwards, so that a user's first update replaces its later ones.
    for data in reversed(events):
        if not isinstance(data, UpdateSubmitted) or data.base_model != model:
            continue
        task = tasks.get(data.user)
        # With ``own_examples``, the client has trained on its own examples instead of the task's, and predicted none.
        if task is None or data.metrics.own_examples:
            continue
        if len(data.metrics.predictions) == len(task.labels):
            predictions[data.user] = task, data.metrics
    return predictions


def _has_examples_on_server(task: TaskAssigned) -> bool:
    """Return whether the server stores the task's examples (its shard).

    They can instead stay on one client, the task's ``holder``, or at an earlier version's edge site.
    """
    return task.shard is not None and not task.holder and not edge_of(task.shard)


def compared(before: Predictions, after: Predictions) -> list[Compared]:
    """Return the labelled examples that both models predicted, sorted by user."""
    examples = []
    for user, (task, metrics) in sorted(before.items()):
        if user not in after:
            continue
        later_task, later_metrics = after[user]
        if later_task.shard != task.shard:
            continue
        rows = zip(task.labels, metrics.predictions, later_metrics.predictions, strict=False)
        for index, (label, first, last) in enumerate(rows):
            if label is not None:
                examples.append(Compared(user, on_server(task.shard), index, label, first, last))
    return examples


def with_true_label(example: Compared, truth: Mapping[str, Sequence[int]]) -> Compared:
    """Replace a label that is wrong on purpose, so that a right prediction does not count as a mistake."""
    classes = truth.get(example.user, ())
    if example.at >= len(classes) or classes[example.at] == example.label:
        return example
    return example._replace(label=classes[example.at], wrong_label=example.label)


def sample_of(examples: Sequence[Compared], most: int, seed: int) -> list[Compared]:
    """Return a random sample in random order, so that its first few are a fair sample too."""
    order = np.random.default_rng(seed).permutation(len(examples))
    return [examples[index] for index in order[:most]]
