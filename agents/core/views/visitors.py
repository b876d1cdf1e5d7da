"""Count a run's visitors and their corrections, and track the shared model.

``browser_client/src/runs/visitors.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from fedbus.agents.core.rounds.model_choice import ModelChoice
from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted
from fedbus.agents.core.views.contents import contents_of
from fedbus.bus.schemas.payload import Payload

POOLED_EXAMPLES, MOST_POOLS = 50, 40
"""Examples that fill a pool, and the number of pools from which they grow instead."""


@dataclass
class Pool:
    """The summed scores of consecutive rounds: ``right`` predictions out of ``count`` new examples.

    In a protected run, ``count`` is the number of updates, and ``right`` the noisy sum of their accuracies.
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
        choice: which model pages get.
    """

    def __init__(self, started: RunStarted) -> None:
        self.totals: dict[str, tuple[int, int]] = {}
        self.examples, self.corrections = Counter[int](), Counter[int]()
        self.choice = ModelChoice(started)
        self._has, self._cap = contents_of(started), started.config.images_per_user
        self._scores: dict[int, tuple[int, float]] = {}

    @property
    def shared_round(self) -> int:
        """The round whose model pages get. The base model counts as round 0."""
        return self.choice.round

    @property
    def went_back(self) -> dict[int, int]:
        """For each round that starts from a model of the operator's choice, the round of that model."""
        return self.choice.went_back

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        self.choice.fold(data)
        match data:
            case UpdateSubmitted(round=number, metrics=metrics):
                judged, corrected = self.totals.get(data.client, (0, 0))
                self.totals[data.client] = metrics.judged, metrics.corrected
                if (new := min(metrics.judged - judged, self._cap)) > 0 and self._has.user_figures:
                    self.examples[number] += new
                    self.corrections[number] += max(0, min(metrics.corrected - corrected, new))
                    self._scores[number] = self.examples[number], self.examples[number] - self.corrections[number]
            case ModelPublished():
                if data.privacy and data.privacy.accuracy is not None:
                    self._scores[data.round] = data.updates, data.updates * data.privacy.accuracy

    @property
    def pools(self) -> list[Pool]:
        """The scores of neighbouring rounds. A small rest joins the pool before it. Going back begins a new pool."""
        scores, pools = sorted(self._scores.items()) if self._has.classes else [], list[Pool]()
        size = max(POOLED_EXAMPLES * self._has.user_figures, sum(count for _, (count, _) in scores) / MOST_POOLS)
        for start, end in zip((0, *self.went_back), (*self.went_back, float("inf")), strict=True):
            part = [(number, *score) for number, score in scores if start <= number < end]
            left = sum(count for _, count, _ in part)
            for at, (number, count, right) in enumerate(part):
                if at == 0 or min(pools[-1].count, left) >= size:
                    pools.append(Pool(number, number))
                pools[-1] = Pool(pools[-1].first, number, pools[-1].count + count, pools[-1].right + right)
                left -= count
        return pools
