"""A whole asynchronous run in memory, with several dispatchers and aggregators that lag behind each other."""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from datetime import timedelta

import numpy as np

from fedbus.agents.core.rounds.aggregation import MakeModel, RunAggregation
from fedbus.agents.core.rounds.intents import AssignTasks, PlanRound
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.task_specs import task_spec
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundPlanned,
    RoundStarted,
    RunFinished,
    RunStarted,
    TaskAssigned,
)
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import AsynchronousSpec
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import event_subject
from tests.support.builders import ANY_REF, BASE, PARAMETERS, RUN, Stream, config, labelled, publish, ref_of, submitted
from tests.support.builders import run_started as started_with


class World:
    """The stream and the objects of one run. The stream rejects a second event on a subject, as the broker does."""

    def __init__(self, spec: AsynchronousSpec, *, users: int, rounds: int, fraction: float = 1.0) -> None:
        settings = config(rounds=rounds, users=users, deadline_s=1_000, extensions=0)
        settings = settings.model_copy(update={"asynchronous": spec, "fraction": fraction})
        self.users = tuple(f"u{index}" for index in range(users))
        shards = tuple(UserShard(user=user, shard=ANY_REF) for user in self.users)
        dataset = RunDataset(classes=("a", "b", "c"), users=shards, held_out=ANY_REF).model_dump_json().encode()
        self.started: RunStarted = started_with(settings).model_copy(update={"dataset": ref_of(dataset)})
        self.stream = Stream()
        self.objects = {ref_of(data).sha256: data for data in (BASE.tobytes(), dataset)}
        self.tasks: list[TaskAssigned] = []
        """The tasks without an update, oldest first."""
        self._subjects: set[str] = set()
        labels = (labelled(user, (1, 2) if index % 2 else (1, None)) for index, user in enumerate(self.users))
        for data in (self.started, *labels, RoundStarted(run=RUN, round=1)):
            self.publish(data)

    def publish(self, data: Payload) -> None:
        subject = event_subject(data)
        if subject in self._subjects:
            return
        self._subjects.add(subject)
        self.stream.add(data)
        if isinstance(data, TaskAssigned):
            self.tasks.append(data)
        if isinstance(data, ModelPublished):
            score = Score(accuracy=0.5, loss=1.0)
            evaluated = {"run": RUN, "round": data.round, "model": data.model.sha256, "images": 2, "details": ANY_REF}
            self.publish(ModelEvaluated.model_validate(evaluated | {"base": score, "updated": score}))

    def train(self, index: int) -> None:
        """Submit the update of one of the open tasks."""
        task = self.tasks.pop(index % len(self.tasks))
        plan = next(data for data in self.all(RoundPlanned) if data.round == task.round)
        delta = np.full(PARAMETERS, (task.seed % 1_000) / 1_000, np.float32)
        weight = sum(label is not None for label in task.labels)
        self.publish(
            submitted(task.user, delta, round=task.round, examples=weight, base=plan.base_model, objects=self.objects)
        )

    def all[P: Payload](self, kind: type[P]) -> list[P]:
        """Return the events of one type."""
        return [stored.event.data for stored in self.stream.events if isinstance(stored.event.data, kind)]

    @property
    def is_over(self) -> bool:
        return bool(self.all(RunFinished))


class Reader:
    """Reads the stream from its beginning, up to any event."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.position = 0
        self.must_read = 0

    def read(self, lag: int = 0) -> Iterable[Stored]:
        """Return the next events, except the last ``lag`` ones that this reader has not published itself."""
        events = self.world.stream.events
        end = max(self.position, self.must_read, len(events) - lag)
        news, self.position = events[self.position : end], end
        return news

    def publish(self, payloads: Sequence[Payload]) -> None:
        for data in payloads:
            self.world.publish(data)
        self.must_read = len(self.world.stream.events)


class Dispatcher(Reader):
    """A dispatcher. A new one has the state of one that was restarted."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.state = RunState(world.started, world.users)

    def act(self, lag: int = 0, most: int = 1_000) -> None:
        """Read events and carry out the next action. ``most`` is the number of tasks assigned before a crash."""
        for stored in self.read(lag):
            self.state.fold(stored)
        match self.state.decide():
            case PlanRound() as plan:
                spec = task_spec(self.world.started, plan).model_dump_json().encode()
                self.world.objects[ref_of(spec).sha256] = spec
                self.publish([plan.planned(ref_of(spec), self.world.stream.now)])
            case AssignTasks(tasks):
                self.publish(tasks[:most])
            case Payload() as data:
                self.publish([data])
            case _:
                pass


class Aggregator(Reader):
    """An aggregator. A new one has the state of one that was restarted."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.run = RunAggregation(world.started)
        self.rounds = self.run.rounds

    def fold(self, events: Iterable[Stored]) -> None:
        for stored in events:
            self.run.fold(stored)

    def act(self, lag: int = 0, *, after_s: float = 0.0) -> None:
        """Read events, and publish what they require. The decisions are made ``after_s`` after the last event."""
        self.fold(self.read(lag))
        objects, now = self.world.objects, self.world.stream.now + timedelta(seconds=after_s)
        for aggregation in self.rounds.values():
            self.publish(aggregation.refusals())
            for pending in aggregation.wanted():
                aggregation.sum.add(pending, objects[pending.update.update.sha256])
            decision = aggregation.decide(now)
            if isinstance(decision, MakeModel):
                decision = publish(aggregation, objects)
            if decision is not None:
                self.world.stream.now = now
                self.publish([decision])
                return


def simulate(world: World, seed: int) -> None:
    """Carry out random steps until the run is over."""
    chance = random.Random(seed)
    dispatchers = [Dispatcher(world) for _ in range(2)]
    aggregators = [Aggregator(world) for _ in range(2)]
    for _ in range(3_000):
        if world.is_over:
            # Reject the updates that came after the last round.
            aggregators[0].act()
            return
        which, lag = chance.randrange(2), chance.randrange(4)
        match chance.randrange(8):
            case 0 | 1 | 2 if world.tasks:
                world.train(chance.randrange(len(world.users)))
            case 3 | 4:
                aggregators[which].act(lag, after_s=chance.choice([0.0, 5.0]))
            case 5 | 6:
                dispatchers[which].act(lag, most=chance.randint(1, len(world.users)))
            case _:
                aggregators[which], dispatchers[which] = Aggregator(world), Dispatcher(world)
    raise AssertionError("the run does not end")
