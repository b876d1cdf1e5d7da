"""One table of cases against each rule that decides whether sums may leave a site, and the cells of its scores."""

from __future__ import annotations

from pathlib import Path

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, UserEvaluated
from fedbus.agents.core.schemas.real_users import UserSums
from fedbus.bus.errors import FedbusError
from fedbus.reports.text.real_users import absences
from tests.support.fits import cohort
from tests.unit.sites.statistics.fits.test_exact_fits import APPROVED, SHARED, agreed, edit, fit, sites
from tests.unit.sites.statistics.fits.test_fits import events
from tests.unit.sites.statistics.fits.test_fits import own_folder as own_folder

ROWS = 120
ROW = np.arange(ROWS)
RANDOM = np.random.default_rng(0)
USUAL = pd.DataFrame(
    {
        "dose": RANDOM.normal(50, 10, ROWS).round(1),
        "smoker": RANDOM.choice(["yes", "no"], ROWS),
        "ward": RANDOM.choice(["east", "west"], ROWS),
        "ill": RANDOM.integers(2, size=ROWS),
        "cost": RANDOM.normal(900, 100, ROWS).round(2),
    }
)
FAMILIES = {"ill": "binomial", "cost": "gaussian"}


def first(count: int, column: str, value: object, others: object = None) -> list[pd.DataFrame]:
    """Return three sites. The first rows of the first site have the value, and all other rows have ``others``."""
    usual = USUAL if others is None else USUAL.assign(**{column: others})
    return [usual.assign(**{column: np.where(count > ROW, value, usual[column])}), usual, usual]


def only_first(tables: list[pd.DataFrame]) -> list[pd.DataFrame]:
    return [tables[0], USUAL, USUAL]


RULES = ("fit", "fit's total", "plan", "plan's total")
OWN = ("fit", "plan")
CASES = {
    "ordinary rows": ("ill", [USUAL] * 3, ()),
    "a long tail": ("cost", [USUAL.assign(dose=np.exp(USUAL.dose / 8).round(1))] * 3, ()),
    "yes in 10 rows": ("cost", only_first(first(10, "smoker", "yes", "no")), ()),
    "yes in 9 rows of a site": ("cost", only_first(first(9, "smoker", "yes", "no")), OWN),
    "yes in 9 rows of all": ("cost", first(9, "smoker", "yes", "no"), RULES),
    "a category in 9 rows": ("cost", first(9, "ward", "east", "west"), RULES),
    "a class in 9 rows": ("ill", first(9, "ill", 1, 0), RULES),
    "one class at a site": ("ill", only_first(first(0, "ill", 1, 0)), OWN),
    "19 rows at a site": ("cost", [USUAL[:19].assign(smoker="no", ward="east"), USUAL, USUAL], OWN),
    "an input that differs in 9 rows": ("cost", first(9, "dose", 70.5, 50.5), RULES),
    "an outcome that differs in 9 rows": ("cost", first(9, "cost", 700.5, 900.5), RULES),
    "an input that dominates": ("cost", first(1, "dose", 87_654), RULES),
    "an outcome that dominates": ("cost", first(1, "cost", 876_543), RULES),
}
"""The label, the sites' tables, and the rules that must stop them."""


def prepare(label: str, tables: list[pd.DataFrame]) -> None:
    """Write the tables, and a schema and a plan for the same model."""
    columns = ["dose", "smoker", "ward", label]
    agreed([USUAL[columns]] * len(tables), label)
    for file, rows in zip(sites().values(), tables, strict=True):
        rows[columns].to_csv(file, index=False)
    edit("dose", low=0, high=100_000)
    if label == "cost":
        edit("cost", low=0, high=100_000)
    model = f'[models.main]\nformula = "{label} ~ dose + smoker + ward"\nfamily = "{FAMILIES[label]}"\n'
    Path("plan.toml").write_text('[variables]\nward = { categories = ["east", "west"] }\n' + model)


def refusal_by(rule: str, **settings) -> str:
    """Return why the rule stops the model, or an empty text."""
    settings |= SHARED if rule.endswith("total") else {}
    try:
        if rule.startswith("fit"):
            fit(skip_alone=True, **settings)
        else:
            fedbus.simulate(sites=sites(), plan="plan.toml", updates=True, **settings)
    except FedbusError as error:
        return error.message
    return ""


@pytest.mark.parametrize("case", CASES)
def test_all_rules_agree(case):
    label, tables, stopping = CASES[case]
    prepare(label, tables)

    refusals = {rule: refusal_by(rule) for rule in RULES}

    assert tuple(rule for rule in RULES if refusals[rule]) == stopping
    assert all("fewer than" in text or "too few" in text for text in filter(None, refusals.values()))


@pytest.mark.parametrize("rule", ["fit", "plan"])
def test_an_approval_lifts_the_rule_for_outliers(rule):
    prepare("cost", first(1, "dose", 87_654))
    assert "654" not in refusal_by(rule)
    assert not refusal_by(rule, **APPROVED)


@pytest.mark.parametrize("rule", ["plan", "plan's total"])
def test_an_outlier_stops_the_table_of_patients(rule):
    prepare("cost", first(1, "dose", 87_654))
    Path("plan.toml").write_text('[baseline]\ncolumns = ["dose"]\n')
    assert "'dose' has fewer than 10 numbers that are far beyond all others" in refusal_by(rule)
    assert not refusal_by("plan", **APPROVED)


@pytest.mark.parametrize("way", [{}, SHARED], ids=["own", "shared"])
@pytest.mark.parametrize("column", ["dose", "cost"])
def test_an_additive_model_caps_outliers_and_says_so(column, way):
    prepare("cost", first(3, column, 876_543 + ROW))
    result = fit("additive", **way).report().fit

    assert next(line.mean for line in result.description.lines if line.column == column) < USUAL[column].max()
    assert column in result.warnings[0]


def counts_in(run) -> list[int]:
    """Return the filled cells of all tables that the sites have sent with their scores."""
    counts = []
    for event in filter(lambda event: event.sums, events(run, UserEvaluated)):
        sums = UserSums.model_validate_json(run._bus.objects.read(event.sums))
        for part in sums.parts:
            counts += [count for *_, count in part.matrix]
            counts += [count for cell in (*part.bins, *part.parts_of_bins) for count in cell[-2:]]
            counts += [count for span in part.spans for count in span[1:3]]
        if run.report().fit.family == "classes":
            counts += [round(it.rows * share) for it in sums.calibration for share in (it.observed, 1 - it.observed)]
    return [count for count in counts if count]


@pytest.mark.parametrize("way", [{}, SHARED], ids=["own", "shared"])
@pytest.mark.parametrize("label", ["ill", "cost"])
def test_scores_have_small_cells_only_with_an_approval(label, way):
    agreed([cohort(seed, label) for seed in range(3)], label)
    guarded, approved = fit(**way), fit(**APPROVED, masked=bool(way))

    assert min(counts_in(guarded), default=10) >= 10
    assert min(counts_in(approved)) == 1
    ours, exact = (events(run, ModelEvaluated)[-1].updated for run in (guarded, approved))
    assert (ours.accuracy, ours.loss) == pytest.approx((exact.accuracy, exact.loss))
    assert ours.auc == pytest.approx(exact.auc, abs=0.01)
    assert ours.f1 is None
    assert not any(event.alone.f1 for event in events(guarded, UserEvaluated) if event.alone and event.alone.left_out)
    assert "confusion matrix" in next(absences(guarded.report()))
    assert not list(absences(approved.report()))
    assert not guarded.replay().differences


def test_a_site_with_few_events_sends_no_calibration_and_says_so():
    tables = [cohort(seed, "days", count) for seed, count in enumerate([900, 220])]
    tables[1].loc[tables[1].index % 6 > 0, "died"] = 0
    agreed(tables, "days", "died")
    run = fit()

    assert "site1 hold back calibration groups" in next(absences(run.report()))
    last = events(run, ModelEvaluated)[-1]
    assert sum(group.rows for group in last.calibration) == run.report().real_users[0].held_out
