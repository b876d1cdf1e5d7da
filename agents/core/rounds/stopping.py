"""Decide whether a run stops early, by its settings ``best_by``, ``stop_after`` and ``stop_at``.

Only the selection half of the held-out examples decides, so the other half can measure the result. The dispatcher plans
no round while a score is missing. Hence the run stops after the same round, however long the evaluations take.
"""

from __future__ import annotations

from dataclasses import dataclass

from fedbus.agents.core.learning.task_types import traits_of
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import EvaluationFailed, ModelEvaluated
from fedbus.agents.core.schemas.results import Halves
from fedbus.agents.core.schemas.run_config import RunConfig

_HALF = "on the selection half of the held-out examples"


@dataclass
class StopRule:
    """The scores of one run, as far as they decide whether it stops. The base model counts as round 0.

    The first result of each round counts. If that is a failed evaluation, the round is neither a gain nor a round
    without one, even if an operator repeats the evaluation later. A restarted dispatcher therefore decides the same.
    """

    config: RunConfig
    _known: int = -1
    """The newest round with a result."""
    _best: tuple[int, float] | None = None
    """The round of the last gain, and its value."""
    _without_gain: int = 0

    def fold(self, data: ModelEvaluated | EvaluationFailed) -> None:
        """Apply the result of an evaluation. Applying it twice changes nothing."""
        if data.round <= self._known:
            return
        self._known = data.round
        if isinstance(data, ModelEvaluated):
            if self._best is None:
                self._count(0, data.base_halves)
            if data.round:
                self._count(data.round, data.updated_halves)

    def _count(self, number: int, halves: Halves | None) -> None:
        if halves is None or (value := self.config.criterion.value(halves.selection)) is None:
            return
        if self._best is None or self._exceeds(value, self._best[1]):
            self._best, self._without_gain = (number, value), 0
        else:
            self._without_gain += 1

    def _exceeds(self, value: float, other: float) -> bool:
        # Means of ratios differ in their last bits, although they are equal.
        difference = round(value - other, 12)
        return difference > 0 if self.config.criterion.is_more_better else difference < 0

    def waits_for(self, number: int) -> bool:
        """Return whether the round after ``number`` has to wait for the scores of that round."""
        is_needed = self.config.has_stop_rule if number else self.config.stop_at is not None
        return is_needed and self._known < number

    @property
    def reason(self) -> str:
        """Why the run stops after the newest round with a result, or an empty text if it goes on."""
        if self._best is None:
            return ""
        (number, value), target, patience = self._best, self.config.stop_at, self.config.stop_after
        model = f"round {number}" if number else "the base model"
        if target is not None and not self._exceeds(target, value):
            verb = "has reached" if number else "already meets"
            return f"{model} {verb} the target of {target:g}: {self._name} is {value:.4g} {_HALF}"
        if patience is not None and self._without_gain >= patience:
            rounds = number_of(patience, "rounds")
            return f"no gain in {rounds} since {model}, whose {self._name} is {value:.4g} {_HALF}"
        return ""

    @property
    def missed_target(self) -> str:
        """The reason of a run that ends with its last round although it has a target, else an empty text."""
        target = self.config.stop_at
        return "" if target is None else f"{self._name} has not reached the target of {target:g} {_HALF}"

    @property
    def _name(self) -> str:
        return self.config.criterion.metric(traits_of(self.config.kind).metric).name
