"""Measure what the additive model loses if each site has ``--epsilon``, beside the same model without noise.

Usage: ``python -m benchmarks.fits.noise FOLDER [TABLE ...] [--seeds 5]``, with a folder of ``benchmarks.tables``. It
needs scikit-learn. The sites pay for their summaries, and the schema comes from those. The coordinator knows only the
classes of the label beforehand. All models have the same training rows, and get exact scores on the same other rows.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import mean, median

import numpy as np

from benchmarks import needs, tables
from benchmarks.common import write
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.privacy.masks import RandomBytes
from fedbus.agents.core.privacy.row_budget import cost_of, with_noise
from fedbus.coordinator.common_schema import merged_schema
from fedbus.data.dataset import DatasetManifest
from fedbus.data.sites.reading import open_source
from fedbus.data.sites.schema_files import read_schema
from fedbus.data.sites.split_rule import Split
from fedbus.data.tables.single_cells import cells_of, values_of
from fedbus.sites.learner import SiteSetup
from fedbus.sites.records.budget import RowBudget
from fedbus.sites.statistics.private.summary import pay_for_summary, private_summary
from fedbus.statistics.fits.formula import Rows, formula_of
from fedbus.statistics.fits.likelihoods.row_terms import log_probabilities
from fedbus.statistics.fits.model import TableModel, read_model
from fedbus.statistics.fits.noisy.fit import NoisyFit
from fedbus.statistics.fits.registry import fit_named

EPSILONS = (3.0, 8.0)


def noisy_schema(
    files: Mapping[str, Path], label: str, classes: Sequence[str], epsilon: float, random_bytes: RandomBytes
) -> tuple[DatasetManifest, float]:
    """Return the schema from summaries with noise, and the ε that is left."""
    summaries = {}
    with tempfile.TemporaryDirectory() as work:
        for site, file in files.items():
            budget = RowBudget(Path(work, site), epsilon, random_bytes=random_bytes)
            summaries[site] = private_summary(SiteSetup(file), budget)
            pay_for_summary(summaries[site], budget)
        schema = Path(work, "schema.json")
        schema.write_bytes(merged_schema(summaries, label, classes=classes)[0])
        return read_schema(schema)[0], budget.status().left


def divided_rows(file: Path, dataset: DatasetManifest) -> list[Rows]:
    """Return a site's labelled training rows and held-out rows, as it divides them without noise."""
    schema = dataset.table
    assert schema is not None
    with open_source(file, None, (), lambda note: None) as source:
        table = source.contents.table
        notation = source.contents.notation
        values = [
            values_of(column, cells_of(table, column.name), notation) for column in (*schema.columns, schema.label)
        ]
        rows = Rows(formula_of(schema, dataset.scaling), np.array(values))
        parts = [rows[indices] for indices in source.divided(Split()).rows()]
    return [part[~np.isnan(part.labels)] for part in parts]


def fitted(fit: NoisyFit, sites: Sequence[Rows], random_bytes: RandomBytes) -> TableModel:
    """Return the result of a fit. Masks would not change the totals."""
    solved = fit.start(sites[0].formula)
    for stage in fit.stages:
        cost = cost_of(fit.epsilon) * stage.share * fit.sharing
        answers = [with_noise(fit.sums(rows, solved.model), cost, random_bytes) for rows in sites]
        solved = fit.solve(np.sum(answers, axis=0) / UNIT, solved.model, ())
    return read_model(solved.model)


def score_of(model: TableModel, parts: Sequence[Rows]) -> float:
    """Return the AUC, or R² for a continuous outcome."""
    rows = Rows(model.formula, np.hstack([part.columns for part in parts]))
    predictors = model.predictors(rows)
    label = model.formula.label
    if label.levels:
        return tables.score(np.exp(log_probabilities(predictors)).T, rows.labels.astype(np.int64))
    return tables.score(label.centre + label.spread * predictors[0], rows.labels)


def compare(folder: Path, label: str, seeds: int) -> dict[str, float]:
    """Return the mean score of each model for the table in a folder."""
    with tempfile.TemporaryDirectory() as work:
        schema = Path(work, "schema.json")
        files = tables.write_schema({file.stem: file for file in sorted(folder.glob("*.csv"))}, label, schema)
        exact, _ = read_schema(schema)
        sites = [tables.read_site(file, exact) for file in files.values()]
        held_out = tables.Rows.joined([part for parts in sites for part in parts[1:]])
        baselines = {
            "no noise": tables.additive(schema, files, held_out)[0],
            "median site alone": median(tables.scores_alone([parts[0] for parts in sites], held_out, exact)),
        }
    scores = defaultdict[str, list[float]](list)
    for seed in range(seeds):
        random_bytes = np.random.default_rng(seed).bytes
        for epsilon in EPSILONS:
            dataset, left = noisy_schema(
                files, label, () if exact.continuous_label else exact.classes, epsilon, random_bytes
            )
            trainings, held_outs = zip(*(divided_rows(file, dataset) for file in files.values()), strict=True)
            for name, sharing in (("own", 1), ("shared", len(files))):
                model = fitted(NoisyFit(fit_named("additive"), left, len(files), sharing), trainings, random_bytes)
                scores[f"ε = {epsilon:g}, {name}"].append(score_of(model, held_outs))
    return baselines | {name: mean(values) for name, values in scores.items()}


def main() -> None:
    """Print a row for each table, the means, and their losses."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("tables", nargs="*", help="default: the known ones in the folder")
    parser.add_argument("--seeds", type=int, default=5)
    arguments = parser.parse_args()
    needs.packages("sklearn")
    known = [name for name in tables.LABELS if (arguments.folder / name).is_dir()]
    if not known or {*arguments.tables} - {*known}:
        parser.error(f"the known tables in {arguments.folder} are: {', '.join(known) or 'none'}")
    # Each site would log its notes on the data.
    logging.disable(logging.WARNING)
    results: dict[str, dict[str, float]] = {}
    for name in arguments.tables or known:
        scores = compare(arguments.folder / name, tables.LABELS[name], arguments.seeds)
        if not results:
            print("|", " | ".join(["table", *scores]), "|")
        results[name] = scores
        tables.print_row(name, scores)
    means = {model: mean(row[model] for row in results.values()) for model in scores}
    tables.print_row("mean", means)
    tables.print_row("loss", {model: means["no noise"] - score for model, score in means.items()})
    write("noise", results)


if __name__ == "__main__":
    main()
