"""Test fedbus under load: hundreds of clients that return zeros without training, with a real broker and real agents.

``python -m benchmarks.load --clients 500 --minutes 10`` starts one run after the other for ten minutes. With
``--minutes 0`` it ends after one run. At the end it checks the event log of every run.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import tempfile
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path

import numpy as np

from benchmarks.common import report
from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.runner import Client
from fedbus.agents.client.trainer import Progress, SyntheticTrainer
from fedbus.agents.core.privacy.client_uploads import TaskUpload
from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, RunStarted, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.artifacts.manifest import load_manifest
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.data.dataset import load_dataset
from fedbus.data.user_dataset import encode_examples
from fedbus.preparing.checks.run_data import user_name
from fedbus.replays.verify import verify_runs
from fedbus.system.local_system import System, running_system
from tests.support.resolving import resolve_settings

# Timeout of one run, and interval between memory samples, in seconds.
RUN_S = 1_800.0
SAMPLE_S = 1.0
GROWTH, SPARE_MB = 1.25, 32.0
"""Largest allowed memory of an agent at the end: (its memory after a quarter of the test * ``GROWTH``) + ``SPARE_MB``.

Some growth is normal, because caches still fill and the allocator does not return all memory. With ``--minutes 0``,
the growth is not checked.
"""
# Images of each user.
IMAGES = 4


@dataclass
class Samples:
    """Memory of each agent over time, in MB, and the start time of each unfinished task, by run, round and user."""

    memory: dict[str, list[float]] = field(default_factory=dict)
    begun: dict[tuple[str, int, str], datetime] = field(default_factory=dict)


class TimedTrainer(SyntheticTrainer):
    """A synthetic trainer that records when each task begins."""

    def __init__(self, objects: ClientObjects, samples: Samples) -> None:
        super().__init__(objects)
        self._samples = samples

    async def run(self, task: TaskAssigned, progress: Progress) -> TaskUpload:
        """Record the start time, and return an update immediately."""
        self._samples.begun[task.run, task.round, task.user] = datetime.now(UTC)
        return await super().run(task, progress)


async def start_shared_run(bus: Bus, run: str, config: RunConfig) -> None:
    """Start a run and its first round. All users own the same few images, so that the run can have many users."""
    manifest = load_manifest(DEFAULT_ARTIFACTS)
    users = load_dataset(DEFAULT_USERS_DATA)
    held_out = load_dataset(DEFAULT_HELD_OUT_DATA)
    shard = await bus.objects.put(encode_examples(users.images[:IMAGES]))
    names = [user_name(index, config.users) for index in range(config.users)]
    truth = {name: users.labels[:IMAGES].tolist() for name in names}
    dataset = RunDataset(
        classes=tuple(users.classes),
        users=tuple(UserShard(user=name, shard=shard) for name in names),
        held_out=await bus.objects.put(encode_examples(held_out.images[:200], held_out.labels[:200])),
        truth=await bus.objects.put(json.dumps(truth).encode()),
    )
    for file in manifest.files.values():
        await bus.objects.put_file(DEFAULT_ARTIFACTS / file.path, file.media_type)
    await bus.publish(
        RunStarted(
            run=run,
            config=config,
            config_digest="0" * 64,
            dataset=await bus.objects.put(dataset.model_dump_json().encode()),
            artifacts=await bus.objects.put(manifest.model_dump_json().encode()),
            base_model=manifest.files["trainable"].ref,
            users=config.users,
        )
    )
    await bus.publish(RoundStarted(run=run, round=1))


async def finished_run(bus: Bus, run: str, samples: Samples) -> list[float]:
    """Wait for the end of the run. Return the seconds of each task from its start on the client to the update event."""
    latencies = []
    async with asyncio.timeout(RUN_S), bus.follow(events_of(run)) as items:
        async for item in items:
            data = item.event.data if isinstance(item, Stored) else None
            if isinstance(item, Stored) and isinstance(data, UpdateSubmitted):
                began = samples.begun.pop((data.run, data.round, data.user))
                latencies.append((item.time - began).total_seconds())
            elif isinstance(data, RunFinished):
                if data.status != "completed":
                    raise RuntimeError(f"{run} {data.status}: {data.reason}")
                return latencies
    raise AssertionError("a live subscription has no end")


async def sample_memory(system: System, samples: Samples) -> None:
    """Record the resident memory of every agent once a second, until cancelled."""
    while True:
        for name, pid in system.processes.pids().items():
            pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
            samples.memory.setdefault(name, []).append(pages * 4096 / 1e6)
        await asyncio.sleep(SAMPLE_S)


async def load(clients: int, users: int, rounds: int, minutes: float) -> dict[str, float | int]:
    """Run the load test and return its metrics.

    Raises:
        RuntimeError: a run did not complete, its event log has a problem, or the memory of an agent grew too much.
    """
    samples = Samples()
    latencies = list[float]()
    runs = 0
    updates = 0
    with tempfile.TemporaryDirectory(prefix="fedbus-load-", ignore_cleanup_errors=True) as folder:
        store = Path(folder)
        async with running_system(store, store / "logs", gateway_port=0) as system:
            connection = system.connection
            objects = ClientObjects(Address(connection.gateway_url, connection.join_token), store / "cache")
            trainer = TimedTrainer(objects, samples)
            async with Bus.connect(connection.settings(), name="load", wait_s=10) as bus, asyncio.TaskGroup() as group:
                background = [group.create_task(sample_memory(system, samples))]
                for index in range(clients):
                    client = Client(Address(connection.gateway_url, connection.join_token), f"load-{index}", trainer)
                    background.append(group.create_task(client.run()))
                began = time.monotonic()
                while runs == 0 or time.monotonic() - began < 60 * minutes:
                    runs += 1
                    run = f"load-{runs}"
                    settings = {
                        "users": users,
                        "examples_per_user": IMAGES,
                        "rounds": rounds,
                        "seed": runs,
                        "labelling": {"error_rate": 0.0},
                        "quorum": {"deadline_s": RUN_S},
                    }
                    config = resolve_settings(settings, Path()).config
                    await start_shared_run(bus, run, config)
                    latencies += await finished_run(bus, run, samples)
                seconds = time.monotonic() - began
                print(f"{runs} runs in {seconds:.0f} s; checking their event logs", flush=True)
                for run, verdict in (await verify_runs(bus, [f"load-{n}" for n in range(1, runs + 1)])).items():
                    updates += verdict.updates
                    if verdict.problems:
                        raise RuntimeError(f"{run}: {len(verdict.problems)} problems: {verdict.problems[0]}")
                for task in background:
                    task.cancel()
            await objects.close()
    p50, p95, p99 = np.percentile(latencies, [50, 95, 99])
    metrics: dict[str, float | int] = {
        "clients": clients, "users": users, "runs": runs, "updates": updates, "seconds": seconds,
        "updates_per_second": len(latencies) / seconds,
        "latency_p50_s": float(p50), "latency_p95_s": float(p95), "latency_p99_s": float(p99),
    }  # fmt: skip
    for name, values in samples.memory.items():
        quarter = values[len(values) // 4]
        end = values[-1]
        metrics[f"{name}_mb_quarter"] = quarter
        metrics[f"{name}_mb_end"] = end
        if minutes and end > GROWTH * quarter + SPARE_MB:
            raise RuntimeError(f"the memory of {name} grew from {quarter:.0f} MB to {end:.0f} MB")
    return metrics


def main() -> None:
    """Run the load test and report the result. A failed run, a lost update or growing memory ends it with an error."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", type=int, default=500)
    parser.add_argument("--users", type=int, default=1_000)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--minutes", type=float, default=10)
    arguments = parser.parse_args()
    metrics = asyncio.run(load(arguments.clients, arguments.users, arguments.rounds, arguments.minutes))
    report(
        f"load_{arguments.users}",
        ours=metrics.pop("updates_per_second"),
        reference=0,
        unit="updates per second",
        goal="no lost events or updates, and no memory growth",
        **metrics,
    )


if __name__ == "__main__":
    main()
