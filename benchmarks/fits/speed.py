"""Time ``--model linear`` at five large sites beside statsmodels on the pooled rows, and measure a site's memory.

Usage: ``python -m benchmarks.fits.speed``. Both times begin after reading. The sites take turns in one process, and
their time includes the scores of every round and the models that they fit alone.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
import time
import tracemalloc
from pathlib import Path
from statistics import median

import numpy as np
import pandas as pd

from benchmarks.common import report
from benchmarks.fits.studies import largest_differences, linear_at_sites, pooled, schema_in
from fedbus.api.results import Event

SITES = 5
COLUMNS = 30
REPEATS = 3


def write_sites(folder: Path, rows: int) -> None:
    """Write tables whose means differ between the sites."""
    random = np.random.default_rng(0)
    slopes = random.normal(0, 0.25, COLUMNS)
    for site in range(SITES):
        values = random.normal(0.1 * site, 1, (rows, COLUMNS)).round(3)
        table = pd.DataFrame(values).add_prefix("value")
        table["ill"] = (values @ slopes + random.logistic(-1, 1, rows) > 0).astype(int)
        table.to_csv(folder / f"site{site}.csv", index=False)


def peak_after_reading(schema: Path) -> int:
    """Return the most bytes that the fit allocates beside the sites' rows."""
    peaks = []

    def watch(event: Event) -> None:
        if event.type == "run.started":
            tracemalloc.start()
        elif event.type == "run.finished":
            peaks.append(tracemalloc.get_traced_memory()[1])
            tracemalloc.stop()

    linear_at_sites(schema, watch=watch)
    return peaks[0]


def main() -> None:
    """Print the medians of both times."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=200_000, help="of each site")
    rows = parser.parse_args().rows
    logging.disable(logging.WARNING)
    ours = []
    theirs = []
    # A simulation passes its first event on once all sites have read their rows.
    times: dict[str, float] = {}
    with tempfile.TemporaryDirectory() as work:
        write_sites(Path(work), rows)
        schema = schema_in(Path(work), "ill")
        for _ in range(REPEATS):
            fitted = linear_at_sites(schema, watch=lambda event: times.update({event.type: time.perf_counter()}))
            reference = pooled(Path(work), "logit", "ill", by_site=True)
            ours.append(times["run.finished"] - times["run.started"])
            theirs.append(reference["seconds"])
            print(f"fedbus {ours[-1]:.2f} s, statsmodels {theirs[-1]:.2f} s", flush=True)
        peak = peak_after_reading(schema)
    report(
        "fit_speed",
        ours=median(ours),
        reference=median(theirs),
        unit="s",
        goal="at most 1",
        rounds=fitted.rounds,
        difference_in_standard_errors=max(largest_differences(fitted.result, reference["coefficients"])),
        table_of_a_site_mb=8 * rows * (COLUMNS + 1) / 1e6,
        peak_beside_the_tables_mb=peak / 1e6,
    )


if __name__ == "__main__":
    main()
