"""Verify runs on a live bus: read their events and objects, and check the event log."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, field

from pydantic import ValidationError

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.schemas.events import RoundPlanned, RunStarted
from fedbus.agents.core.schemas.run_config import TaskSpec
from fedbus.agents.runtime.model_files import local_parents, new_arrays
from fedbus.agents.tools.analysis.event_log_checks import (
    LOST,
    Problem,
    check_decisions,
    check_events,
    check_model,
    check_sequence,
    rounds_of,
)
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import EventBus
from fedbus.bus.recording.files import Recording, bus_of
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.problems import describe_error
from fedbus.bus.schemas.subjects import EVENTS
from fedbus.bus.schemas.values import Ref


@dataclass
class Verification:
    """Result of verifying a run: numbers of checked events, updates, models and examples, and the problems found.

    Without updates, models are not computed again.
    """

    events: int = 0
    updates: int = 0
    models: int = 0
    images: int = 0
    problems: list[Problem] = field(default_factory=list)
    has_updates: bool = True


async def verify_run(bus: Bus, run: str) -> Verification:
    """Check the whole stream for gaps, and the run's event log, updates and models for consistency."""
    return (await verify_runs(bus, [run]))[run]


async def verify_runs(bus: Bus, runs: Sequence[str]) -> dict[str, Verification]:
    """Verify several runs like ``verify_run``, but read the stream only once."""
    # Take the stream's length from the broker and not from dead letters, whose sequence numbers can be forged.
    last = await bus.last_sequence()
    async with bus.follow(EVENTS, live=False) as items:
        stream = [item async for item in items if isinstance(item, Stored)]
    # The reader skips malformed messages. These are dead letters and not gaps.
    dead = await bus.dead_letters()
    gaps = check_sequence([stored.sequence for stored in stream] + [letter.sequence for letter in dead], 1, last)
    by_run: dict[str, list[Stored]] = {run: [] for run in runs}
    for stored in stream:
        if (events := by_run.get(stored.event.data.run)) is not None:
            events.append(stored)
    # Free the memory of other runs' events.
    del stream
    return {run: await _verify(bus, events, gaps) for run, events in by_run.items()}


async def verify_recording(recording: Recording) -> Verification:
    """Verify a recorded run like ``verify_run``, except for gaps, which events of other runs leave in a recording."""
    return await _verify(bus_of(recording), recording.events, [], has_updates=recording.include != "summary")


async def _verify(
    bus: EventBus, events: Sequence[Stored], gaps: Sequence[Problem], *, has_updates: bool = True
) -> Verification:
    result = Verification(events=len(events), problems=list(gaps), has_updates=has_updates)
    result.problems += check_events(events)
    started = next((stored.event.data for stored in events if isinstance(stored.event.data, RunStarted)), None)
    if isinstance(started, RunStarted):
        await _check_objects(bus, result, started, events)
    return result


async def _check_objects(bus: EventBus, result: Verification, started: RunStarted, events: Sequence[Stored]) -> None:
    """Aggregate the updates of each round again, and check the stored objects."""
    rounds = rounds_of(started, events)
    specs: dict[int, TaskSpec] = {}
    for number, aggregation in rounds.items():
        if (plan := aggregation.state.plan) is None:
            continue
        try:
            specs[number] = TaskSpec.model_validate_json(await bus.objects.get(plan.spec))
            await _add_updates(bus, result, aggregation)
            if not result.has_updates:
                continue
            if aggregation.state.published is not None:
                result.models += 1
                result.problems += check_model(aggregation, *await _digests(bus, aggregation, plan))
        except (FedbusError, ValidationError) as error:
            reason = describe_error(error) if isinstance(error, ValidationError) else str(error)
            result.problems.append(Problem("object", f"round {number}: its model cannot be recomputed: {reason}"))
        aggregation.release()
        if aggregation.state.failed is not None and aggregation.state.failed.code in LOST:
            for what, ref in (("base model", plan.base_model), ("server state", plan.server_state)):
                await _check_object(bus, result, f"round {number}: the {what}", ref)
        if (published := aggregation.state.published) is not None:
            for what, ref in (("model", published.model), ("server state", published.server_state)):
                await _check_object(bus, result, f"round {number}: the {what}", ref)
    result.problems += check_decisions(events, specs, rounds)


async def _add_updates(bus: EventBus, result: Verification, aggregation: RoundAggregation) -> None:
    """Add the accepted updates of a round one by one, so that memory does not grow with their number."""
    for pending in aggregation.wanted():
        update = pending.update
        result.updates += 1
        result.images += len(update.metrics.predictions)
        if not result.has_updates:
            continue
        try:
            async with bus.objects.local(update.update) as data:
                await asyncio.to_thread(aggregation.add, pending, data)
        except FedbusError as error:
            text = f"round {aggregation.state.round}: the update of {update.user}: {error.message}"
            result.problems.append(Problem("object", text, pending.sequence))


async def _digests(bus: EventBus, aggregation: RoundAggregation, plan: RoundPlanned) -> tuple[str, str | None]:
    """Compute the round's model and server state from the added updates, and return their SHA-256 digests."""
    async with local_parents(bus.objects, plan) as (base_model, server_state):
        with new_arrays() as new:
            return await asyncio.to_thread(aggregation.digests, base_model, server_state, new)


async def _check_object(bus: EventBus, result: Verification, what: str, ref: Ref | None) -> None:
    try:
        if ref is not None:
            await bus.objects.check(ref)
    except FedbusError as error:
        result.problems.append(Problem("object", f"{what}: {error.message}"))
