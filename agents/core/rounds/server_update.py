"""Compute a round's model by the strategy's step on the sum of its updates.

The term "server update" is that of Reddi et al., Adaptive Federated Optimization (2021, arXiv 2003.00295). A strategy
can be the user's own code, so its result is checked, and its errors name it.

The strategy's state is one object, which ``model.published`` and the next ``round.planned`` name. So a round's model
depends only on its plan and its updates.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.running_statistics import settle_statistics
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
from fedbus.bus.schemas.values import Frozen, Ref

NewArray = Callable[[int], NDArray[np.float32]]
"""Creates a float32 array of this many zeros, in memory or in a memory-mapped file.

The values must be zeros, so that a strategy that does not write every value still gives the same bits on every machine.
"""


def in_memory(count: int) -> NDArray[np.float32]:
    """Create an array in memory."""
    return np.zeros(count, np.float32)


StoreResult = Callable[[Frozen], Awaitable[Ref]]
"""Stores a document beside the run's models."""


class NewModel(Protocol):
    """What a round has made of its updates."""

    @property
    def model(self) -> NDArray[np.float32] | bytes:
        """The parameters, or a serialised model."""

    @property
    def server_state(self) -> NDArray[np.float32] | bytes | None:
        """What the server keeps for the next round."""

    async def event_fields(self, store: StoreResult) -> Mapping[str, object]:
        """Return further fields of ``model.published``, and store the documents to which they refer."""


@dataclass(frozen=True)
class AggregatedModel:
    """A ``NewModel`` that is a vector of parameters.

    Attributes:
        server_state: the strategy's vectors, such as momentum, concatenated; or any other state, serialised.
        negative_variances: how many variances of batch normalisation came out negative, and kept their old value.
        outliers: see ``ModelPublished.outliers``.
    """

    model: NDArray[np.float32]
    server_state: NDArray[np.float32] | bytes | None
    negative_variances: int = 0
    outliers: tuple[int, ...] = ()

    async def event_fields(self, store: StoreResult) -> Mapping[str, object]:
        """Return the number of negative variances, and the outliers."""
        return {"negative_variances": self.negative_variances, "outliers": self.outliers}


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
        batch_norms: the channels of each batch normalisation. Their running statistics are the last parameters.
        earlier: in an asynchronous run, the older models that stale updates were trained from, each with the share of
            these updates in the mean. They are needed to correct the running statistics.

    Raises:
        ObjectCorruptError: ``parent`` or ``before`` has a wrong size.
        StrategyBrokenError: the strategy raised an exception or wrote an invalid result.
    """
    with attributed_to_strategy(name, "the weight of its accumulator"):
        if accumulator is None or accumulator.weight == 0:
            return None
    statistics = 2 * sum(batch_norms)  # Each channel has a running mean and a running variance.
    if statistics > parameters:
        raise ObjectCorruptError(f"the base model has {parameters} values, too few for the run's batch norms")
    names = strategy.VECTORS
    state_before = None
    if before is not None and names:
        state_before = _split(_floats("server state", before, len(names) * parameters), names)
    model = new(parameters)
    state = new(parameters * len(names)) if names else None
    step = Step(
        round=number,
        parent=_floats("base model", parent, parameters),
        before=state_before,
        model=model,
        after={} if state is None else _split(state, names),
        users=users,
        learning_rate=learning_rate,
        statistics=slice(parameters - statistics, parameters),
    )
    # The strategy writes into ``model`` and ``state``. numpy need not warn, because the results are checked below.
    with attributed_to_strategy(name, "step"), np.errstate(over="ignore", invalid="ignore"):
        try:
            strategy.step(accumulator, step)
        except FedbusError as error:
            raise StrategyFailedError(f"strategy {name}: {error.message}"[:400]) from error
    check_result("model", model, parameters)
    if state is not None:
        check_result("server state", state, parameters * len(names))
    bases = [(_floats("earlier model", data, parameters), share) for data, share in earlier]
    negative_variances = settle_statistics(step, batch_norms, bases) if batch_norms else 0
    return AggregatedModel(model, state, negative_variances)


def _floats(what: str, data: Buffer, count: int) -> Vector:
    raw = np.frombuffer(data, np.uint8)
    if len(raw) != 4 * count:
        raise ObjectCorruptError(f"the {what} has {len(raw)} bytes instead of {count} float32 values")
    return raw.view("<f4")


def _split(values: NDArray[np.float32], names: tuple[str, ...]) -> dict[str, Vector]:
    size = len(values) // len(names)
    return {name: values[index * size : (index + 1) * size] for index, name in enumerate(names)}
