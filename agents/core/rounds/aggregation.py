"""Aggregate the rounds of a run: decide which updates to add and which events to publish, and compute each model.

``RoundAggregation`` joins two parts. ``RoundState`` decides from the events which updates count, and ``RoundSum`` holds
the values of those updates. ``RunAggregation`` passes each event of a run to its round.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from functools import cached_property
from itertools import islice
from typing import Any

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.attacks.forging import ForgedUpdates, under_attack
from fedbus.agents.core.rounds.defences import outlier_rule, rejects_outliers
from fedbus.agents.core.rounds.integer_sum import IntegerSum
from fedbus.agents.core.rounds.kinds import learning_of
from fedbus.agents.core.rounds.round_states import round_state
from fedbus.agents.core.rounds.round_sum import RoundSum, SumInputs
from fedbus.agents.core.rounds.router import RoundRouter
from fedbus.agents.core.rounds.running_statistics import averaging_statistics
from fedbus.agents.core.rounds.server_update import NewArray, NewModel, in_memory, server_update
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection, code_of
from fedbus.agents.core.rounds.unmasking import UnusableSumError
from fedbus.agents.core.rounds.user_selection import round_since_origin
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    RunStarted,
    UpdateRejected,
    UserJoined,
)
from fedbus.agents.core.strategies.registry import AnyStrategy, create_strategy
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import MAX_SHORT_TEXT, Ref

RoundError = StrategyBrokenError | ObjectMissingError | ObjectCorruptError | UnusableSumError
"""The errors after which a round can have no model."""


class MakeModel:
    """The decision to make the round's model.

    Compute it with ``RoundAggregation.made``, store it, and publish the event from ``RoundAggregation.published``.
    """


class RoundAggregation:
    """One round from its first event to its model.

    Call ``fold`` with every event that ``RunAggregation`` delivers to the round, then add the ``wanted`` updates to
    ``sum``, and then call ``decide``. Pass errors of the sum and of ``made`` to ``rejection_of`` or ``fail``.

    Attributes:
        state: which updates count, and when the round closes.
        config: the settings of the run.
    """

    def __init__(self, started: RunStarted, number: int, joined: Mapping[str, UserJoined] | None = None) -> None:
        self.state = round_state(started, number, rejects_outliers=rejects_outliers(started.config))
        self.state.outlier_rule = outlier_rule(started.config, has_batch_norms=bool(started.batch_norms))
        self._joined = {} if joined is None else joined
        self._started = started
        self.config = started.config
        self._sum: RoundSum | None = None
        self._failure: RoundError | None = None
        """An error that ends the round for good."""

    @property
    def sum(self) -> RoundSum:
        """The updates that were added. It is created on first use, so that mere readers of events load no strategy."""
        if self._sum is None:
            inputs = SumInputs(self._started, self.state, self._strategy_or_error, self._joined)
            self._sum = learning_of(self.config).new_sum(inputs)
        return self._sum

    def fold(self, stored: Stored) -> PendingUpdate | Rejection | None:
        """Apply one event. Return an update as ``PendingUpdate`` if it counts so far, else as ``Rejection``."""
        verdict = self.state.fold(stored)
        # The state keeps the very object that closed the round, so identity shows whether this event did.
        has_just_closed = stored.event.data is self.state.closed
        if has_just_closed and any(pending.capped_weight for pending in self.state.counted.values()):
            # Closing has lowered the weights of anonymous users who claim far more examples than the others. The sum
            # has the claimed weights, so it is built again.
            self.release()
        return verdict

    def refusals(self) -> list[UpdateRejected]:
        """Return the ``update.rejected`` events that are still to be published."""
        return [rejection.as_event() for rejection in self.state.rejections.unpublished()]

    def wanted(self) -> list[PendingUpdate]:
        """Return the updates that count and are not in the sum yet, in stream order.

        They may be added in any order if the round limits the values of updates (``largest_value``). Those of earlier
        versions do not. The order then decides which update overflows the sum.

        If the run clips updates to a multiple of their median norm, the final limit is known only when the round
        closes. Updates that it clips further are then returned again.
        """
        state = self.state
        if state.planned is None or self._strategy_problem or self._failure:
            return []
        counted = sorted(state.counted.values(), key=lambda pending: pending.sequence)
        counted_sequences = {pending.sequence for pending in counted}
        if not self.sum.added.keys() <= counted_sequences:
            # An update was added and rejected later. Not every accumulator can remove it, so all are added again.
            self.release()
        return self.sum.outstanding(counted)

    def newest(self, count: int) -> list[PendingUpdate]:
        """Return the ``count`` updates that were counted last, in stream order."""
        return list(islice(reversed(self.state.counted.values()), count))[::-1]

    @property
    def encoding(self) -> str:
        """The encoding of the round's updates."""
        return self.config.encoding

    def fail(self, error: RoundError) -> None:
        """Record why the round can have no model. ``decide`` then returns ``round.failed``."""
        self._failure = error

    def rejection_of(self, pending: PendingUpdate, error: FedbusError) -> UpdateRejected:
        """Return the event that rejects an update because adding it raised ``error``."""
        return Rejection(pending.sequence, pending.update, code_of(error), error.message[:MAX_SHORT_TEXT]).as_event()

    def decide(self, now: datetime) -> Payload | MakeModel | None:
        """Return the event to publish at ``now``, or ``MakeModel``, or None if there is nothing to publish now.

        Add all ``wanted`` updates first.
        """
        state = self.state
        if self.is_over:
            return None
        # Without its strategy, an open round fails. A closed one keeps its updates and waits: see ``waits_for``.
        if self._strategy_problem and state.open:
            return RoundFailed(run=state.run, round=state.round, reason=self._strategy_problem[:MAX_SHORT_TEXT])
        if self._failure is not None and state.planned is not None:
            return self._failed_event(self._failure)
        decision = state.decide(now)
        if decision is None and self._can_make_model:
            return MakeModel()
        return decision

    @property
    def _can_make_model(self) -> bool:
        if not self.state.closed or self._strategy_problem:
            return False
        return self.sum.helper_sums is not None

    def _failed_event(self, error: RoundError) -> RoundFailed:
        reason = error.message
        if not isinstance(error, StrategyBrokenError):
            reason = f"the model cannot be made: {reason}"
        return RoundFailed.model_validate(
            {"run": self.state.run, "round": self.state.round, "reason": reason[:MAX_SHORT_TEXT], "code": error.code}
        )

    @property
    def earlier_objects(self) -> list[Ref]:
        """The objects of earlier rounds that ``made`` needs: models, or the updates that still stand."""
        return [*self.earlier_models, *self.state.standing.values()]

    @property
    def earlier_models(self) -> dict[Ref, float]:
        """The earlier models that stale updates were trained from, each with the share of these updates in the mean.

        In an asynchronous run, ``made`` needs them to correct the running statistics of batch normalisation.
        """
        if not self._started.batch_norms or self.config.asynchronous is None:
            return {}
        base = self.require_planned().base_model
        counted = self.state.accepted().values()
        total_weight = sum(pending.weight for pending in counted)
        shares: dict[Ref, float] = {}
        for pending in counted:
            digest = pending.update.base_model
            if not pending.weight or digest == base.sha256:
                continue
            # All models of a run have the same size and bucket, so the digest is enough to refer to one.
            model = base.model_copy(update={"name": f"sha256-{digest}", "sha256": digest})
            scale = self.sum.scale_of(pending)
            factor = 1.0 if scale is None else float(scale)
            shares[model] = shares.get(model, 0.0) + factor * pending.weight / total_weight
        return shares

    def made(
        self,
        parent: Buffer,
        before: Buffer | None,
        new: NewArray = in_memory,
        sums: Sequence[Buffer] = (),
        earlier: Sequence[Buffer] = (),
    ) -> NewModel | None:
        """Compute the round's model from the added updates.

        Returns None if all their weights are 0. The model and the server state then stay as they were.

        Args:
            parent: the bytes of the round's base model.
            before: the bytes of the server state that the round began with, if any.
            new: creates the arrays for the result.
            sums: the bytes of ``sum.helper_sums``, which cancel the masks. Empty for a round without masks.
            earlier: the bytes of ``earlier_objects``, in the same order.

        Raises:
            UnusableSumError: the masks do not cancel.
            ObjectCorruptError: ``parent`` or ``before`` has a wrong size.
            UnknownStrategyError, StrategyNotAllowedError, StrategySettingsError: this machine cannot create the run's
                strategy.
            StrategyBrokenError: the strategy failed.
        """
        name = self.config.strategy
        number = round_since_origin(self._started, self.state.round)
        if isinstance(self.sum, IntegerSum):
            # These updates are exact statistics of the examples. The model is solved from them, without a step.
            self.sum.carry_over(earlier)
            return self.sum.solve(parent, before, sums)
        accumulator = self.sum.finish(sums)
        made = server_update(
            self._strategy,
            name,
            accumulator,
            number,
            self.require_planned().base_model.size // 4,  # float32
            parent,
            before,
            new,
            users=self.config.users,
            learning_rate=self.require_planned().learning_rate,
            batch_norms=self._started.batch_norms,
            earlier=list(zip(earlier, self.earlier_models.values(), strict=True)),
        )
        if made is None or not isinstance(accumulator, ForgedUpdates):
            return made
        # The round has closed with the updates as they were trained, so only the model's event can name these.
        sequences = sorted(self.state.counted[user].sequence for user in accumulator.left_out)
        return replace(made, outliers=tuple(sequences))

    def published(self, model: Ref, server_state: Ref | None, **fields: Any) -> ModelPublished:
        """Return the event that publishes ``model`` as the result of this round, with ``NewModel.event_fields``."""
        state = self.state
        planned = self.require_planned()
        outliers = set(fields.get("outliers", ()))
        aggregated = [pending.update for pending in state.counted.values() if pending.sequence not in outliers]
        return ModelPublished(
            run=state.run,
            round=state.round,
            model=model,
            parent=planned.base_model,
            inputs_digest=state.inputs_digest(),
            strategy=self.config.strategy,
            updates=len(aggregated),
            examples=sum(update.metrics.examples for update in aggregated),
            server_state=server_state,
            clip_norm=self.sum.limit.norm if self.config.clip_to_median is not None else None,
            privacy=self.sum.privacy,
            **fields,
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

        Inside the block, add the ``wanted`` updates before calling ``made``. A mean can subtract the one update, but
        other accumulators need all the remaining ones again.
        """
        with self.state.without(pending), self.sum.without(pending, data):
            yield

    def release(self) -> None:
        """Drop all added updates, to free their memory and files."""
        self._sum = None

    def require_planned(self) -> RoundPlanned:
        """Return the event ``round.planned``.

        Raises:
            ObjectMissingError: the round has not been planned yet.
        """
        if self.state.planned is None:
            raise ObjectMissingError(f"round {self.state.round} has no plan")
        return self.state.planned

    @cached_property
    def _strategy_or_error(self) -> AnyStrategy | FedbusError:
        """The run's strategy with its wrappers for batch normalisation and simulated attacks, or why there is none."""
        try:
            strategy = create_strategy(self.config.strategy, self.config.strategy_settings)
            strategy = averaging_statistics(strategy, self._started.batch_norms)
            return under_attack(strategy, self._started, self.state.round, self.state.outliers_by)
        except FedbusError as error:
            return error

    @property
    def _strategy_problem(self) -> str:
        """Why the run's strategy cannot be used on this machine; empty if it can."""
        return self._strategy_or_error.message if isinstance(self._strategy_or_error, FedbusError) else ""

    @property
    def _strategy(self) -> AnyStrategy:
        if isinstance(self._strategy_or_error, FedbusError):
            raise self._strategy_or_error
        return self._strategy_or_error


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
        self._joined: dict[str, UserJoined] = {}
        self._usual_norm = 0.0
        """That of the newest ``round.closed``."""
        self._planned_last: RoundState | None = None

    def round(self, number: int) -> RoundAggregation:
        """Return a round. Before its first event, it is empty."""
        if number not in self.rounds:
            self.rounds[number] = RoundAggregation(self.started, number, self._joined)
        return self.rounds[number]

    def deliveries(self, stored: Stored) -> Iterator[tuple[RoundAggregation, Stored]]:
        """Yield the events that the caller has to apply now, each with its round.

        Usually that is only ``stored``. The earlier events that had to wait for ``round.planned`` follow it.
        """
        data = stored.event.data
        if isinstance(data, UserJoined) and data.problem is None:
            self._joined[data.user] = data
        elif isinstance(data, RoundClosed):
            self._usual_norm = data.usual_norm
        elif isinstance(data, RoundPlanned) and data.round not in self._dropped:
            self._hand_over(self.round(data.round).state)
        for number, event in self._router.deliveries(stored):
            if number not in self._dropped:
                yield self.round(number), event

    def _hand_over(self, state: RoundState) -> None:
        """Give a round that is about to open what it needs from the earlier ones."""
        if state.planned is not None:
            return
        if state.outlier_rule and self._usual_norm:
            state.outlier_rule = replace(state.outlier_rule, earlier=self._usual_norm)
        if self._planned_last is not None:
            state.follow(self._planned_last)
        self._planned_last = state

    def fold(self, stored: Stored) -> None:
        """Apply one event to the rounds that it belongs to."""
        for aggregation, event in self.deliveries(stored):
            aggregation.fold(event)

    def drop(self, number: int) -> None:
        """Forget a round that is over, and ignore its later events."""
        del self.rounds[number]
        self._dropped.add(number)
