"""Run a small federated run on a complete system of real processes, which a test can disturb."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from fedbus.agents.core.schemas.events import ModelPublished, RoundStarted, RunFinished
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import Payload
from fedbus.bus.schemas.subjects import events_of
from fedbus.replays.verify import Verification, verify_run
from fedbus.starting.begin import start_run
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_system import System, running_system
from tests.conftest import wait_for
from tests.support.run_options import config_of_options
from tests.support.small_data import sources

RUN = "chaos"
RUN_S = 150.0
LEASE_S, HEARTBEAT_S = 2.0, 1.0
IN_CHUNKS = (
    "gateway.upload_begun",
    "gateway.chunk_written",
    "client.upload_begun",
    "client.chunk_sent",
    "client.committed",
)
"""Crash points that are reached only by updates that do not fit into one frame."""
CHUNK_BYTES = 16_000
"""Size of an upload chunk in bytes. It is a third of an update, so that an upload needs several frames."""


@dataclass(frozen=True)
class Outcome:
    """Result of a run.

    Attributes:
        status: of the finished run, such as "completed".
        reason: why the run ended, if it did not simply complete.
        model: SHA-256 of the final model.
        models: SHA-256 of each round's model.
        crashed: crash points at which a process was killed.
        restarts: number of restarts after a crash, by process.
        verdict: result of ``verify_run``.
        seconds: duration of the run.
    """

    status: str
    reason: str
    model: str
    models: tuple[str, ...]
    crashed: frozenset[str]
    restarts: Mapping[str, int]
    verdict: Verification
    seconds: float


@dataclass(frozen=True)
class Chaos:
    """A system with an active run, the run's name, and the test's own connection to the bus."""

    system: System
    bus: Bus
    run: str = RUN

    async def until[P: Payload](self, kind: type[P], *, count: int = 1) -> P:
        """Wait for the ``count``-th event of this type in the run and return it."""
        seen = 0
        async with asyncio.timeout(RUN_S), self.bus.follow(events_of(self.run)) as items:
            async for item in items:
                if isinstance(item, Stored) and isinstance(item.event.data, kind):
                    seen += 1
                    if seen == count:
                        return item.event.data
        raise AssertionError


Disturbance = Callable[[Chaos], Awaitable[None]]


def small(
    *,
    users: int = 6,
    images: int = 4,
    rounds: int = 2,
    quorum: float = 1.0,
    deadline: float = 120.0,
    strategy: str = "fedavg",
    seed: int = 0,
) -> RunConfig:
    """Return the configuration of a small run of the default task."""
    return config_of_options(
        artifacts=DEFAULT_ARTIFACTS,
        users=users,
        examples=images,
        rounds=rounds,
        seed=seed,
        quorum=quorum,
        deadline=deadline,
        strategy=strategy,
    )


@contextlib.contextmanager
def environment(values: Mapping[str, str]) -> Iterator[None]:
    """Set environment variables during the block, for processes that are started in it."""
    before = {name: os.environ.get(name) for name in values}
    os.environ.update(values)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


@contextlib.asynccontextmanager
async def chaos_system(
    folder: Path, *, crash_at: Sequence[str] = (), variables: Mapping[str, str] | None = None
) -> AsyncIterator[Chaos]:
    """Start broker and agents with these crash points. The caller starts the clients."""
    once = folder / "crashed"
    once.mkdir(parents=True)
    values = {
        "FEDBUS_CRASH_AT": ",".join(crash_at),
        "FEDBUS_CRASH_ONCE": str(once),
        "FEDBUS_GATEWAY_LEASE_S": str(LEASE_S),
        "FEDBUS_GATEWAY_HEARTBEAT_S": str(HEARTBEAT_S),
        # Use a new cache, so that clients download everything.
        "XDG_CACHE_HOME": str(folder / "cache"),
        "FEDBUS_GATEWAY_CHUNK_BYTES": str(CHUNK_BYTES) if set(crash_at) & set(IN_CHUNKS) else "",
        **(variables or {}),
    }
    with environment(values):
        async with (
            running_system(folder / "store", folder / "logs", gateway_port=0) as system,
            Bus.connect(settings_of(system), name="chaos", wait_s=20) as bus,
        ):
            yield Chaos(system, bus)


def settings_of(system: System) -> BusSettings:
    """Return the connection settings of the system's broker."""
    return system.connection.settings()


async def complete(
    folder: Path,
    *,
    config: RunConfig | None = None,
    clients: ClientMix | None = None,
    crash_at: Sequence[str] = (),
    variables: Mapping[str, str] | None = None,
    disturb: Disturbance | None = None,
) -> Outcome:
    """Complete a small run on a new system, with crashes at the given points and the disturbance ``disturb``."""
    async with chaos_system(folder, crash_at=crash_at, variables=variables) as chaos:
        chaos.system.start_clients(clients or ClientMix(native=2))
        outcome = await run_to_the_end(chaos, config or small(), disturb)
        crashed = frozenset(path.name for path in (folder / "crashed").iterdir())
        restarts = chaos.system.processes.restarts
        # A process that crashed at the run's last event is restarted a moment later.
        await wait_for(lambda: sum(restarts.values()) >= len(crashed))
        return replace(outcome, crashed=crashed, restarts=dict(restarts))


async def run_to_the_end(chaos: Chaos, config: RunConfig, disturb: Disturbance | None = None) -> Outcome:
    """Start the run and the disturbance, and wait until both have finished."""
    began = time.monotonic()
    await start_run(chaos.bus, chaos.run, config, sources())
    await chaos.bus.publish(RoundStarted(run=chaos.run, round=1))
    async with asyncio.timeout(RUN_S), asyncio.TaskGroup() as group:
        if disturb is not None:
            group.create_task(_awaited(disturb(chaos)))
        ending = group.create_task(chaos.until(RunFinished))
    finished = ending.result()
    seconds = time.monotonic() - began
    models = [event.model.sha256 for event in await events_so_far(chaos, ModelPublished)]
    return Outcome(
        status=finished.status,
        reason=finished.reason,
        model=finished.final_model.sha256 if finished.final_model else "",
        models=tuple(models),
        crashed=frozenset(),
        restarts=dict(chaos.system.processes.restarts),
        verdict=await verify_run(chaos.bus, chaos.run),
        seconds=seconds,
    )


async def events_so_far[P: Payload](chaos: Chaos, kind: type[P]) -> list[P]:
    """Return all events of one type that the run has so far."""
    async with chaos.bus.follow(events_of(chaos.run), live=False) as items:
        events = [item.event.data async for item in items if isinstance(item, Stored)]
    return [event for event in events if isinstance(event, kind)]


async def _awaited(work: Awaitable[None]) -> None:
    await work
