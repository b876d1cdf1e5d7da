"""Decide whether a run stops early, by its settings ``best_by``, ``stop_after`` and ``stop_at``.

Only the selection half of the held-out examples decides, so the other half can measure the result. The dispatcher plans
no round while a score is missing. Hence the run stops after the same round, however long the evaluations take.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.criterion import Criterion
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated
from fedbus.agents.core.schemas.results import Halves, Score
from fedbus.agents.core.schemas.run_config import RunConfig


@dataclass
class StopRule:
    """The scores of one run, as far as they decide whether it stops. The base model counts as round 0.

    The first result of each round counts. If that is a failed evaluation, the round is neither a gain nor a round
    without one, even if an operator repeats the evaluation later. A restarted dispatcher therefore decides the same.
    """

    config: RunConfig
    _known: int = -1
    """The newest round with a result."""
    _latest: ModelEvaluated | None = None
    _gains: dict[tuple[str, ...], tuple[int, float, int]] = field(default_factory=dict)
    """The round of the last gain, its value, and the rounds since. Each set of real users with scores has its own."""

    def fold(self, data: ModelEvaluated | EvaluationFailed) -> None:
        """Apply the result of an evaluation. Applying it twice changes nothing."""
        if data.round <= self._known:
            return
        self._known = data.round
        if isinstance(data, ModelEvaluated):
            self._latest = data
            if not self._gains:
                self._count(0, data.users, data.base, data.base_halves)
            if data.round:
                self._count(data.round, data.users, data.updated, data.updated_halves)

    def _count(self, number: int, users: tuple[str, ...], score: Score, halves: Halves | None) -> None:
        # The users' own code scores all their held-out examples at once.
        if not (halves or users) or (value := self._criterion.value(halves.selection if halves else score)) is None:
            return
        if (best := self._gains.get(users)) is None or self._exceeds(value, best[1]):
            self._gains[users] = number, value, 0
        else:
            self._gains[users] = best[0], best[1], best[2] + 1

    @property
    def _criterion(self) -> Criterion:
        return Criterion.parse(self._latest.best_by) if self._latest and self._latest.users else self.config.criterion

    @property
    def _examples(self) -> str:
        uses_all = self._latest and self._latest.users and not self._latest.updated_halves
        return "on the held-out examples" if uses_all else "on the selection half of the held-out examples"

    def _exceeds(self, value: float, other: float) -> bool:
        # Means of ratios differ in their last bits, although they are equal.
        difference = round(value - other, 12)
        return difference > 0 if self._criterion.is_more_better else difference < 0

    def waits_for(self, number: int) -> bool:
        """Return whether the round after ``number`` has to wait for the scores of that round."""
        is_needed = self.config.has_stop_rule if number else self.config.stop_at is not None
        return is_needed and self._known < number

    @property
    def reason(self) -> str:
        """Why the run stops after the newest round with a result, or an empty text if it goes on."""
        if self._latest is None or (best := self._gains.get(self._latest.users)) is None:
            return ""
        (number, value, without_gain), target, patience = best, self.config.stop_at, self.config.stop_after
        model = f"round {number}" if number else "the base model"
        if target is not None and not self._exceeds(target, value):
            verb = "has reached" if number else "already meets"
            return f"{model} {verb} the target of {target:g}: {self._name} is {value:.4g} {self._examples}"
        if patience is not None and without_gain >= patience:
            rounds = number_of(patience, "rounds")
            return f"no gain in {rounds} since {model}, whose {self._name} is {value:.4g} {self._examples}"
        return ""

    @property
    def missed_target(self) -> str:
        """The reason of a run that ends with its last round although it has a target, else an empty text."""
        target = self.config.stop_at
        return "" if target is None else f"{self._name} has not reached the target of {target:g} {self._examples}"

    @property
    def _name(self) -> str:
        return self._criterion.metric(traits_of(self.config.kind).metric).name
