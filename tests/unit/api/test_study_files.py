"""A study does not depend on the formats in which the sites keep their tables."""

from pathlib import Path

import numpy as np
import pandas
import pyreadstat
import pytest

import fedbus

PLAN = """
where = "fever >= 36.6"

[variables]
sex = { categories = { 1 = "Men", 2 = "Women" } }
age = { missing = [999] }
died = { type = "yes-no" }

[models.adjusted]
formula = "died ~ sex + age + fever"
family = "binomial"
"""
LABELS = {"sex": {1: "Male", 2: "Female"}, "age": {90: "90 or older", 999: "refused"}, "died": {0: "Alive", 1: "Dead"}}
ROWS = 150


def patients(seed: int) -> pandas.DataFrame:
    random = np.random.default_rng(seed)
    ages = random.integers(40, 100, ROWS).clip(max=90)
    ages[:12] = 999
    columns = {
        "sex": random.integers(1, 3, ROWS),
        "age": ages,
        "fever": random.integers(360, 390, ROWS) / 10,
        "died": random.integers(0, 2, ROWS),
    }
    return pandas.DataFrame(columns)


@pytest.mark.usefixtures("shared_reader")
def test_sites_with_spss_stata_and_sas_give_the_coefficients_of_their_csv_files(tmp_path: Path) -> None:
    plan = tmp_path / "plan.toml"
    plan.write_text(PLAN)
    tables = {ending: patients(seed) for seed, ending in enumerate(("csv", "sav", "dta", "xpt"))}
    exports = {ending: tmp_path / f"{ending}.csv" for ending in tables}
    originals = {ending: tmp_path / f"{ending}.{ending}" for ending in tables}
    for site, table in tables.items():
        table.to_csv(exports[site], index=False)
    pyreadstat.write_sav(tables["sav"], originals["sav"], variable_value_labels=LABELS)
    tables["dta"].astype({"fever": np.float32}).to_stata(originals["dta"], write_index=False, value_labels=LABELS)
    pyreadstat.write_xport(tables["xpt"].rename(columns=str.upper), originals["xpt"], file_format_version=5)

    expected, found = (
        fedbus.simulate(sites=sites, plan=plan, approve_small_cells=True).table("coefficients")
        for sites in (exports, originals)
    )
    assert found["name"].tolist() == ["(Intercept)", "sexWomen", "age", "fever"]
    pandas.testing.assert_frame_equal(found, expected, rtol=1e-10)
