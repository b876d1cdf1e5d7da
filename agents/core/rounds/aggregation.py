"""The aggregation of one round: which updates to add, which events to publish, and the resulting model.

This module does no I/O. A ``Driver`` loads the objects and publishes the results.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from datetime import datetime
from functools import cached_property
from itertools import islice

import numpy as np

from fedbus.agents.core.learning.encodings import Buffer, UpdatePart, clipped_parts
from fedbus.agents.core.learning.selection import ExampleCounts, steps_taken
from fedbus.agents.core.rounds.asynchronous import RoundRouter, round_state
from fedbus.agents.core.rounds.attacks.forging import under_attack
from fedbus.agents.core.rounds.running_statistics import averaging_statistics
from fedbus.agents.core.rounds.server_update import (
    AggregatedModel,
    NewArray,
    NormLimit,
    in_memory,
    server_update,
    staleness_factor,
)
from fedbus.agents.core.rounds.settings import is_defended
from fedbus.agents.core.rounds.state import PendingUpdate, Rejection, RoundState, code_of
from fedbus.agents.core.rounds.unmasking import MaskedSum, UnusableSumError
from fedbus.agents.core.rounds.user_selection import round_since_origin
from fedbus.agents.core.schemas.events import ModelPublished, RoundFailed, RoundPlanned, RunStarted, UpdateRejected
from fedbus.agents.core.strategies.accumulators import RunningMean
from fedbus.agents.core.strategies.registry import AnyStrategy, create_strategy
from fedbus.agents.core.strategies.strategy import (
    Accumulator,
    LocalWork,
    StrategyBrokenError,
    StrategyFailedError,
    attributed_to_strategy,
    needs_work,
)
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

MAX_TOGETHER = 1 << 18
"""Parameters of the largest model whose updates are added together. For larger ones, the time for calls is small, and
the copies would need much memory."""
RoundError = StrategyBrokenError | ObjectMissingError | ObjectCorruptError | UnusableSumError
"""The errors after which a round can have no model."""


class MakeModel:
    """The decision to make the round's model.

    Compute it with ``RoundAggregation.made``, store it, and publish the event from ``RoundAggregation.published``.
    """


class RoundAggregation:
    """One round from its first event to its model.

    Call ``fold`` with every event that ``RunAggregation`` delivers to the round, then ``add`` with every update that
    ``wanted`` returns, and then ``decide``.

    Attributes:
        state: which updates count, and when the round closes.
    """

    def __init__(self, started: RunStarted, number: int, state: RoundState | None = None) -> None:
        self.state = state or round_state(started, number)
        self._started, self._config = started, started.config
        # An experiment with an attack measures only the defences that its operator chose.
        self.state.rejects_outliers = started.config.attack is None and not is_defended(started.config)
        self._accumulator: Accumulator | None = None
        self._masked: MaskedSum | None = None
        """In a protected run, this collects the updates. The accumulator gets only their unmasked sum."""
        self._failure: RoundError | None = None
        self._added: dict[int, float | None] = {}
        """For each added update, by its stream sequence: the limit of its L2 norm, or None if it needed no clipping."""

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event. Return an update as ``PendingUpdate`` if it counts so far, else as ``Rejection``."""
        return self.state.fold(stored)

    def refusals(self) -> list[UpdateRejected]:
        """Return the ``update.rejected`` events that are still to be published."""
        return [rejection.as_event() for rejection in self.state.unpublished_rejections()]

    def wanted(self) -> list[PendingUpdate]:
        """Return the updates that count and still have to be passed to ``add``, in stream order.

        They may be added in any order if the plan limits the values of updates (``largest_value``). Plans of earlier
        versions do not. The order then decides which update overflows the sum.

        If the run clips updates to a multiple of their median norm, the final limit is known only when the round
        closes. Updates that it clips further are then returned again.
        """
        state = self.state
        if state.plan is None or self._problem or self._failure:
            return []
        counted = sorted(state.counted.values(), key=lambda pending: pending.sequence)
        if not self._added.keys() <= {pending.sequence for pending in counted}:
            # An update was added and rejected later. Not every accumulator can remove it, so all are added again.
            self.release()
        return [
            pending
            for pending in counted
            if pending.sequence not in self._added or self._added[pending.sequence] != self.limit.of(pending)
        ]

    def newest(self, count: int) -> list[PendingUpdate]:
        """Return the ``count`` updates that were counted last, in stream order."""
        return list(islice(reversed(self.state.counted.values()), count))[::-1]

    def add(self, pending: PendingUpdate, data: Buffer) -> None:
        """Add an update. If it was added before with another limit of its norm, replace it.

        Args:
            data: the encoded update.

        Raises:
            StrategyBrokenError: the strategy failed. The round gets no model, and ``decide`` returns ``round.failed``.
            FedbusError: the update is invalid and was not added. If the round is open, publish the event that
                ``rejection_of`` returns.
        """
        try:
            self._add(pending, data)
        except StrategyBrokenError as error:
            self._failure = error
            raise

    def add_all(self, updates: Sequence[tuple[PendingUpdate, Buffer]]) -> list[tuple[PendingUpdate, FedbusError]]:
        """Add updates, as ``add`` does. Return those that are invalid, each with the reason.

        Small updates are added together, which is much faster and gives the same sum. If the strategy fails, its error
        is the last one in the result, and the remaining updates are not added.
        """
        if self._add_together(updates):
            return []
        failed = []
        for pending, data in updates:
            try:
                self.add(pending, data)
            except FedbusError as error:
                failed.append((pending, error))
                if isinstance(error, StrategyBrokenError):
                    break
        return failed

    def _add_together(self, updates: Sequence[tuple[PendingUpdate, Buffer]]) -> bool:
        """Add small updates at once, or return False without adding any."""
        plan = self.state.plan
        if plan is None or plan.largest_value is None or len(updates) < 2 or self._parameters > MAX_TOGETHER:
            return False
        if self.encoding != "float32" or any(
            self.has(pending) or self.limit.of(pending) is not None or self._scale_of(pending) is not None
            for pending, _ in updates
        ):
            return False
        if any(len(data) != 4 * self._parameters for _, data in updates) or not self.can_merge:
            return False
        assert isinstance(self._accumulator, RunningMean)
        deltas = np.concatenate([np.frombuffer(data, "<f4") for _, data in updates]).reshape(len(updates), -1)
        if not self._accumulator.add_rows(deltas, [pending.weight for pending, _ in updates], plan.largest_value):
            return False
        self._added |= {pending.sequence: None for pending, _ in updates}
        return True

    def _add(self, pending: PendingUpdate, data: Buffer) -> None:
        sequence, weight = pending.sequence, pending.weight
        if self._config.protection is not None:
            self._masked = self._masked or MaskedSum(self._started, self.required_plan())
            if sequence not in self._added:
                self._masked.add(data)
            self._added[sequence] = None
            return
        self.limit.check(pending)
        accumulator = self._ready_accumulator()
        if sequence in self._added:
            if not isinstance(accumulator, RunningMean):
                raise StrategyFailedError(
                    f"strategy {self._config.strategy} sets CLIPS, but its accumulator is not a RunningMean"
                )
            accumulator.remove(self._parts(pending, data, self._added[sequence]), weight)
            del self._added[sequence]
        limit = self.limit.of(pending)
        parts = self._parts(pending, data, limit)
        work = self._work_of(pending)
        with attributed_to_strategy(self._config.strategy, "adding an update"):
            if needs_work(accumulator):
                accumulator.add_trained(pending.update.user, parts, weight, work)
            else:
                accumulator.add(pending.update.user, parts, weight)
        self._added[sequence] = limit

    def _work_of(self, pending: PendingUpdate) -> LocalWork:
        """Return how the client trained the update, according to its checked metrics and the run's settings."""
        metrics, config = pending.update.metrics, self._config
        counts = ExampleCounts(metrics.examples, metrics.mismatched_images, metrics.trained_images)
        training, staleness = config.training, self.state.round - pending.update.round
        return LocalWork(
            steps=steps_taken(counts, config.steps, training.epochs, own_examples=metrics.own_examples),
            # The task of a stale update is from an earlier round, where the learning rate was higher.
            learning_rate=self.required_plan().learning_rate / training.learning_rate_decay**staleness,
            momentum=training.momentum,
            proximal=training.proximal,
        )

    def _ready_accumulator(self) -> Accumulator:
        """Return the round's accumulator. The strategy creates it on the first call."""
        if self._accumulator is None:
            with attributed_to_strategy(self._config.strategy, "new_accumulator"):
                try:
                    self._accumulator = self._strategy.new_accumulator(self._parameters)
                except FedbusError as error:
                    raise StrategyFailedError(f"strategy {self._config.strategy}: {error.message}"[:400]) from error
        return self._accumulator

    @property
    def encoding(self) -> str:
        """The encoding of the round's updates."""
        return self._config.encoding

    @property
    def can_merge(self) -> bool:
        """Whether several aggregators can sum parts of the updates and ``merge`` their partial sums."""
        if self._config.protection is not None:
            # A helper can still leave an update out after the round has closed.
            return False
        if self.state.plan is None or self.state.plan.largest_value is None or self._problem:
            # Without a bound on values, the order of the updates decides which of them overflows the sum.
            return False
        with contextlib.suppress(StrategyBrokenError):
            self._ready_accumulator()
        # A user-defined subclass may keep more than the sum.
        return type(self._accumulator) is RunningMean

    def has(self, pending: PendingUpdate) -> bool:
        """Return whether this update was added, by itself or with a partial sum."""
        return pending.sequence in self._added

    def total(self) -> memoryview:
        """Return the sum of all added updates, for ``merge`` in another aggregator."""
        assert isinstance(self._accumulator, RunningMean)
        return self._accumulator.total

    def merge(self, updates: Sequence[PendingUpdate], total: Buffer) -> None:
        """Add the partial sum ``total`` of these updates, none of which was added yet. The round must be closed.

        Raises:
            FedbusError: ``total`` is not a valid partial sum; nothing was added.
        """
        bound, accumulator = self.required_plan().largest_value, self._ready_accumulator()
        assert isinstance(accumulator, RunningMean)
        assert bound is not None
        assert self.state.closed is not None
        assert not any(map(self.has, updates))
        accumulator.merge(total, [pending.weight for pending in updates], bound)
        self._added |= {pending.sequence: self.limit.of(pending) for pending in updates}

    @cached_property
    def limit(self) -> NormLimit:
        """The limit of the updates' L2 norm, to which larger updates are clipped."""
        clips = not isinstance(self._strategy_or_error, FedbusError) and self._strategy_or_error.CLIPS
        return NormLimit(self._config, self.state, clips=clips)

    def _parts(self, pending: PendingUpdate, data: Buffer, limit: float | None) -> Sequence[UpdatePart]:
        update, bound = pending.update, self.required_plan().largest_value
        # check=False: every accumulator must reject NaN and infinities, so a separate check is not needed.
        return clipped_parts(
            data,
            update.encoding,
            self._parameters,
            limit,
            norm=update.norm,
            largest=bound,
            check=False,
            scale=self._scale_of(pending),
        )

    def _scale_of(self, pending: PendingUpdate) -> np.float32 | None:
        """Return the factor for the values of a stale update, or None if it is 1."""
        return staleness_factor(self._config.asynchronous, self.state.round - pending.update.round)

    def fail(self, error: RoundError) -> None:
        """Record why the round can have no model. ``decide`` then returns ``round.failed``."""
        self._failure = error

    def rejection_of(self, pending: PendingUpdate, error: FedbusError) -> UpdateRejected:
        """Return the event that rejects an update because ``add`` raised ``error``."""
        return Rejection(pending.sequence, pending.update, code_of(error), error.message[:500]).as_event()

    def decide(self, now: datetime) -> Payload | MakeModel | None:
        """Return the event to publish at ``now``, or ``MakeModel``, or None if there is nothing to publish now.

        Add all ``wanted`` updates first.
        """
        state = self.state
        if self.is_over:
            return None
        if self._problem and state.open:
            return RoundFailed(run=state.run, round=state.round, reason=self._problem[:500])
        if self._failure is not None and state.plan is not None:
            text, code = self._failure.message, self._failure.code
            reason = text if isinstance(self._failure, StrategyBrokenError) else f"the model cannot be made: {text}"
            return RoundFailed.model_validate(
                {"run": state.run, "round": state.round, "reason": reason[:500], "code": code}
            )
        is_unmasked = state.answers is None or state.answers.are_complete
        if (decision := state.decide(now)) is None and state.closed and is_unmasked and not self._problem:
            return MakeModel()
        return decision

    @property
    def helper_sums(self) -> list[Ref]:
        """The objects that ``made`` needs to remove the masks. A plain run has none."""
        return [answer.sum for answer in self.state.answers.sums.values()] if self.state.answers else []

    @property
    def earlier_models(self) -> dict[Ref, float]:
        """The models that ``made`` needs for the running statistics of stale updates, each with its updates' share."""
        if not self._started.batch_norms or self._config.asynchronous is None:
            return {}
        base, counted, shares = self.required_plan().base_model, self.state.accepted().values(), dict[Ref, float]()
        total = sum(pending.weight for pending in counted)
        for pending in counted:
            if pending.weight and (digest := pending.update.base_model) != base.sha256:
                model, scale = (
                    base.model_copy(update={"name": f"sha256-{digest}", "sha256": digest}),
                    self._scale_of(pending),
                )
                shares[model] = (
                    shares.get(model, 0.0) + (1.0 if scale is None else float(scale)) * pending.weight / total
                )
        return shares

    def _unmask(self, sums: Sequence[Buffer]) -> None:
        """Give a new accumulator the sum of the masked updates without their masks."""
        assert self.state.answers is not None
        inputs, users = self.state.inputs_digest(), len(self.state.counted)
        for answer in self.state.answers.sums.values():
            if answer.inputs != inputs:
                raise UnusableSumError(f"the helper {answer.helper} has added the masks of other updates")
        assert self._masked is not None
        total, self._accumulator = self._masked.unmask(sums), None
        if not isinstance(accumulator := self._ready_accumulator(), RunningMean):
            raise StrategyFailedError(f"strategy {self._config.strategy} needs single updates")
        # ``unmask`` has checked that the sum is far from an overflow.
        accumulator.merge(total.astype("<i8", copy=False).data.cast("B"), [1] * users, 0.0)

    def made(
        self,
        parent: Buffer,
        before: Buffer | None,
        new: NewArray = in_memory,
        sums: Sequence[Buffer] = (),
        earlier: Sequence[Buffer] = (),
    ) -> AggregatedModel | None:
        """Compute the round's model from the added updates.

        Returns None if all their weights are 0. The model and the server state then stay as they were.

        Args:
            parent: the bytes of the plan's base model.
            before: the bytes of the plan's server state, if it has one. These are the vectors that the strategy keeps
                between rounds, such as momentum.
            new: creates the arrays for the result.
            sums: the bytes of ``helper_sums``.
            earlier: the bytes of ``earlier_models``.

        Raises:
            UnusableSumError: the masks do not cancel.
            ObjectCorruptError: ``parent`` or ``before`` has a wrong size.
            UnknownStrategyError, StrategyNotAllowedError, StrategySettingsError: this machine cannot create the run's
                strategy.
            StrategyBrokenError: the strategy failed. The round gets no model, and ``decide`` returns ``round.failed``.
        """
        name, number = self._config.strategy, round_since_origin(self._started, self.state.round)
        try:
            if self.state.answers is not None:
                self._unmask(sums)
            return server_update(
                self._strategy,
                name,
                self._accumulator,
                number,
                self._parameters,
                parent,
                before,
                new,
                users=self._config.users,
                learning_rate=self.required_plan().learning_rate,
                batch_norms=self._started.batch_norms,
                earlier=list(zip(earlier, self.earlier_models.values(), strict=True)),
            )
        except StrategyBrokenError as error:
            self._failure = error
            raise

    def published(self, model: Ref, server_state: Ref | None, negative_variances: int = 0) -> ModelPublished:
        """Return the event that publishes ``model`` as the result of this round."""
        state = self.state
        plan = self.required_plan()
        return ModelPublished(
            run=state.run,
            round=state.round,
            model=model,
            parent=plan.base_model,
            inputs_digest=state.inputs_digest(),
            strategy=self._config.strategy,
            updates=len(state.counted),
            examples=sum(pending.update.metrics.examples for pending in state.counted.values()),
            server_state=server_state,
            clip_norm=self.limit.norm if self._config.clip_to_median is not None else None,
            privacy=self._masked.privacy if self._masked else None,
            negative_variances=negative_variances,
        )

    @property
    def waits_for(self) -> FedbusError | None:
        """Why this machine cannot create the run's strategy, if a closed round has no model for this reason.

        The round gets its model when the aggregator is restarted with the strategy.
        """
        if not self.state.closed or self.is_over:
            return None
        return self._strategy_or_error if isinstance(self._strategy_or_error, FedbusError) else None

    @property
    def is_over(self) -> bool:
        """Whether the round has its model or has failed."""
        return self.state.published is not None or self.state.failed is not None

    @contextlib.contextmanager
    def without(self, pending: PendingUpdate, data: Buffer) -> Iterator[None]:
        """Leave an update of a closed round out until the end of the block.

        Add the ``wanted`` updates again before ``made``. A mean subtracts the update, so it keeps the others.
        """
        del self.state.counted[pending.update.user]
        if type(self._accumulator) is RunningMean and self.has(pending):
            self._accumulator.remove(self._parts(pending, data, self._added.pop(pending.sequence)), pending.weight)
        # The limit has to be computed again, because the median norm depends on all updates.
        vars(self).pop("limit", None)
        yield
        self.state.counted[pending.update.user] = pending
        vars(self).pop("limit", None)

    def release(self) -> None:
        """Drop all added updates, to free their memory and files."""
        self._accumulator, self._masked, self._added = None, None, {}

    def required_plan(self) -> RoundPlanned:
        """Return the round's plan.

        Raises:
            ObjectMissingError: the round has not been planned yet.
        """
        if self.state.plan is None:
            raise ObjectMissingError(f"round {self.state.round} has no plan")
        return self.state.plan

    @cached_property
    def _strategy_or_error(self) -> AnyStrategy | FedbusError:
        try:
            strategy = create_strategy(self._config.strategy, self._config.strategy_settings)
            return under_attack(
                averaging_statistics(strategy, self._started.batch_norms), self._started, self.state.round
            )
        except FedbusError as error:
            return error

    @property
    def _problem(self) -> str:
        """Why the run's strategy cannot be used on this machine; empty if it can."""
        return self._strategy_or_error.message if isinstance(self._strategy_or_error, FedbusError) else ""

    @property
    def _strategy(self) -> AnyStrategy:
        if isinstance(self._strategy_or_error, FedbusError):
            raise self._strategy_or_error
        return self._strategy_or_error

    @property
    def _parameters(self) -> int:
        """The number of trainable parameters. The base model's object has 4 bytes for each."""
        return self.required_plan().base_model.size // 4


class RunAggregation:
    """The rounds of one run. Pass every event of the run once to ``fold`` or ``deliveries``, in stream order.

    Attributes:
        rounds: the rounds that have received an event and were not dropped, by number.
    """

    def __init__(self, started: RunStarted) -> None:
        self.started = started
        self.rounds: dict[int, RoundAggregation] = {}
        self._router = RoundRouter(started.config)
        self._dropped: set[int] = set()

    def round(self, number: int) -> RoundAggregation:
        """Return a round. Before its first event, it is empty."""
        if number not in self.rounds:
            self.rounds[number] = RoundAggregation(self.started, number)
        return self.rounds[number]

    def deliveries(self, stored: Stored) -> Iterator[tuple[RoundAggregation, Stored]]:
        """Yield the events that the caller has to apply now, each with its round. See ``RoundRouter.deliveries``."""
        for number, event in self._router.deliveries(stored):
            if number not in self._dropped:
                yield self.round(number), event

    def fold(self, stored: Stored) -> None:
        """Apply one event to the rounds that it belongs to."""
        for aggregation, event in self.deliveries(stored):
            aggregation.fold(event)

    def drop(self, number: int) -> None:
        """Forget a round that is over, and ignore its later events."""
        del self.rounds[number]
        self._dropped.add(number)
