"""Several aggregators split a round. Whichever crash or miss messages, the model has the same bits."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import timedelta
from random import Random

import numpy as np
from hypothesis import given, settings
from hypothesis import strategies as st

from fedbus.agents.core.rounds.aggregation import MakeModel, RoundAggregation
from fedbus.agents.core.rounds.partial_sums import Merge, SplitRound
from fedbus.agents.core.schemas.events import PartialSumReady, RunStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.bus.errors import FedbusError
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject
from fedbus.bus.schemas.values import Ref
from tests.support.builders import (
    BASE,
    BASE_REF,
    PARAMETERS,
    Stream,
    assigned,
    config,
    model_digest,
    planned,
    ref_of,
    run_started,
    submitted,
)

TURNS = 600
"""Turns of random aggregators, after which every simulated round has its model."""


@dataclass
class World:
    """The stream, the object store and the live aggregators."""

    random: Random
    started: RunStarted
    stream: Stream = field(default_factory=Stream)
    objects: dict[str, bytes] = field(default_factory=dict)
    alive: dict[str, SimulatedAggregator] = field(default_factory=dict)
    models: set[str] = field(default_factory=set)

    def publish(self, data: Payload) -> int:
        """Publish an event unless its subject has one, and return its sequence."""
        for stored in self.stream.events:
            if event_subject(stored.event.data) == event_subject(data):
                return stored.sequence
        return self.stream.add(data).sequence

    def send(self, report: PartialSumReady | None) -> None:
        """Deliver a progress report to each other aggregator with a probability of 80 %."""
        for aggregator in self.alive.values():
            if report is not None and aggregator.name != report.aggregator and self.random.random() < 0.8:
                aggregator.split.receive(report, self.stream.now)


class SimulatedAggregator:
    """Drives ``RoundAggregation`` and ``SplitRound`` as the aggregator agent does, one turn at a time."""

    def __init__(self, world: World, name: str, members: tuple[str, ...]) -> None:
        self.world, self.name = world, name
        self.aggregation = RoundAggregation(world.started, 1)
        self.split = SplitRound(self.aggregation, members, name, world.stream.now)
        self.read = self.published = 0

    def turn(self) -> None:
        """Read some of the new events, and act on them."""
        events = self.world.stream.events
        until = self.world.random.randint(self.read, len(events))
        for stored in events[self.read : until]:
            self.aggregation.fold(stored)
        self.read = until
        if self.aggregation.state.planned is None or self.aggregation.is_over or self.read < self.published:
            return
        for pending in self.split.wanted():
            try:
                self.aggregation.sum.add(pending, self.world.objects[pending.update.update.sha256])
            except FedbusError as error:
                assert self.aggregation.state.closed is None, "a closed round must have valid updates only"
                self.published = self.world.publish(self.aggregation.rejection_of(pending, error))
        if self.read < self.published:
            return
        self.world.send(self.split.report())
        match self.split.next_step(self.world.alive, self.world.stream.now):
            case "decide":
                self.decide()
            case "store_sum":
                total = bytes(self.aggregation.sum.total())
                self.world.objects[ref_of(total).sha256] = total
                self.split.sum_stored(ref_of(total))
            case Merge() as merge:
                self.aggregation.sum.merge(merge.updates, self.world.objects[merge.sum.sha256])
            case _:
                pass

    def decide(self) -> None:
        """Publish the model or the next decision on the round."""
        decision = self.aggregation.decide(self.world.stream.now)
        if isinstance(decision, MakeModel):
            model = model_digest(self.aggregation, BASE.tobytes())
            self.world.models.add(model)
            ref = Ref(name=f"sha256-{model}", size=BASE_REF.size, sha256=model)
            self.published = self.world.publish(self.aggregation.published(ref, None))
        elif decision is not None:
            self.published = self.world.publish(decision)


UPDATES = st.lists(
    st.tuples(st.floats(-1000, 1000, width=32), st.integers(0, 20), st.booleans()), min_size=1, max_size=12
)


@settings(max_examples=200)
@given(UPDATES, st.integers(1, 4), st.sampled_from([None, 1.0]), st.integers(0, 2**32))
def test_crashes_and_lost_messages_of_aggregators_do_not_change_the_model(
    updates: list[tuple[float, int, bool]], aggregators: int, multiple: float | None, seed: int
) -> None:
    run: RunConfig = config(users=len(updates)).model_copy(update={"clip_to_median": multiple})
    random = Random(seed)
    world = World(random, run_started(run))
    world.stream.add(planned(len(updates), 1, deadline_s=1e6))
    for index in range(len(updates)):
        world.stream.add(assigned(f"u{index}"))
    names = tuple("abcd"[:aggregators])
    for name in names:
        # In 30 % of the cases, an aggregator has missed heartbeats and sees other members than the rest.
        known = names if random.random() < 0.7 else tuple(other for other in names if random.random() < 0.7)
        world.alive[name] = SimulatedAggregator(world, name, known or names)
    coming = list(enumerate(updates))
    for _ in range(TURNS):
        if coming and random.random() < 0.5:
            index, (value, weight, is_invalid) = coming.pop()
            delta = np.float32([value, index, 1, 0])
            if is_invalid and index:
                delta = np.zeros(PARAMETERS + 1, np.float32)
            world.stream.add(submitted(f"u{index}", delta, examples=weight, objects=world.objects))
        world.stream.now += timedelta(seconds=random.choice((0, 0, 1, 30)))
        if len(world.alive) > 1 and random.random() < 0.02:
            del world.alive[random.choice(sorted(world.alive))]
        random.choice(list(world.alive.values())).turn()
        if world.models and random.random() < 0.1:
            break
    single = RoundAggregation(world.started, 1)
    for stored in world.stream.events:
        single.fold(stored)
    for pending in single.wanted():
        single.sum.add(pending, world.objects[pending.update.update.sha256])
    assert world.models == {model_digest(single, BASE.tobytes())}
