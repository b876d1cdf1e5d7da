"""Compare two Dask workers with two local processes, and with Flower on Ray: ``python -m benchmarks.cluster``.

Name ``sweep``, ``users`` or ``cifar-slice`` to measure only these. It fails if a model differs on the cluster.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import fedbus
from benchmarks import needs
from benchmarks.cluster.machines import build_network, dask_cluster, ray_cluster, traffic
from benchmarks.common import report
from benchmarks.peers.environments import BUILD, environment, python_of
from benchmarks.peers.ours import rounds_of
from benchmarks.peers.task import SETTINGS, Rounds
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.bus.schemas.envelope import Stored
from fedbus.simulation.simulate import SimulationOptions, simulate
from tests.support.resolving import resolve_settings

CIFAR = BUILD / "tasks" / "cifar-slice"
ROUNDS = 8
LINK_BYTES_S = 125e6
"""A link of 1 Gbit/s."""


class Result(NamedTuple):
    """The seconds and the digest of some work, and the caller's clock, CPU time and bytes after each part of it."""

    seconds: float
    digest: str
    marks: list[tuple[float, float, int]]
    accuracy: float = 0.0


def _mark() -> tuple[float, float, int]:
    return time.monotonic(), time.process_time(), traffic()


def _sweep(cluster: str | None, after_run: Callable[[], None] = lambda: None) -> Result:
    began = time.monotonic()
    marks = []

    def watch(line: str) -> None:
        marks.append(_mark())
        after_run()

    result = fedbus.sweep(
        rounds=3, seeds=4, grid={"strategy": ["fedavg", "median"]}, workers=2, cluster=cluster, watch=watch
    )
    assert not result.problems, result.problems
    return Result(time.monotonic() - began, result.digest, marks[1:])


def _simulation(settings: dict[str, Any], cluster: str | None, *, together: bool) -> Result:
    run = resolve_settings(settings, Path())
    marks = {}

    def watch(stored: Stored) -> None:
        if isinstance(data := stored.event.data, ModelPublished):
            marks[data.model.sha256] = _mark()

    options = SimulationOptions(2, together=together, predictions=False, watch=watch, cluster=cluster)
    log = simulate("bench", run.config, run.sources, options).bus.log
    rounds = rounds_of((stored.time, stored.event.data) for stored in log.without_envelopes())
    print(f"  {cluster or 'here'}: the first round took {rounds.seconds[0]:.1f} s", flush=True)
    return Result(fmean(rounds.seconds[1:]), [*marks][-1], [*marks.values()], rounds.accuracies[-1])


def _race(name: str, work: Callable[[str | None], Result], tasks: int, goal: str) -> Result:
    """Measure here, on two new clusters, and here again. ``tasks`` lie between two marks. Return the cluster's mean."""
    print(f"measuring {name}", flush=True)
    here = [work(None)]
    there = []
    for _ in range(2):
        with dask_cluster() as (address, _):
            there.append(work(address))
    here.append(work(None))
    assert len({timing.digest for timing in here + there}) == 1, "the models differ"
    marks = there[-1].marks
    seconds = fmean(timing.seconds for timing in there)
    wall, cpu, size = (
        (last - first) / (len(marks) - 1) / tasks for first, last in zip(marks[0], marks[-1], strict=True)
    )
    report(
        f"cluster_{name}",
        ours=seconds,
        reference=fmean(timing.seconds for timing in here),
        unit="s",
        goal=goal,
        digest=here[0].digest,
        worker_ms_per_task=2e3 * wall,
        caller_ms_per_task=1e3 * cpu,
        caller_kb_per_task=size / 1e3,
        workers_that_fill_the_callers_core=round(2 * wall / cpu),
        workers_that_fill_1_gbit_s=round(2 * wall * LINK_BYTES_S / size),
    )
    return there[-1]._replace(seconds=seconds)


def sweep() -> None:
    """Time eight runs of the default task. Then repeat them, and kill a worker after the first."""
    digest = _race("sweep", _sweep, 1, "at most 1.15").digest
    with dask_cluster() as (address, worker):
        print(f"digest with a killed worker: {(again := _sweep(address, worker.close).digest)}")
    assert again == digest


def users() -> None:
    """Time the later rounds of the default model with many small users."""
    settings = {"users": 1000, "images_per_user": 2, "rounds": 5, "training": {"select": "all"}}
    _race("users", lambda cluster: _simulation(settings, cluster, together=False), 1000, "")


def cifar_slice() -> None:
    """Time the later rounds of this workload, also with Flower."""
    settings = json.loads((CIFAR / SETTINGS).read_text())
    with ray_cluster() as address, (BUILD / "flower-on-ray.log").open("w") as log:
        command = [python_of("flower"), "-m", "benchmarks.peers.flower.simulation", str(CIFAR), str(CIFAR / "ray.json")]
        subprocess.run([*command, address], env=environment(), stdout=log, stderr=log, check=True, timeout=1800)
    ours = _race("cifar-slice", lambda cluster: _simulation(settings, cluster, together=True), 50, "at most 1.3")
    flower = Rounds.model_validate_json((CIFAR / "ray.json").read_text())
    report("cluster_flower", ours=ours.seconds, reference=fmean(flower.seconds[1:]), unit="s", goal="at most 0.5")
    assert abs(flower.accuracies[-1] - ours.accuracy) < 0.02, "the accuracies differ"


def main() -> None:
    """Prepare the workload, and start again in namespaces without a way to other machines."""
    parts = {"sweep": sweep, "users": users, "cifar-slice": cifar_slice}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", choices=parts, help="default: all")
    names = parser.parse_args().parts or list(parts)
    needs.programs("unshare", "ip")
    if os.getpid() != 1:
        CIFAR.mkdir(parents=True, exist_ok=True)
        if "cifar-slice" in names:
            from benchmarks.peers.workloads import WORKLOADS, prepare

            prepare(WORKLOADS["cifar-slice"].lasting(ROUNDS), CIFAR)
            python_of("flower")
        os.execvp("unshare", ["unshare", "-rnp", "--kill-child", "--mount-proc", *sys.orig_argv])
    build_network()
    for name in filter(names.__contains__, parts):
        parts[name]()


if __name__ == "__main__":
    main()
