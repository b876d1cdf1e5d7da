"""Select the examples that a client trains on, split them into batches, and count them.

Clients use ``choose`` and ``shuffled_batches``. ``account`` gives the counts that a client must report, and
``steps_taken`` derives the number of training steps from such a report.

``Steps`` holds the run's settings for this. With a ``batch_size``, a training step is a batch of so many examples.
Without one, it is a single image together with its ``augmentations`` augmented copies.

As in the client update of FederatedAveraging (McMahan et al. 2017, arXiv 1602.05629, algorithm 1), the examples are
split once, and every epoch uses the same batches.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.augment import drawn
from fedbus.agents.core.schemas.run_config import Select, Steps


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


def choose(predictions: Sequence[int] | NDArray[np.int64], labels: Sequence[int | None], select: Select) -> list[int]:
    """Return the indices of the examples to train on, in ascending order.

    If ``select`` is ``all``, these are all examples with a label. Otherwise, they are those whose label differs from
    the prediction.
    """
    labelled = [index for index, label in enumerate(labels) if label is not None]
    if select == "all":
        return labelled
    return [index for index in labelled if predictions[index] != labels[index]]


def shuffled_batches(chosen: Sequence[int], size: int, seed: int) -> list[NDArray[np.int64]]:
    """Shuffle the chosen indices and split them into batches of ``size``. The last batch may be smaller.

    The indices are sorted by a pseudorandom number for each index. No two of these numbers are equal, so Python and the
    browser get the same order with any sorting algorithm.
    """
    indices = np.array(chosen, np.int64)
    order = indices[np.argsort(drawn(seed, indices))]
    return [order[start : start + size] for start in range(0, len(order), size)]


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
