"""Follow what the visitors of a website report about a run's models.

A visitor's browser counts the predictions that the visitor has *judged*, and those that the visitor has *corrected*.
Each update has both totals, so the increase since the visitor's last update scores the model on examples that it had
not seen. One round has too few of them for a useful figure, so neighbouring rounds are combined into *pools*.

The operator can *go back*: start a round from an earlier model. In an update's event, ``client`` names the visitor.

``browser_client/src/runs/visitors.ts`` does the same for the dashboard.
"""

from __future__ import annotations

import math
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise

from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted
from fedbus.agents.core.views.contents import contents_of
from fedbus.agents.core.views.model_choice import ModelChoice
from fedbus.bus.schemas.payload import Payload

POOLED_EXAMPLES = 50
"""Examples that fill a pool."""
MOST_POOLS = 40
"""A long run gets larger pools instead of more than about this many."""


@dataclass
class Pool:
    """The summed scores of the rounds ``first`` to ``last``: ``right`` predictions out of ``count`` new examples.

    A protected run hides the figures of single visitors (``user_figures`` is false), and publishes a noisy mean with
    each model. There, ``count`` is the number of updates, and ``right`` the noisy sum of their accuracies.
    """

    first: int
    last: int
    count: int = 0
    right: float = 0


class VisitorsView:
    """The visitors of one run. Their figures are unverified.

    Attributes:
        totals: the last ``judged`` and ``corrected`` of each visitor that has sent an update.
        examples, corrections: the new examples of each round, and those that the model got wrong.
        choice: tracks which of the run's models the website's pages use.
    """

    def __init__(self, started: RunStarted) -> None:
        self.totals: dict[str, tuple[int, int]] = {}
        self.examples = Counter[int]()
        self.corrections = Counter[int]()
        self.choice = ModelChoice(started)
        self._has = contents_of(started)
        self._most_examples = started.config.images_per_user
        self._scores: dict[int, Pool] = {}
        """The score of each round, as a pool of that round alone."""

    @property
    def shared_round(self) -> int:
        """The round whose model pages get."""
        return self.choice.round

    @property
    def went_back(self) -> dict[int, int]:
        """For each round that starts from a model of the operator's choice, the round of that model."""
        return self.choice.went_back

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        self.choice.fold(data)
        match data:
            case UpdateSubmitted():
                self._count_new_examples(data)
            case ModelPublished() if data.privacy and data.privacy.accuracy is not None:
                right = data.updates * data.privacy.accuracy
                self._scores[data.round] = Pool(first=data.round, last=data.round, count=data.updates, right=right)

    def _count_new_examples(self, update: UpdateSubmitted) -> None:
        """Add the increase of a visitor's totals to its round, within limits, because a browser can report anything."""
        metrics = update.metrics
        judged_before, corrected_before = self.totals.get(update.client, (0, 0))
        self.totals[update.client] = metrics.judged, metrics.corrected
        new_examples = min(metrics.judged - judged_before, self._most_examples)
        if new_examples <= 0 or not self._has.user_figures:
            return
        number = update.round
        self.examples[number] += new_examples
        self.corrections[number] += max(0, min(metrics.corrected - corrected_before, new_examples))
        right = self.examples[number] - self.corrections[number]
        self._scores[number] = Pool(first=number, last=number, count=self.examples[number], right=right)

    @property
    def pools(self) -> list[Pool]:
        """The scores of neighbouring rounds. Going back to an earlier model begins a new pool."""
        if not self._has.classes:
            # Only a classifier's predictions are right or wrong.
            return []
        scores = [score for _, score in sorted(self._scores.items())]
        # The pools of a protected run count updates, so the minimum of examples does not apply to them.
        smallest_size = POOLED_EXAMPLES if self._has.user_figures else 0
        size = max(smallest_size, sum(score.count for score in scores) / MOST_POOLS)
        pools = []
        for start, end in pairwise((0, *self.went_back, math.inf)):
            stretch = [score for score in scores if start <= score.first < end]
            pools += _pooled(stretch, size)
        return pools


def _pooled(scores: list[Pool], size: float) -> list[Pool]:
    """Combine the scores of single rounds into pools of at least ``size``. A small rest joins the pool before it."""
    pools: list[Pool] = []
    remaining = sum(score.count for score in scores)
    for score in scores:
        # A new pool begins when the last one is full and the remaining scores can fill another.
        if not pools or min(pools[-1].count, remaining) >= size:
            pools.append(Pool(score.first, score.last))
        pool = pools[-1]
        pool.last = score.last
        pool.count += score.count
        pool.right += score.right
        remaining -= score.count
    return pools
