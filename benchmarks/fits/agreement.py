"""Compare ``--model linear`` at sites, plain and masked, with statsmodels and lifelines on the pooled rows.

Usage: ``python -m benchmarks.fits.agreement FOLDER``, with the folder of ``benchmarks.tables``.
"""

from __future__ import annotations

import argparse
import logging
import tempfile
import warnings
from pathlib import Path
from typing import NamedTuple

import pandas as pd

from benchmarks.common import write
from benchmarks.fits.studies import largest_differences, linear_at_sites, pooled, schema_in, sites_in


class Case(NamedTuple):
    """A table and its model. Without ``inputs``, the model has all other columns."""

    table: str
    kind: str
    label: str
    event: str = ""
    inputs: str = ""


_OF_PATIENTS = "age sex dzgroup num.co edu scoma race hday diabetes dementia ca meanbp wblc hrt resp temp crea sod"
"""The columns of support2 that four in five patients have at admission, and that do not follow from others."""
CASES = (
    Case("support2", "logit", "hospdead", inputs=_OF_PATIENTS),
    Case("taiwan", "logit", "default.payment.next.month"),
    Case("nmes", "mnlogit", "health"),
    Case("azpro", "ols", "los"),
    Case("support2-all-columns", "cox", "d.time", "death", _OF_PATIENTS),
)


def compare(case: Case, tables: Path, work: Path) -> dict[str, object]:
    """Return the largest differences of a case, in standard errors."""
    columns = f"{case.inputs} {case.label} {case.event}".split() if case.inputs else None
    for file in sites_in(tables / case.table).values():
        pd.read_csv(file, usecols=columns).to_csv(work / file.name, index=False)
    schema = schema_in(work, case.label, case.event)
    plain = linear_at_sites(schema, approve_small_cells=True)
    # A simulation masks the updates only if it keeps them.
    masked = linear_at_sites(schema, masked=True, updates=True, approve_small_cells=True)
    reference = pooled(work, case.kind, case.label, case.event, by_site=True)["coefficients"]
    unadjusted = pooled(work, case.kind, case.label, case.event)["coefficients"]
    estimates, errors = largest_differences(plain.result, reference)
    return {
        "model": plain.result.title,
        "rows": plain.result.description.rows,
        "rounds": plain.rounds,
        "coefficients": f"{estimates:.0e}",
        "standard errors": f"{errors:.0e}",
        "masked": f"{max(largest_differences(masked.result, unadjusted)):.0e}",
    }


def main() -> None:
    """Print a line for each case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    tables = parser.parse_args().folder
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    results = {}
    for case in CASES:
        with tempfile.TemporaryDirectory() as work:
            results[case.table] = compare(case, tables, Path(work))
        print(case.table, results[case.table], flush=True)
    write("fit_agreement", results)


if __name__ == "__main__":
    main()
