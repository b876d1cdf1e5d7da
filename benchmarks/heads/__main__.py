"""Measure what class sums learn: ``python -m benchmarks.heads FOLDER``. It needs scikit-learn.

The folder has clones of the data sets' repositories; a missing one is named. Figures are percentages of 800 held-out
examples. An error is the mean distance between the shown percentage and the share of right predictions.
"""

from __future__ import annotations

import argparse
import asyncio
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import mean

from benchmarks import needs
from benchmarks.common import write
from benchmarks.heads import curves, hostile
from benchmarks.heads.sources import SOURCES
from benchmarks.heads.study import Study
from benchmarks.visitors.tabs import teach_in_tabs

Figures = dict[str, float]
Lines = Iterator[tuple[str, Figures]]
SEEDS = range(3)
MAIN_SOURCE = "banking-15"
"""The data set for hostile visitors and for real tabs."""
TABS = 25
ANSWERS_OF_A_TAB = 4


def _means(results: Sequence[Figures]) -> Figures:
    return {name: mean(result[name] for result in results) for name in results[0]}


def _visitors(study: Study) -> Lines:
    for visitors, answers in curves.CROWDS:
        results = [curves.with_visitors(study, visitors, answers, seed) for seed in SEEDS]
        yield f"{visitors * answers} answers", _means(results)


def _sites(study: Study) -> Lines:
    yield "sites", _means([curves.at_sites(study, seed) for seed in SEEDS])


def _hostile(study: Study) -> Lines:
    yield "hostile, with trusted examples", asyncio.run(hostile.accuracies(study, hostile.trusted_examples(study)))
    yield "hostile, without", asyncio.run(hostile.accuracies(study, None))


def _tabs(study: Study) -> Lines:
    answers = [(content, study.classes.index(label)) for content, label in study.examples[: TABS * ANSWERS_OF_A_TAB]]
    lesson = asyncio.run(teach_in_tabs(study.artifacts, answers, TABS, strategy="class-sums"))
    yield "tabs", {f"{count} answers": study.score(model).accuracy for count, model in lesson}


PARTS = {"visitors": _visitors, "sites": _sites, "hostile": _hostile, "tabs": _tabs}
PARTS_OF_ALL_SOURCES = ("visitors", "sites")


def main() -> None:
    """Print a line for each measurement, and write them all."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=[*PARTS])
    parser.add_argument("--sources", nargs="+", choices=SOURCES, default=[*SOURCES])
    arguments = parser.parse_args()
    needs.packages("sklearn")
    results = {}
    for name in arguments.sources:
        parts = arguments.parts
        if name != MAIN_SOURCE:
            parts = [part for part in parts if part in PARTS_OF_ALL_SOURCES]
        if not parts:
            continue
        with tempfile.TemporaryDirectory() as folder:
            study = Study(SOURCES[name], arguments.folder, Path(folder))
            for title, figures in (line for part in parts for line in PARTS[part](study)):
                results[f"{name}, {title}"] = figures
                listed = ", ".join(f"{what} {value:.1f}" for what, value in figures.items())
                print(f"{name}, {title}: {listed}", flush=True)
    write("heads", results)


if __name__ == "__main__":
    main()
