"""Create the streams of a running broker, or migrate those of an earlier version."""

from __future__ import annotations

from dataclasses import replace

from fedbus.bus.broker.connection import open_connection
from fedbus.bus.broker.login_checks import is_agent
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.broker.store_format import NUMBER, STORE_FORMAT, format_of
from fedbus.bus.broker.stream_setup import prepare_once
from fedbus.bus.client import Bus
from fedbus.bus.process.crash_points import crash_point
from fedbus.bus.schemas.subjects import EVENT_STREAM
from fedbus.system.migration.edge_runs import end_edge_runs
from fedbus.system.migration.private_objects import move_private_objects


async def open_streams(settings: BusSettings, *, wait_s: float) -> int:
    """Create, update or migrate the streams, and return the number of servers that store each.

    Agents and commands refuse streams of an earlier format, so none of them sees a half-migrated store.

    Args:
        wait_s: seconds to wait for the broker.

    Raises:
        PermissionDeniedError: a stream has to be created or updated, and this login may not do so.
        FedbusError: as ``open_connection`` and ``prepare_streams``.
    """
    async with open_connection(lambda: settings, name="streams", wait_s=wait_s, on_waiting=None) as link:
        await prepare_once(link, create=True, limited=True, migrating=not is_agent(settings.user))
        config = (await link.stream_info(EVENT_STREAM)).config
        if format_of(config.metadata) < STORE_FORMAT.number:
            crash_point("migration.streams_updated")
            await link.remember_stream()
            bus = Bus(link, "streams")
            await move_private_objects(bus)
            await end_edge_runs(bus)
            numbered = replace(config, metadata=(config.metadata or {}) | NUMBER)
            await link.persist(lambda: link.js.update_stream(numbered))
        return config.num_replicas or 1
