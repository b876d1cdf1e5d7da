"""Run the workload of ``fedbus demo`` for benchmarks, with its own broker or as a plain torch loop.

Benchmarks call this workload the default task. It trains the model that comes with fedbus on its sample images.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median
from typing import Any

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.requests.sources import RunSources
from fedbus.runs.lookup import events_so_far
from fedbus.starting.begin import start_run
from fedbus.system.client_mix import ClientMix
from fedbus.system.local_clients import client_commands
from fedbus.system.local_system import running_system
from tests.support.resolving import resolve_settings

# Timeout of one run in seconds.
RUN_S = 900.0


def demo_report(clients: str, *, rounds: int, users: int = 100, extra: tuple[str, ...] = ()) -> dict[str, Any]:
    """Run ``fedbus demo`` in its own process and return the content of its ``report.json``.

    Raises:
        RuntimeError: the demo failed. The message contains its output.
        TimeoutExpired: the demo took longer than ``RUN_S``.
    """
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as out:
        argv = [sys.executable, "-m", "fedbus", "demo", "--clients", clients, "--rounds", str(rounds)]
        argv += ["--users", str(users), "--out", out, *extra]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=RUN_S, check=False)
        if done.returncode:
            raise RuntimeError(f"{' '.join(argv)} failed:\n{done.stdout}\n{done.stderr}")
        content: dict[str, Any] = json.loads((Path(out) / "report.json").read_text())
        return content


def torch_seconds(rounds: int) -> float:
    """Return the median seconds of a round in the plain torch loop, in one process with one thread."""
    argv = [sys.executable, "-m", "benchmarks.torch_loop", "--rounds", str(rounds), "--json"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=RUN_S, check=True)
    return median(float(row["seconds"]) for row in json.loads(done.stdout)["rounds"] if row["round"])


async def synthetic_run(clients: int, *, rounds: int, users: int) -> list[Stored]:
    """Return all events of a run whose native clients do not train and submit their updates immediately."""
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-", ignore_cleanup_errors=True) as folder:
        store = Path(folder)
        async with running_system(store, store / "logs", gateway_port=0) as system:
            mix = ClientMix(native=clients)
            for command in client_commands(mix, system.connection, store=store, logs=store / "logs", synthetic=True):
                system.processes.start(command)
            settings = system.connection.settings()
            async with Bus.connect(settings, name="bench", wait_s=10) as bus:
                # FedAvg is the rule of the frameworks that fedbus is compared with.
                chosen = {"users": users, "examples_per_user": 20, "rounds": rounds, "strategy": "fedavg"}
                config = resolve_settings(chosen, Path()).config
                await start_run(bus, "bench", config, RunSources())
                await bus.publish(RoundStarted(run="bench", round=1))
                async with asyncio.timeout(RUN_S), bus.follow(events_of("bench")) as items:
                    async for item in items:
                        if isinstance(item, Stored) and isinstance(item.event.data, RunFinished):
                            break
                return list(await events_so_far(bus, "bench"))
