"""Measure the most that simulations could gain if a round's users were arrays without events, checks or round rules.

The array rounds take their tasks from a simulation, evaluate nothing, and must end with the same model. They run with
and without the SHA-256 of each update, which ``model.published`` needs. ``lr-mnist`` needs Debian's Fashion-MNIST.

On a 2 GHz Xeon, such a round takes 0.3 (``empty``) and 0.5 (``lr-mnist``) of the usual time. fedbus does not simulate
like that, because simulations, live runs and replays would no longer share their rules.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import time
from dataclasses import replace
from itertools import groupby
from pathlib import Path
from statistics import median

import numpy as np

from benchmarks import needs
from benchmarks.common import report
from benchmarks.peers.environments import BUILD
from benchmarks.peers.ours import rounds_of
from benchmarks.peers.simulated import unchanged
from benchmarks.peers.task import SETTINGS
from benchmarks.peers.workloads import WORKLOADS, prepare
from fedbus.agents.core.learning.fixed_point import FixedPointSum
from fedbus.agents.core.learning.limits import LARGEST_VALUE
from fedbus.agents.core.learning.selection import shuffled_batches
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import ModelPublished, TaskAssigned
from fedbus.agents.core.schemas.run_dataset import on_server
from fedbus.artifacts.engines.many_users import ManyUsersEngine
from fedbus.artifacts.manifest import STEP, load_manifest
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from tests.support.resolving import resolve_settings


def array_rounds(run: SimulatedBus, folder: Path, *, trains: bool, hashes: bool) -> float:
    """Repeat the rounds of a run whose users have equally many examples, and return the median seconds of one."""
    manifest = load_manifest(folder)
    config = run.started.config
    read = run.bus.objects.read
    kind = open_task_type(config.kind, manifest.model)
    events = [stored.event.data for stored in run.bus.log]
    engine = ManyUsersEngine(manifest, {role: folder / file.path for role, file in manifest.files_of(STEP).items()})
    model = np.frombuffer(read(run.started.base_model), np.float32)
    seconds = []
    size = config.images_per_user
    assignments = (event for event in events if isinstance(event, TaskAssigned))
    for _, group in groupby(assignments, lambda task: task.round):
        tasks = list(group)
        began = time.perf_counter()
        if trains:
            inputs = kind.inputs(np.concatenate([kind.decode(read(on_server(task.shard))).examples for task in tasks]))
            labels = np.array([task.labels for task in tasks]).ravel()
            order = np.array([shuffled_batches(range(size), config.steps.batch_size or 1, task.seed) for task in tasks])
            engine.begin(model, config.training.learning_rate, len(tasks))
            for batch in order.swapaxes(0, 1) + size * np.arange(len(tasks))[:, None]:
                engine.train_step(range(len(tasks)), [*inputs[batch]], [*labels[batch]])
        deltas = (engine.parameters() if trains else np.tile(model, (len(tasks), 1))) - model
        for row in deltas if hashes else ():
            hashlib.sha256(row).hexdigest()
        total = FixedPointSum(len(model))
        total.add_rows(deltas, [size] * len(tasks), LARGEST_VALUE)
        model = total.applied_to(model)
        seconds.append(time.perf_counter() - began)
    assert model.tobytes() == read([event for event in events if isinstance(event, ModelPublished)][-1].model)
    return median(seconds)


def main() -> None:
    """Report both workloads, as medians of five turns."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    needs.fashion_mnist()
    for name, trains in (("empty", False), ("lr-mnist", True)):
        prepare(WORKLOADS[name], folder := BUILD / "tasks" / name)
        file = resolve_settings(json.loads((folder / SETTINGS).read_text()), Path())
        turns = []
        for _ in range(5):
            options = SimulationOptions(1, together=True, predictions=False, train=None if trains else unchanged)
            run = simulate("bench", file.config, file.sources, options)
            beside = simulate("bench", file.config, file.sources, replace(options, workers=2))
            today = median(rounds_of((stored.time, stored.event.data) for stored in beside.bus.log).seconds)
            arrays = (array_rounds(run, file.files.artifacts, trains=trains, hashes=hashes) for hashes in (True, False))
            turns.append((today, *arrays))
        today, hashed, plain = map(median, zip(*turns, strict=True))
        report(f"array_rounds_{name}", ours=hashed, reference=today, unit="s", ratio_without_hashes=plain / today)


if __name__ == "__main__":
    main()
