"""Replay how the aggregator ends each round: repeat its decisions, and compare them with the recorded events.

A round is planned, and then collects updates. Meanwhile, the aggregator may reject updates and extend the deadline. It
then closes the round and publishes its model. The round can also fail, before or after it has closed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from fedbus.agents.core.rounds.aggregation import RoundAggregation, RunAggregation
from fedbus.agents.core.rounds.standing_updates import StandingRound
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import attempt_of, is_attempt_of_stream
from fedbus.agents.core.schemas.events import (
    AGGREGATOR,
    MasksSummed,
    ModelPublished,
    RoundClosed,
    RoundExtended,
    RoundFailed,
    RoundPayload,
    RoundPlanned,
    RunStarted,
    UpdateRejected,
    UpdateSubmitted,
)
from fedbus.agents.runtime.driver import without_waiting
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.replays import earlier_rules
from fedbus.replays.dry_run import DryRun
from fedbus.replays.outcome import EventOrReason, Replay
from fedbus.replays.recorded import Objects
from fedbus.replays.recorded_store import RecordedStore

LOST_OBJECT_CODES = ("object_missing", "object_corrupt")
"""Codes of failures caused by missing or damaged objects. The events alone do not explain them."""
_HELPER_FAILURE_CODES = ("too_few", "helper_missing", "helper_refused")
"""Codes of failures that follow from the replies of helpers, without any object."""


class AggregatorReplay:
    """Repeats the aggregator's decisions and aggregations with the recorded events and objects.

    Args:
        has_updates: whether the recording contains the updates' bytes. Without them, only the events are checked.

    Attributes:
        run: the aggregator's state of the run.
    """

    def __init__(self, started: RunStarted, objects: Objects, *, has_updates: bool = True) -> None:
        self.run = RunAggregation(started)
        self._has_updates = has_updates
        self._driver = DryRun(RecordedStore(objects))
        self._events: dict[RoundAggregation, list[Stored]] = {}
        """The events applied to each round so far, from which an earlier state of the round can be rebuilt."""

    def check(self, stored: Stored, outcome: Replay) -> EventOrReason:
        """Apply the next event to ``run``. If the aggregator published it, first repeat and compare its decision."""
        data = stored.event.data
        expected: EventOrReason = data
        self._driver.time = stored.event.time or stored.time
        if AGGREGATOR in data.PUBLISHERS and isinstance(data, RoundPayload) and not isinstance(data, UpdateRejected):
            expected = self._check_decision(data, stored, outcome)
        for aggregation, event in self.run.deliveries(earlier_rules.without_mere_warnings(stored)):
            # The aggregator rejects only updates that are in the stream. Other rejections are the gateway's, and
            # concern uploads that never became an event.
            rejected = event.event.data
            if isinstance(rejected, UpdateRejected) and is_attempt_of_stream(rejected.attempt):
                self._check_rejection(rejected, aggregation, event, outcome)
            self._events.setdefault(aggregation, []).append(event)
            aggregation.fold(event)
            if aggregation.is_over:
                aggregation.release()
        return expected

    def _check_decision(self, data: RoundPayload, stored: Stored, outcome: Replay) -> EventOrReason:
        """Check an event that extends, closes or fails a round or publishes its model, and return the expected one."""
        aggregation = self.run.round(data.round)
        what = f"the decision on round {data.round}"
        expected: EventOrReason
        match data:
            case ModelPublished():
                return self._check_model(data, aggregation, stored, outcome)
            case RoundClosed():
                # Updates may have arrived while the aggregator was closing the round, so decide without these.
                state = self._as_read(aggregation, data)
                config = self.run.started.config
                state.rejects_outliers = earlier_rules.rejects_outliers_as_recorded(state, config, data)
                expected = state.decide(self._driver.time)
            case RoundFailed(code="went_back"):
                # The operator has returned to an earlier model. That is no decision of the aggregator.
                return data
            case RoundFailed(code=None | "too_few") if aggregation.state.planned is None:
                # If a round could not be planned, the dispatcher has published round.failed.
                return data
            case RoundFailed(code="too_few") if aggregation.state.open and self.run.started.config.rounds_on_request:
                # All sites were excused.
                expected = _with_reason(aggregation.decide(self._driver.time), data, lambda failed: failed.code)
            case RoundFailed() if data.code is not None:
                # The code blames a lost object, the removal of masks, or the strategy.
                what = f"the failure of round {data.round}"
                expected = self._failure(data, aggregation, outcome)
            case _:
                # What remains is an extended deadline, or a failure for lack of updates, which has no code.
                # Clients' reports of progress are not recorded, so trust an extension that says that there were some.
                aggregation.state.timer.has_progress = isinstance(data, RoundExtended) and data.progress
                decided = aggregation.decide(self._driver.time)
                decided = earlier_rules.failure_for_impossible_update(aggregation.state, decided, data) or decided
                expected = _with_reason(decided, data, earlier_rules.without_advice)
        outcome.expect(stored, "aggregator", what, expected)
        return expected

    def _as_read(self, aggregation: RoundAggregation, closed: RoundClosed) -> RoundState:
        """Return the state of the round up to the event with the sequence ``closed.through``, the last that counts.

        In an asynchronous run, this is the sequence of the last update that counts. ``round.planned`` of the round
        can be later.
        """
        if aggregation.state.open and aggregation.state.last_sequence <= closed.through:
            return aggregation.state
        state = RoundAggregation(self.run.started, closed.round).state
        state.outlier_rule = aggregation.state.outlier_rule
        if isinstance(state, StandingRound) and isinstance(aggregation.state, StandingRound):
            state.earlier = aggregation.state.earlier
        is_asynchronous = self.run.started.config.asynchronous is not None
        for stored in self._events.get(aggregation, ()):
            # In an asynchronous run, ``through`` limits only the updates, so later events such as ``round.planned``
            # count too. A later failure does not: another aggregator may have failed the round while this one closed
            # it.
            counts_even_if_later = is_asynchronous and not isinstance(stored.event.data, UpdateSubmitted | RoundFailed)
            if stored.sequence <= closed.through or counts_even_if_later:
                state.fold(stored)
        return state

    def _failure(self, data: RoundFailed, aggregation: RoundAggregation, outcome: Replay) -> EventOrReason:
        """Repeat a failure with a code. The strategy must fail with the same code, but may give another reason."""
        state = aggregation.state
        failed = f"it failed with {data.code}"
        if state.planned is None:
            return f"{failed}, but was never planned"
        if not data.reason:
            return f"{failed}, but without a reason"
        if data.code in LOST_OBJECT_CODES:
            # The recording does not show that an object was missing or damaged in the store.
            early = f"{failed} before it closed, when a lost object only leads to a rejected update"
            return early if state.closed is None else data
        if data.code in _HELPER_FAILURE_CODES:
            if data.code == self._failure_of_helpers(aggregation):
                return data
            return f"{failed}, but its answers do not show that"
        if not state.counted:
            return f"{failed}, but the strategy has had no update"
        # A run without a last round deletes its old updates, which are those before ``first_round``.
        if not self._has_updates or data.round < outcome.first_round:
            return data
        decided = without_waiting(self._driver.last_event(aggregation))
        if isinstance(decided, ModelPublished):
            return f"a model {decided.model.sha256}"
        return _with_reason(decided, data, lambda failed: failed.code)

    def _failure_of_helpers(self, aggregation: RoundAggregation) -> str | None:
        """Return the code of the failure that the helpers' replies explain, if any.

        A sum can arrive after the deadline, while the aggregator is already failing the round. It does not count.
        """
        if (replies := aggregation.state.helper_replies) is None:
            return None
        # Compute the helpers' deadline as it stood while their sums were still missing.
        deadline = replace(replies, sums={}).deadline
        late = set()
        for stored in self._events.get(aggregation, ()):
            data = stored.event.data
            if isinstance(data, MasksSummed) and deadline and stored.time >= deadline:
                late.add(data.helper)
        in_time = replace(replies, sums={name: total for name, total in replies.sums.items() if name not in late})
        failure = in_time.failure(len(aggregation.state.counted), self._driver.time)
        if not failure:
            return None
        code, _reason = failure
        return code

    def _check_rejection(
        self, data: UpdateRejected, aggregation: RoundAggregation, stored: Stored, outcome: Replay
    ) -> None:
        """Check that the events, or else the bytes of the update, explain a rejection."""
        # ``refusals`` follow from the events alone, and ``wanted`` lists the updates whose bytes the aggregator has yet
        # to read.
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
        """Compare a model's event with the round's inputs and, if the updates are at hand, aggregate them again."""
        outcome.checked["aggregator"] += 1

        def compare(what: str, recorded: object, replayed: object) -> None:
            outcome.compare(stored.sequence, "aggregator", f"{what} of round {data.round}", recorded, replayed)

        if aggregation.state.closed is None:
            compare("the model", data.model.sha256, None)
            return None
        # Some fields follow only from the updates' bytes: the privacy figures, the progress of a statistical fit, and
        # the numbers of examples behind a linear head. Copy them for now. They are compared after aggregating, below.
        expected = aggregation.published(
            data.model, data.server_state, negative_variances=data.negative_variances, outliers=data.outliers
        )
        expected = expected.model_copy(update={"privacy": data.privacy, "fit": data.fit, "head": data.head})
        compare("the inputs", data.inputs_digest, expected.inputs_digest)
        # Leave the digest of the inputs out of this comparison, so that its difference is not reported twice.
        compare("the event", data, expected.model_copy(update={"inputs_digest": data.inputs_digest}))
        # The operator has discarded such a round by returning to an earlier model.
        is_dropped = aggregation.state.failed is not None and aggregation.state.failed.code == "went_back"
        if not self._has_updates or data.round < outcome.first_round or is_dropped:
            return expected
        made = without_waiting(self._driver.last_event(aggregation))
        if isinstance(made, ModelPublished):
            made = earlier_rules.without_later_fields(made, data)
            outcome.models[data.round] = made.model.sha256
            compare("the model", data.model.sha256, made.model.sha256)
            compare("the server state", state_digest(data), state_digest(made))
            compare("the outliers", data.outliers, made.outliers)
            compare("the privacy", data.privacy, made.privacy)
            compare("the counts of labels", data.head, made.head)
            compare("the negative variances", data.negative_variances, made.negative_variances)
            if not without_waiting(self._driver.agrees_with(data.fit, made.fit)):
                compare("the result of the fit", data.fit, "other estimates, or another number of sums")
        else:
            compare("the model", data.model.sha256, made)
        return expected


def state_digest(data: ModelPublished | RoundPlanned) -> str | None:
    """Return the SHA-256 of an event's server state, if it has one."""
    return None if data.server_state is None else data.server_state.sha256


def _with_reason(decided: EventOrReason, recorded: Payload, key: Callable[[RoundFailed], object]) -> EventOrReason:
    """Return a decision. If it is a failure with the same ``key`` as a recorded one, it gets the recorded reason."""
    if isinstance(decided, RoundFailed) and isinstance(recorded, RoundFailed) and key(decided) == key(recorded):
        return decided.model_copy(update={"reason": recorded.reason})
    return decided
