"""Count a run's visitors and their corrections, and track the shared model.

``browser_client/src/runs/visitors.ts`` does the same for the dashboard.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

from fedbus.agents.core.schemas.events import ModelPublished, RoundPlanned, RunStarted, UpdateSubmitted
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
        shared_round: the round whose model pages get. The base model counts as round 0.
        went_back: for each round that starts from an earlier model, the round of that model.
    """

    def __init__(self, started: RunStarted) -> None:
        self.totals: dict[str, tuple[int, int]] = {}
        self.examples, self.corrections = Counter[int](), Counter[int]()
        self.shared_round, self.went_back = 0, dict[int, int]()
        self._has, self._cap = contents_of(started), started.config.images_per_user
        self._made_in = {started.base_model.sha256: 0}
        self._scores: dict[int, tuple[int, float]] = {}

    def fold(self, data: Payload) -> None:
        """Apply the run's next event."""
        match data:
            case UpdateSubmitted(round=number, metrics=metrics):
                judged, corrected = self.totals.get(data.client, (0, 0))
                self.totals[data.client] = metrics.judged, metrics.corrected
                if (new := min(metrics.judged - judged, self._cap)) > 0 and self._has.user_figures:
                    self.examples[number] += new
                    self.corrections[number] += max(0, min(metrics.corrected - corrected, new))
                    self._scores[number] = self.examples[number], self.examples[number] - self.corrections[number]
            case ModelPublished():
                self.shared_round = self._made_in[data.model.sha256] = data.round
                if data.privacy and data.privacy.accuracy is not None:
                    self._scores[data.round] = data.updates, data.updates * data.privacy.accuracy
            case RoundPlanned():
                if (origin := self._made_in.get(data.base_model.sha256, self.shared_round)) != self.shared_round:
                    self.shared_round = self.went_back[data.round] = origin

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
