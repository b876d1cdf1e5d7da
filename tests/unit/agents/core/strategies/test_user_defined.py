"""User-defined strategies aggregate a round, with the names of this release and with those of earlier ones."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import numpy as np
import pytest

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.strategies.fedavg import FedAvg
from fedbus.strategies import LocalWork, Parts, RunningMean, Step, StoredUpdates, Strategy
from tests.support.builders import BASE, Stream, assigned, config, planned, run_started, submitted

EARLIER = '''
from pydantic import Field
from agents.core.strategies.gathering import EachUpdate
from agents.core.strategies.strategy import Step, Strategy

class TrimmedMean(Strategy[EachUpdate]):
    """The mean at each coordinate without the largest and the smallest values there (Yin et al. 2018)."""

    cut: float = Field(default=0.1, ge=0, lt=0.5)

    def gather(self, parameters: int) -> EachUpdate:
        return EachUpdate(parameters)

    def step(self, gathered: EachUpdate, step: Step) -> None:
        for block, values in gathered.blocks():  # float32 [updates, width]
            values.sort(axis=0)
            cut = int(self.cut * len(values))
            step.model[block] = step.parent[block] + values[cut : len(values) - cut].mean(axis=0)


from pydantic import Field
from agents.core.strategies.gathering import RunningMean
from agents.core.strategies.strategy import Step, Strategy

class ServerMomentum(Strategy[RunningMean]):
    """The model goes on where earlier rounds took it (Hsu et al. 2019, arXiv 1909.06335)."""

    CLIPS = True  # updates are scaled down as those of fedavg are
    VECTORS = ("v",)
    beta: float = Field(default=0.9, ge=0, lt=1)

    def gather(self, parameters: int) -> RunningMean:
        return RunningMean(parameters)

    def step(self, gathered: RunningMean, step: Step) -> None:
        v = step.after["v"]
        gathered.write(v)
        if step.before is not None:  # as the round before left them; the first round has none
            v += self.beta * step.before["v"]
        step.model[:] = step.parent + v
'''
"""Both examples of docs/research/strategies.md in release 819cc67, unchanged."""


class Largest(Strategy[StoredUpdates]):
    """The largest update at each coordinate."""

    def new_accumulator(self, parameters: int) -> StoredUpdates:
        return StoredUpdates(parameters)

    def step(self, updates: StoredUpdates, step: Step) -> None:
        for block, values in updates.blocks():
            step.model[block] = step.parent[block] + values.max(axis=0)


class EarlierSubclass(FedAvg):
    """Overrides the accumulator of a built-in strategy by its earlier name."""

    def gather(self, parameters: int) -> RunningMean:
        mean = super().gather(parameters)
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


@pytest.fixture
def earlier_names() -> Iterator[None]:
    """Forget the imports of ``agents`` after the test, because another test expects the warning of the first one."""
    before = set(sys.modules)
    yield
    for name in set(sys.modules) - before:
        if name.partition(".")[0] == "agents":
            del sys.modules[name]


@pytest.mark.usefixtures("earlier_names")
@pytest.mark.filterwarnings("ignore:the package agents is part of fedbus now:DeprecationWarning")
@pytest.mark.parametrize(
    ("strategy", "settings", "expected"), [("TrimmedMean", {"cut": 0.2}, 2.0), ("ServerMomentum", {"beta": 0.5}, 1.2)]
)
def test_a_strategy_for_an_earlier_release_works_unchanged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, strategy: str, settings: dict[str, float], expected: float
) -> None:
    (tmp_path / "earlier_strategies.py").write_text(EARLIER)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("FEDBUS_STRATEGIES", "earlier_strategies")
    assert change_of_model(f"earlier_strategies:{strategy}", settings) == pytest.approx(expected, abs=1e-3)


@pytest.mark.parametrize(
    ("strategy", "expected"), [(Largest, 1000), (EarlierSubclass, (10 * 6 + 12) / 20), (StepsPerUser, 2 / 5)]
)
def test_a_strategy_defines_its_accumulator_by_either_name(
    monkeypatch: pytest.MonkeyPatch, strategy: type[Strategy[RunningMean]], expected: float
) -> None:
    monkeypatch.setenv("FEDBUS_STRATEGIES", __name__)
    assert change_of_model(f"{__name__}:{strategy.__name__}") == pytest.approx(expected, abs=1e-3)
    assert strategy.gather is strategy.new_accumulator
