"""Give class sums their name among the strategies. ``fedbus.class_sums`` has the method."""

from __future__ import annotations

from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.strategy import Step, Strategy, StrategyFailedError


class FromClassSums(Strategy[RunningMean]):
    """A linear head that is solved from each class's sum of features, as if all examples were pooled.

    Its updates are not changes of weights, so ``HeadSum`` does the work of the accumulator and of the step.
    """

    NAME = CLASS_SUMS
    NEEDS_LAYERS = True

    def new_accumulator(self, parameters: int) -> RunningMean:
        """Return a plain sum, which is all that the method needs."""
        return RunningMean(parameters)

    def step(self, accumulator: RunningMean, step: Step, /) -> None:
        """Refuse trained weights, such as those of a recording with another strategy."""
        raise StrategyFailedError("it needs sums of features, and these updates are changes of weights")
