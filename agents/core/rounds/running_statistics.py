"""Average the running statistics of batch norms, whatever a strategy does to the weights.

A model's parameter vector can end with the running means and then the running variances of each batch norm.
``batch_norms`` lists the channels of each, and ``Step.statistics`` is the slice of all these values. Clients measure
them, and no gradient belongs to them. The server's momentum or learning rate would move them beyond all measurements,
and make variances negative. So the server replaces the strategy's result there by the clients' weighted mean.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import numpy as np
from pydantic import InstanceOf

from fedbus.agents.core.learning.limits import FRACTION_BITS
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.registry import AnyStrategy
from fedbus.agents.core.strategies.strategy import (
    ONE_STEP,
    Accumulator,
    LocalWork,
    Parts,
    Step,
    Strategy,
    Vector,
    needs_work,
)
from fedbus.artifacts.manifest import ArtifactManifest

_ROUNDING = 1e-6
"""A variance of 0 can fall below 0 by this much through rounding alone."""


def batch_norms_of(manifest: ArtifactManifest) -> tuple[int, ...]:
    """Return the channels of each batch norm, whose tensors are the last trainable ones and keep torch's names."""
    names = [tensor.name for tensor in manifest.trainable]
    channels = list[int]()
    while len(names) > 2 and names[-2].endswith("running_mean") and names[-1].endswith("running_var"):
        channels.append(manifest.trainable[len(names) - 1].count)
        del names[-2:]
    return tuple(reversed(channels))


def averaging_statistics(strategy: AnyStrategy, batch_norms: Sequence[int]) -> AnyStrategy:
    """Wrap a strategy so that the statistics are averaged, if the model has any.

    A robust strategy, such as the median, sets ``AVERAGES_STATISTICS`` and stays as it is. Its own result is valid for
    the statistics, and a hostile client could move a plain mean.
    """
    return _Averaging(strategy=strategy) if batch_norms and not strategy.AVERAGES_STATISTICS else strategy


class _WithMean:
    """The accumulator of a strategy, and the plain mean of the same updates."""

    def __init__(self, inner: Accumulator, parameters: int) -> None:
        self.inner = inner
        self.mean = RunningMean(parameters)

    @property
    def weight(self) -> int:
        return self.inner.weight

    def add(self, user: str, parts: Parts, weight: int) -> None:
        self.add_trained(user, parts, weight, ONE_STEP)

    def add_trained(self, user: str, parts: Parts, weight: int, work: LocalWork) -> None:
        """Add an update to both."""
        if needs_work(self.inner):
            self.inner.add_trained(user, parts, weight, work)
        else:
            self.inner.add(user, parts, weight)
        self.mean.add(user, parts, weight)


class _Averaging(Strategy[RunningMean | _WithMean]):
    """Wraps a strategy whose result counts only for the weights. It forwards that strategy's class constants."""

    strategy: InstanceOf[Strategy]  # type: ignore[type-arg]

    @property
    def VECTORS(self) -> tuple[str, ...]:  # type: ignore[override]
        return self.strategy.VECTORS

    @property
    def CLIPS(self) -> bool:  # type: ignore[override]
        return self.strategy.CLIPS

    def new_accumulator(self, parameters: int) -> RunningMean | _WithMean:
        inner = self.strategy.new_accumulator(parameters)
        # Clipping, partial sums and masks need the ``RunningMean`` itself.
        return inner if isinstance(inner, RunningMean) else _WithMean(inner, parameters)

    def step(self, updates: RunningMean | _WithMean, step: Step, /) -> None:
        """Let the strategy write ``step.model``, and replace its statistics by the parent's plus the mean update."""
        if isinstance(updates, RunningMean):
            self.strategy.step(updates, step)
            mean = updates
        else:
            self.strategy.step(updates.inner, step)
            mean = updates.mean
        fixed_point_total = np.frombuffer(mean.total, "<i8")[step.statistics]
        mean_change = fixed_point_total / (max(1, mean.weight) * 2.0**FRACTION_BITS)
        step.model[step.statistics] = step.parent[step.statistics] + mean_change


def settle_statistics(step: Step, batch_norms: Sequence[int], earlier: Iterable[tuple[Vector, float]]) -> int:
    """Correct the statistics in ``step.model`` for stale updates, and return the number of negative variances.

    A stale update is the difference from an earlier model, so adding it to the round's model would repeat the changes
    since then. Noise, a lossy encoding or a faulty client can still make a variance negative. Such a variance keeps its
    earlier value, because a variance of 0 would multiply the layer's outputs by several hundred.

    Args:
        earlier: the models that stale updates were trained from, each with the share of these updates in the mean.
    """
    before = step.parent[step.statistics]
    values = step.model[step.statistics].astype(np.float64)
    for model, share in earlier:
        values += share * (model[step.statistics].astype(np.float64) - before)
    is_variance = np.concatenate([np.repeat([False, True], channels) for channels in batch_norms])
    is_negative = is_variance & (values < -_ROUNDING)
    values[is_variance & (values < 0)] = 0
    step.model[step.statistics] = np.where(is_negative, before, values)
    return int(is_negative.sum())
