"""End the open runs that wait for *edge sites*. In earlier versions, these were sites with their own broker."""

from __future__ import annotations

import logging
from itertools import product

from pydantic import ValidationError

from fedbus.agents.core.schemas.events import RunStarted
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import stored_events
from fedbus.bus.recording.migration import edge_of
from fedbus.bus.schemas.subjects import DLQ_STREAM, EVENT_STREAM, filter_of
from fedbus.runs.lookup import end_of
from fedbus.runs.steering import cancel_run

REASON = (
    "it has users at edge sites, which this version lacks; let them join with fedbus site join, and start a new run"
)
log = logging.getLogger(__name__)


async def end_edge_runs(bus: Bus) -> None:
    """Cancel those runs, and delete the durable consumers of their edges. Safe to interrupt and to repeat."""
    all_edges: set[str] = set()
    for stored in [stored async for stored in stored_events(bus, filter_of(RunStarted))]:
        started = stored.event.data
        assert isinstance(started, RunStarted)
        edges = await _edges_of(bus, started)
        all_edges |= edges
        if edges and await end_of(bus, started.run) is None:
            await cancel_run(bus, started.run, REASON)
            log.warning("cancelled the run %s: %s", started.run, REASON)
    for stream, role, edge in product((EVENT_STREAM, DLQ_STREAM), ("labeller", "gateway"), all_edges):
        await bus.connection.delete_consumer(stream, f"{role}-{edge}")


async def _edges_of(bus: Bus, started: RunStarted) -> set[str]:
    try:
        dataset = RunDataset.model_validate_json(await bus.objects.get(started.dataset))
    except ObjectMissingError, ObjectCorruptError, ValidationError:
        # `fedbus verify` reports that.
        return set()
    return {edge_of(user.shard) for user in dataset.users if user.shard} - {""}
