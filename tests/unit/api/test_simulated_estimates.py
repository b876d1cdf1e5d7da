"""A simulated linear model adjusts for the table's sites and clusters by its persons, whatever the partition is."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedbus
from fedbus.data.dataset import load_dataset
from tests.unit.sites.statistics.fits.test_right_estimates import confounded, estimates, pooled, title_of, visits


@pytest.fixture
def prepare(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def prepared(rows, **options):
        """Return the folder of the training rows, and these rows."""
        rows.to_csv("rows.csv", index=False)
        folder = fedbus.prepare("rows.csv", "data", label="died", **options).folder / "users"
        entries = load_dataset(folder).manifest.entries
        return folder, rows.iloc[[int(entry.id.split()[-1]) - 2 for entry in entries]]

    return prepared


def fit(data, **settings):
    return fedbus.simulate(data=data, model="linear", workers=1, **settings)


def check(run, rows, formula, clusters=None):
    model = smf.logit(formula, rows)
    expected = model.fit(disp=0)
    correction = 1
    if clusters:
        expected = model.fit(disp=0, cov_type="cluster", cov_kwds={"groups": rows[clusters], "use_correction": False})
        count = rows[clusters].nunique()
        correction = np.sqrt(count / (count - 1))
    found = estimates(run).loc["drug"]
    assert found.estimate == pytest.approx(expected.params["drug"], rel=1e-4)
    assert found.standard_error == pytest.approx(expected.bse["drug"] * correction, rel=1e-3)


def patients() -> pd.DataFrame:
    rows = pooled([visits(site, rows_each=10) for site in range(3)])
    return rows.assign(died=(rows.y > 8).astype(int), clinic=np.array([*"ABC"])[rows.site]).drop(columns=["y", "site"])


@pytest.mark.parametrize("settings", [{}, {"sources": {"partition": "iid"}, "users": 7}])
def test_each_clinic_has_its_own_intercept(prepare, settings):
    rows = pooled(confounded()).rename(columns={"site": "clinic"})
    data, training = prepare(rows, user="clinic")
    run = fit(data, **settings)
    check(run, training, "died ~ drug + C(clinic)")
    assert np.exp(estimates(run).estimate["drug"]) == pytest.approx(0.5, abs=0.07)
    assert "not adjusted" not in title_of(run)


@pytest.mark.parametrize("options", [{}, {"user": "patient_id"}, {"split": "within-users", "user": "patient_id"}])
def test_errors_are_clustered_by_person(prepare, options):
    data, training = prepare(patients().drop(columns="clinic"), **options)
    check(fit(data, users=5, sources={"partition": "iid"}), training, "died ~ drug + dose", "patient_id")


def test_persons_within_clinics_get_both_also_in_a_central_baseline(prepare):
    data, training = prepare(patients(), user="clinic", without=["patient_id"])
    check(fit(data), training, "died ~ drug + dose + C(clinic)", "patient_id")
    table = fedbus.compare("linear", "linear", data=data, seeds=1, metric="loss", central=True, workers=1).table()
    assert table.central.tolist() == pytest.approx(table.a.tolist())


def test_persons_at_several_clinics_are_clustered_and_the_title_admits_the_rest(prepare):
    rows = patients().assign(clinic=np.resize([*"ABC"], 1_800))
    data, training = prepare(rows, user="clinic", without=["patient_id"])
    run = fit(data)
    check(run, training, "died ~ drug + dose", "patient_id")
    assert title_of(run).endswith("not adjusted for the clinic")


def test_small_users_are_clusters_under_any_header(prepare):
    rows = patients().drop(columns="clinic").rename(columns={"patient_id": "cage"}).sample(frac=1, random_state=0)
    data, training = prepare(rows, user="cage")
    run = fit(data)
    check(run, training, "died ~ drug + dose", "cage")
    assert title_of(run).endswith("not adjusted for the cage")
