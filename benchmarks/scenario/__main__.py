"""Measure the true accuracy of the main job: ``python -m benchmarks.scenario --shop FOLDER --others FOLDER``.

Each run is a simulation with the defaults of ``fedbus demo``, except for what its row names. A seed deals the photos to
other users. The tables have the last model and not the best one, so the held-out photos choose nothing.

The first call labels all photos and computes their frozen layers, which takes about an hour on two cores. Later calls
find both in the cache.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
from collections.abc import Callable, Mapping
from contextlib import closing
from functools import cache, partial
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import numpy as np
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.scenario import shop
from benchmarks.scenario.judge import OTHERS_HELP, Classes, Floats, Judge, logistic_regression, reported_samples
from fedbus.agents.core.schemas.run_config import CONVNEXT, SIGLIP
from fedbus.agents.core.schemas.setting_tables import Settings, tables_merged
from fedbus.agents.core.views.run import RunView
from fedbus.agents.labeller.label_images import label_images
from fedbus.agents.labeller.settings import LabellerSettings
from fedbus.data.dataset import Dataset, load_dataset
from fedbus.data.formats.part_names import TEST
from fedbus.tools.run_control.pretrained_artifacts import DEFAULT_MODEL, LEARNING_RATE
from fedbus.tools.run_control.resolving import PreparedRun
from fedbus.tools.scenario.photos import example_photos
from fedbus.tools.simulation.simulate import SimulationOptions, simulate
from fedbus.tools.starting.preparer import RunPreparer
from fedbus.tools.starting.request import DEMO, RunRequest

_PLAIN = {"strategy": "fedavg", "training": {"learning_rate": LEARNING_RATE, "learning_rate_decay": 1}}
ROWS: dict[str, dict[str, Settings]] = {
    "shop": {
        "5 users": {"users": 5, "examples_per_user": 20},
        "20 users": {"users": 20, "examples_per_user": 20},
        "100 users with 4 photos": {"users": 100, "examples_per_user": 4},
        "20 users, plain averaging": {"users": 20, "examples_per_user": 20, **_PLAIN},
    },
    "example": {
        "5 users": {"users": 5, "examples_per_user": 20},
        "100 users": {"users": 100, "examples_per_user": 20},
    },
    "own-classes": {
        "defaults": {},
        "88 users": {"users": 88, "examples_per_user": 20},
        "fedavg": {"strategy": "fedavg"},
        "pooled class sums": {"users": 1, "examples_per_user": 1_776},
    },
}
"""The settings of each row of each table."""
Figures = dict[str, float]
judge_of = cache(Judge)


class Outcome(NamedTuple):
    """A simulated run, with the heads of its base model and of its last one."""

    prepared: PreparedRun
    figures: Figures
    base: Floats
    last: Floats


def simulated(preparer: RunPreparer, settings: Settings) -> Outcome:
    """Prepare and simulate a run."""
    prepared = preparer.prepare(RunRequest.from_settings(settings, DEMO))
    run = simulate("benchmark", prepared.config, prepared.sources, SimulationOptions(workers=1))
    view = RunView.of(run.bus.log.without_envelopes())
    base, *trained = (view.scored[number].score.accuracy or 0.0 for number in sorted(view.scored))
    labeller = run.started.labeller_score
    newest = view.rounds[len(trained)].rules.published
    assert labeller is not None
    assert newest is not None
    figures = {
        "labeller": labeller.accuracy,
        "base model": base,
        "round 1": trained[0],
        "worst round": min(trained),
        "last round": trained[-1],
    }
    stored = run.bus.objects.contents
    heads = (np.frombuffer(stored[model.sha256], np.float32) for model in (run.started.base_model, newest.model))
    return Outcome(prepared, figures, *heads)


def forgetting(others: Path, outcome: Outcome) -> Figures:
    """Return the accuracy before and after a run on the classes of ImageNet that its photos lack."""
    files = outcome.prepared.files
    classes, features = _samples(others, files.artifacts)
    is_other = ~np.isin(classes, _classes_in(load_dataset(files.evaluated_on, verify=False)))
    accuracy = partial(judge_of(files.artifacts).accuracy, features=features[is_other], classes=classes[is_other])
    return {"others before": accuracy(outcome.base), "others after": accuracy(outcome.last)}


def without_training(outcome: Outcome) -> Figures:
    """Return the accuracy of the base model if it may only choose among the classes of the held-out photos."""
    files = outcome.prepared.files
    judge = judge_of(files.artifacts)
    held_out = load_dataset(files.evaluated_on, verify=False)
    features = judge.features(held_out.images)
    return {"restricted": judge.restricted_accuracy(outcome.base, features, _classes_in(held_out))}


@cache
def _samples(others: Path, artifacts: Path) -> tuple[Classes, Floats]:
    samples = reported_samples(others)
    return np.array(list(samples)), judge_of(artifacts).features_of_files(samples.values())


def pooled_regression(prepared: PreparedRun) -> float:
    """Return the true accuracy of a logistic regression on all photos of the users, with the same labels."""
    judge = judge_of(prepared.files.artifacts)
    users = load_dataset(prepared.files.users, verify=False)
    held_out = load_dataset(prepared.files.evaluated_on, verify=False)
    images = {str(number): image for number, image in enumerate(users.images)}
    labels = asyncio.run(label_images(images, users.classes, prepared.config.labelling, LabellerSettings())).matched
    classes = np.array([users.classes.index(name) for name in labels.values()])
    head = logistic_regression(judge.features(images[name] for name in labels), classes, len(users.classes))
    return judge.accuracy(head, judge.features(held_out.images), _classes_in(held_out))


def _classes_in(dataset: Dataset) -> Classes:
    return np.array([dataset.classes.index(entry.label) for entry in dataset.manifest.entries])


def measure(
    shared: Settings, rows: Mapping[str, Settings], seeds: int, further: Callable[[Outcome], Figures]
) -> dict[str, list[Figures]]:
    """Return the figures of each row for each seed."""
    results: dict[str, list[Figures]] = {name: [] for name in rows}
    for seed in range(seeds):
        with closing(RunPreparer()) as preparer:
            for name, settings in rows.items():
                outcome = simulated(preparer, tables_merged(shared, {**settings, "seed": seed}))
                figures = outcome.figures | further(outcome)
                print(f"seed {seed}, {name}:", *map(_percent, figures.values()), flush=True)
                results[name].append(figures)
    return results


def measure_table(name: str, arguments: argparse.Namespace, folder: Path) -> dict[str, list[Figures]]:
    """Lay out the photos of a table in a folder, and return its figures."""
    if name != "own-classes":
        photos = example_photos() if name == "example" else shop.lay_out(arguments.shop, folder, shop.imagenet_class)

        def comparisons(outcome: Outcome) -> Figures:
            return without_training(outcome) | forgetting(arguments.others, outcome)

        return measure(_job(CONVNEXT, data=photos), ROWS[name], arguments.seeds, comparisons)
    shop.lay_out(arguments.shop, folder, shop.coarse_class)
    classes = sorted(path.name for path in (folder / TEST).iterdir())
    pooled: Figures = {}

    def pooled_once(outcome: Outcome) -> Figures:
        if not pooled:
            pooled["pooled regression"] = pooled_regression(outcome.prepared)
        return pooled

    return measure(_job(SIGLIP, data=folder, classes=classes), ROWS[name], arguments.seeds, pooled_once)


def _job(labeller: str, **sources: Any) -> Settings:
    return {"sources": {"model": DEFAULT_MODEL, **sources}, "labelling": {"provider": f"model:{labeller}"}}


def _percent(share: float) -> str:
    return f"{100 * share:.1f}"


def print_table(name: str, results: Mapping[str, list[Figures]]) -> None:
    """Print the means over the seeds. The worst round is the worst of any seed."""
    columns = next(iter(results.values()))[0]
    table = Table(f"{name}, true accuracy in %", *columns)
    for row, of_seeds in results.items():
        means = {column: fmean(figures[column] for figures in of_seeds) for column in columns}
        means["worst round"] = min(figures["worst round"] for figures in of_seeds)
        table.add_row(row, *map(_percent, means.values()))
    Console().print(table)


def main() -> None:
    """Measure and print each table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--shop", type=Path, required=True, help=shop.HELP)
    parser.add_argument("--others", type=Path, required=True, help=OTHERS_HELP)
    parser.add_argument("--tables", nargs="+", choices=ROWS, default=list(ROWS))
    parser.add_argument("--seeds", type=int, default=3)
    arguments = parser.parse_args()
    for name in arguments.tables:
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
            results = measure_table(name, arguments, Path(folder))
        print_table(name, results)
        write(f"scenario-{name}", results)


if __name__ == "__main__":
    main()
