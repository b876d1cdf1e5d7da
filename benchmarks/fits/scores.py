"""Measure what the sites' minimum changes in the pooled scores, on real tables.

Usage: ``python -m benchmarks.fits.scores FOLDER TABLE=LABEL ...``. The folder has a subfolder for each table, with a
CSV file for each site.

An additive model is fitted with the sites' defaults. Its outputs for their held-out rows are then pooled again, as one
part as in a fit, and in halves as for a network. Each AUC is compared with the exact one of all scored rows.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from unittest import mock

import numpy as np
from numpy.typing import NDArray

import fedbus
from benchmarks.common import write
from benchmarks.fits.studies import sites_in
from fedbus.agents.core.learning import task_type
from fedbus.agents.core.learning.score_sums import PooledSums, classifier_sums, sums_of_halves
from fedbus.agents.core.learning.scores import halves_of, scores
from fedbus.agents.core.schemas.events import ModelEvaluated, UserEvaluated
from fedbus.agents.core.schemas.real_users import UserSums
from fedbus.agents.core.schemas.site_limits import MIN_COUNT
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteSetup


class Scored(NamedTuple):
    """The outputs for one site's held-out rows."""

    logits: NDArray[np.float32]
    labels: NDArray[np.int64]

    def sums(self, minimum: int, *, in_halves: bool) -> UserSums:
        """Return what the site would send."""
        if halves := in_halves and halves_of(len(self.labels)):
            return sums_of_halves(lambda rows: classifier_sums(self.logits[rows], self.labels[rows], minimum), halves)
        return UserSums(parts=(classifier_sums(self.logits, self.labels, minimum),))


def fitted(folder: Path, label: str, schema: Path) -> tuple[list[Scored], int]:
    """Return the last outputs of each site that sends scores, and the number of points in the calibration plot."""
    summaries = {}
    for site, file in sites_in(folder).items():
        try:
            summaries[site] = summary_of(SiteSetup(file))
        except SiteProblemError as problem:
            print(f"{file} is left out: {problem.message}")
    schema.write_bytes(merged_schema(summaries, label)[0])
    files = {site: folder / f"{site}.csv" for site in summaries}
    # No message has a site's outputs, so watch them being summed.
    with mock.patch.object(task_type, "classifier_sums", wraps=classifier_sums) as summing:
        run = fedbus.simulate(sites=files, like=schema, model="additive", skip_alone=True)
    events = [event.data for event in run.events()]
    last = [event for event in events if isinstance(event, ModelEvaluated)][-1]
    sizes = [event.examples for event in events if isinstance(event, UserEvaluated) and event.round == last.round]
    outputs = [Scored(*call.args[:2]) for call in summing.call_args_list]
    sent = [scored for scored in outputs if len(scored.labels) >= 2 * MIN_COUNT]
    return sent[-np.count_nonzero(sizes) :], len(last.calibration or ())


def pooled_auc(sites: Sequence[Scored], minimum: int, *, in_halves: bool) -> str:
    """Return the AUC that the run would report, and how many sites it leaves out for some class."""
    sums = [site.sums(minimum, in_halves=in_halves) for site in sites]
    auc = PooledSums(sites[0].logits.shape[1], sums).score().auc
    left_out = sum("auc" in each.left_out for each in sums)
    text = "none" if auc is None else f"{auc:.3f}"
    return f"{text} ({left_out})" if left_out else text


def compare(folder: Path, label: str) -> dict[str, str]:
    """Return the cells of a table's row."""
    with tempfile.TemporaryDirectory() as work:
        sites, points = fitted(folder, label, Path(work) / "schema.json")
    exact = scores(np.concatenate([site.logits for site in sites]), np.concatenate([site.labels for site in sites]))
    without_matrix = sum("matrix" in site.sums(MIN_COUNT, in_halves=False).left_out for site in sites)
    return {
        "sites": str(len(sites)),
        "held-out rows": f"{exact.examples:,}",
        "exact AUC": f"{exact.score.auc:.3f}",
        "small cells approved": pooled_auc(sites, 1, in_halves=False),
        "default": pooled_auc(sites, MIN_COUNT, in_halves=False),
        "default, in halves": pooled_auc(sites, MIN_COUNT, in_halves=True),
        "sites without a matrix": str(without_matrix),
        "calibration points": str(points),
    }


def main() -> None:
    """Print a row for each table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("tables", nargs="+", metavar="TABLE=LABEL")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    results: dict[str, dict[str, str]] = {}
    for table in arguments.tables:
        name, _, label = table.partition("=")
        row = compare(arguments.folder / name, label)
        if not results:
            print("|", " | ".join(["table", *row]), "|")
        print("|", " | ".join([name, *row.values()]), "|")
        results[name] = row
    write("fit_scores", results)


if __name__ == "__main__":
    main()
