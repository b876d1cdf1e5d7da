"""Measure an empty round: the clients of 100 users do not train, so all of the time is fedbus's own.

The reference is a lower limit for this time: one process stores the same tasks and updates in a broker.
"""

from __future__ import annotations

import argparse
import asyncio
import hashlib
import os
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from benchmarks.common import report
from benchmarks.runs import synthetic_run
from fedbus.agents.core.schemas.events import TaskAssigned, UpdateSubmitted
from fedbus.bus.broker.pipelining import Publication
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.runs.views.run import RunView


async def broker_alone(events: Sequence[Stored], rounds: int) -> float:
    """Return the median seconds in which a broker stores the tasks and updates of one round."""
    first = [stored.event for stored in events if getattr(stored.event.data, "round", None) == 1]
    tasks = [event.to_json() for event in first if isinstance(event.data, TaskAssigned)]
    updates = [event.to_json() for event in first if isinstance(event.data, UpdateSubmitted)]
    sizes = [event.data.update.size for event in first if isinstance(event.data, UpdateSubmitted)]
    seconds = []
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        async with (
            embedded_server(Path(folder)) as server,
            Bus.connect(server.settings_for(OPERATOR), name="bench", wait_s=10) as bus,
        ):

            async def store(bodies: Sequence[bytes], kind: str, number: int) -> None:
                # As in a run, the broker must check that each subject has no message yet.
                condition = {"Nats-Expected-Last-Subject-Sequence": "0"}
                subjects = (f"ev.bench.{kind}.said.{number}.{index}" for index in range(len(bodies)))
                messages = [
                    Publication(subject, body, condition) for subject, body in zip(subjects, bodies, strict=True)
                ]
                await (await bus.pipeline.send_batch(messages))

            for number in range(rounds):
                contents = [os.urandom(size) for size in sizes]
                digests = [hashlib.sha256(data).hexdigest() for data in contents]
                began = time.perf_counter()
                await store(tasks, "task", number)
                await bus.objects.put_parts(contents, digests=digests)
                await store(updates, "update", number)
                seconds.append(time.perf_counter() - began)
    return median(seconds)


def main() -> None:
    """Run the rounds and report the median."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--users", type=int, default=100)
    parser.add_argument("--clients", type=int, default=2)
    arguments = parser.parse_args()
    events = asyncio.run(synthetic_run(arguments.clients, rounds=arguments.rounds, users=arguments.users))
    rounds = RunView.of(events).rounds.values()
    seconds = [view.seconds for view in rounds if view.seconds is not None]
    report(
        "empty_round",
        ours=median(seconds),
        reference=asyncio.run(broker_alone(events, arguments.rounds)),
        unit="seconds per round",
        goal="at most a millisecond per user; the reference is the broker alone",
        users=arguments.users,
        clients=arguments.clients,
        slowest=max(seconds),
        fastest=min(seconds),
    )


if __name__ == "__main__":
    main()
