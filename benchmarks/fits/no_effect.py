"""Count how often a linear fit at small sites finds an effect that does not exist, beside the pooled model.

Usage: ``python -m benchmarks.fits.no_effect [STUDIES]``. In each made-up study, a rare confounder causes both the
exposure and the outcome, and the exposure has no effect. A fit that hid the confounder's few rows would find one.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
import warnings
from collections import Counter
from pathlib import Path

import numpy as np
import pandas as pd
from scipy.special import expit

import fedbus
from benchmarks.common import write
from benchmarks.fits.centres import WAYS
from benchmarks.fits.studies import schema_in, sites_in
from benchmarks.fits.with_statsmodels import compared_effects, pooled_estimates
from fedbus.bus.errors import FedbusError

SITES = 8
ROWS_OF_A_SITE = (40, 160)
SIGNIFICANCE = 0.05


def patients(random: np.random.Generator) -> pd.DataFrame:
    """Return the rows of one site, of which about 8 % have the confounder."""
    count = int(random.integers(*ROWS_OF_A_SITE))
    is_frail = random.random(count) < 0.08
    age = random.normal(60, 10, count).round()
    is_exposed = random.random(count) < expit(-1.2 + 2.5 * is_frail)
    is_ill = random.random(count) < expit(-1.8 + 2.5 * is_frail + (age - 60) / 30)
    return pd.DataFrame({"exposed": is_exposed, "frail": is_frail, "age": age, "ill": is_ill}).astype(int)


def conclusions(seed: int, work: Path) -> Counter[str]:
    """Return for each way whether it was refused, finds an effect, and agrees with the pooled model."""
    random = np.random.default_rng(seed)
    tables = {f"site{number}": patients(random) for number in range(SITES)}
    for site, table in tables.items():
        table.to_csv(work / f"{site}.csv", index=False)
    schema = schema_in(work, "ill")
    counts = Counter[str]()
    for way, settings in WAYS.items():
        try:
            run = fedbus.simulate(sites=sites_in(work), like=schema, model="linear", skip_alone=True, **settings)
        except FedbusError:
            counts[f"{way}: refused"] = 1
            continue
        result = run.report().fit
        assert result is not None
        pooled = pooled_estimates(pd.concat(tables), result, "ill", None)
        effects = compared_effects(result)
        index = [effect.column for effect in effects].index("exposed")
        finds_effect = (effects[index].p_value or 0) < SIGNIFICANCE
        pooled_finds_effect = pooled[index].p_value < SIGNIFICANCE
        counts[f"{way}: finds an effect"] = int(finds_effect)
        counts[f"{way}: has the pooled model's conclusion"] = int(finds_effect == pooled_finds_effect)
    return counts


def main() -> None:
    """Print the counts over all studies."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("studies", type=int, nargs="?", default=200)
    studies = parser.parse_args().studies
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    counts = Counter[str]()
    for seed in range(studies):
        with tempfile.TemporaryDirectory() as work:
            counts += conclusions(seed, Path(work))
    for name, count in sorted(counts.items()):
        print(f"{name}: {count} of {studies}")
    write("fit_no_effect", counts)


if __name__ == "__main__":
    main()
