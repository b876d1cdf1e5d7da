"""Try whether a few pairs of columns close the gap between the additive model and boosting.

Usage: ``python -m benchmarks.fits.pairs FOLDER [TABLE ...]``, with tables of ``benchmarks.tables`` that have classes.

The coordinator would choose the pairs from each site's sums of residuals in the cells of all pairs. This program gives
it these sums without any rule, and counts the cells that the rules would forbid. It then fits the pooled rows with an
effect for each cell of the best pairs. So the gain is that without the sites' rules.

fedbus fits no pairs, because they gain too little for what they reveal. Of hmeq, fraud, taiwan and fetal, only fraud
gains more than 0.003 in AUC, from 0.817 to 0.872. A third of its cells have fewer than 10 rows at a site, and a tenth
have a single row.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
from itertools import combinations
from pathlib import Path

import numpy as np

from benchmarks import needs
from benchmarks.common import write
from benchmarks.fits.studies import sites_in
from benchmarks.tables import LABELS, Array, Rows, boosting, read_site, score, write_schema
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.data.sites.schema_files import read_schema
from fedbus.statistics.fits.formula import Rows as FitRows
from fedbus.statistics.fits.formula import Variable, formula_of
from fedbus.statistics.fits.likelihoods.row_terms import log_probabilities
from fedbus.statistics.fits.local import fitted_alone
from fedbus.statistics.fits.model import TableModel

PAIRS = 5
QUARTILES = (0.25, 0.5, 0.75)
MOST_PARTS = 64
"""More than the categories of a column, with "other" and the gap."""
SHRINKAGE = 5.0
"""Keeps a cell with a few rows from deciding the choice."""


def parts_of(rows: FitRows, training: FitRows) -> Array:
    """Return the category or the quarter of each input, [inputs, n]. The quarters are those of the training rows."""
    parts = []
    for variable, values, known in zip(rows.formula.inputs, rows.columns, training.columns, strict=False):
        part = values if variable.levels else np.searchsorted(np.nanquantile(known, QUARTILES), values)
        parts.append(np.where(np.isnan(values), 0, part + 1))
    return np.array(parts, np.int64)


def cells_of(parts: Array, pair: tuple[int, int]) -> Array:
    """Return the index of each row's cell."""
    return np.asarray(parts[pair[0]] * MOST_PARTS + parts[pair[1]])


def strength(cells: Array, probabilities: Array, labels: Array) -> float:
    """Return by how much an effect for each cell would lower the deviance, beyond what chance gives."""
    total = 0.0
    for label, predicted in enumerate(probabilities.T):
        residuals = np.bincount(cells, (labels == label) - predicted)
        weights = np.bincount(cells, predicted * (1 - predicted))
        total += float(((residuals**2 - weights) / (weights + SHRINKAGE)).sum())
    return total


def with_pairs(rows: FitRows, training: FitRows, pairs: list[tuple[int, int]]) -> FitRows:
    """Return the rows with a further category for each pair. A cell without training rows is "other"."""
    variables = []
    columns = []
    for pair in pairs:
        known = np.unique(cells_of(parts_of(training, training), pair))
        cells = cells_of(parts_of(rows, training), pair)
        variables.append(Variable(name=str(pair), levels=(*map(str, known), "other")))
        columns.append(np.where(np.isin(cells, known), known.searchsorted(cells), len(known)))
    formula = rows.formula.model_copy(update={"inputs": (*variables, *rows.formula.inputs)})
    return FitRows(formula, np.vstack([*columns, rows.columns]))


def probabilities_from(training: FitRows, *others: FitRows) -> list[Array]:
    """Fit the additive model, and return its probabilities [n, classes] for some sets of rows."""
    model = fitted_alone(TableModel(fit="additive", formula=training.formula), training)
    return [np.exp(log_probabilities(model.predictors(rows))).T for rows in others]


def try_pairs(folder: Path, label: str, schema: Path) -> dict[str, float]:
    """Return the scores without and with pairs, and the shares of the sites' cells that have too few rows."""
    files = write_schema(sites_in(folder), label, schema)
    dataset, _ = read_schema(schema)
    assert dataset.table is not None
    formula = formula_of(dataset.table, dataset.scaling)
    trainings, held_outs = zip(*(read_site(file, dataset) for file in files.values()), strict=True)
    encoded = [Rows.joined(trainings), Rows.joined(held_outs), *trainings]
    training, held_out, *sites = (
        FitRows.of_encoded(formula, split_rows.in_own_units(dataset), label=split_rows.labels) for split_rows in encoded
    )

    of_training, plain = probabilities_from(training, training, held_out)
    parts = parts_of(training, training)
    pairs = list(combinations(range(len(parts)), 2))
    pairs.sort(key=lambda pair: -strength(cells_of(parts, pair), of_training, training.labels))
    (paired,) = probabilities_from(*(with_pairs(rows, training, pairs[:PAIRS]) for rows in (training, held_out)))

    sizes = []
    for site in sites:
        own_parts = parts_of(site, training)
        for pair in pairs:
            sizes += np.unique(cells_of(own_parts, pair), return_counts=True)[1].tolist()
    return {
        "additive": score(plain, encoded[1].labels),
        "with pairs": score(paired, encoded[1].labels),
        "pooled boosting": boosting(encoded[0], encoded[1], dataset),
        "cells below --min-count": float(np.mean(np.array(sizes) < MIN_COUNT)),
        "cells with one row": sizes.count(1) / len(sizes),
    }


def main() -> None:
    """Print a line for each table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("tables", nargs="*", default=["hmeq", "fraud", "taiwan", "fetal"])
    arguments = parser.parse_args()
    needs.packages("sklearn")
    logging.disable(logging.WARNING)
    results = {}
    for name in arguments.tables:
        with tempfile.TemporaryDirectory() as work:
            results[name] = try_pairs(arguments.folder / name, LABELS[name], Path(work) / "schema.json")
        print(name, {key: round(value, 3) for key, value in results[name].items()}, flush=True)
    write("fit_pairs", results)


if __name__ == "__main__":
    main()
