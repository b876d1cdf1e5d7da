"""Measure the time to quorum when clients disconnect and are replaced, after 0.5 to 2 tasks on average."""

from __future__ import annotations

import argparse
import asyncio
import os
import random
import tempfile
from datetime import datetime
from pathlib import Path

import httpx2

from benchmarks.common import Value, report
from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client
from fedbus.agents.client.trainer import Progress, SyntheticTrainer
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import RoundClosed, RoundStarted, TaskAssigned
from fedbus.agents.runtime.address import Address
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.requests.sources import RunSources
from fedbus.starting.begin import start_run
from fedbus.system.local_system import System, running_system
from tests.support.resolving import resolve_settings

LIVES = (None, 2.0, 1.0, 0.75, 0.5)
"""Mean lifetimes of a client, as multiples of a task's duration. None means that clients never leave."""
# Timeout of a round in seconds.
ROUND_S = 300.0


class SlowTrainer(SyntheticTrainer):
    """A synthetic trainer that waits ``task_s`` seconds instead of training."""

    def __init__(self, objects: ClientObjects, task_s: float) -> None:
        super().__init__(objects)
        self._task_s = task_s

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        """Return an update after the duration of a task."""
        await asyncio.sleep(self._task_s)
        return await super().run(task, progress)


async def keep_clients(system: System, cache: Path, *, run: str, size: int, task_s: float, life: float | None) -> None:
    """Keep ``size`` clients connected. At the end of its lifetime, each is replaced by a new one.

    Clients disconnect without returning their tasks to the gateway, like a closed laptop.
    """
    lives = random.Random(f"{run} of seed 0")

    async def replace_client(number: int) -> None:
        generation = 0
        while True:
            generation += 1
            gateway = Address(system.connection.gateway_url, system.connection.join_token)
            objects = ClientObjects(gateway, cache)
            name = f"{run}-{number}-{generation}"
            trainer = SlowTrainer(objects, task_s)
            client = Client(gateway, name, trainer, says_goodbye=False)
            try:
                async with background(client.run()):
                    await asyncio.sleep(ROUND_S if life is None else lives.expovariate(1 / (life * task_s)))
            finally:
                await objects.close()

    async with asyncio.TaskGroup() as group:
        for number in range(size):
            group.create_task(replace_client(number))


async def seconds_to_quorum(bus: Bus, run: str) -> float:
    """Return the seconds from the first ``task.assigned`` event, when a task is ready, to the end of the round."""
    began: datetime | None = None
    async with asyncio.timeout(ROUND_S), bus.follow(events_of(run)) as items:
        async for item in items:
            if not isinstance(item, Stored):
                continue
            if began is None and isinstance(item.event.data, TaskAssigned):
                began = item.time
            if began is not None and isinstance(item.event.data, RoundClosed):
                return (item.time - began).total_seconds()
    raise RuntimeError("the stream ended")


async def granted(system: System) -> float:
    """Return the number of tasks that the gateway has assigned to clients so far."""
    gateway = Address(system.connection.gateway_url, system.connection.join_token)
    async with httpx2.AsyncClient() as client:
        lines = (await client.get(f"{gateway.url}/metrics", headers=gateway.headers)).text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith("fedbus_gateway_granted_total"))


async def measure(arguments: argparse.Namespace) -> list[tuple[float, float]]:
    """Return for each of ``LIVES`` the seconds to quorum, and the number of tasks assigned per required update."""
    results = []
    os.environ["FEDBUS_GATEWAY_LEASE_S"] = str(arguments.lease)
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-", ignore_cleanup_errors=True) as folder:
        store = Path(folder)
        async with (
            running_system(store, store / "logs", gateway_port=0) as system,
            Bus.connect(system.connection.settings(), name="bench", wait_s=10) as bus,
        ):
            for index, life in enumerate(LIVES):
                run = f"churn-{index}"
                before = await granted(system)
                settings = {
                    "users": arguments.users,
                    "examples_per_user": 2,
                    "rounds": 1,
                    "quorum": {"fraction": arguments.quorum},
                }
                config = resolve_settings(settings, Path()).config
                await start_run(bus, run, config, RunSources())
                clients = keep_clients(
                    system, store / "cache", run=run, size=arguments.clients, task_s=arguments.task, life=life
                )
                async with background(clients):
                    await bus.publish(RoundStarted(run=run, round=1))
                    seconds = await seconds_to_quorum(bus, run)
                    needed = arguments.quorum * arguments.users
                    results.append((seconds, (await granted(system) - before) / needed))
    return results


def main() -> None:
    """Measure every lifetime and report the results."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, default=40)
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--task", type=float, default=1.0, help="duration of a task in seconds")
    parser.add_argument(
        "--lease", type=float, default=0.5, help="seconds before a disconnected client's task is assigned again"
    )
    parser.add_argument("--quorum", type=float, default=0.8)
    arguments = parser.parse_args()
    results = asyncio.run(measure(arguments))
    extra: dict[str, Value] = {}
    for life, (seconds, assigned) in zip(LIVES, results, strict=True):
        name = "no client leaves" if life is None else f"clients leave after {life:.2g} tasks"
        extra[f"seconds to quorum if {name}"] = seconds
        extra[f"tasks assigned per update if {name}"] = assigned
    report(
        "churn",
        ours=results[-1][0],
        reference=results[0][0],
        unit="seconds to quorum if clients leave after half a task on average; reference: no client leaves",
        goal="every round reaches its quorum",
        **vars(arguments),
        **extra,
    )


if __name__ == "__main__":
    main()
