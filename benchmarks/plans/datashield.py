"""Fit the three models of DataSHIELD's tests of ``ds.glm``, and compare them with the values that these expect.

Usage: ``python -m benchmarks.plans.datashield FOLDER``, with a checkout of datashield/dsBaseClient. The expected values
are those of ``test-smk-ds.glm-*.R`` at its commit 8b9557f8.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
from pathlib import Path

import fedbus
from benchmarks.common import write
from benchmarks.fits.studies import sites_in

MODELS = {
    "binomial": ("CNSIM", "DIS_DIAB ~ GENDER * PM_BMI_CONTINUOUS + LAB_HDL"),
    "gaussian": ("CNSIM", "LAB_TSC ~ LAB_TRIG"),
    "poisson": ("SURVIVAL/EXPAND_MISSING", "survtime ~ 1 + time.id + female"),
}
DECLARATIONS = {"poisson": 'variables."time.id".type = "number"'}
"""Sites would take this column for an id."""
COLUMNS = ["rows", "incomplete", "residual_freedom", "deviance"]
EXPECTED = {
    "binomial": [7485, 1894, 7480, 1036.031],
    "gaussian": [7800, 1579, 7798, 8936.32],
    "poisson": [6299, 89, 6296, 3522.598],
}


def fitted(family: str, checkout: Path) -> list[float]:
    """Return a model's ``COLUMNS``, with as many decimals as the tests have."""
    data, formula = MODELS[family]
    files = sites_in(checkout / "tests/testthat/data_files" / data).values()
    sites = {f"study{number}": file for number, file in enumerate(files, 1)}
    with tempfile.TemporaryDirectory() as work:
        plan = Path(work, "plan.toml")
        declaration = DECLARATIONS.get(family, "")
        plan.write_text(f'{declaration}\n[models.test]\nformula = "{formula}"\nfamily = "{family}"\n')
        models = fedbus.simulate(sites=sites, plan=plan).table("models")
    return [round(models[column].item(), 3) for column in COLUMNS]


def main() -> None:
    """Print both sets of values, and fail if they differ."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    checkout = parser.parse_args().folder
    logging.disable(logging.WARNING)
    results = {}
    print(*COLUMNS, sep=", ")
    for family in MODELS:
        results[family] = fitted(family, checkout)
        print(f"{family}: {results[family]}; DataSHIELD expects {EXPECTED[family]}")
    write("plan_datashield", results)
    if results != EXPECTED:
        raise SystemExit("some values differ")


if __name__ == "__main__":
    main()
