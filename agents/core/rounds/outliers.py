"""Find the updates that are too large for an honest client, from their L2 norms and numbers of examples alone.

An outlier is left out, and nothing else changes, so a round without one is plain FedAvg. The rule reads only events.

The *usual norm* of a round is its largest, apart from the largest few. Honest norms vary widely below it, because many
users have little to learn, but they end soon above it. The median would therefore need a much wider margin.

Honest users do stand out once the model has learned what the others have: the only one with a rare class keeps its norm
while theirs fall. So the limit never falls below the usual norms of earlier rounds. These are stored as multiples of
the learning rate, if norms decay with it. With a pretrained model, such a user stands out from round 1 on, but also
trains on more misclassified examples than the others, which raises its limit.

Directions do not help. The only user with a rare class points against the others, as a reversed update does.
Nor does the test loss, which an honest update can raise more than a reversed one.

Outliers are left out only when the round closes. Doing so earlier would fail a round that waits for all updates.
"""

from __future__ import annotations

import heapq
import math
import statistics
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from fedbus.agents.core.learning.limits import OUTLIER_NORM

OUTLIER_FACTOR = 2.0
"""Default multiple of the usual norm above which an update is left out.

With more, a reversed update of three times its size harms non-IID runs.
"""
_EXPLAINED_FACTOR = 1.5
"""An update stays if it is within this multiple of a norm that an earlier round or its longer training explains."""
FOR_EACH_HOSTILE = 10
"""One of this many updates may be hostile without raising the usual norm. Fewer updates get a wider margin."""
_MOST_HOSTILE = 10
"""Most updates above the usual norm. A simulation has to keep that many in memory."""
_MANY_UPDATES = 200
"""Beyond this many updates, the margin grows with their number, because each one moves the mean less."""


class UpdateSize(NamedTuple):
    """The L2 norm of an update, the examples that it stems from, and its weight in the mean.

    ``trained`` counts the examples that it was trained on. It is 0 if the server cannot check that number.
    """

    norm: float
    examples: int
    weight: int
    trained: int = 0


@dataclass(frozen=True)
class OutlierRule:
    """The limit for the norms of one round.

    Attributes:
        factor: see ``RunConfig.outlier_factor``.
        fewest: the number of non-zero updates from which a round has a usual norm.
        decay: that of the learning rate. A stale update was trained with a higher rate.
        counts_trained: whether clients can stop early, so that only the examples that they have trained on count.
        follows_rate: whether norms shrink with the learning rate.
        earlier: the largest usual norm of the earlier rounds, in its ``unit``, or 0.
    """

    factor: float
    fewest: int
    decay: float = 1.0
    counts_trained: bool = False
    follows_rate: bool = True
    earlier: float = 0.0

    def unit(self, rate: float) -> float:
        """Return the unit of ``earlier`` in a round with this learning rate."""
        return rate if self.follows_rate else 1.0

    def outliers(self, updates: Mapping[str, UpdateSize], rate: float) -> list[str]:
        """Return the users whose updates are left out of a round with this learning rate."""
        limit = self._limit(updates.values(), rate)
        large = {user: update for user, update in updates.items() if update.norm > limit}
        if not large:
            return []
        usual_examples = max(1, _usual([update.examples for update in updates.values()]))
        usual_trained = max(1, _usual([update.trained for update in updates.values()]))
        usual_norm = _usual([update.norm for update in updates.values() if update.norm > 0])
        median_weight = statistics.median_low(update.weight for update in updates.values())
        outliers = []
        for user, update in large.items():
            # A large user takes more steps. The gradient of a small one is noisier, and moves the mean less.
            allowance = max(1, update.examples / usual_examples, median_weight / max(1, update.weight))
            # Steps on different examples add up like a random walk. A client that feigns mistakes gains little.
            explained = usual_norm * math.sqrt(update.trained / usual_trained)
            if update.norm > max(limit * allowance, _EXPLAINED_FACTOR * explained):
                outliers.append(user)
        return outliers

    def earlier_after(self, updates: Collection[UpdateSize], rate: float) -> float:
        """Return ``earlier`` for the next round. It has two digits, so that it reveals no update's norm."""
        norms = [update.norm for update in updates if update.norm > 0]
        if len(norms) < self.fewest:
            return self.earlier
        return max(self.earlier, float(f"{_usual(norms) / self.unit(rate):.2g}"))

    def _limit(self, updates: Collection[UpdateSize], rate: float) -> float:
        """Return the largest norm that a user with the usual number of examples may have."""
        norms = [update.norm for update in updates if update.norm > 0]
        usual = _usual(norms)
        earlier = self.earlier * self.unit(rate)
        if len(norms) < self.fewest:
            # Only earlier rounds can tell what is usual.
            return self.factor * max(usual, earlier) if earlier else math.inf
        margin = self.factor * max(1, FOR_EACH_HOSTILE / len(norms), len(norms) / _MANY_UPDATES)
        return max(margin * usual, _EXPLAINED_FACTOR * earlier)


def _rank_of_usual(updates: int) -> int:
    """Return which largest value is the usual one in a round of this many updates: 2 means the second largest."""
    return 1 + min(max(1, updates // FOR_EACH_HOSTILE), _MOST_HOSTILE)


def _usual(values: Collection[float]) -> float:
    """Return the usual one of a round's values."""
    rank = _rank_of_usual(len(values))
    return heapq.nlargest(rank, values)[-1] if len(values) >= rank else 0.0


class SureNorms:
    """Tells from a part of a round's updates which of them are sure to count, whatever the others will be.

    A simulation adds these to the round's sum at once, and frees their memory.

    Args:
        tasks: the number of the round's tasks.
        rate: its learning rate.
    """

    def __init__(self, rule: OutlierRule | None = None, tasks: int = 0, rate: float = 0.0) -> None:
        self._rule = rule
        self._rate = rate
        self._largest = [0.0] * _rank_of_usual(tasks)
        """A heap, whose first norm is a lower bound of the usual one."""

    def note(self, norm: float) -> None:
        """Note the norm of a further update."""
        heapq.heappushpop(self._largest, norm)

    @property
    def limit(self) -> float:
        """The norm up to which an update is sure to count."""
        if self._rule is None:
            return OUTLIER_NORM
        of_earlier = min(_EXPLAINED_FACTOR, self._rule.factor) * self._rule.earlier * self._rule.unit(self._rate)
        return min(OUTLIER_NORM, max(self._rule.factor * self._largest[0], of_earlier))
