"""Add the updates of a round to the strategy's accumulator, after clipping them and scaling stale ones down.

The aggregator passes each update in as it arrives, so that a mean never needs all updates in memory. ``RoundSum``
is the sum of a plain run. Its subclasses add masked updates (``unmasking.py``) and integer sums (``integer_sum.py``).

The caller adds the ``outstanding`` updates with ``add_all``, and calls ``finish`` once the round has
closed. If several aggregators share a round, one of them takes the ``total`` of the others through ``merge``.

Only the accumulator ``RunningMean`` can subtract and merge, because it keeps an exact integer sum. The round's
``largest_value`` bounds each value of an update, so that this sum cannot overflow.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from fedbus.agents.core.learning.encodings import Buffer, UpdatePart, clipped_parts
from fedbus.agents.core.learning.example_counts import ExampleCounts, steps_taken
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.update_scaling import NormLimit, staleness_factor
from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted, UserJoined
from fedbus.agents.core.schemas.protection import RoundPrivacy
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.registry import AnyStrategy
from fedbus.agents.core.strategies.strategy import (
    Accumulator,
    LocalWork,
    StrategyBrokenError,
    StrategyFailedError,
    attributed_to_strategy,
    needs_work,
)
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.values import Ref

MAX_BATCHED_PARAMETERS = 1 << 18
"""Parameters of the largest model whose updates are added together. For larger ones, the overhead of a call for each
update hardly matters, and copying them into one array would need much memory."""
_FLOAT32_BYTES = 4
Updates = Sequence[tuple[PendingUpdate, Buffer]]


class SumInputs(NamedTuple):
    """What the sum of a round may need to know.

    Attributes:
        strategy: the run's strategy, or why this machine cannot create it.
        joined: the latest event with which each real user has joined the run without a problem.
    """

    started: RunStarted
    state: RoundState
    strategy: AnyStrategy | FedbusError
    joined: Mapping[str, UserJoined]

    @property
    def is_masked(self) -> bool:
        """Whether the run has secure aggregation."""
        return self.started.config.protection is not None


class RoundSum:
    """The added updates of one round. ``Learning.new_sum`` creates it.

    Attributes:
        added: by sequence, the L2 norm to which each added update was clipped, or None if it was not.
        limit: the clipping rule. A limit that follows the round's median norm changes as updates arrive, so some have
            to be added again.
        privacy: what ``model.published`` says about privacy. Only the ``finish`` of a masked sum sets it.
    """

    def __init__(self, inputs: SumInputs) -> None:
        self._started = inputs.started
        self._config = inputs.started.config
        self._state = inputs.state
        self._strategy = inputs.strategy
        self._is_masked = inputs.is_masked
        self._accumulator: Accumulator | None = None
        self.added: dict[int, float | None] = {}
        self.limit = self._new_limit()
        self.privacy: RoundPrivacy | None = None

    def outstanding(self, counted: Sequence[PendingUpdate]) -> list[PendingUpdate]:
        """Return those of the updates that were not added yet, or were added with another limit of their norm."""
        outstanding = []
        for pending in counted:
            if pending.sequence not in self.added or self.added[pending.sequence] != self.limit.of(pending):
                outstanding.append(pending)
        return outstanding

    def add_all(self, updates: Updates) -> dict[int, FedbusError]:
        """Add updates in their order, and return the errors of ``add`` by sequence. Stop if the strategy fails."""
        errors = {}
        remaining = self._add_together(updates) if self._suit_one_array(updates) else updates
        for pending, data in remaining:
            try:
                self.add(pending, data)
            except FedbusError as error:
                errors[pending.sequence] = error
                if isinstance(error, StrategyBrokenError):
                    break
        return errors

    def _suit_one_array(self, updates: Updates) -> bool:
        """Return whether the updates can be added as the rows of an array: much faster, and with the same sum."""
        is_worthwhile = len(updates) >= 2 and self._parameters <= MAX_BATCHED_PARAMETERS
        if not is_worthwhile or self._config.encoding != "float32":
            return False
        if any(self._needs_own_step(pending) for pending, _ in updates):
            return False
        # ``add`` explains why an update of another size is invalid.
        if any(len(data) != _FLOAT32_BYTES * self._parameters for _, data in updates):
            return False
        # Rows need the same as partial sums: a bound on their values, and a ``RunningMean``.
        return self.can_merge

    def _add_together(self, updates: Updates) -> Updates:
        """Add all updates at once, or none if one is invalid. Return those that remain."""
        bound = self._planned.largest_value
        assert bound is not None
        assert isinstance(self._accumulator, RunningMean)
        deltas = np.concatenate([np.frombuffer(data, "<f4") for _, data in updates]).reshape(len(updates), -1)
        if not self._accumulator.add_rows(deltas, [pending.weight for pending, _ in updates], bound):
            return updates
        self.added |= {pending.sequence: None for pending, _ in updates}
        return ()

    def _needs_own_step(self, pending: PendingUpdate) -> bool:
        """Return whether an update has to be replaced, clipped or scaled, which only ``add`` can do."""
        return self.has(pending) or self.limit.of(pending) is not None or self.scale_of(pending) is not None

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add one update. If it was added before, first subtract it as it was clipped then, so that it counts once.

        Raises:
            StrategyBrokenError: the strategy failed, so the round can have no model.
            FedbusError: the update is invalid and was not added.
        """
        sequence = pending.sequence
        weight = pending.weight
        self.limit.check(pending)
        accumulator = self._ready_accumulator()
        if sequence in self.added:
            if not isinstance(accumulator, RunningMean):
                raise StrategyFailedError(
                    f"strategy {self._config.strategy} sets CLIPS, but its accumulator is not a RunningMean"
                )
            accumulator.remove(self._parts(pending, data, self.added[sequence]), weight)
            del self.added[sequence]
        limit = self.limit.of(pending)
        parts = self._parts(pending, data, limit)
        work = self._work_of(pending)
        with attributed_to_strategy(self._config.strategy, "adding an update"):
            if needs_work(accumulator):
                accumulator.add_trained(pending.update.user, parts, weight, work)
            else:
                accumulator.add(pending.update.user, parts, weight)
        self.added[sequence] = limit

    def _work_of(self, pending: PendingUpdate) -> LocalWork:
        """Return how the client trained the update, according to its checked metrics and the run's settings."""
        metrics = pending.update.metrics
        config = self._config
        counts = ExampleCounts(metrics.examples, metrics.mismatched_images, metrics.trained_images)
        training = config.training
        staleness = self._state.round - pending.update.round
        return LocalWork(
            steps=steps_taken(counts, config.steps, training.epochs, own_examples=metrics.own_examples),
            # The task of a stale update is from an earlier round, where the learning rate was higher.
            learning_rate=self._planned.learning_rate / training.learning_rate_decay**staleness,
            momentum=training.momentum,
            proximal=training.proximal,
        )

    def _ready_accumulator(self) -> Accumulator:
        """Return the round's accumulator. The strategy creates it on the first call."""
        if self._accumulator is None:
            with attributed_to_strategy(self._config.strategy, "new_accumulator"):
                try:
                    if isinstance(self._strategy, FedbusError):
                        raise self._strategy
                    self._accumulator = self._strategy.new_accumulator(self._parameters)
                except FedbusError as error:
                    raise StrategyFailedError(f"strategy {self._config.strategy}: {error.message}"[:400]) from error
        return self._accumulator

    @property
    def can_merge(self) -> bool:
        """Whether several aggregators can sum parts of the updates and ``merge`` their partial sums."""
        if self._state.planned is None or self._state.planned.largest_value is None:
            # Without a bound on values, the order of the updates decides which of them overflows the sum.
            return False
        with contextlib.suppress(StrategyBrokenError):
            self._ready_accumulator()
        # A user-defined subclass may keep more than the sum.
        return type(self._accumulator) is RunningMean

    def has(self, pending: PendingUpdate) -> bool:
        """Return whether this update was added, by itself or with a partial sum."""
        return pending.sequence in self.added

    def total(self) -> memoryview:
        """Return the sum of all added updates, for ``merge`` in another aggregator."""
        assert isinstance(self._accumulator, RunningMean)
        return self._accumulator.total

    def merge(self, updates: Sequence[PendingUpdate], total: Buffer) -> None:
        """Add the partial sum ``total`` of these updates, none of which was added yet. Their limits must be final.

        Raises:
            FedbusError: ``total`` is not a valid partial sum; nothing was added.
        """
        bound = self._planned.largest_value
        accumulator = self._ready_accumulator()
        assert isinstance(accumulator, RunningMean)
        assert bound is not None
        # A limit that follows the median is final only once the round has closed.
        assert self._state.closed is not None or self._config.clip_to_median is None
        assert not any(map(self.has, updates))
        accumulator.merge(total, [pending.weight for pending in updates], bound)
        self.added |= {pending.sequence: self.limit.of(pending) for pending in updates}

    @contextlib.contextmanager
    def without(self, pending: PendingUpdate, data: Buffer) -> Iterator[None]:
        """Take an update out of the sum, for an analysis of the model that the round would have without it.

        The caller removes the update from the round's state for the duration of the block. Afterwards it counts again,
        but stays ``outstanding`` until the caller adds it back.

        Only a mean can subtract. Other accumulators keep the update, and ``RoundAggregation`` then fills a new one.
        """
        if type(self._accumulator) is RunningMean and self.has(pending):
            limit = self.added.pop(pending.sequence)
            self._accumulator.remove(self._parts(pending, data, limit), pending.weight)
        # The median norm depends on which updates count, so it has to be computed again both times.
        self.limit.reset()
        yield
        self.limit.reset()

    def _new_limit(self) -> NormLimit:
        """Return the run's clipping rule. Only a strategy with ``CLIPS`` supports a limit relative to the median."""
        config = self._config
        if config.sends_sums or self._is_masked:
            # Sums over examples must stay exact, and clients clip an update themselves before they mask it.
            return NormLimit(self._state)
        if config.attack is not None and config.attack.changes_updates:
            # A simulated attack replaces updates later, and clips the forged ones itself. So nothing is clipped here.
            return NormLimit(self._state)
        clips = not isinstance(self._strategy, FedbusError) and self._strategy.CLIPS
        return NormLimit(self._state, config.clip_norm, config.clip_to_median if clips else None)

    def _parts(self, pending: PendingUpdate, data: Buffer, limit: float | None) -> Sequence[UpdatePart]:
        """Decode an update into the pieces that accumulators take, clipped to ``limit`` and scaled if it is stale."""
        update = pending.update
        bound = self._planned.largest_value
        # check=False: every accumulator must reject NaN and infinities, so a separate check is not needed.
        return clipped_parts(
            data,
            update.encoding,
            self._parameters,
            limit,
            norm=update.norm,
            largest=bound,
            check=False,
            scale=self.scale_of(pending),
        )

    def scale_of(self, pending: PendingUpdate) -> np.float32 | None:
        """Return the factor for a stale update, or None if it is 1."""
        return staleness_factor(self._config.asynchronous, self._state.round - pending.update.round)

    @property
    def helper_sums(self) -> list[Ref] | None:
        """The sums of masks that ``finish`` needs, or None while one is missing.

        A round without masks needs none.
        """
        return []

    def finish(self, helper_sums: Sequence[Buffer]) -> Accumulator | None:
        """Return the accumulator for the strategy's step, or None if no update was added."""
        return self._accumulator

    @property
    def _planned(self) -> RoundPlanned:
        assert self._state.planned is not None, "updates count only in an open round"
        return self._state.planned

    @property
    def _parameters(self) -> int:
        return self._planned.base_model.size // _FLOAT32_BYTES
