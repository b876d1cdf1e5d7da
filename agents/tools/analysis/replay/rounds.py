"""Replay the dispatcher and the aggregator: carry out their decisions again, and compare them with the recorded events.

Each ``check`` also returns the event that the rules give in place of the recorded one. That is the recorded event if
the replay cannot tell, and None or a reason if the rules give no such event.

``Objects`` is the content of a recording's objects by SHA-256. ``interface.Objects`` is an object store, which a driver
needs. ``_RecordedObjects`` turns the first into the second.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime

import numpy as np
from numpy.typing import NDArray
from pydantic import ValidationError

from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.rounds.plan import RunState
from fedbus.agents.core.rounds.state import RoundState, attempt_of, is_attempt_of_stream
from fedbus.agents.core.schemas.events import (
    AGGREGATOR,
    DISPATCHER,
    MasksSummed,
    ModelPublished,
    OpenRunsCheckpoint,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.fits import FitProgress, FitResult
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.driver import Driver, without_waiting
from fedbus.agents.tools.analysis.replay.outcome import EventOrReason, Objects, Replay, find_object
from fedbus.bus import interface
from fedbus.bus.errors import FedbusError, ObjectCorruptError
from fedbus.bus.interface import JSON_TYPE, reference_to
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.envelope import Event, Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Ref

LOST_OBJECT_CODES = ("object_missing", "object_corrupt")
"""Codes of failures caused by missing or damaged objects. The events alone do not explain them."""
_OF_HELPERS = ("too_few", "helper_missing", "helper_refused")
"""Codes of failures that follow from the answers of helpers, without any object."""


class DryRun(Driver):
    """A driver that only collects its events, and stores nothing.

    Attributes:
        time: the time of its decisions.
        events: the events that it would have published.
        spec: the settings of the tasks of the round that it planned last.
        result: the result of the fit that it has solved last.
    """

    def __init__(self, objects: interface.Objects, *, uses_broker: bool = False) -> None:
        super().__init__(objects, uses_broker=uses_broker)
        self.time = datetime.min.replace(tzinfo=UTC)
        self.events: list[Payload] = []
        self.spec: TaskSpec | None = None
        self.result: FitResult | None = None

    async def last_event(self, aggregation: RoundAggregation) -> Payload | str | None:
        """Add a round's updates, and return the aggregator's decision, or the reason why it cannot make one."""
        self.events = []
        try:
            if await self.aggregate(aggregation):
                return self.events[-1]
        except FedbusError as error:
            return error.message
        return None if aggregation.waits_for is None else aggregation.waits_for.message

    def now(self) -> datetime:
        """Return ``time``."""
        return self.time

    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Append an event to ``events``."""
        self.events.append(data)

    async def add_updates(self, aggregation: RoundAggregation) -> bool:
        """Add a round's updates, after a check of the base model's size. A malformed plan could exhaust the memory."""
        await self.objects.expect(aggregation.required_plan().base_model)
        return await super().add_updates(aggregation)

    async def store_spec(self, spec: TaskSpec) -> Ref:
        """Keep the settings in ``spec``, and return the reference that they would have."""
        self.spec = spec
        return _reference(memoryview(spec.model_dump_json().encode()), JSON_TYPE)

    async def store_result(self, result: FitResult) -> Ref:
        """Keep a fit's result in ``result``, and return the reference that it would have."""
        self.result = result
        return _reference(memoryview(result.model_dump_json().encode()), JSON_TYPE)

    async def agrees_with(self, recorded: FitProgress | None, made: FitProgress | None) -> bool:
        """Return whether a fit asks for the same sums as after the model that it has made, or has the same result."""
        if not (recorded and recorded.result and made and made.result and self.result):
            return recorded == made
        try:
            return (
                FitResult.model_validate_json(await self.objects.get(recorded.result)).numbers()
                == self.result.numbers()
            )
        except (FedbusError, ValueError):
            return False

    async def store_array(self, values: NDArray[np.float32], media_type: str) -> Ref:
        """Return the reference that a model or a server state would have."""
        return await self._compute(_reference, values.astype("<f4", copy=False).data, media_type)


def _reference(data: memoryview, media_type: str) -> Ref:
    return reference_to(hashlib.sha256(data).hexdigest(), data.nbytes, media_type)


class _RecordedObjects(MemoryObjects):
    """The objects of a recording, with errors that name the recording."""

    def __init__(self, objects: Objects) -> None:
        super().__init__()
        self._recorded = objects

    def read(self, ref: Ref) -> bytes:
        return find_object(self._recorded, ref)

    async def expect(self, ref: Ref) -> None:
        if (size := len(self.read(ref))) != ref.size:
            raise ObjectCorruptError(f"model {ref.sha256} has {size} bytes, but {ref.size} according to the plan")


class DispatcherReplay:
    """Repeats the dispatcher's decisions with the recorded events.

    Attributes:
        state: the dispatcher's state of the run.
    """

    def __init__(self, started: RunStarted, objects: Objects) -> None:
        self.state = RunState(started)
        self._objects = objects
        self._driver = DryRun(_RecordedObjects(objects))
        self._tasks: dict[tuple[int, str], TaskAssigned] = {}

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """If the dispatcher published this event, repeat its decision from the earlier events."""
        data = stored.event.data
        expected: EventOrReason = data
        if isinstance(data, RoundFailed) and data.code == "went_back":
            # Check only the request, because the round's model can arrive while the dispatcher decides.
            following = self.state.rounds.get(data.round + 1)
            request = following.started if following else None
            if not (request and (request.base_model or request.without)):
                expected = "it failed with went_back, but nobody has asked for an earlier model"
            outcome.expect(stored, "dispatcher", f"the failure of round {data.round}", expected)
        elif self._is_own(data):
            expected = self._task(data) if isinstance(data, TaskAssigned) else self._expected(stored, outcome)
            outcome.expect(stored, "dispatcher", f"the event {data.TYPE}", expected)
        elif isinstance(data, RunFinished) and data.final_model is not None:
            expected = data.model_copy(update={"final_model": self.state.newest_model(data.rounds + 1)})
        # The dispatcher may publish further events before it reads the end of the run, or the failure of a round.
        if not isinstance(data, RunFinished):
            self.state.fold(stored)
        if isinstance(data, RoundPlanned):
            self._assign()
        elif isinstance(data, UpdateSubmitted) and self.state.further_places.of_round(data.round):
            # The round can end before the task of the further place is published.
            self._assign()
        return expected

    def _is_own(self, data: Payload) -> bool:
        """Return whether the dispatcher's rules have to explain an event. Other roles publish some types, too."""
        match data:
            case RunFinished(status="failed", final_model=None):
                # The events show invalid settings, but not a failure of the labeller or damage to the store.
                self._decide()
                return bool(self.state.problem)
            case RunFinished():
                # An operator can cancel a run at any time.
                return data.status != "cancelled"
            case RoundStarted():
                # An operator can start a round with special settings. The dispatcher starts rounds without settings.
                # A stop rule delays its requests, so an operator can be faster. The round's plan is still checked.
                is_plain = data.round > 1 and data == RoundStarted(run=data.run, round=data.round)
                return is_plain and not self.state.started.config.has_stop_rule
            case RoundFailed():
                return data.round not in self.state.rounds or self.state.rounds[data.round].planned is None
            case _:
                return DISPATCHER in data.PUBLISHERS and not isinstance(data, OpenRunsCheckpoint)

    def _decide(self) -> list[Payload]:
        """Return the events of the dispatcher's next action."""
        self._driver.events = []
        without_waiting(self._driver.dispatch(self.state))
        return self._driver.events

    def _assign(self) -> None:
        self._tasks |= {(task.round, task.user): task for task in self._decide() if isinstance(task, TaskAssigned)}

    def _task(self, data: TaskAssigned) -> TaskAssigned | None:
        if (data.round, data.user) not in self._tasks:
            self._assign()
        return self._tasks.get((data.round, data.user))

    def _expected(self, stored: Stored, outcome: Replay) -> Payload | None:
        """Return the dispatcher's next event, with the recorded values of what the events do not determine."""
        data, expected = stored.event.data, next(iter(self._decide()), None)
        if isinstance(expected, RoundPlanned) and isinstance(data, RoundFailed):
            # Planning failed because of an object in the store. The events do not show that.
            return RoundFailed(run=expected.run, round=expected.round, reason=data.reason)
        if isinstance(expected, RoundPlanned) and isinstance(data, RoundPlanned):
            self._check_spec(data, stored.sequence, outcome)
            # The deadline depends on the dispatcher's clock. Older dispatchers set no bound on the values in an update.
            bound = data.largest_value and expected.largest_value
            return expected.model_copy(update={"spec": data.spec, "deadline": data.deadline, "largest_value": bound})
        if isinstance(data, RunFinished) and data.reason and self.state.started.config.sites:
            return self._end_as_released(data) or expected
        return expected

    def _end_as_released(self, recorded: RunFinished) -> RunFinished | None:
        """Return the end of a run at sites if a released dispatcher would have stopped it for the recorded reason."""
        if recorded.reason != self.state.stop.released_reason:
            return None
        final_model = self.state.newest_model(recorded.rounds + 1)
        return recorded.model_copy(update={"status": "completed", "final_model": final_model})

    def _check_spec(self, plan: RoundPlanned, sequence: int, outcome: Replay) -> None:
        """Compare the settings of a round's tasks, if the recording has the object to which the plan refers."""
        body, expected = self._objects.get(plan.spec.sha256), self._driver.spec
        if body is None or expected is None:
            return
        try:
            spec: TaskSpec | None = TaskSpec.model_validate_json(body)
        except ValidationError:
            spec = None
        if spec is not None:
            # Do not compare the optimizer. Older dispatchers built its graph from artifacts, which may be missing.
            expected = expected.model_copy(update={"optimizer": spec.optimizer})
        outcome.compare(sequence, "dispatcher", f"the spec of round {plan.round}", spec, expected)


class AggregatorReplay:
    """Repeats the aggregator's decisions and aggregations with the recorded events and objects.

    Attributes:
        run: the aggregator's state of the run.
    """

    def __init__(self, started: RunStarted, objects: Objects, *, has_updates: bool = True) -> None:
        self.run = RunAggregation(started)
        self._has_updates = has_updates
        self._driver = DryRun(_RecordedObjects(objects))
        self._events: dict[RoundAggregation, list[Stored]] = {}

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """If the aggregator published this event, repeat its decision from the round's earlier events."""
        data = stored.event.data
        expected: EventOrReason = data
        self._driver.time = stored.event.time or stored.time
        if AGGREGATOR in data.PUBLISHERS and isinstance(data, RoundPayload) and not isinstance(data, UpdateRejected):
            expected = self._check_decision(data, stored, outcome)
        for aggregation, event in self.run.deliveries(stored):
            # The gateway has published the other rejections, of uploads that did not become an event.
            if isinstance(rejected := event.event.data, UpdateRejected) and is_attempt_of_stream(rejected.attempt):
                self._check_rejection(rejected, aggregation, event, outcome)
            self._events.setdefault(aggregation, []).append(event)
            aggregation.fold(event)
            if aggregation.is_over:
                aggregation.release()
        return expected

    def _check_decision(self, data: RoundPayload, stored: Stored, outcome: Replay) -> EventOrReason:
        aggregation, what = self.run.round(data.round), f"the decision on round {data.round}"
        expected: EventOrReason
        match data:
            case ModelPublished():
                return self._check_model(data, aggregation, stored, outcome)
            case RoundClosed():
                state = self._as_read(aggregation, data)
                # The oldest aggregators left out no outliers. Later ones also left out those of sites and own code.
                config = self.run.started.config
                was_filtered = state.rejects_outliers or bool(config.sites or config.code_digest)
                state.rejects_outliers = was_filtered and bool(data.outliers)
                expected = state.decide(self._driver.time)
            case RoundFailed(code="went_back"):
                return data
            case RoundFailed(code=None | "too_few") if aggregation.state.plan is None:
                # If a round could not be planned, the dispatcher has published round.failed.
                return data
            case RoundFailed() if data.code is not None:
                what, expected = f"the failure of round {data.round}", self._failure(data, aggregation, outcome)
            case _:
                # A recording has no messages about progress. An extension itself shows that there were some.
                aggregation.state.has_progress = isinstance(data, RoundExtended) and data.progress
                # The first part of a reason has the numbers. Other versions of fedbus word the rest differently.
                decided = aggregation.decide(self._driver.time)
                expected = _with_reason(decided, data, lambda failed: failed.reason.partition(";")[0])
        outcome.expect(stored, "aggregator", what, expected)
        return expected

    def _as_read(self, aggregation: RoundAggregation, closed: RoundClosed) -> RoundState:
        """Return the state of the round up to the event with the sequence ``closed.through``, the last that counts.

        In an asynchronous run, this is the sequence of the last update that counts. The plan of the round can be later.
        """
        if aggregation.state.open and aggregation.state.last_sequence <= closed.through:
            return aggregation.state
        state = RoundAggregation(self.run.started, closed.round).state
        is_asynchronous = self.run.started.config.asynchronous is not None
        for stored in self._events.get(aggregation, ()):
            # In an asynchronous run, ``through`` limits only the updates, so later events such as the plan count too.
            # A later failure does not: another aggregator may have failed the round while this one closed it.
            counts_even_if_later = is_asynchronous and not isinstance(stored.event.data, UpdateSubmitted | RoundFailed)
            if stored.sequence <= closed.through or counts_even_if_later:
                state.fold(stored)
        return state

    def _failure(self, data: RoundFailed, aggregation: RoundAggregation, outcome: Replay) -> EventOrReason:
        """Repeat a failure with a code. The strategy must fail with the same code, but may give another reason."""
        state, failed = aggregation.state, f"it failed with {data.code}"
        if state.plan is None:
            return f"{failed}, but was never planned"
        if not data.reason:
            return f"{failed}, but without a reason"
        if data.code in LOST_OBJECT_CODES:
            # The recording does not show that an object was missing or damaged in the store.
            early = f"{failed} before it closed, when a lost object only leads to a rejected update"
            return early if state.closed is None else data
        if data.code in _OF_HELPERS:
            return (
                data
                if data.code == self._failure_of_helpers(aggregation)
                else f"{failed}, but its answers do not show that"
            )
        if not state.counted:
            return f"{failed}, but the strategy has had no update"
        if not self._has_updates or data.round < outcome.first_round:
            return data
        decided = without_waiting(self._driver.last_event(aggregation))
        if isinstance(decided, ModelPublished):
            return f"a model {decided.model.sha256}"
        return _with_reason(decided, data, lambda failed: failed.code)

    def _failure_of_helpers(self, aggregation: RoundAggregation) -> str | None:
        """Return the code of the failure that the helpers' answers explain, if any.

        A sum can arrive after the deadline, while the aggregator is already failing the round. It does not count.
        """
        if (answers := aggregation.state.answers) is None:
            return None
        deadline = replace(answers, sums={}).deadline
        late = {
            data.helper
            for stored in self._events.get(aggregation, ())
            if isinstance(data := stored.event.data, MasksSummed) and deadline and stored.time >= deadline
        }
        in_time = replace(answers, sums={name: total for name, total in answers.sums.items() if name not in late})
        failure = in_time.failure(len(aggregation.state.counted), self._driver.time)
        return failure[0] if failure else None

    def _check_rejection(
        self, data: UpdateRejected, aggregation: RoundAggregation, stored: Stored, outcome: Replay
    ) -> None:
        expected = next((rejection for rejection in aggregation.refusals() if rejection.attempt == data.attempt), None)
        if expected is None and any(attempt_of(update.sequence) == data.attempt for update in aggregation.wanted()):
            if not self._has_updates or data.round < outcome.first_round:
                return
            # Only the update's bytes can be the reason. Other versions of fedbus may word it differently.
            without_waiting(self._driver.last_event(aggregation))
            for event in self._driver.events:
                if isinstance(event, UpdateRejected) and event.attempt == data.attempt:
                    expected = event.model_copy(update={"reason": data.reason})
        outcome.expect(stored, "aggregator", f"the rejection of an update of {data.user}", expected)

    def _check_model(
        self, data: ModelPublished, aggregation: RoundAggregation, stored: Stored, outcome: Replay
    ) -> ModelPublished | None:
        outcome.checked["aggregator"] += 1

        def compare(what: str, recorded: object, replayed: object) -> None:
            outcome.compare(stored.sequence, "aggregator", f"{what} of round {data.round}", recorded, replayed)

        if aggregation.state.closed is None:
            compare("the model", data.model.sha256, None)
            return None
        # The privacy contains the users' reports, which follow only from the unmasked sum. So do a head's counts.
        expected = aggregation.published(data.model, data.server_state, data.negative_variances, data.fit)
        expected = expected.model_copy(update={"privacy": data.privacy, "head": data.head})
        compare("the inputs", data.inputs_digest, expected.inputs_digest)
        compare("the event", data, expected.model_copy(update={"inputs_digest": data.inputs_digest}))
        is_dropped = aggregation.state.failed is not None and aggregation.state.failed.code == "went_back"
        if not self._has_updates or data.round < outcome.first_round or is_dropped:
            return expected
        made = without_waiting(self._driver.last_event(aggregation))
        if isinstance(made, ModelPublished):
            outcome.models[data.round] = made.model.sha256
            compare("the model", data.model.sha256, made.model.sha256)
            compare("the server state", state_digest(data), state_digest(made))
            compare("the privacy", data.privacy, made.privacy)
            compare("the counts of answers", data.head, made.head)
            compare("the negative variances", data.negative_variances, made.negative_variances)
            if not without_waiting(self._driver.agrees_with(data.fit, made.fit)):
                compare("the result of the fit", data.fit, "other estimates, or another number of sums")
        else:
            compare("the model", data.model.sha256, made)
        return expected


def state_digest(data: ModelPublished | RoundPlanned) -> str | None:
    """Return the SHA-256 of an event's server state, which is what a strategy keeps between rounds, if it has one."""
    return None if data.server_state is None else data.server_state.sha256


def _with_reason(decided: EventOrReason, recorded: Payload, key: Callable[[RoundFailed], object]) -> EventOrReason:
    """Return a decision. If it is a failure with the same ``key`` as a recorded one, it gets the recorded reason."""
    if isinstance(decided, RoundFailed) and isinstance(recorded, RoundFailed) and key(decided) == key(recorded):
        return decided.model_copy(update={"reason": recorded.reason})
    return decided
