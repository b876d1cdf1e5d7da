"""A round with random orders of events, duplicates, crashes and clocks: it keeps its invariants, and it ends.

For every strategy, the model has the same bits, whenever updates were added, rejected or lost in a crash.
"""

from __future__ import annotations

from datetime import timedelta

import hypothesis.strategies as st
import numpy as np
from hypothesis import settings
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from fedbus.agents.core.rounds.aggregation import MakeModel, RoundAggregation
from fedbus.agents.core.rounds.state import RoundState
from fedbus.agents.core.rounds.submissions import PendingUpdate, Rejection
from fedbus.agents.core.schemas.events import ModelPublished, RoundClosed, RoundFailed, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import QuorumSpec
from fedbus.agents.core.strategies.registry import built_in
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject
from tests.conftest import examples
from tests.support.builders import (
    ANY_REF,
    BASE,
    BASE_REF,
    PARAMETERS,
    RUN,
    START,
    Stream,
    assigned,
    config,
    planned,
    publish,
    ref_of,
    run_started,
    strategies_for_any_model,
    submitted,
)

USERS = 5
DEADLINE_S = 10.0
INVALID = np.full(PARAMETERS, np.nan, "<f4").tobytes()


class RoundMachine(RuleBasedStateMachine):
    """A stream that rejects a second event on a subject, as the broker does, and two aggregators that lag behind."""

    @initialize(
        quorum=st.integers(1, USERS),
        grace_s=st.sampled_from([0.0, 3.0]),
        extensions=st.integers(0, 2),
        strategy=st.sampled_from(strategies_for_any_model()),
    )
    def start(self, quorum: int, grace_s: float, extensions: int, strategy: str) -> None:
        self.spec = QuorumSpec(grace_s=grace_s, extensions=extensions)
        self.quorum = quorum
        self.stream = Stream()
        self.subjects: set[str] = set()
        self.clock_s = 0.0
        self.started = run_started(config().model_copy(update={"quorum": self.spec, "strategy": strategy}))
        vectors = np.full(len(built_in()[strategy].VECTORS) * PARAMETERS, 0.25, "<f4").tobytes()
        kept = ref_of(vectors) if vectors else None
        self.objects = {ref_of(data).sha256: data for data in (BASE.tobytes(), INVALID, vectors)}
        self.models: set[tuple[str, str | None]] = set()
        self.publish(planned(USERS, quorum, deadline_s=DEADLINE_S).model_copy(update={"server_state": kept}))
        for index in range(USERS):
            self.publish(assigned(f"u{index}"))
        # For each of the two aggregators, the last sequence that it has read, and the last that it has published.
        self.read = [0, 0]
        self.published = [0, 0]
        self.rounds = [self.new_aggregation() for _ in range(2)]

    def new_aggregation(self) -> RoundAggregation:
        return RoundAggregation(self.started, 1)

    def publish(self, data: Payload) -> int:
        """Publish an event unless its subject has one, and return the sequence of the event there."""
        subject = event_subject(data)
        if subject not in self.subjects:
            self.subjects.add(subject)
            return self.stream.add(data).sequence
        return next(stored.sequence for stored in self.stream.events if event_subject(stored.event.data) == subject)

    @rule(user=st.integers(0, USERS + 1), kind=st.sampled_from(["valid", "valid", "stale", "invalid", "weightless"]))
    def an_update_arrives(self, user: int, kind: str) -> None:
        delta = np.float32([user, -user, 0.0, -0.0]) / np.float32(3)
        update = submitted(
            f"u{user}",
            delta,
            base=ANY_REF if kind == "stale" else BASE_REF,
            examples=0 if kind == "weightless" else user + 1,
            objects=self.objects,
        )
        self.publish(update.model_copy(update={"update": ref_of(INVALID)}) if kind == "invalid" else update)

    @rule(which=st.integers(0, 1), count=st.integers(1, 4))
    def an_aggregator_reads(self, which: int, count: int) -> None:
        for stored in self.stream.events[self.read[which] : self.read[which] + count]:
            self.rounds[which].fold(stored)
            self.read[which] = stored.sequence

    @rule(which=st.integers(0, 1), data=st.data())
    def an_event_is_delivered_again(self, which: int, data: st.DataObject) -> None:
        if self.read[which]:
            again = data.draw(st.integers(0, self.read[which] - 1))
            self.rounds[which].fold(self.stream.events[again])

    @rule(which=st.integers(0, 1))
    def an_aggregator_crashes(self, which: int) -> None:
        self.rounds[which], self.read[which], self.published[which] = self.new_aggregation(), 0, 0

    @rule(seconds=st.floats(0, 15))
    def time_passes(self, seconds: float) -> None:
        self.clock_s += seconds
        self.stream.now = START + timedelta(seconds=self.clock_s)

    @rule(which=st.integers(0, 1))
    def an_aggregator_hears_of_progress(self, which: int) -> None:
        """The other aggregator may miss the message, and then decides otherwise."""
        self.rounds[which].state.timer.has_progress = True

    @rule(which=st.integers(0, 1), data=st.data())
    def an_aggregator_adds_an_update(self, which: int, data: st.DataObject) -> None:
        if wanted := self.rounds[which].wanted():
            self.add(which, data.draw(st.sampled_from(wanted)))

    def add(self, which: int, pending: PendingUpdate) -> None:
        aggregation = self.rounds[which]
        try:
            aggregation.sum.add(pending, self.objects[pending.update.update.sha256])
        except FedbusError as error:
            self.publish_from(which, aggregation.rejection_of(pending, error))

    def publish_from(self, which: int, data: Payload) -> None:
        self.published[which] = max(self.published[which], self.publish(data))

    @rule(which=st.integers(0, 1), skew_s=st.sampled_from([-5.0, 0.0, 5.0]))
    def an_aggregator_decides(self, which: int, skew_s: float) -> None:
        aggregation = self.rounds[which]
        if self.read[which] < self.published[which]:
            return
        for rejection in aggregation.refusals():
            self.publish_from(which, rejection)
        if aggregation.is_over:
            aggregation.release()
            return
        for pending in aggregation.wanted():
            self.add(which, pending)
        if self.read[which] < self.published[which]:
            return
        decision = aggregation.decide(START + timedelta(seconds=self.clock_s + skew_s))
        if isinstance(decision, MakeModel):
            model = publish(aggregation, self.objects)
            self.models.add((model.model.sha256, model.server_state.sha256 if model.server_state else None))
            self.publish_from(which, model)
        elif decision is not None:
            self.publish_from(which, decision)

    @precondition(lambda self: hasattr(self, "stream"))
    @invariant()
    def all_aggregators_compute_the_same_model(self) -> None:
        assert len(self.models) <= 1

    @precondition(lambda self: hasattr(self, "stream"))
    @invariant()
    def a_round_closes_at_most_once(self) -> None:
        ends = [stored for stored in self.of(RoundClosed, RoundFailed) if isinstance(stored.event.data, RoundClosed)]
        assert len(ends) <= 1

    @precondition(lambda self: hasattr(self, "stream"))
    @invariant()
    def a_new_reader_finds_the_accepted_updates(self) -> None:
        closed = self.of(RoundClosed)
        if not closed:
            return
        data = closed[0].event.data
        assert isinstance(data, RoundClosed)
        state = self.folded()
        if state.failed is not None:
            return
        accepted = state.accepted()
        assert len(accepted) == data.accepted >= self.quorum
        assert all(pending.sequence <= data.through for pending in accepted.values())
        assert all(pending.update.base_model == BASE_REF.sha256 for pending in accepted.values())
        assert len({pending.sequence for pending in accepted.values()}) == len(accepted)

    @precondition(lambda self: hasattr(self, "stream"))
    @invariant()
    def every_update_is_either_counted_or_rejected(self) -> None:
        state = self.folded()
        counted = {pending.sequence for pending in state.counted.values()}
        assert not counted & set(state.rejections.by_sequence)
        assert counted | set(state.rejections.by_sequence) == {stored.sequence for stored in self.of(UpdateSubmitted)}

    def teardown(self) -> None:
        """Check that an aggregator that reads all events and follows the clock brings the round to its end."""
        if not hasattr(self, "stream"):
            return
        for _ in range(2 * (self.spec.extensions + USERS + 4)):
            before = len(self.stream.events)
            self.an_aggregator_reads(0, before)
            self.an_aggregator_decides(0, 0.0)
            state = self.folded()
            if state.published is not None or state.failed is not None:
                break
            if len(self.stream.events) == before:
                assert state.timer.deadline is not None
                # An aggregator whose clock is ahead may have extended the round by more than two periods.
                self.clock_s = max(self.clock_s + 2 * DEADLINE_S, (state.timer.deadline - START).total_seconds())
                self.stream.now = START + timedelta(seconds=self.clock_s)
        state = self.folded()
        assert state.published is not None or state.failed is not None
        if state.published is not None:
            self.check_model(state.published)

    def check_model(self, published: ModelPublished) -> None:
        aggregation = self.new_aggregation()
        for stored in self.stream.events:
            if not isinstance(stored.event.data, ModelPublished):
                aggregation.fold(stored)
        assert publish(aggregation, self.objects) == published

    def folded(self) -> RoundState:
        state = RoundState(RUN, 1, self.spec)
        for stored in self.stream.events:
            assert state.fold(stored) is None or isinstance(stored.event.data, UpdateSubmitted)
        return state

    def of(self, *kinds: type[Payload]) -> list[Stored]:
        return [stored for stored in self.stream.events if isinstance(stored.event.data, kinds)]


RoundMachine.TestCase.settings = settings(max_examples=examples(60), stateful_step_count=40)
TestRoundMachine = RoundMachine.TestCase


def test_a_rejection_can_be_published_as_an_event() -> None:
    event = Rejection(3, submitted("u0"), "stale", "late").as_event()
    assert event_subject(event) == f"ev.{RUN}.update.rejected.1.u0.seq-3"
