"""Compare sites of fedbus with Flower's deployment. Both run the client app in ``flower/site_app``."""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import numpy as np
from rich import box
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.peers.environments import python_of, usage_of
from benchmarks.peers.federation import INITIAL, MODEL, ROUNDS, SITES, Federated
from benchmarks.peers.table import OURS
from benchmarks.peers.task import Vector

FLOWER = "flower-deployed"
SITE_WORKLOADS = {"sites-small": (62_000, 6), "sites-400mb": (100_000_000, 3)}
"""The numbers of parameters and rounds. The small model is as large as that of Flower's PyTorch quickstart."""
TOLERANCE = 1e-6
"""Largest allowed difference in a parameter or a loss. Flower adds in float32."""
_TENSOR_VALUES = 2_000_000
_COLUMNS = {
    "later_round_s": ("later rounds, s", 1),
    "server_bytes": ("server, MiB", 2**20),
    "peak_bytes": ("with sites, MiB", 2**20),
    "wall_s": ("whole command, s", 1),
    "cpu_s": ("CPU, s", 1),
}


class Learned(NamedTuple):
    """The last model of a run, and the loss of each round."""

    model: Vector
    losses: Sequence[float]

    def distance(self, other: Learned) -> float:
        """Return the largest difference in a parameter or a loss. It is infinite if one is missing or not a number."""
        if (len(self.model), len(self.losses)) != (len(other.model), len(other.losses)):
            return np.inf
        gaps = np.abs(self.model - other.model).max(), *np.abs(np.subtract(self.losses, other.losses))
        return float(np.nan_to_num(np.max(gaps), nan=np.inf))


def _write_initial(path: Path, parameters: int) -> None:
    values = np.random.default_rng(0).random(parameters, np.float32)
    tensors = np.array_split(values, max(10, parameters // _TENSOR_VALUES))
    np.savez(path, allow_pickle=False, **{f"layer{index:03}": tensor for index, tensor in enumerate(tensors)})


def _run(name: str, parameters: int, rounds: int) -> tuple[dict[str, Any], Learned]:
    with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
        out = Path(folder)
        _write_initial(out / INITIAL, parameters)
        command = [sys.executable, "-m", "benchmarks.peers.federation", name, python_of("flower"), str(rounds), folder]
        usage = usage_of(command, out)
        result = Federated.model_validate_json((out / ROUNDS).read_text())
        figures = asdict(usage) | result.model_dump() | {"later_round_s": result.later_round_s}
        return figures, Learned(np.fromfile(out / MODEL, np.float32), result.losses)


def race_sites(workload: str, names: Sequence[str], repeat: int, rounds: int | None) -> list[str]:
    """Run a workload with those of the frameworks that have sites, and report it. Return the problems."""
    runs: dict[str, list[dict[str, Any]]] = {name: [] for name in names if name in (OURS, FLOWER)}
    if not runs:
        print(f"{workload}: left out, because only {OURS} and {FLOWER} have sites")
        return []
    parameters, usual_rounds = SITE_WORKLOADS[workload]
    print(f"{workload}: {len(SITES)} sites train and evaluate {parameters:,} parameters", flush=True)
    first = None
    distance = 0.0
    for turn in range(1, repeat + 1):
        for name, own_runs in runs.items():
            try:
                figures, learned = _run(name, parameters, rounds or usual_rounds)
            except RuntimeError as error:
                return [f"{workload}: {error}"]
            first = first or learned
            distance = max(distance, learned.distance(first))
            own_runs.append(figures)
            spent = "{wall_s:.1f} s, {later_round_s:.3g} s a round, other load {others_cores:.1f} cores".format(
                **figures
            )
            print(f"  {turn}/{repeat} {name}: {spent}", flush=True)
    results = {}
    for name, repetitions in runs.items():
        results[name] = {key: median(run[key] for run in repetitions) for key in _COLUMNS}
    ratios = {key: results[OURS][key] / results[FLOWER][key] for key in _COLUMNS if len(runs) == 2}
    differ = f"parameters and losses differ by up to {distance:.1e}"
    table = Table("", *(heading for heading, _ in _COLUMNS.values()), title=workload, caption=differ, box=box.SIMPLE)
    for name, result in results.items():
        table.add_row(name, *(f"{result[key] / unit:.{2 if unit == 1 else 0}f}" for key, (_, unit) in _COLUMNS.items()))
    if ratios:
        table.add_row("ratio", *(f"{ratio:.3f}" for ratio in ratios.values()))
    Console(width=120).print(table)
    write(f"peers_{workload}", {"results": results, "fedbus_over": ratios, "distance": distance, "runs": runs})
    return [f"{workload}: {differ}"] if distance > TOLERANCE else []
