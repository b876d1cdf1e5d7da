"""Compute a round's model: how much each update is scaled down, and the strategy's step on their sum.

The term "server update" is that of Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295). The factors
follow from the events alone, so every reader of the stream gets the same model.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.fits.interface import Solved
from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.learning.limits import round_limit
from fedbus.agents.core.rounds.running_statistics import settle_statistics
from fedbus.agents.core.rounds.state import PendingUpdate, RoundState
from fedbus.agents.core.schemas.class_sums import HeadCounts
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.agents.core.strategies.registry import AnyStrategy
from fedbus.agents.core.strategies.strategy import (
    Accumulator,
    Step,
    StrategyFailedError,
    Vector,
    attributed_to_strategy,
    check_result,
)
from fedbus.bus.errors import FedbusError, ObjectCorruptError

NewArray = Callable[[int], NDArray[np.float32]]
"""Creates a float32 array of this many zeros, in memory or in a memory-mapped file.

The values must be zeros, so that a strategy that does not write every value still gives the same bits on every machine.
"""


class UpdateNormUnknownError(FedbusError):
    """A run clips updates to a multiple of their median norm, and an update was submitted without its norm."""

    code = "norm"


class NormLimit:
    """The L2 norm to which larger updates of a round are scaled down.

    It is a fixed limit (``clip_norm``), a multiple of the accepted updates' median norm (``clip_to_median``), or the
    smaller of both.
    """

    def __init__(self, state: RoundState, fixed: float | None = None, multiple: float | None = None) -> None:
        self._state, self._fixed, self._multiple = state, fixed, multiple

    def reset(self) -> None:
        """Forget the median norm, because other updates count now."""
        vars(self).pop("_final_norm", None)

    @property
    def norm(self) -> float | None:
        """The limit, or None if there is none. With ``clip_to_median``, it is final only when the round has closed."""
        return self._fixed if self._state.closed is None else self._final_norm

    @cached_property
    def _final_norm(self) -> float | None:
        """The limit after the round has closed. Its accepted updates no longer change then."""
        norms = [pending.update.norm for pending in self._state.counted.values() if pending.weight > 0]
        return round_limit([norm for norm in norms if norm is not None], self._fixed, self._multiple)

    def of(self, pending: PendingUpdate) -> float | None:
        """Return the norm to which this update has to be clipped, or None if it needs no clipping.

        For an update whose norm is not known, this is the limit, because the update may need clipping.
        """
        norm, limit = pending.update.norm, self.norm
        return None if norm is not None and limit is not None and norm <= limit else limit

    def check(self, pending: PendingUpdate) -> None:
        """Check that the update has a norm if the limit depends on the median norm.

        Raises:
            UpdateNormUnknownError: it has none.
        """
        if pending.update.norm is None and self._multiple is not None:
            raise UpdateNormUnknownError("the run clips updates to their median norm, and this one has no norm")


def staleness_factor(spec: AsynchronousSpec | None, staleness: int) -> np.float32 | None:
    """Return the factor for the values of an update that is ``staleness`` models old, or None if it is 1.

    Its low precision hides nearly all differences between CPUs in the last digits of the power.
    """
    if spec is None or staleness <= 0 or spec.staleness_exponent == 0:
        return None
    return np.float32((1.0 + staleness) ** -spec.staleness_exponent)


def in_memory(count: int) -> NDArray[np.float32]:
    """Create an array in memory."""
    return np.zeros(count, np.float32)


@dataclass(frozen=True)
class AggregatedModel:
    """A new model, and the server state: the vectors of the strategy concatenated, or None if it has none.

    ``solved`` is set in a fit, whose ``model`` is only a view of its bytes. ``head`` is set with class sums.
    """

    model: NDArray[np.float32]
    server_state: NDArray[np.float32] | None
    negative_variances: int = 0
    solved: Solved | None = None
    head: HeadCounts | None = None


def server_update(
    strategy: AnyStrategy,
    name: str,
    accumulator: Accumulator | None,
    number: int,
    parameters: int,
    parent: Buffer,
    before: Buffer | None,
    new: NewArray,
    *,
    users: int,
    learning_rate: float,
    batch_norms: Sequence[int] = (),
    earlier: Sequence[tuple[Buffer, float]] = (),
) -> AggregatedModel | None:
    """Compute the model of round ``number``, or return None if the weights of all its updates are 0.

    Args:
        name: the strategy's name, for error messages.
        accumulator: the round's updates, or None if there are none.
        parameters: the number of the model's parameters.
        parent: the bytes of the model that the round started from.
        before: the bytes of the server state after the previous round, if any.
        new: creates the arrays for the result.
        users: the number of the run's users.
        learning_rate: the learning rate of the round's clients.
        batch_norms: see ``RunStarted.batch_norms``.
        earlier: see ``settle_statistics``.

    Raises:
        ObjectCorruptError: ``parent`` or ``before`` has a wrong size.
        StrategyBrokenError: the strategy raised an exception or wrote an invalid result.
    """
    with attributed_to_strategy(name, "the weight of its accumulator"):
        if accumulator is None or accumulator.weight == 0:
            return None
    if 2 * sum(batch_norms) > parameters:
        raise ObjectCorruptError(f"the base model has {parameters} values, too few for the run's batch norms")
    names = strategy.VECTORS
    state_before = (
        _split(_floats("server state", before, len(names) * parameters), names)
        if before is not None and names
        else None
    )
    model, state = new(parameters), (new(parameters * len(names)) if names else None)
    step = Step(
        round=number,
        parent=_floats("base model", parent, parameters),
        before=state_before,
        model=model,
        after={} if state is None else _split(state, names),
        users=users,
        learning_rate=learning_rate,
        statistics=slice(parameters - 2 * sum(batch_norms), parameters),
    )
    with attributed_to_strategy(name, "step"), np.errstate(over="ignore", invalid="ignore"):
        try:
            strategy.step(accumulator, step)
        except FedbusError as error:
            raise StrategyFailedError(f"strategy {name}: {error.message}"[:400]) from error
    check_result("model", model, parameters)
    if state is not None:
        check_result("server state", state, parameters * len(names))
    bases = [(_floats("earlier model", data, parameters), share) for data, share in earlier]
    return AggregatedModel(model, state, settle_statistics(step, batch_norms, bases) if batch_norms else 0)


def _floats(what: str, data: Buffer, count: int) -> Vector:
    raw = np.frombuffer(data, np.uint8)
    if len(raw) != 4 * count:
        raise ObjectCorruptError(f"the {what} has {len(raw)} bytes instead of {count} float32 values")
    return raw.view("<f4")


def _split(values: NDArray[np.float32], names: tuple[str, ...]) -> dict[str, Vector]:
    size = len(values) // len(names)
    return {name: values[index * size : (index + 1) * size] for index, name in enumerate(names)}
