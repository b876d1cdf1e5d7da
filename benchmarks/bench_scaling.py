"""Measure the CPU time of broker and agents, and the wall time, per user for different numbers of users and clients.

The clients run in this process and do not train. Their CPU time does not count. Work that happens once per run is left
out: the first round, in which caches are still empty, and the evaluation of the base model.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import asdict, dataclass
from operator import attrgetter
from pathlib import Path

from rich.console import Console
from rich.table import Table

from benchmarks.common import OUT, write
from benchmarks.load import IMAGES, RUN_S, start_shared_run
from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client
from fedbus.agents.client.trainer import SyntheticTrainer
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RunFinished
from fedbus.agents.runtime.address import Address
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.system.local_system import System, running_system
from tests.support.resolving import resolve_settings

USERS = (100, 1_000, 10_000)
CLIENTS = (10, 100, 500)
USUAL_USERS = 1_000
USUAL_CLIENTS = 10
TASKS = 3_000
"""Approximate minimum of measured tasks per run. The CPU time of fewer tasks would be too short to measure."""
FLAT = 1.2
"""The cost per user counts as constant up to this multiple of the cost in a run of the usual size."""


@dataclass(frozen=True)
class Cost:
    """Milliseconds per user and round: CPU time of each agent and the broker, and wall time."""

    users: int
    clients: int
    by_agent: dict[str, float]
    wall_ms: float

    @property
    def cpu_ms(self) -> float:
        """CPU time of the broker and all agents."""
        return sum(self.by_agent.values())


async def cost(users: int, clients: int) -> Cost:
    """Measure a new system with these numbers of users and clients."""
    rounds = 1 + max(1, TASKS // users)
    async with _system(clients) as system, Bus.connect(system.connection.settings(), name="scaling", wait_s=10) as bus:
        settings = {
            "users": users,
            "examples_per_user": IMAGES,
            "rounds": rounds,
            "labelling": {"error_rate": 0.0},
            "quorum": {"deadline_s": RUN_S},
        }
        config = resolve_settings(settings, Path()).config
        await start_shared_run(bus, "scaling", config)
        # For each new model after the evaluation of the base model: CPU seconds by agent, and the time of the event.
        marks: list[tuple[dict[str, float], float]] = []
        base_is_evaluated = False
        async with asyncio.timeout(RUN_S), bus.follow(events_of("scaling")) as items:
            async for item in items:
                data = item.event.data if isinstance(item, Stored) else None
                if isinstance(data, ModelEvaluated) and data.round == 0:
                    base_is_evaluated = True
                elif isinstance(item, Stored) and isinstance(data, ModelPublished) and base_is_evaluated:
                    marks.append((_cpu_by_agent(system), item.time.timestamp()))
                elif isinstance(data, RunFinished):
                    break
    (before, began), (after, ended) = marks[0], marks[-1]
    tasks = users * (len(marks) - 1)
    by_agent = {name: 1e3 * (spent - before[name]) / tasks for name, spent in after.items()}
    return Cost(users, clients, by_agent, 1e3 * (ended - began) / tasks)


@asynccontextmanager
async def _system(clients: int) -> AsyncIterator[System]:
    """Start a broker, the agents, and the clients in this process."""
    async with AsyncExitStack() as stack:
        store = Path(
            stack.enter_context(tempfile.TemporaryDirectory(prefix="fedbus-scaling-", ignore_cleanup_errors=True))
        )
        system = await stack.enter_async_context(running_system(store, store / "logs", gateway_port=0))
        address = Address(system.connection.gateway_url, system.connection.join_token)
        objects = ClientObjects(address, store / "cache")
        stack.push_async_callback(objects.close)
        trainer = SyntheticTrainer(objects)
        for index in range(clients):
            await stack.enter_async_context(background(Client(address, f"scaling-{index}", trainer).run()))
        yield system


def _cpu_by_agent(system: System) -> dict[str, float]:
    """Return the CPU seconds that each agent and the broker have used so far."""
    broker = next(pid for pid in _children() if "nats-server" in Path(f"/proc/{pid}/comm").read_text())
    return {name: _cpu_s(pid) for name, pid in (system.processes.pids() | {"broker": broker}).items()}


def _children() -> list[int]:
    """Return the ids of this process's children."""
    return [int(pid) for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()]


def _cpu_s(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def draw(costs: list[Cost], path: Path) -> None:
    """Plot the costs by the number of users and by the number of clients."""
    # Imported here, because matplotlib loads slowly.
    import matplotlib

    matplotlib.use("Agg")
    from matplotlib import pyplot

    figure, axes = pyplot.subplots(1, 2, figsize=(9, 3.2), sharey=True, layout="constrained")
    for axis, name in zip(axes, ("users", "clients"), strict=True):
        other, usual = ("clients", USUAL_CLIENTS) if name == "users" else ("users", USUAL_USERS)
        shown = [cost for cost in costs if getattr(cost, other) == usual]
        shown.sort(key=attrgetter(name))
        sizes = [getattr(cost, name) for cost in shown]
        axis.plot(sizes, [cost.cpu_ms for cost in shown], "o-", label="CPU time of broker and agents")
        axis.plot(sizes, [cost.wall_ms for cost in shown], "s--", label="wall time")
        axis.set(xscale="log", xlabel=f"{name} ({usual:,} {other})")
        axis.grid(alpha=0.3)
    # Both plots share this axis. A limit set before the second one is drawn would cut it off.
    axes[0].set(ylabel="ms per user", ylim=(0, None))
    axes[0].legend(frameon=False)
    figure.savefig(path, dpi=120)


def main() -> None:
    """Measure all sizes, print the table, and write the JSON and the plot."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--users", type=int, nargs="+", default=USERS)
    parser.add_argument("--clients", type=int, nargs="+", default=CLIENTS)
    parser.add_argument("--picture", type=Path, default=OUT / "scaling.png")
    arguments = parser.parse_args()
    sizes = [(users, USUAL_CLIENTS) for users in arguments.users]
    sizes += [(USUAL_USERS, clients) for clients in arguments.clients if (USUAL_USERS, clients) not in sizes]
    console = Console()
    costs = []
    for users, clients in sizes:
        console.print(f"{users:,} users, {clients} clients ...")
        costs.append(asyncio.run(cost(users, clients)))
    usual = next((size for size in costs if (size.users, size.clients) == (USUAL_USERS, USUAL_CLIENTS)), costs[0])
    table = Table(title=f"Cost per user and round; constant means at most {FLAT} times that of the usual size")
    for name in ("users", "clients", "CPU ms", "ms", "relative to usual"):
        table.add_column(name, justify="right")
    for size in costs:
        ratio = size.cpu_ms / usual.cpu_ms
        table.add_row(
            f"{size.users:,}", f"{size.clients:,}", f"{size.cpu_ms:.2f}", f"{size.wall_ms:.2f}", f"{ratio:.2f}"
        )
    console.print(table)
    largest = max(size.cpu_ms / usual.cpu_ms for size in costs)
    by_agent = ", ".join(f"{name} {spent:.2f}" for name, spent in usual.by_agent.items())
    console.print(f"CPU ms per user by agent, with {usual.users:,} users: {by_agent}")
    write("scaling", {"costs": [asdict(size) for size in costs], "largest_share": largest, "flat": largest <= FLAT})
    draw(costs, arguments.picture)
    console.print(f"plot: {arguments.picture}")


if __name__ == "__main__":
    main()
