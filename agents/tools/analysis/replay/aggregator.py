"""Replay the aggregator: which updates count, when each round ends, and the exact bits of its model."""

from __future__ import annotations

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.asynchronous import RoundRouter
from fedbus.agents.core.rounds.state import attempt_of, is_attempt_of_stream
from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPayload,
    RunStarted,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.agents.tools.analysis.event_log_checks import LOST
from fedbus.agents.tools.analysis.replay.outcome import Objects, Replay, find_object
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from fedbus.bus.schemas.envelope import Stored


class AggregatorReplay:
    """Repeats the aggregator's decisions and aggregations with the recorded events and objects."""

    def __init__(self, started: RunStarted, objects: Objects, *, has_updates: bool = True) -> None:
        self._started = started
        self._objects = objects
        self._has_updates = has_updates
        self._events: dict[int, list[Stored]] = {}
        self._rounds: dict[int, RoundAggregation] = {}
        self._router = RoundRouter(started.config)

    def check(self, stored: Stored, outcome: Replay) -> None:
        """If the aggregator published this event, repeat its decision from the round's earlier events."""
        data = stored.event.data
        if not isinstance(data, RoundPayload):
            return
        aggregation = self._round(data.round)
        match data:
            case RoundClosed():
                self._check_decision(self._as_read(data), stored, outcome)
            case RoundFailed() if data.code is not None:
                self._check_failure(data, aggregation, stored, outcome)
            # If a round could not be planned, the dispatcher has published round.failed.
            case RoundExtended() | RoundFailed() if aggregation.state.plan is not None:
                # A recording has no messages about progress. The extension itself shows that there were some.
                aggregation.state.has_progress = isinstance(data, RoundExtended) and data.progress
                self._check_decision(aggregation, stored, outcome)
            case ModelPublished():
                self._check_model(data, aggregation, stored, outcome)
        for number, event in self._router.deliveries(stored):
            aggregation, data = self._round(number), event.event.data
            # The gateway has published the other rejections, of uploads that did not become an event.
            if isinstance(data, UpdateRejected) and is_attempt_of_stream(data.attempt):
                self._check_rejection(data, aggregation, event, outcome)
            self._events.setdefault(number, []).append(event)
            aggregation.fold(event)
            if aggregation.is_over:
                aggregation.release()

    def _round(self, number: int) -> RoundAggregation:
        if number not in self._rounds:
            self._rounds[number] = RoundAggregation(self._started, number)
        return self._rounds[number]

    def _as_read(self, closed: RoundClosed) -> RoundAggregation:
        """Return the state of the round up to the event with the sequence ``closed.through``, the last that counts.

        In an asynchronous run, this is the sequence of the last update that counts. The plan of the round can be later.
        """
        aggregation = self._round(closed.round)
        if aggregation.state.last_sequence > closed.through:
            aggregation = RoundAggregation(self._started, closed.round)
            is_asynchronous = self._started.config.asynchronous is not None
            for stored in self._events.get(closed.round, ()):
                is_update = isinstance(stored.event.data, UpdateSubmitted)
                if stored.sequence <= closed.through or (is_asynchronous and not is_update):
                    aggregation.fold(stored)
        return aggregation

    def _check_decision(self, aggregation: RoundAggregation, stored: Stored, outcome: Replay) -> None:
        decided, data = aggregation.decide(stored.event.time or stored.time), stored.event.data
        if (
            isinstance(decided, RoundFailed)
            and isinstance(data, RoundFailed)
            and decided.reason.partition(";")[0] == data.reason.partition(";")[0]
        ):
            # The first part of the reason has the numbers, which must be the same. Other versions of fedbus
            # word the rest differently.
            decided = decided.model_copy(update={"reason": data.reason})
        _compare(outcome, stored, f"the decision on round {aggregation.state.round}", decided)

    def _check_failure(self, data: RoundFailed, aggregation: RoundAggregation, stored: Stored, outcome: Replay) -> None:
        """Repeat a failure with a code. The strategy must fail with the same code, but may give another reason."""
        expected: object = None
        if data.code in LOST:
            # The recording does not show that an object was missing or damaged in the store.
            _compare(outcome, stored, f"the failure of round {data.round}", data if aggregation.state.closed else None)
            return
        if not self._has_updates:
            return
        try:
            if aggregation.state.closed:
                expected = f"a model {recomputed_digests(aggregation, self._objects)[0]}"
            else:
                _add_updates(aggregation, self._objects)
        except StrategyBrokenError:
            # The strategy failed again, so ``decide`` returns the failure of the round.
            pass
        except FedbusError as error:
            expected = error.message
        decided = aggregation.decide(stored.event.time or stored.time)
        if expected is None:
            expected = decided
        if isinstance(expected, RoundFailed) and expected.code == data.code:
            expected = expected.model_copy(update={"reason": data.reason})
        _compare(outcome, stored, f"the failure of round {data.round}", expected)

    def _check_rejection(
        self, data: UpdateRejected, aggregation: RoundAggregation, stored: Stored, outcome: Replay
    ) -> None:
        expected = _of_attempt(data.attempt, aggregation.refusals())
        if expected is None and any(attempt_of(update.sequence) == data.attempt for update in aggregation.wanted()):
            if not self._has_updates:
                return
            # Only the update's bytes can be the reason. Other versions of fedbus may word it differently.
            expected = _of_attempt(data.attempt, _add_updates(aggregation, self._objects))
            expected = expected and expected.model_copy(update={"reason": data.reason})
        _compare(outcome, stored, f"the rejection of an update of {data.user}", expected)

    def _check_model(
        self, data: ModelPublished, aggregation: RoundAggregation, stored: Stored, outcome: Replay
    ) -> None:
        outcome.checked["aggregator"] += 1

        def compare(what: str, recorded: object, replayed: object) -> None:
            outcome.compare(stored.sequence, "aggregator", f"{what} of round {data.round}", recorded, replayed)

        if aggregation.state.plan is None:
            compare("the model", data.model.sha256, None)
            return
        expected = aggregation.published(data.model, data.server_state)
        compare("the inputs", data.inputs_digest, expected.inputs_digest)
        compare("the event", data, expected.model_copy(update={"inputs_digest": data.inputs_digest}))
        if not self._has_updates:
            return
        try:
            model, server_state = recomputed_digests(aggregation, self._objects)
        except FedbusError as error:
            compare("the model", data.model.sha256, error.message)
            return
        outcome.models[data.round] = model
        compare("the model", data.model.sha256, model)
        compare("the server state", data.server_state.sha256 if data.server_state else None, server_state)


def recomputed_digests(aggregation: RoundAggregation, objects: Objects) -> tuple[str, str | None]:
    """Aggregate a round's updates again, and return the SHA-256 of its model and of the server state, if any.

    Raises:
        FedbusError: a required object is missing or malformed, or the strategy is not installed.
    """
    plan, parent = aggregation.required_plan(), _parent(aggregation, objects)
    server_state = find_object(objects, plan.server_state) if plan.server_state is not None else None
    for pending in aggregation.wanted():
        aggregation.add(pending, find_object(objects, pending.update.update))
    return aggregation.digests(parent, server_state)


def _add_updates(aggregation: RoundAggregation, objects: Objects) -> list[UpdateRejected]:
    """Add the round's updates, and return the rejections of those with missing or invalid bytes."""
    rejected = []
    for pending in aggregation.wanted():
        try:
            _parent(aggregation, objects)
            aggregation.add(pending, find_object(objects, pending.update.update))
        except StrategyBrokenError:
            # This ends the round, but rejects no update.
            break
        except FedbusError as error:
            rejected.append(aggregation.rejection_of(pending, error))
    return rejected


def _parent(aggregation: RoundAggregation, objects: Objects) -> bytes:
    """Return the round's base model.

    Call this before adding updates. It raises an error if the object does not have the size in the plan. A malformed
    plan could otherwise request more memory than there is.
    """
    ref = aggregation.required_plan().base_model
    if len(parent := find_object(objects, ref)) != ref.size:
        raise ObjectCorruptError(f"model {ref.sha256} has {len(parent)} bytes, but {ref.size} according to the plan")
    return parent


def _of_attempt(attempt: str, rejections: list[UpdateRejected]) -> UpdateRejected | None:
    return next((rejection for rejection in rejections if rejection.attempt == attempt), None)


def _compare(outcome: Replay, stored: Stored, what: str, expected: object) -> None:
    outcome.checked["aggregator"] += 1
    outcome.compare(stored.sequence, "aggregator", what, stored.event.data, expected)
