"""The base class of strategies, which turn the accepted updates of a round into the next model.

A strategy must be deterministic: every aggregator, replay and check of the event log has to compute the same bits. It
must not read a clock, may draw random numbers only from a seed among its settings, and must not depend on the order in
which updates arrive.
"""

from __future__ import annotations

import contextlib
import errno
from abc import abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Protocol, TypeGuard, runtime_checkable

import numpy as np
from numpy.typing import NDArray
from pydantic import SerializerFunctionWrapHandler, model_serializer

from fedbus.agents.core.learning.encodings import UpdatePart
from fedbus.agents.core.schemas.run_config import Conflict, TrainingSpec
from fedbus.artifacts.manifest import ArtifactManifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Frozen

BLOCK = 1 << 16
"""Coordinates per block: a temporary float64 array of a step then takes 512 kB, whatever the size of the model."""
_MACHINE_ERRORS = (errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.EIO)
"""Full disks, exhausted file handles and I/O errors: faults of the machine that a retry may get past."""


class StrategyBrokenError(FedbusError):
    """A strategy cannot compute a round's model. Retrying with the same updates would fail again."""

    IS_CAUSED_BY_DATA = False
    """Whether the users' examples allow no model, so that a traceback would explain nothing."""


class StrategyFailedError(StrategyBrokenError):
    """The strategy raised an exception, which the aggregator's log contains.

    The run has failed; others continue. Correct the class, restart dispatcher and aggregator, and start another run.
    """

    code = "strategy_failed"


class StrategyResultError(StrategyBrokenError):
    """The strategy returned a model or vectors with the wrong shape or with values that are not finite.

    The run has failed. Correct the class or its settings, for example with a smaller `server_learning_rate`.
    """

    code = "strategy_result"


@contextlib.contextmanager
def attributed_to_strategy(name: str, what: str) -> Iterator[None]:
    """Attribute exceptions in this block, which runs code of the strategy ``name``, to that strategy.

    ``FedbusError``, ``KeyboardInterrupt`` and errors of the machine, such as a full disk, pass through unchanged.

    Args:
        what: the step that the block runs, for the error message.

    Raises:
        StrategyFailedError: the strategy raised any other exception, ``SystemExit`` included.
    """
    try:
        yield
    except FedbusError, KeyboardInterrupt:
        raise
    except BaseException as error:
        if isinstance(error, OSError) and error.errno in _MACHINE_ERRORS:
            raise
        raise StrategyFailedError(
            f"strategy {name} raised in {what}: {type(error).__name__}: {error}"[:400],
            hint="correct the class, restart dispatcher and aggregator, and start another run",
        ) from error


def check_result(what: str, values: NDArray[np.float32], count: int) -> None:
    """Check that an array written by a strategy has ``count`` finite float32 values.

    Raises:
        StrategyResultError: its shape or type is wrong, or a value is NaN or infinite.
    """
    if values.shape != (count,) or values.dtype != np.float32:
        raise StrategyResultError(f"the strategy's {what} is {values.dtype} {values.shape}, not float32 ({count},)")
    for start in range(0, count, BLOCK):
        finite = np.isfinite(values[start : start + BLOCK])
        if not finite.all():
            coordinate = start + int(finite.argmin())
            raise StrategyResultError(f"the strategy's {what} is not finite at coordinate {coordinate}")


Vector = NDArray[np.float32]
"""One float32 value per trainable parameter, [parameters]."""
Parts = Sequence[UpdatePart]
"""An update as pairs of coordinates (a slice or indices) and their float32 values.

Each coordinate occurs at most once, and those that do not occur are zero. A part is decoded when it is read.
"""


class Accumulator(Protocol):
    """Collects the updates of one round as they arrive, in any order.

    ``RunningMean`` and ``StoredUpdates`` are the built-in accumulators.
    """

    @property
    def weight(self) -> int:
        """The sum of the weights of all updates added so far. While it is 0, the round leaves the model unchanged."""

    def add(self, user: str, parts: Parts, weight: int) -> None:
        """Add one user's update, which is already clipped if the run clips updates.

        The values may still include NaN or infinities: an accumulator has to reject them, as the built-in ones do.

        Args:
            user: the name of the user whose data the update was trained on.
            parts: the update's values.
            weight: the user's number of labelled examples.

        Raises:
            FedbusError: the update is invalid and was not added. The aggregator rejects it with this error.
        """


@dataclass(frozen=True)
class LocalWork:
    """How a client trained an update.

    Attributes:
        steps: the number of training steps. It is 0 if no example was selected.
        learning_rate: the learning rate of these steps.
        momentum: the momentum of the client's SGD.
        proximal: the strength of FedProx's proximal term, or 0 without one.
    """

    steps: int
    learning_rate: float
    momentum: float
    proximal: float = 0.0


ONE_STEP = LocalWork(steps=1, learning_rate=1.0, momentum=0.0)
"""The work behind an update if none is given."""


@runtime_checkable
class WorkAccumulator(Accumulator, Protocol):
    """An accumulator for strategies that need to know how each update was trained, such as FedNova.

    The aggregator calls ``add_trained`` instead of ``add``. The steps follow from what the user reports, so runs with
    visitors refuse a strategy with such an accumulator. For own code, see ``Strategy.ACCEPTS_ESTIMATED_STEPS``.
    """

    def add_trained(self, user: str, parts: Parts, weight: int, work: LocalWork) -> None:
        """Add one user's update, as ``add`` does.

        Args:
            user: the name of the user whose data the update was trained on.
            parts: the update's values.
            weight: the user's number of labelled examples.
            work: the steps that led to the update.

        Raises:
            FedbusError: the update is invalid and was not added. The aggregator rejects it with this error.
        """


def needs_work(accumulator: Accumulator) -> TypeGuard[WorkAccumulator]:
    """Return whether an accumulator has to know how each update was trained."""
    return hasattr(accumulator, "add_trained")


@dataclass(frozen=True)
class Step:
    """The inputs of a server update, and the arrays that a strategy writes its result to.

    Attributes:
        round: the number of the round, from 1. A forked run continues the numbers of its original run.
        parent: the model that the round started from. Read-only.
        before: the server state after the previous round, one vector for each name in ``Strategy.VECTORS``. None if
            there is none yet, as in the first round, or if the round does not start from the previous round's model.
        model: write the new model here. Its values are 0 at first.
        after: write the server state for the next round here, one vector for each name in ``Strategy.VECTORS``. Their
            values are 0 at first.
        users: the number of the run's users, of whom a round may select only some.
        learning_rate: the learning rate of the round's clients.
        statistics: the positions of the running statistics of batch norms, if the model has any.
            ``Strategy.AVERAGES_STATISTICS`` explains how they differ from weights.
    """

    round: int
    parent: Vector
    before: Mapping[str, Vector] | None
    model: Vector
    after: Mapping[str, Vector]
    users: int = 0
    learning_rate: float = 0.0
    statistics: slice = field(default_factory=lambda: slice(0, 0))

    def blocks(self, width: int = BLOCK) -> Iterable[slice]:
        """Split all coordinates into slices of at most ``width``, so that temporary arrays stay small."""
        return (slice(start, min(start + width, len(self.parent))) for start in range(0, len(self.parent), width))


class Strategy[G: Accumulator](Frozen):
    """The server's rule for computing the next model from the accepted updates of a round.

    A subclass implements ``new_accumulator`` and ``step``. The type parameter is the class of its accumulator, such as
    ``Strategy[RunningMean]``.

    The pydantic fields of the subclass are its settings, which a run sets with ``--strategy-set NAME=VALUE``. Give each
    one a default and bounds. A run selects the class as ``module:Class``, or by its ``NAME`` if its file is in
    ``agents/core/strategies``.
    """

    NAME: ClassVar[str] = ""
    """The name of a built-in strategy. Classes in other packages do not need one."""
    VECTORS: ClassVar[tuple[str, ...]] = ()
    """Names of the vectors that the server keeps between rounds, such as momentum: see ``Step.before``."""
    CLIPS: ClassVar[bool] = False
    """Whether the strategy supports ``clip_to_median``.

    This setting of a run limits the L2 norm of updates to a multiple of the round's median norm. Larger updates are
    scaled down. The accumulator must then be a ``RunningMean``, which can replace an update by its clipped version when
    the round closes. A robust strategy, such as the median, does not need clipping.
    """
    AVERAGES_STATISTICS: ClassVar[bool] = False
    """Whether the strategy's result also counts for the running statistics of batch norms.

    Otherwise, they become the weighted mean of all updates, which a hostile client can move. A robust strategy sets
    this if each value of its result lies between those of the clients' models and of the round's base model.
    """
    ACCEPTS_ESTIMATED_STEPS: ClassVar[bool] = False
    """Whether a strategy with a ``WorkAccumulator`` can be used with own code, which reports no steps.

    It then gets the number of steps that one pass over the user's examples would take with the default batch size.
    """
    NEEDS_PLAIN_SGD: ClassVar[bool] = False
    """Whether the strategy relies on how far a step moves a client, which an optimizer such as AdamW changes."""
    NEEDS_LAYERS: ClassVar[bool] = False
    """Whether only some models suit the strategy. See ``conflict_with_model``. Own code hides its layers."""
    WHY_NO_MASKS: ClassVar[str] = "looks at single updates, and a protected run has only their sum"
    """The reason that a protected run gives for refusing any accumulator other than ``RunningMean`` itself."""

    @model_serializer(mode="wrap")
    def _without_none(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Leave out settings that are None. A run's settings cannot have that value, and it is always a default."""
        return {name: value for name, value in serialize(self).items() if value is not None}

    def new_accumulator(self, parameters: int) -> G:
        """Return an empty accumulator for the updates of one round.

        Args:
            parameters: the number of trainable parameters, and so of values in an update.
        """
        raise NotImplementedError(f"{type(self).__name__} has no method new_accumulator")

    def problem_with(self, updates: int) -> str:
        """Return why the strategy cannot combine so many updates, or an empty string if it can.

        A run is refused if there is a problem with the largest possible number of updates in a round. A round can still
        have fewer updates, if clients are late.
        """
        return ""

    def conflict_with_training(self, training: TrainingSpec) -> Conflict | None:
        """Return the reason and the remedy if the strategy cannot use updates that were trained like this."""
        return None

    def conflict_with_model(self, manifest: ArtifactManifest) -> Conflict | None:
        """Return the reason and the remedy if a strategy with ``NEEDS_LAYERS`` cannot work with this model."""
        return None

    @abstractmethod
    def step(self, accumulator: G, step: Step, /) -> None:
        """Compute the next model: write it to ``step.model``, and the server state to ``step.after``.

        It is called after all accepted updates of the round were added, unless all their weights are 0. Every replay of
        the round calls it again.
        """
