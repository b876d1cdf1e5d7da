"""User-defined strategies aggregate a round."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.strategies.fedavg import FedAvg
from fedbus.agents.core.strategies.registry import UnknownStrategyError, register_strategy
from fedbus.strategies import LocalWork, Parts, RunningMean, Step, StoredUpdates, Strategy
from tests.support.builders import BASE, Stream, assigned, config, planned, run_started, submitted


class Largest(Strategy[StoredUpdates]):
    """The largest update at each coordinate."""

    def new_accumulator(self, parameters: int) -> StoredUpdates:
        return StoredUpdates(parameters)

    def step(self, updates: StoredUpdates, step: Step) -> None:
        for block, values in updates.blocks():
            step.model[block] = step.parent[block] + values.max(axis=0)


class WithServer(FedAvg):
    """Overrides the accumulator of a built-in strategy."""

    def new_accumulator(self, parameters: int) -> RunningMean:
        mean = super().new_accumulator(parameters)
        mean.add("server", [(slice(0, parameters), np.full(parameters, 6, np.float32))], 10)
        return mean


class Works(RunningMean):
    """A mean that also notes how each update was trained."""

    def __init__(self, parameters: int) -> None:
        super().__init__(parameters)
        self.works: set[LocalWork] = set()

    def add_trained(self, user: str, parts: Parts, weight: int, work: LocalWork) -> None:
        self.add(user, parts, weight)
        self.works.add(work)


class StepsPerUser(Strategy[Works]):
    """Change the model by the number of steps of each client, divided by the number of the run's users."""

    def new_accumulator(self, parameters: int) -> Works:
        return Works(parameters)

    def step(self, updates: Works, step: Step) -> None:
        (work,) = updates.works
        assert (work.learning_rate, work.momentum) == (0.1, 0.0)
        step.model[:] = step.parent + work.steps / step.users


def change_of_model(strategy: str, settings: dict[str, float] | None = None) -> float:
    """Aggregate updates of -1000, 1, 2, 3 and 1000, each of weight 2, and return the change of the parameters."""
    run = config(users=5).model_copy(
        update={"strategy": strategy, "strategy_settings": settings or {}, "clip_to_median": 1.0}
    )
    stream, aggregation = Stream(), RoundAggregation(run_started(run), 1)
    aggregation.fold(stream.add(planned(5, 5)))
    objects: dict[str, bytes] = {}
    for index, value in enumerate((-1e3, 1.0, 2.0, 3.0, 1e3)):
        aggregation.fold(stream.add(assigned(f"u{index}")))
        delta = np.full(BASE.size, value, "<f4")
        aggregation.fold(stream.add(submitted(f"u{index}", delta, examples=2, objects=objects)))
    for pending in aggregation.wanted():
        aggregation.sum.add(pending, objects[pending.update.update.sha256])
    result = aggregation.made(BASE.tobytes(), None)
    assert result is not None
    changes = result.model - BASE
    assert np.ptp(changes) < 1e-3
    return float(changes[0])


@pytest.mark.parametrize(
    ("strategy", "expected"), [(Largest, 1000), (WithServer, (10 * 6 + 12) / 20), (StepsPerUser, 2 / 5)]
)
def test_a_strategy_defines_its_accumulator(
    monkeypatch: pytest.MonkeyPatch, strategy: type[Strategy[RunningMean]], expected: float
) -> None:
    monkeypatch.setenv("FEDBUS_STRATEGIES", __name__)
    assert change_of_model(f"{__name__}:{strategy.__name__}") == pytest.approx(expected, abs=1e-3)


def test_a_subclass_is_refused_if_its_accumulator_would_be_ignored() -> None:
    class Gathering(FedAvg):
        def gather(self, parameters: int) -> RunningMean:
            return Works(parameters)

    with pytest.raises(UnknownStrategyError, match="never calls the method gather"):
        register_strategy(Gathering)
