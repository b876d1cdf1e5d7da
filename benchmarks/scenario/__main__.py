"""Measure the true accuracy of the main job: ``python -m benchmarks.scenario --shop FOLDER --others FOLDER``.

Each run is a simulation with the defaults of ``fedbus demo``, except for what its row names. A seed deals the photos to
other users. The tables have the last model and not the best one, so the held-out photos choose nothing. The tables
``parts`` and ``example`` also have heads that need no federated training.

The first call labels all photos and computes their frozen layers, which takes about an hour on two cores. Later calls
find both in the cache.
"""

from __future__ import annotations

import argparse
import tempfile
from collections import defaultdict
from contextlib import closing
from functools import cache
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from rich.console import Console
from rich.table import Table

from benchmarks.common import write
from benchmarks.scenario import shop
from benchmarks.scenario.judge import OTHERS_HELP, Classes, Floats, Judge, reported_samples
from benchmarks.scenario.simpler_heads import refitted, restricted, with_raised_biases
from fedbus.agents.core.schemas.events import ImagesLabelled
from fedbus.agents.core.schemas.run_config import CONVNEXT
from fedbus.agents.core.schemas.setting_tables import Settings, tables_merged
from fedbus.data.dataset import load_dataset
from fedbus.preparing.models.pretrained import DEFAULT_MODEL
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.request import RunRequest
from fedbus.requests.resolving import PreparedRun
from fedbus.runs.views.run import RunView
from fedbus.scenario.photos import TEACHER, example_photos
from fedbus.simulation.simulate import SimulationOptions, simulate

_TWENTY_USERS = {"users": 20, "examples_per_user": 20}
_FEDAVG = {"strategy": "fedavg"}
_NO_COPIES = {"training": {"augmentations": 0}}
PARTS = "parts"
EXAMPLE = "example"
DEFAULTS = "the defaults"
ROWS: dict[str, dict[str, Settings]] = {
    PARTS: {
        DEFAULTS: _TWENTY_USERS,
        "no copies": _TWENTY_USERS | _NO_COPIES,
        "fedavg": _TWENTY_USERS | _FEDAVG,
        "fedavg, no copies": _TWENTY_USERS | _FEDAVG | _NO_COPIES,
    },
    "shop": {
        "5 users": {"users": 5, "examples_per_user": 20},
        "100 users with 4 photos": {"users": 100, "examples_per_user": 4},
    },
    EXAMPLE: {DEFAULTS: {"users": 100, "examples_per_user": 20}},
}
"""The settings of each simulated row of each table."""
RAISED_BY = 3.0
"""What a row adds to the biases of the users' classes. It was chosen after a look at the shop's test photos."""
Figures = dict[str, float]
Results = dict[str, list[Figures]]
"""The figures of each row for each seed."""
judge_of = cache(Judge)


class Outcome(NamedTuple):
    """A simulated run: its figures, the heads of its base model and its last one, and the users' labelled photos."""

    prepared: PreparedRun
    figures: Figures
    base: Floats
    last: Floats
    photos: list[NDArray[np.uint8]]
    labels: Classes


def simulated(preparer: RunPreparer, settings: Settings) -> Outcome:
    """Prepare and simulate a run."""
    prepared = preparer.prepare(RunRequest.from_settings(settings))
    run = simulate("benchmark", prepared.config, prepared.sources, SimulationOptions(workers=1))
    events = list(run.bus.log.without_envelopes())
    view = RunView.of(events)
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
        "result": trained[-1],
    }
    objects = run.bus.objects.contents
    base_head = np.frombuffer(objects[run.started.base_model.sha256], np.float32)
    last_head = np.frombuffer(objects[newest.model.sha256], np.float32)
    photos = []
    labels = []
    for data in (stored.event.data for stored in events):
        if isinstance(data, ImagesLabelled):
            shard = judge_of(prepared.files.artifacts).photos_in(objects[data.shard.sha256])
            photos += [photo for photo, label in zip(shard, data.labels, strict=True) if label is not None]
            labels += [label for label in data.labels if label is not None]
    return Outcome(prepared, figures, base_head, last_head, photos, np.array(labels))


def simpler_heads(outcome: Outcome) -> dict[str, Floats]:
    """Return heads that need no federated training, from the same photos and labels as a run."""
    features = judge_of(outcome.prepared.files.artifacts).features(outcome.photos)
    true_classes = load_dataset(outcome.prepared.files.evaluated_on, verify=False).labels
    return {
        "base model": outcome.base,
        "restricted": restricted(outcome.base, outcome.labels),
        "restricted to the true classes": restricted(outcome.base, true_classes),
        f"{RAISED_BY:g} added to biases": with_raised_biases(outcome.base, outcome.labels, RAISED_BY),
        "biases alone, pooled": refitted(outcome.base, features, outcome.labels, fits_weights=False),
        "whole head, pooled": refitted(outcome.base, features, outcome.labels, fits_weights=True),
    }


def figures_of(head: Floats, outcome: Outcome, others: Path) -> Figures:
    """Return a head's accuracy on a run's held-out photos, and on the classes of ImageNet that these lack."""
    files = outcome.prepared.files
    judge = judge_of(files.artifacts)
    held_out = load_dataset(files.evaluated_on, verify=False)
    true_classes = np.array([held_out.classes.index(entry.label) for entry in held_out.manifest.entries])
    classes, features = _samples(others, files.artifacts)
    is_other = ~np.isin(classes, true_classes)
    return {
        "result": judge.accuracy(head, judge.features(held_out.images), true_classes),
        "other classes": judge.accuracy(head, features[is_other], classes[is_other]),
    }


@cache
def _samples(others: Path, artifacts: Path) -> tuple[Classes, Floats]:
    samples = reported_samples(others)
    return np.array(list(samples)), judge_of(artifacts).features_of_files(samples.values())


def rows_of(name: str, outcome: Outcome, others: Path) -> dict[str, Figures]:
    """Return the figures of a simulated row. The defaults come with the rows of the simpler heads."""
    rows = {}
    if name == DEFAULTS:
        rows = {row: figures_of(head, outcome, others) for row, head in simpler_heads(outcome).items()}
    before = figures_of(outcome.base, outcome, others)
    after = figures_of(outcome.last, outcome, others)
    rows[name] = outcome.figures | {"others before": before["other classes"], "other classes": after["other classes"]}
    return rows


def measure_table(table: str, arguments: argparse.Namespace, folder: Path) -> Results:
    """Lay out the photos of a table in a folder, and return its figures."""
    if table == EXAMPLE:
        photos, teacher = example_photos(), TEACHER
    else:
        photos, teacher = shop.lay_out(arguments.shop, folder, shop.imagenet_class), CONVNEXT
    job = {"sources": {"model": DEFAULT_MODEL, "data": photos}, "labelling": {"provider": f"model:{teacher}"}}
    results: Results = defaultdict(list)
    for seed in range(arguments.seeds):
        with closing(RunPreparer()) as preparer:
            for name, settings in ROWS[table].items():
                outcome = simulated(preparer, tables_merged(job, {**settings, "seed": seed}))
                for row, figures in rows_of(name, outcome, arguments.others).items():
                    print(f"seed {seed}, {row}:", *map(_percent, figures.values()), flush=True)
                    results[row].append(figures)
    return results


def _percent(share: float) -> str:
    return f"{100 * share:.1f}"


def print_table(name: str, results: Results) -> None:
    """Print the means over the seeds. The worst round is the worst of any seed."""
    columns = max((of_seeds[0] for of_seeds in results.values()), key=len)
    table = Table(f"{name}, true accuracy in %", *columns)
    for row, of_seeds in results.items():
        cells = dict.fromkeys(columns, "")
        for column in of_seeds[0]:
            summarise = min if column == "worst round" else fmean
            cells[column] = _percent(summarise([figures[column] for figures in of_seeds]))
        table.add_row(row, *cells.values())
    Console().print(table)


def main() -> None:
    """Measure and print each table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--shop", type=Path, help=shop.HELP)
    parser.add_argument("--others", type=Path, required=True, help=OTHERS_HELP)
    parser.add_argument("--tables", nargs="+", choices=ROWS, default=list(ROWS))
    parser.add_argument("--seeds", type=int, default=3)
    arguments = parser.parse_args()
    if not arguments.others.is_dir():
        raise SystemExit(f"{arguments.others} is missing. Name {OTHERS_HELP}.")
    if not arguments.shop and arguments.tables != [EXAMPLE]:
        parser.error(f"--shop is required, except with --tables {EXAMPLE}")
    for name in arguments.tables:
        with tempfile.TemporaryDirectory(prefix="fedbus-bench-") as folder:
            results = measure_table(name, arguments, Path(folder))
        print_table(name, results)
        write(f"scenario-{name}", results)


if __name__ == "__main__":
    main()
