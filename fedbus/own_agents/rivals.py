"""Keep an own agent from sharing its role with another kind of agent, which would mix two methods in one run."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.runtime.heartbeats import OWN
from fedbus.agents.runtime.process import HEARTBEAT_S
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.own_agents.errors import RoleTakenError

LISTEN_S = 1.25 * HEARTBEAT_S
"""Seconds before the work begins, in which each running agent sends a heartbeat."""


@contextlib.asynccontextmanager
async def without_rivals(bus: Bus, role: str, name: str) -> AsyncIterator[None]:
    """Raise ``RoleTakenError`` if an agent of another name has this role, before the block or within it."""
    async with background(_watch(bus, role, name)):
        await asyncio.sleep(LISTEN_S)
        yield


async def _watch(bus: Bus, role: str, name: str) -> None:
    async with bus.subscribe_live(Heartbeat, role=role) as heartbeats:
        async for heartbeat in heartbeats:
            other = heartbeat.state.get(OWN)
            if not other:
                raise RoleTakenError(
                    f"another {role} is running, and would do a part of the work of {name}",
                    hint=f"stop it, or start fedbus with: fedbus up --without {role}",
                )
            if other != name:
                raise RoleTakenError(f"the {role} {other} is running too", hint="start only one of them")
