"""Carry out the decisions of the rules: read objects, add updates, store models and publish events.

The rules in ``fedbus.agents.core.rounds`` decide without I/O. Live agents, simulations, replays and ``fedbus verify``
all carry out these decisions with a subclass of ``Driver``, which supplies the events' destination and the clock. A new
decision that is only an event needs no change here.

The methods are coroutines, because live agents wait for the broker. With objects in memory they never wait, and
``without_waiting`` runs them without an event loop.
"""

from __future__ import annotations

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Coroutine, Iterator, Sequence
from datetime import datetime
from enum import Enum, auto
from pathlib import Path
from typing import Any, NamedTuple
from uuid import uuid4

import numpy as np
from numpy.typing import NDArray

from fedbus.agents.core.learning.encodings import Buffer
from fedbus.agents.core.rounds.aggregation import MakeModel, RoundAggregation, RoundError
from fedbus.agents.core.rounds.intents import AssignTasks, PlanRound, ReadDataset
from fedbus.agents.core.rounds.run_state import RunState
from fedbus.agents.core.rounds.server_update import NewArray, NewModel, in_memory
from fedbus.agents.core.rounds.submissions import PendingUpdate
from fedbus.agents.core.rounds.task_specs import task_spec
from fedbus.agents.core.rounds.unmasking import UnusableSumError
from fedbus.agents.core.schemas.events import ModelPublished, TaskAssigned
from fedbus.agents.core.schemas.storage import bucket_of_models, bucket_of_server_state
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.core.strategies.strategy import StrategyBrokenError
from fedbus.bus.errors import FedbusError, ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import DEFAULT_TYPE, Objects, put_document
from fedbus.bus.process.large_files import IN_MEMORY_BYTES
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.schemas.envelope import Event
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.values import Frozen, Ref

LOST_OBJECT = (ObjectMissingError, ObjectCorruptError)
"""The errors of an object that cannot be read, however often one tries."""


class FetchedUpdate(NamedTuple):
    """An update's event (``pending``) with its bytes, or with the error if they are missing or corrupt."""

    pending: PendingUpdate
    data: Buffer | FedbusError


class AfterBatch(Enum):
    """What follows once a batch of updates has been handled."""

    NEXT_BATCH = auto()
    FAIL_ROUND = auto()


class Driver(ABC):
    """Carries out the decisions of the dispatcher (``dispatch``) and of the aggregator (``aggregate``).

    The caller applies each published event to the rules' state before the next decision.

    Args:
        objects: the store of models, updates and documents.
        uses_broker: whether the objects are in a broker. The driver then computes in threads, so that the connection
            stays alive, and keeps large arrays in temporary files.
    """

    def __init__(self, objects: Objects, *, uses_broker: bool = False) -> None:
        self.objects = objects
        self._uses_broker = uses_broker

    # What differs between live agents, simulations and replays

    @abstractmethod
    def now(self) -> datetime:
        """Return the time from which the deadline of a new round is counted."""

    def decides_at(self) -> datetime:
        """Return the time that the aggregator compares with deadlines.

        It differs from ``now`` only in a simulation without virtual time. That returns a time before all deadlines, so
        that its results do not depend on the speed of the machine.
        """
        return self.now()

    @abstractmethod
    async def publish(self, data: Payload, cause: Event | None) -> None:
        """Publish an event. ``cause`` is the event that it reacts to."""

    async def assign(self, tasks: Sequence[TaskAssigned], cause: Event | None) -> None:
        """Publish the tasks of a round."""
        for task in tasks:
            await self.publish(task, cause)

    async def store_spec(self, spec: TaskSpec) -> Ref:
        """Store the settings of a round's tasks.

        Raises:
            ObjectMissingError, ObjectCorruptError: a subclass has found that the round's base model is lost.
        """
        return await put_document(self.objects, spec)

    async def store_result(self, result: Frozen, bucket: str) -> Ref:
        """Store a document to which a model's event refers, such as the run's result."""
        return await put_document(self.objects, result, bucket)

    async def store(self, content: NDArray[np.float32] | bytes, media_type: str, bucket: str) -> Ref:
        """Store a model or a server state."""
        if not isinstance(content, np.memmap):
            return await self.objects.put(bytes_of(content), media_type=media_type, bucket=bucket)
        assert content.filename is not None
        # No flush is needed: reading the file returns what was written to its mapping.
        return await self.objects.put_file(Path(content.filename), media_type, bucket=bucket)

    def reached(self, point: str) -> None:  # noqa: B027
        """Mark a point at which a test can kill a live agent. It does nothing unless a subclass overrides it."""

    def report(self, aggregation: RoundAggregation, error: FedbusError) -> None:  # noqa: B027
        """Let a subclass log or record the error because of which a round is about to fail."""

    # The dispatcher

    async def dispatch(self, state: RunState, cause: Event | None = None) -> bool:
        """Carry out the dispatcher's next action in a run, and return whether there was one."""
        action = state.decide()
        if isinstance(action, ReadDataset):
            # The rules need the document that lists the run's users. Supply it or report its loss, and ask again.
            try:
                state.open(await self.objects.get(action.dataset))
            except LOST_OBJECT as error:
                state.problem = f"dataset: {error}"
            action = state.decide()
        match action:
            case None:
                return False
            case Payload():
                await self.publish(action, cause)
            case AssignTasks(tasks):
                await self.assign(tasks, cause)
            case PlanRound():
                # The event refers to the settings of its tasks, so these must be stored before it can be published.
                await self.publish(await self._planned(state, action), cause)
        return True

    async def _planned(self, state: RunState, intent: PlanRound) -> Payload:
        """Store the settings of a round's tasks. Return its event, or its failure if the base model is lost."""
        self.reached("dispatcher.planning")
        try:
            spec = await self.store_spec(task_spec(state.started, intent))
        except LOST_OBJECT as error:
            return intent.failed(f"its base model: {error}")
        self.reached("dispatcher.spec_put")
        return intent.planned(spec, self.now())

    # The aggregator

    async def aggregate(self, aggregation: RoundAggregation) -> bool:
        """Publish a round's rejections, add its updates, and decide on it. Return whether there was a decision.

        The updates are read one by one, so that memory does not grow with their number. The live aggregator and
        simulations get theirs in batches, and therefore call the three steps themselves.
        """
        await self.publish_rejections(aggregation)
        if aggregation.is_over:
            aggregation.release()
            return False
        for pending in aggregation.wanted():
            async with contextlib.AsyncExitStack() as files:
                after = await self.add_batch(aggregation, [await fetch_update(self.objects, pending, files)])
            if after is AfterBatch.FAIL_ROUND:
                break
        return await self.decide_round(aggregation)

    async def publish_rejections(self, aggregation: RoundAggregation, cause: Event | None = None) -> None:
        """Report the updates that the rules have rejected from their events alone."""
        for rejection in aggregation.refusals():
            await self.publish(rejection, cause)

    async def add_batch(
        self, aggregation: RoundAggregation, batch: Sequence[tuple[PendingUpdate, Buffer | FedbusError]]
    ) -> AfterBatch:
        """Add updates to a round's sum.

        Each update has one of four outcomes:

        - It is added.
        - It is rejected, if its bytes are lost or invalid and the round is still open.
        - The round fails, if the strategy is broken, or if the bytes are lost and the round is closed.
        - Its error is raised, if the bytes are invalid although the closed round has accepted them.
        """
        errors = {pending.sequence: data for pending, data in batch if isinstance(data, FedbusError)}
        readable = [(pending, data) for pending, data in batch if not isinstance(data, FedbusError)]
        errors |= await self._compute(aggregation.sum.add_all, readable)
        for pending, _ in batch:
            if (error := errors.get(pending.sequence)) is None:
                self.reached("aggregator.added")
            elif aggregation.state.closed is None and not isinstance(error, StrategyBrokenError):
                await self.publish(aggregation.rejection_of(pending, error), cause=None)
            elif isinstance(error, (StrategyBrokenError, *LOST_OBJECT)):
                # The accepted updates of a closed round are final, so there is no model without this one.
                self._fail(aggregation, error)
                return AfterBatch.FAIL_ROUND
            else:
                raise error
        return AfterBatch.NEXT_BATCH

    async def decide_round(self, aggregation: RoundAggregation, cause: Event | None = None) -> bool:
        """Close, extend or fail a round, or publish its model. Return whether one of these was due."""
        decision = aggregation.decide(self.decides_at())
        if isinstance(decision, MakeModel):
            if (published := await self._make_model(aggregation)) is not None:
                await self.publish(published, cause)
                return True
            # ``_make_model`` has recorded its error in the aggregation, so the rules can now decide to fail the round.
            decision = aggregation.decide(self.decides_at())
            self.reached("aggregator.failing")
        if not isinstance(decision, Payload):
            return False
        self.reached("aggregator.closing")
        await self.publish(decision, cause)
        return True

    async def _make_model(self, aggregation: RoundAggregation) -> ModelPublished | None:
        """Compute and store a round's model. If that fails, record the error in ``aggregation`` and return None."""
        arrays = _mapped_arrays() if self._uses_broker else contextlib.nullcontext(in_memory)
        with arrays as new_array:
            try:
                made = await self._compute_model(aggregation, new_array)
            except (StrategyBrokenError, UnusableSumError, *LOST_OBJECT) as error:
                self._fail(aggregation, error)
                return None
            published = await self._store_model(aggregation, made)
        self.reached("aggregator.state_put")
        return published

    async def _compute_model(self, aggregation: RoundAggregation, new: NewArray) -> NewModel | None:
        planned = aggregation.require_planned()
        async with contextlib.AsyncExitStack() as files:

            async def read(ref: Ref) -> Buffer:
                return await files.enter_async_context(self.objects.local(ref))

            parent = await read(planned.base_model)
            before = None if planned.server_state is None else await read(planned.server_state)
            sums = [await read(ref) for ref in aggregation.sum.helper_sums or ()]
            earlier = [await read(ref) for ref in aggregation.earlier_objects]
            return await self._compute(aggregation.made, parent, before, new, sums, earlier)

    async def _store_model(self, aggregation: RoundAggregation, made: NewModel | None) -> ModelPublished:
        planned = aggregation.require_planned()
        if made is None:
            # No update has a weight above 0, so nothing changes.
            return aggregation.published(planned.base_model, planned.server_state)
        bucket = bucket_of_models(aggregation.config)
        model = await self.store(made.model, planned.base_model.media_type, bucket)
        self.reached("aggregator.model_put")
        state = None
        if made.server_state is not None:
            state = await self.store(made.server_state, DEFAULT_TYPE, bucket_of_server_state(aggregation.config))
        fields = await made.event_fields(lambda result: self.store_result(result, bucket))
        return aggregation.published(model, state, **fields)

    def _fail(self, aggregation: RoundAggregation, error: RoundError) -> None:
        self.report(aggregation, error)
        aggregation.fail(error)

    async def _compute[T](self, function: Callable[..., T], *arguments: object) -> T:
        return await asyncio.to_thread(function, *arguments) if self._uses_broker else function(*arguments)


async def fetch_update(objects: Objects, pending: PendingUpdate, files: contextlib.AsyncExitStack) -> FetchedUpdate:
    """Return an update with its bytes, which are available until ``files`` is closed."""
    try:
        return FetchedUpdate(pending, await files.enter_async_context(objects.local(pending.update.update)))
    except LOST_OBJECT as error:
        return FetchedUpdate(pending, error)


def bytes_of(content: NDArray[np.float32] | bytes) -> memoryview:
    """Return a model or a server state as it is stored, without copying it."""
    return memoryview(content) if isinstance(content, bytes) else content.astype("<f4", copy=False).data


def without_waiting[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine that never waits, such as one of a driver with objects in memory. It needs no event loop."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    work.close()
    raise AssertionError("the coroutine needs an event loop")


@contextlib.contextmanager
def _mapped_arrays() -> Iterator[NewArray]:
    """Yield a function that creates a float32 array of zeros.

    Arrays above 8 MiB are memory-mapped files, which are deleted at the end of the block.
    """
    with contextlib.ExitStack() as stack:
        folders: list[Path] = []  # Gets its only entry when the first large array is needed.

        def new(count: int) -> NDArray[np.float32]:
            if 4 * count <= IN_MEMORY_BYTES:
                return in_memory(count)
            if not folders:
                folders.append(stack.enter_context(temporary_folder("model")))
            return np.memmap(folders[0] / uuid4().hex, "<f4", "w+", shape=(count,))

        yield new
