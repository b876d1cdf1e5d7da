"""Compare the additive and the suggested model, at sites with the defaults, with models that see all rows.

Usage: ``python -m benchmarks.tables FOLDER [TABLE ...]``. The folder has a subfolder for each table, with a CSV file
for each site. ``LABELS`` names the tables; pass another one as ``TABLE=LABEL``. It needs scikit-learn.

All models are scored on the rows that the sites hold out: by the AUC, or by R² for a regression. The baselines of
scikit-learn have its defaults, and their rows are not guarded by ``--min-count``.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import mean, median
from typing import Any, NamedTuple

import numpy as np
import torch
from numpy.typing import NDArray
from scipy.special import softmax

import fedbus
from benchmarks import needs
from benchmarks.common import write
from benchmarks.fits.studies import Fitted
from benchmarks.needs import sklearn
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.artifacts.engines.sessions import InferenceSession
from fedbus.artifacts.graph_names import INPUTS
from fedbus.artifacts.sources.suggested_models import suggest_model
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.dataset import DatasetManifest
from fedbus.data.preparing.options import SourceOptions
from fedbus.data.preparing.table_rows import vectors_like
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.schema_files import read_schema
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.encode import positions_of
from fedbus.data.tables.schema import CategoryColumn
from fedbus.data.tables.table import Table
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteSetup
from fedbus.statistics.fit_graph import graph_of

LABELS = {
    "support2": "hospdead",
    "stroke": "stroke",
    "fetal": "fetal_health",
    "nmes": "health",
    "hmeq": "BAD",
    "taiwan": "default.payment.next.month",
    "fraud": "FraudFound_P",
    "azpro": "los",
    "loans": "interest_rate",
    # benchmarks/further_tables.py writes these.
    "credit_data": "Status",
    "mlc_churn": "churn",
    "hpc_data": "class",
    "flchain": "death",
    "diamonds": "price",
}
"""The label of each table. benchmarks/results.md and docs/measurements/sites.md name their sources."""
Array = NDArray[Any]


@dataclass(frozen=True)
class Rows:
    """Standardised rows [n, values], once imputed and once with NaN, and their class indices or regression targets."""

    filled: Array
    with_missing: Array
    labels: Array

    @classmethod
    def joined(cls, parts: Sequence[Rows]) -> Rows:
        """Return the rows of all parts."""
        return cls(
            np.concatenate([part.filled for part in parts]),
            np.concatenate([part.with_missing for part in parts]),
            np.concatenate([part.labels for part in parts]),
        )

    def in_own_units(self, dataset: DatasetManifest) -> Array:
        """Return the rows without their scaling, and with NaN."""
        assert dataset.scaling is not None
        return np.asarray(self.with_missing * dataset.scaling.deviation + dataset.scaling.mean, np.float32)


class Additive(NamedTuple):
    """A fit's score on all held-out rows, and its rounds."""

    score: float
    rounds: int


def write_schema(files: Mapping[str, Path], label: str, schema: Path) -> dict[str, Path]:
    """Do the work of ``fedbus site schema``. Return the files of the sites that have enough rows to take part."""
    summaries = {}
    for site, file in files.items():
        try:
            summaries[site] = summary_of(SiteSetup(file))
        except SiteProblemError as problem:
            print(f"{file} is left out: {problem.message}")
    schema.write_bytes(merged_schema(summaries, label)[0])
    return {site: files[site] for site in summaries}


def read_site(file: Path, dataset: DatasetManifest) -> list[Rows]:
    """Return a site's training rows and its held-out ones, as the site divides them."""
    with open_source(file, None, (), lambda note: None) as source:
        parts = source.divided(Split()).parts()
        return [encode(part, dataset) for part in parts if isinstance(part, Table)]


def encode(table: Table, dataset: DatasetManifest) -> Rows:
    """Encode rows with the sites' schema."""
    assert dataset.table is not None
    assert dataset.scaling is not None
    examples = vectors_like(table, dataset.table, SourceOptions(), skip_unknown=True, note=lambda note: None)
    is_missing = np.zeros(examples.values.shape, bool)
    for column, span in positions_of(dataset.table.columns):
        if not isinstance(column, CategoryColumn):
            is_missing[:, span] = examples.values[:, span] == np.float32(column.gap)
    filled = ((examples.values - dataset.scaling.mean) / dataset.scaling.deviation).astype(np.float32)
    names = [entry.label or "" for entry in examples.entries]
    labels = np.array(names, float) if dataset.continuous_label else np.array([*map(dataset.classes.index, names)])
    return Rows(filled, np.where(is_missing, np.nan, filled), labels)


def score(predicted: Array, labels: Array) -> float:
    """Return the R² of regression targets [n], or the mean AUC over the classes of probabilities [n, classes]."""
    metrics = sklearn("metrics")
    if predicted.ndim == 1:
        return float(metrics.r2_score(labels, predicted))
    return mean(float(metrics.roc_auc_score(labels == label, predicted[:, label])) for label in np.unique(labels))


def federated(schema: Path, files: Mapping[str, Path], held_out: Rows, rounds: int) -> float:
    """Rehearse a run, and return the score of its last model."""
    run = fedbus.simulate(sites=files, like=schema, rounds=rounds, skip_alone=True)
    last = [event.data for event in run.events() if isinstance(event.data, ModelPublished)][-1]
    parameters = np.frombuffer(run._bus.objects.read(last.model), "<f4")
    # The run's own AUC comes from histograms, and leaves out sites with few held-out rows.
    model = suggest_model(read_schema(schema)[0])
    torch.nn.utils.vector_to_parameters(torch.tensor(parameters), model.module.parameters())
    with torch.no_grad():
        outputs = model.module(torch.from_numpy(held_out.filled)).double()
    if model.quantity is None:
        return score(outputs.softmax(1).numpy(), held_out.labels)
    return score(outputs[:, 0].numpy() * model.quantity.deviation + model.quantity.mean, held_out.labels)


def additive(schema: Path, files: Mapping[str, Path], held_out: Rows, **settings: Any) -> Additive:
    """Rehearse a fit, and score its exported model."""
    dataset, _ = read_schema(schema)
    run = fedbus.simulate(sites=files, like=schema, model="additive", skip_alone=True, **settings)
    fitted = Fitted.of(run)
    session = InferenceSession(graph_of(fitted.model).SerializeToString())
    outputs = session.run(None, {INPUTS: held_out.in_own_units(dataset)})[0].astype(np.float64)
    return Additive(
        score=score(outputs if dataset.continuous_label else softmax(outputs, axis=1), held_out.labels),
        rounds=fitted.rounds,
    )


def boosting(training: Rows, held_out: Rows, dataset: DatasetManifest) -> float:
    """Return the score of gradient boosting, which handles missing values itself."""
    ensemble = sklearn("ensemble")
    kind = (
        ensemble.HistGradientBoostingRegressor if dataset.continuous_label else ensemble.HistGradientBoostingClassifier
    )
    # scikit-learn refuses a column that has only missing values, as some have at a single site.
    is_known = ~np.isnan(training.with_missing).all(axis=0)
    fitted = kind(random_state=0).fit(training.with_missing[:, is_known], training.labels)
    return score(_predict(fitted, held_out.with_missing[:, is_known], dataset), held_out.labels)


def linear(training: Rows, held_out: Rows, dataset: DatasetManifest) -> float:
    """Return the score of a ridge regression or a logistic regression."""
    models = sklearn("linear_model")
    model = models.Ridge() if dataset.continuous_label else models.LogisticRegression(max_iter=1000)
    fitted = model.fit(training.filled, training.labels)
    return score(_predict(fitted, held_out.filled, dataset), held_out.labels)


def _predict(fitted: Any, values: Array, dataset: DatasetManifest) -> Array:
    """Return regression targets, or the probabilities of all classes, also of those that the training rows lack."""
    if dataset.continuous_label:
        return np.asarray(fitted.predict(values))
    probabilities = np.zeros((len(values), len(dataset.classes)))
    probabilities[:, fitted.classes_] = fitted.predict_proba(values)
    return probabilities


def scores_alone(trainings: Sequence[Rows], held_out: Rows, dataset: DatasetManifest) -> list[float]:
    """Return the score of the better baseline at each site that has more than one label."""
    can_learn = [rows for rows in trainings if len(np.unique(rows.labels)) > 1]
    baselines: list[Callable[[Rows, Rows, DatasetManifest], float]] = [linear, boosting]
    return [max(fit(rows, held_out, dataset) for fit in baselines) for rows in can_learn]


def compare(folder: Path, label: str, rounds: int) -> dict[str, float]:
    """Return the score of each model for the table in a folder."""
    with tempfile.TemporaryDirectory() as work:
        schema = Path(work) / "schema.json"
        files = write_schema({file.stem: file for file in sorted(folder.glob("*.csv"))}, label, schema)
        dataset, _ = read_schema(schema)
        sites = [read_site(file, dataset) for file in files.values()]
        trainings = [parts[0] for parts in sites]
        pooled = Rows.joined(trainings)
        held_out = Rows.joined([part for parts in sites for part in parts[1:]])
        alone = scores_alone(trainings, held_out, dataset)
        from_sums = additive(schema, files, held_out)
        return {
            "additive": from_sums.score,
            "its rounds": from_sums.rounds,
            "suggested": federated(schema, files, held_out, rounds),
            "pooled linear": linear(pooled, held_out, dataset),
            "pooled boosting": boosting(pooled, held_out, dataset),
            "median site alone": median(alone),
            "best site alone": max(alone),
        }


def print_row(name: str, scores: Mapping[str, float]) -> None:
    """Print a row of a Markdown table."""
    cells = [f"{value:.3f}" if isinstance(value, float) else str(value) for value in scores.values()]
    print("|", " | ".join([name, *cells]), "|", flush=True)


def main() -> None:
    """Print a row for each table, and the means."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("tables", nargs="*", metavar="TABLE[=LABEL]", help="default: the known ones in the folder")
    parser.add_argument("--rounds", type=int, default=10)
    arguments = parser.parse_args()
    needs.packages("sklearn")
    labels = {}
    tables_in_folder = [name for name in LABELS if (arguments.folder / name).is_dir()]
    for table in arguments.tables or tables_in_folder:
        name, _, label = table.partition("=")
        if not label and name not in LABELS:
            parser.error(f"the label of {name} is unknown; write {name}=LABEL")
        labels[name] = label or LABELS[name]
    if not labels:
        parser.error(f"{arguments.folder} has none of {', '.join(LABELS)}; name its tables as TABLE=LABEL")
    # Each site would log its notes on the data.
    logging.disable(logging.WARNING)
    results: dict[str, dict[str, float]] = {}
    for name, label in labels.items():
        scores = compare(arguments.folder / name, label, arguments.rounds)
        if not results:
            print("|", " | ".join(["table", *scores]), "|")
        results[name] = scores
        print_row(name, scores)
    print_row("mean", {model: mean(row[model] for row in results.values()) for model in scores})
    write("tables", results)


if __name__ == "__main__":
    main()
