"""Count the examples and the training steps of a task, so that the server can check and use a client's report.

With a ``batch_size``, a step is a batch of that many examples. Without one, it is a single image with its
``augmentations`` augmented copies.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

from fedbus.agents.core.learning.selection import choose
from fedbus.agents.core.schemas.run_config import Steps


class ExampleCounts(NamedTuple):
    """Numbers of examples that a client reports for a task.

    Attributes:
        labelled: examples with a label.
        mismatched: examples with a label that differs from the prediction.
        trained: examples in all training steps. Each epoch and each augmented copy counts.
    """

    labelled: int
    mismatched: int
    trained: int


def account(
    predictions: Sequence[int],
    labels: Sequence[int | None],
    steps: Steps,
    epochs: int,
    *,
    stopped_after: int | None = None,
) -> ExampleCounts:
    """Return the numbers that a client must report for a task with these labels if it made these predictions.

    If the task has a time limit, ``stopped_after`` is the number of examples that the client claims to have trained.
    A client can stop only between two steps. So the result repeats the claim if a step ends there, and otherwise has
    the count of the complete task, which makes the caller reject the claim.
    """
    selected = len(choose(predictions, labels, steps.select)) * (1 + steps.augmentations)
    trained = selected * epochs
    if stopped_after is not None and 0 < stopped_after < trained:
        # Count from the start of the epoch, because the last batch of each earlier epoch may have been smaller.
        in_epoch = stopped_after % selected
        examples_per_step = steps.batch_size or 1 + steps.augmentations
        trained = stopped_after if in_epoch % examples_per_step == 0 else trained
    return ExampleCounts(
        labelled=len(choose(predictions, labels, "all")),
        mismatched=len(choose(predictions, labels, "mismatched")),
        trained=trained,
    )


def steps_taken(counts: ExampleCounts, steps: Steps, epochs: int, *, own_examples: bool = False) -> int:
    """Return the number of training steps behind the numbers that a client reports for a task.

    A client with a time limit or fewer epochs may have stopped before the end of the task.

    Args:
        epochs: the largest number of epochs of a task in the run.
        own_examples: whether the client trained on its own examples. The gateway cannot check their number, so the
            result is then at most the number of steps for the task's examples.
    """
    copies = 1 + steps.augmentations
    selected = copies * (counts.labelled if own_examples or steps.select == "all" else counts.mismatched)
    if selected == 0:
        return 0
    size = steps.batch_size or copies
    steps_per_epoch = math.ceil(selected / size)
    complete, rest = divmod(counts.trained, selected)
    return min(complete * steps_per_epoch + math.ceil(rest / size), epochs * steps_per_epoch)
