"""Compare the time and memory of each aggregation strategy with those of the same rule in Flower.

Each measurement has its own process. It begins with the encoded updates of a round and ends with the new model. The
updates are generated beforehand. Only one of them counts for the memory of fedbus. It adds updates as they arrive, and
writes them to a temporary file if the strategy needs all of them. Flower has a separate environment.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import time
from typing import Any

import numpy as np
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.memory import peak_growth_mb, resident_mb
from benchmarks.peers.environments import environment, python_of
from fedbus.agents.core.learning.encodings import clipped_parts
from fedbus.agents.core.learning.limits import LARGEST_VALUE
from fedbus.agents.core.strategies.registry import create_strategy
from fedbus.agents.core.strategies.strategy import LocalWork, Step, needs_work

RULES: dict[str, tuple[dict[str, Any], str | None, dict[str, Any]]] = {
    "fedavg": ({}, "FedAvg", {}),
    "anchored": ({}, None, {}),
    "fedavgm": ({}, "FedAvgM", {"server_momentum": 0.9}),
    "fedadagrad": ({}, "FedAdagrad", {}),
    "fedadam": ({}, "FedAdam", {}),
    "fedyogi": ({}, "FedYogi", {}),
    "median": ({}, "FedMedian", {}),
    "trimmed-mean": ({"cut": 0.2}, "FedTrimmedAvg", {"beta": 0.2}),
    "krum": ({"hostile": 20}, "Krum", {"num_malicious_clients": 20}),
    "multi-krum": ({"hostile": 20}, "Krum", {"num_malicious_clients": 20, "num_clients_to_keep": 80}),
    "bulyan": ({"hostile": 20}, "Bulyan", {"num_malicious_clients": 20, "to_keep": 0}),
    "centred-clipping": ({}, None, {}),
    "fednova": ({}, None, {}),
    "scaffold": ({}, None, {}),
}
"""For each strategy: its settings, and the class and settings of the same rule in Flower's package, if it has one."""
MAX_S = 900.0
"""Seconds after which a measurement is stopped. Flower's Bulyan compares all updates anew for each one it selects."""


def measure(strategy: str, parameters: int, updates: int) -> dict[str, float]:
    """Make the model of one round in this process. Return the seconds, the CPU time and the memory."""
    rule = create_strategy(strategy, RULES[strategy][0])
    encoded = [
        np.random.default_rng(seed).normal(0, 0.01, parameters).astype("<f4").tobytes() for seed in range(updates)
    ]
    before = resident_mb() - len(encoded[0]) / 2**20
    after = {name: np.zeros(parameters, np.float32) for name in rule.VECTORS}
    step = Step(1, np.zeros(parameters, np.float32), None, np.zeros(parameters, np.float32), after, updates)
    began = time.perf_counter(), time.process_time()
    accumulator = rule.new_accumulator(parameters)
    for user, data in enumerate(encoded):
        parts = clipped_parts(data, "float32", parameters, largest=LARGEST_VALUE, check=False)
        if needs_work(accumulator):
            accumulator.add_trained(f"user-{user}", parts, 20, LocalWork(10, 0.05, 0.0))
        else:
            accumulator.add(f"user-{user}", parts, 20)
    rule.step(accumulator, step)
    wall = time.perf_counter() - began[0]
    cpu = time.process_time() - began[1]
    return {"seconds": wall, "cpu_s": cpu, "memory_mb": peak_growth_mb(before)}


def _run(command: list[str]) -> dict[str, float] | None:
    """Return what a measurement prints, or None if it takes too long."""
    try:
        done = subprocess.run(command, env=environment(), stdout=subprocess.PIPE, check=True, timeout=MAX_S)
    except subprocess.TimeoutExpired:
        return None
    result: dict[str, float] = json.loads(done.stdout.splitlines()[-1])
    return result


def _peer(strategy: str, parameters: int, updates: int) -> dict[str, float] | None:
    _, name, settings = RULES[strategy]
    given = {"flower": name, "with": settings, "parameters": parameters, "updates": updates}
    return _run([python_of("flower"), "-m", "benchmarks.peers.flower.combine", json.dumps(given)])


def main() -> None:
    """Measure all strategies one after the other, and print a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--strategies", default=",".join(RULES), help="default: all")
    parser.add_argument("--parameters", default="100000,1000000", help="sizes of the model; default: %(default)s")
    parser.add_argument("--updates", type=int, default=100, help="updates in the round; default: %(default)s")
    parser.add_argument("--only", action="store_true", help="measure one strategy of fedbus, and print JSON")
    arguments = parser.parse_args()
    names = arguments.strategies.split(",")
    sizes = [int(size) for size in arguments.parameters.split(",")]
    if unknown := sorted(set(names) - set(RULES)):
        parser.error(f"unknown strategy: {', '.join(unknown)}; choose from {', '.join(RULES)}")
    if arguments.only:
        print(json.dumps(measure(names[0], sizes[0], arguments.updates)))
        return
    results = {}
    for size in sizes:
        table = Table("strategy", "fedbus, s", "Flower, s", "fedbus, MiB", "Flower, MiB", title=f"{size:,} parameters")
        for name in names:
            print(f"{name}, {size:,} parameters", file=sys.stderr, flush=True)
            own = [sys.executable, "-m", "benchmarks.bench_strategies", "--only", "--strategies", name]
            ours = _run([*own, "--parameters", str(size), "--updates", str(arguments.updates)])
            theirs = _peer(name, size, arguments.updates) if RULES[name][1] else None
            results[f"{name} {size}"] = {"fedbus": ours, "flower": theirs}
            missing = f"> {MAX_S:.0f}" if RULES[name][1] else "–"
            columns = [(one, key) for key in ("seconds", "memory_mb") for one in (ours, theirs)]
            table.add_row(name, *(f"{one[key]:.3g}" if one else missing for one, key in columns))
        Console().print(table)
    write("strategies", {"updates": arguments.updates, "results": results})


if __name__ == "__main__":
    main()
