"""Run plans at real centres, plain and masked, and compare their figures with R on the pooled rows.

Usage: ``python -m benchmarks.plans.agreement FOLDER [STUDY ...]``, with the folder of ``benchmarks.fits.centres``.
It needs Rscript with survival, sandwich, car, metafor and jsonlite. The sites approve their small cells.
"""

from __future__ import annotations

import argparse
import json
import logging
import math
import subprocess
import tomllib
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd

import fedbus
from benchmarks import needs
from benchmarks.common import write
from benchmarks.fits.studies import sites_in
from fedbus.agents.core.schemas.protection import FEWEST_MASKED_SITES
from fedbus.agents.core.schemas.site_limits import MIN_COUNT

PLANS = Path(__file__).with_name("studies")
STUDIES = ("opt", "ist_country", "lung", "cgd", "heart", "cnsim", "pda_cs")
GOAL_IN_ERRORS = 1e-3
GOAL_RELATIVE = 5e-5
"""Such a difference leaves four digits of a statistic."""
TINY_P = 2.2e-16
"""R prints no digits of a smaller p-value. Its logarithm is compared, which has the precision of the statistic."""


class Figure(NamedTuple):
    """Values that R expects in one row of a table. Estimates have the standard error in which they are compared.

    None is a median that is not reached.
    """

    table: str
    row: dict[str, Any]
    values: dict[str, float | None]
    error: float | None


class Agreement(NamedTuple):
    """The number of compared values, and the largest differences of estimates and of statistics."""

    values: int
    in_standard_errors: float
    relative: float

    @property
    def meets_goals(self) -> bool:
        """Whether both differences are small enough."""
        return self.in_standard_errors <= GOAL_IN_ERRORS and self.relative <= GOAL_RELATIVE

    def __str__(self) -> str:
        return f"{self.values:,} values, {self.in_standard_errors:.0e} standard errors, {self.relative:.0e} relative"


def figures_of_r(plan: Path, folder: Path) -> list[Figure]:
    """Let R compute a plan from its own reading of the formulas."""
    needs.programs("Rscript")
    command = ["Rscript", str(Path(__file__).with_name("pooled.R")), str(folder)]
    output = subprocess.check_output(command, input=json.dumps(tomllib.loads(plan.read_text())), text=True)
    return [Figure(**json.loads(line)) for line in output.splitlines()]


def _is_hidden(row: pd.DataFrame, column: str) -> bool:
    return f"{column}_hidden" in row and any(row[f"{column}_hidden"].dropna())


def _wrongly_shown(figure: Figure, column: str, *, is_shown: bool) -> float:
    """Return the difference for a value that must be empty."""
    if is_shown:
        print(f"  {figure.table} {figure.row} {column}: should be empty")
    return math.inf if is_shown else 0.0


def _differences(figure: Figure, table: pd.DataFrame) -> Iterator[float]:
    """Yield the difference of each value, which is infinite if the table lacks it. Print those beyond the goal."""
    for column, value in figure.row.items():
        table = table[table[column] == value]
    for column, expected in figure.values.items():
        found = table[column].dropna()
        if expected is None or _is_hidden(table, column):
            yield _wrongly_shown(figure, column, is_shown=len(found) > 0 or len(table) != 1)
            continue
        if figure.table == "levels" and 0 < expected < MIN_COUNT:
            yield _wrongly_shown(figure, column, is_shown=True)
        ours = found.item() if len(found) == 1 else math.inf
        difference = abs(ours - expected) / (figure.error or abs(expected) or 1)
        if column.endswith("p_value") and 0 < expected < TINY_P:
            difference /= -math.log(expected)
        if difference > (GOAL_IN_ERRORS if figure.error else GOAL_RELATIVE):
            print(f"  {figure.table} {figure.row} {column}: {ours}, and {expected} in R")
        yield difference


def agreement(figures: list[Figure], table_named: Callable[[Any], pd.DataFrame]) -> Agreement:
    """Compare R's figures with the tables of a run."""
    table_named = cache(table_named)
    of_estimates: list[float] = []
    of_statistics: list[float] = []
    for figure in figures:
        differences = of_estimates if figure.error else of_statistics
        differences.extend(_differences(figure, table_named(figure.table)))
    return Agreement(len(of_estimates) + len(of_statistics), max(of_estimates), max(of_statistics))


def compare(folder: Path) -> Iterator[tuple[str, Agreement]]:
    """Yield the agreement without masks, and with them if the study has enough sites."""
    plan = PLANS / f"{folder.name.partition('_')[0]}.toml"
    sites = sites_in(folder)
    figures = figures_of_r(plan, folder)
    run = fedbus.simulate(sites=sites, plan=plan, approve_small_cells=True)
    yield "plain", agreement(figures, run.table)
    if len(sites) >= FEWEST_MASKED_SITES:
        # A simulation masks the updates only if it keeps them.
        run = fedbus.simulate(sites=sites, plan=plan, approve_small_cells=True, masked=True, updates=True)
        of_totals = [figure for figure in figures if figure.table != "site_effects"]
        yield "masked", agreement(of_totals, run.table)


def main() -> None:
    """Print a line for each run, and fail if one misses a goal."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("studies", nargs="*", metavar="STUDY", help=f"some of {', '.join(STUDIES)}")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    results = {}
    for name in arguments.studies or STUDIES:
        for way, result in compare(arguments.folder / name):
            print(f"{name}, {way}: {result}", flush=True)
            results[f"{name}, {way}"] = result
    write("plan_agreement", {name: result._asdict() for name, result in results.items()})
    if not all(result.meets_goals for result in results.values()):
        raise SystemExit("some figures differ from R")


if __name__ == "__main__":
    main()
