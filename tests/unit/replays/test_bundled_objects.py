"""Objects that a recording lacks are found if they come with fedbus."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime

from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.bus.memory.bus import MemoryBus
from fedbus.bus.memory.log import EventLog
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.replays.bundled_objects import bundled_objects
from fedbus.requests.sources import RunSources
from fedbus.starting.begin import start_run
from tests.support.resolving import resolve_settings


def test_the_sample_data_and_the_default_model_are_found_by_their_digests() -> None:
    bus = MemoryBus(EventLog(lambda: datetime.now(UTC)), MemoryObjects())
    config = resolve_settings({"users": 3, "images_per_user": 5, "seed": 7}, RunSources().users.parent).config
    started = asyncio.run(start_run(bus, "first", config, RunSources(partition="iid")))
    dataset = RunDataset.model_validate_json(bus.objects.read(started.dataset))
    wanted = {dataset.held_out.sha256, *(user.shard.sha256 for user in dataset.users)}
    found = bundled_objects(started, {*wanted, started.base_model.sha256, "0" * 64})
    assert found.keys() == {*wanted, started.base_model.sha256}
    assert all(bus.objects.contents[digest] == data for digest, data in found.items())
