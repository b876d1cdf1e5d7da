"""Run a workload with fedbus and time its rounds: ``python -m benchmarks.peers.ours TASK OUT``.

TASK is the workload's folder, and OUT the JSON file for the results.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Iterable, Mapping
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

import fedbus
from benchmarks.peers.task import SETTINGS, Rounds, Task
from benchmarks.runs import synthetic_run
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, RoundStarted
from fedbus.bus.schemas.payload import Payload

# Native clients, one for each core of the comparison.
CLIENTS = 2


def demo(settings: Mapping[str, Any], out: Path) -> list[str]:
    """Return the command for the workload ``default``, which is that of the demo.

    It uses plain averaging without clipping, as the other frameworks do.
    """
    argv = [
        sys.executable,
        "-m",
        "fedbus",
        "demo",
        "--clients",
        f"native:{CLIENTS}",
        "--strategy",
        "fedavg",
        "--clip-to-median",
        "0",
    ]
    for option, name in (("--users", "users"), ("--examples", "images_per_user"), ("--rounds", "rounds")):
        argv += [option, str(settings[name])]
    return [*argv, "--out", str(out)]


def rounds_of(events: Iterable[tuple[datetime, Payload]]) -> Rounds:
    """Return the duration and accuracy of each round.

    A round lasts from one model to the next. The first round begins with ``round.started``, and the last one ends when
    all models are evaluated. fedbus evaluates a model during the next round, so the intervals between evaluations would
    not show how long rounds take.
    """
    started = evaluated = None
    ends: dict[int, datetime] = {}
    accuracies: dict[int, float] = {}
    for time, event in events:
        if isinstance(event, RoundStarted):
            started = started or time
        elif isinstance(event, ModelPublished):
            ends[event.round] = time
        elif isinstance(event, ModelEvaluated):
            accuracies[event.round] = event.updated.accuracy or 0.0
            evaluated = time
    assert started is not None, "the run has no rounds"
    assert evaluated is not None, "the run has no evaluations"
    times = [started, *(ends[number] for number in sorted(ends)[:-1]), evaluated]
    seconds = [(end - start).total_seconds() for start, end in pairwise(times)]
    return Rounds(seconds=seconds, accuracies=[accuracies[number] for number in sorted(accuracies)])


async def run(settings: Mapping[str, Any]) -> Rounds:
    """Run a workload with the given settings."""
    async with fedbus.local(f"native:{CLIENTS}") as bus:
        started_run = await bus.start(settings)
        await started_run.wait()
        return rounds_of([(event.time, event.data) async for event in started_run.events()])


async def empty(settings: Mapping[str, Any]) -> Rounds:
    """Run a workload whose clients do not train."""
    events = await synthetic_run(CLIENTS, rounds=settings["rounds"], users=settings["users"])
    return rounds_of((stored.time, stored.event.data) for stored in events)


def main() -> None:
    """Run the workload and write its rounds."""
    folder, out = map(Path, sys.argv[1:])
    settings = json.loads((folder / SETTINGS).read_text())
    work = empty if Task(folder).recipe.trains == "nothing" else run
    out.write_text(asyncio.run(work(settings)).model_dump_json())


if __name__ == "__main__":
    main()
