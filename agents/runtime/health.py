"""Health check for containers: ``python -m fedbus.agents.runtime.health ROLE``.

It exits with 0 if an agent of this role publishes heartbeats, else with 1.
"""

from __future__ import annotations

import asyncio
import sys

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.runtime.heartbeats import CRASHED
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError

BEAT_S = 5.0
"""Seconds to wait for a heartbeat. Agents send one every two seconds, so this allows for a late one."""


async def has_heartbeat(role: str, settings: BusSettings | None = None, *, within_s: float = BEAT_S) -> bool:
    """Return whether a heartbeat of ``role`` arrives in time. Without a broker, return False."""
    try:
        async with (
            asyncio.timeout(within_s),
            Bus.connect(settings or BusSettings(), name="healthcheck", wait_s=within_s, create_streams=False) as bus,
            bus.subscribe_live(Heartbeat) as items,
        ):
            async for heartbeat in items:
                if heartbeat.role == role and CRASHED not in heartbeat.state:
                    return True
    except TimeoutError, FedbusError:
        pass
    return False


if __name__ == "__main__":
    sys.exit(0 if asyncio.run(has_heartbeat(sys.argv[1])) else 1)
