"""Measure what a simulated user costs besides training, from 100 to a million users, and where the time goes.

Users return the model unchanged. Each run has its own process, which measures its CPU time and its peak memory. Work
that happens once per run is left out: the first round, and the evaluation of the base model.
"""

from __future__ import annotations

import argparse
import cProfile
import json
import pstats
import resource
import subprocess
import sys
import time
from typing import Any

from rich.console import Console
from rich.table import Table

import fedbus
from benchmarks.common import write
from benchmarks.peers.simulated import unchanged
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.api.results import Event

SIZES: dict[str, dict[str, Any]] = {
    "100 users": {"users": 100, "rounds": 101},
    "1,000 users": {"users": 1_000, "rounds": 11},
    "10,000 users": {"users": 10_000, "rounds": 4},
    "100,000 users": {"users": 100_000, "rounds": 2},
    "1,000,000 users, 10,000 a round": {"users": 1_000_000, "rounds": 11, "fraction": 0.01},
    "10,000 users, one virtual hour": {
        "users": 10_000,
        "rounds": 12,
        "asynchronous": {"period_s": 300},
        "devices": "phones",
    },
}
"""Settings of the runs. In the last one, the server makes a model every five minutes."""
FLAT = 1.1
"""The cost per user counts as constant up to this multiple of the cost in a run of 100 users."""


def measure(settings: dict[str, Any]) -> dict[str, float]:
    """Simulate a run in this process. Return its cost per user and task in µs, its seconds and its peak memory."""
    marks: list[tuple[float, int]] = []

    def note(event: Event) -> None:
        if isinstance(event.data, ModelPublished):
            marks.append((time.process_time(), event.data.updates))

    began = time.monotonic()
    fedbus.simulate(**settings, train=unchanged, own_data=True, workers=1, watch=note)
    (first, _), *later = marks
    tasks = sum(updates for _, updates in later)
    return {
        "us_per_user": 1e6 * (later[-1][0] - first) / tasks,
        "seconds": time.monotonic() - began,
        "peak_mb": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024,
    }


def main() -> None:
    """Measure all sizes one after the other, and print the table and the profile of 100 users."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=SIZES, help="measure only this run, and print its figures as JSON")
    parser.add_argument("--profile", action="store_true", help="print the functions that take most of the time")
    arguments = parser.parse_args()
    if arguments.only:
        print(json.dumps(measure(SIZES[arguments.only])))
        return
    if arguments.profile:
        profile = cProfile.Profile()
        profile.runcall(measure, SIZES["100 users"])
        pstats.Stats(profile).sort_stats("tottime").print_stats(30)
        return
    results = {}
    for name in SIZES:
        argv = [sys.executable, "-m", "benchmarks.bench_simulate", "--only", name]
        results[name] = json.loads(subprocess.run(argv, capture_output=True, text=True, check=True).stdout)
    usual = results["100 users"]["us_per_user"]
    table = Table(title=f"Cost of a simulated user; constant means at most {FLAT} times that of 100 users")
    for heading in ("run", "µs of CPU per user", "relative", "whole run, s", "memory, MB"):
        table.add_column(heading, justify="left" if heading == "run" else "right")
    for name, result in results.items():
        cost = result["us_per_user"]
        table.add_row(
            name, f"{cost:.0f}", f"{cost / usual:.2f}", f"{result['seconds']:.1f}", f"{result['peak_mb']:.0f}"
        )
    Console().print(table)
    write("simulate", {"runs": results})


if __name__ == "__main__":
    main()
