"""Fit real studies at their own centres, and compare each answer with statsmodels on all complete rows.

Usage: ``python -m benchmarks.fits.centres FOLDER [STUDY ...]``. The folder has a subfolder for each study, with a CSV
file for each centre. docs/measurements/sites.md names their sources.

Each study runs three times: with the sites' defaults, with approved small cells, and with a minimum for the masked
total. The analyst keeps the model's columns in the schema, and does what ``fedbus site schema`` or a refusal asks for.
"""

from __future__ import annotations

import argparse
import json
import logging
import tempfile
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd

import fedbus
from benchmarks.common import write
from benchmarks.fits.studies import sites_in
from benchmarks.fits.with_statsmodels import largest_difference, pooled_estimates
from fedbus.bus.errors import FedbusError
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup

WAYS: dict[str, dict[str, Any]] = {
    "default": {},
    "approved": {"approve_small_cells": True},
    # A simulation masks the updates only if it keeps them.
    "masked total": {"masked": True, "share_min_count": 10, "updates": True},
}


class Study(NamedTuple):
    """A model.

    Attributes:
        rows: selects the rows that the centres export.
        options: those of ``fedbus site schema``.
        codebook: the categories of the columns in which the summaries hide some.
    """

    inputs: str
    label: str
    event: str | None = None
    rows: str = ""
    options: Mapping[str, Any] = {}
    codebook: Mapping[str, list[str]] = {}


_STROKE = Study("RXASP RXHEP AGE SEX", "H14", options={"classes": ["0", "1"]})
STUDIES = {
    "opt": Study("Group Age Black Hypertension Diabetes Use.Tob", "preterm"),
    "ist_country": _STROKE,
    "ist_hospital": _STROKE,
    "lung": Study("age sex ph.ecog", "time", "status"),
    "cgd": Study("treat age", "tstop", "status", rows="enum == 1", codebook={"treat": ["placebo", "rIFN-g"]}),
    "heart": Study("age sex cp trestbps fbs restecg thalach exang oldpeak", "disease"),
    "cnsim": Study("GENDER PM_BMI_CONTINUOUS LAB_HDL", "DIS_DIAB"),
    "pda_cs": Study("width weight", "satellites", options={"predict": "quantity"}),
}


def exported(folder: Path, study: Study, work: Path) -> dict[str, Path]:
    """Return the centres' files, or copies with only the study's rows."""
    files = sites_in(folder)
    if not study.rows:
        return files
    for file in files.values():
        pd.read_csv(file).query(study.rows).to_csv(work / file.name, index=False)
    return sites_in(work)


def write_schema(files: Mapping[str, Path], study: Study, path: Path) -> None:
    """Merge the summaries of the whole files, and delete the columns that the model does not have."""
    summaries = {site: summary_of(SiteSetup(file)) for site, file in files.items()}
    schema = json.loads(merged_schema(summaries, study.label, study.event, **study.options)[0])
    by_name = {column["name"]: column for column in schema["columns"]}
    for name, categories in study.codebook.items():
        by_name[name]["categories"] = categories
    schema["columns"] = [by_name[name] for name in study.inputs.split()]
    path.write_text(json.dumps(schema))


def compare(folder: Path, study: Study, work: Path) -> dict[str, str]:
    """Return for each way the largest difference in standard errors, or the refusal."""
    files = exported(folder, study, work)
    schema = work / "schema.json"
    write_schema(files, study, schema)
    columns = [*study.inputs.split(), study.label, *filter(None, [study.event])]
    rows = pd.concat({site: pd.read_csv(file, usecols=columns) for site, file in files.items()}).dropna()
    results = {"sites": str(len(files)), "rows": f"{len(rows):,}"}
    for way, settings in WAYS.items():
        try:
            run = fedbus.simulate(sites=files, like=schema, model="linear", skip_alone=True, **settings)
        except FedbusError as error:
            print(f"{folder.name}, {way}: {error.message}\n")
            results[way] = "refused"
            continue
        report = run.report()
        assert report.fit is not None
        assert report.fit.description.rows == len(rows)
        reference = pooled_estimates(rows, report.fit, study.label, study.event)
        results[way] = f"{largest_difference(report.fit, reference):.0e} in {len(report.rounds)} rounds"
    return results


def main() -> None:
    """Print each refusal, and then a row for each study."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("studies", nargs="*", metavar="STUDY", help=f"some of {', '.join(STUDIES)}")
    arguments = parser.parse_args()
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    results = {}
    for name in arguments.studies or STUDIES:
        with tempfile.TemporaryDirectory() as work:
            results[name] = compare(arguments.folder / name, STUDIES[name], Path(work))
    print("| study | sites | complete rows |", " | ".join(WAYS), "|")
    for name, row in results.items():
        print("|", " | ".join([name, *row.values()]), "|")
    write("fit_centres", results)


if __name__ == "__main__":
    main()
