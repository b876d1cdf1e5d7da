"""A linear model adjusts for the site, and clusters its errors if persons recur, without any option."""

from __future__ import annotations

import re
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedbus
from fedbus.agents.core.schemas.fits import FitAnswer
from fedbus.data.sites.source import SiteSource
from fedbus.data.tables.table import Table
from fedbus.statistics.fits.formula import Formula, Rows, Variable
from fedbus.statistics.fits.likelihoods.row_terms import class_intercepts, logistic_terms
from fedbus.statistics.fits.linear import LinearFit
from fedbus.statistics.fits.local import derivatives_at, without_held_out
from fedbus.statistics.fits.model import TableModel, read_model
from fedbus.statistics.fits.site_answers import missing_ids
from fedbus.statistics.paper.document import Paper
from fedbus.statistics.paper.terminal import study_summary
from tests.unit.sites.statistics.fits.test_exact_fits import agreed, edit, fit, refusal, sites
from tests.unit.sites.statistics.fits.test_fits import exported, predicted, predictor_in
from tests.unit.sites.statistics.fits.test_fits import own_folder as own_folder

UNADJUSTED = "not adjusted for the site"


def confounded() -> list[pd.DataFrame]:
    """Return sites at each of which a drug halves the odds of death. Those with sicker patients use it more."""
    tables = []
    for cells in ((400, 100, 90, 10), (150, 150, 200, 100), (20, 80, 170, 330)):
        drug, died = (np.repeat(values, cells) for values in ([0, 0, 1, 1], [0, 1, 0, 1]))
        tables.append(pd.DataFrame({"drug": drug, "died": died}).sample(frac=1, random_state=0))
    return tables


def visits(site: int, rows_each: int = 15) -> pd.DataFrame:
    random = np.random.default_rng(site)
    person = np.repeat(np.arange(600 // rows_each), rows_each)
    rows = pd.DataFrame({"patient_id": 1000 * (site + 1) + person, "drug": person % 2})
    rows["dose"] = random.normal(site, 1, 600).round(2)
    level = random.normal(0, 10, 600)[person] + 5 * site + 2 * rows.dose + 3 * rows.drug
    return rows.assign(y=(level + random.normal(0, 3, 600)).round(2))


def pooled(tables: list[pd.DataFrame]) -> pd.DataFrame:
    return pd.concat([rows.assign(site=site) for site, rows in enumerate(tables)], ignore_index=True)


def estimates(run, name: str = "column") -> pd.DataFrame:
    return run.table("coefficients").set_index(name)


def title_of(run) -> str:
    return run.recording.view.fit_result.title


def test_each_site_has_its_own_intercept_and_predictions_a_common_one():
    tables = confounded()
    agreed(tables, "died")
    run = fit()

    rows = pooled(tables)
    expected = smf.logit("died ~ drug + C(site)", rows).fit(disp=False)
    found = estimates(run)
    assert found.odds_ratio["drug"] == pytest.approx(0.49, abs=0.01)
    assert found.estimate["drug"] == pytest.approx(expected.params["drug"], abs=1e-6)
    assert found.standard_error["drug"] == pytest.approx(expected.bse["drug"], rel=1e-4)
    assert UNADJUSTED not in title_of(run)
    risks = 1 / (1 + np.exp(-found.estimate["(intercept)"] - found.estimate["drug"] * rows.drug))
    assert risks.mean() == pytest.approx(rows.died.mean(), abs=1e-6)


def test_a_site_scores_the_model_that_the_fit_would_give_without_its_test_rows():
    formula = Formula(inputs=(Variable(name="drug"), Variable(name="dose")), label=Variable(name="y"))
    first, second = (Rows(formula, visits(site)[["drug", "dose", "y"]].to_numpy().T) for site in range(2))

    def fitted(*parts: Rows) -> TableModel:
        linear = LinearFit(has_site_intercepts=True)
        solved = linear.start(formula)
        while solved.result is None:
            total = sum(linear.sums(linear.contributor_of(rows), solved.model) for rows in parts)
            solved = linear.solve(total, solved.model, ())
        return read_model(solved.model)

    model = fitted(first, second)
    sent = derivatives_at(model, np.array(model.origin.coefficients), first)
    scored = without_held_out(model, first[:400], first[400:], sent)
    assert scored.predictors(first) == pytest.approx(fitted(first[:400], second).predictors(first), abs=1e-4)


def test_with_masks_the_title_says_that_the_site_is_ignored():
    agreed(confounded(), "died")
    run = fit(masked=True)
    assert estimates(run).odds_ratio["drug"] > 1.5
    assert title_of(run).endswith(UNADJUSTED)


def test_the_title_of_a_planned_model_says_if_it_ignores_the_site():
    agreed(confounded(), "died")
    formulas = {"plain": "died ~ drug", "adjusted": "died ~ drug + site"}
    models = (f'[models.{name}]\nformula = "{formula}"\nfamily = "binomial"\n' for name, formula in formulas.items())
    Path("plan.toml").write_text("".join(models))
    study = fedbus.simulate(sites=sites(), plan="plan.toml", approve_small_cells=True).recording.view.study_result

    in_terminal = " ".join(line for line in study_summary(study) if isinstance(line, str))
    for text in (in_terminal, Paper(study, "trial").page()):
        assert f"(model plain), {UNADJUSTED}" in text
        assert f"(model adjusted), {UNADJUSTED}" not in text


def test_a_site_without_events_and_a_column_of_the_site_stop_nothing(capsys, monkeypatch):
    tables = confounded()
    with_idle_site = [*tables, tables[0].assign(died=0)]
    agreed([rows.assign(beds=100 + 10 * site) for site, rows in enumerate(with_idle_site)], "died")
    run = fit(approve_small_cells=True)

    expected = smf.logit("died ~ drug + C(site)", pooled(tables)).fit(disp=False)
    assert estimates(run).estimate["drug"] == pytest.approx(expected.params["drug"], abs=1e-6)
    assert "constant within each site: beds" in " ".join(estimates(run).attrs["notes"])
    exported(run)
    of_known_site, of_new_site = predicted(pd.DataFrame({"drug": 1, "beds": [100, 500]}), capsys, monkeypatch)
    assert predictor_in(of_known_site) == predictor_in(of_new_site)


def test_a_category_within_the_sites_takes_the_place_of_their_intercepts():
    wards = [["a", "b"], ["c", "d", "e"], ["f", "g"]]
    tables = [rows.assign(region=np.resize(names, len(rows))) for rows, names in zip(confounded(), wards, strict=True)]
    agreed(tables, "died")
    run = fit()

    expected = smf.logit("died ~ drug + region", pooled(tables)).fit(disp=False)
    assert estimates(run).estimate["drug"] == pytest.approx(expected.params["drug"], abs=1e-6)
    assert "'region' partly follows from the site" in " ".join(estimates(run).attrs["notes"])


def test_three_classes_get_intercepts_for_each_site():
    tables = [visits(site, 1) for site in range(3)]
    tables = [rows[["drug", "dose"]].assign(y=pd.cut(rows.y, [-99, 2, 12, 99], labels=[*"abc"])) for rows in tables]
    agreed(tables, "y")
    rows = pooled(tables)
    expected = smf.mnlogit("code ~ drug + dose + C(site)", rows.assign(code=rows.y.cat.codes)).fit(disp=False)
    found = estimates(fit()).loc["dose"]
    assert [*found.estimate] == pytest.approx([*expected.params.loc["dose"]], abs=1e-6)
    assert [*found.standard_error] == pytest.approx([*expected.bse.loc["dose"]], rel=1e-4)


@pytest.mark.parametrize("present", [[0], [2], [1, 2], [0, 3], [1, 2, 3]])
def test_own_intercepts_leave_no_residual_whichever_classes_a_site_lacks(present):
    predictors = np.random.default_rng(0).normal(0, 2, (3, 60))
    labels = np.resize(present, 60).astype(float)
    shifted = predictors + class_intercepts(predictors, labels)[:, None]
    assert logistic_terms(shifted, labels).residuals.sum(axis=1) == pytest.approx(0, abs=1e-5)


@pytest.mark.parametrize("masked", [False, True])
def test_least_squares_clusters_its_errors_even_if_one_site_has_no_repeats(masked):
    tables = [visits(0), visits(1), visits(2, rows_each=1)]
    agreed(tables, "y")
    found = estimates(fit(masked=masked))

    rows = pooled(tables)
    model = smf.ols("y ~ drug + dose" + ("" if masked else " + C(site)"), rows)
    expected = model.fit(cov_type="cluster", cov_kwds={"groups": rows.patient_id}, use_t=True)
    for name in ("drug", "dose"):
        assert found.estimate[name] == pytest.approx(expected.params[name], rel=1e-6)
        assert found.standard_error[name] == pytest.approx(expected.bse[name], rel=1e-5)
        assert found.p_value[name] == pytest.approx(expected.pvalues[name], rel=1e-3)
    assert found.standard_error["drug"] > 2 * model.fit().bse["drug"]


def planned(variables: str = ""):
    Path("plan.toml").write_text(f'[variables]\n{variables}\n[models.main]\nformula = "y ~ drug + site"\n')
    (result,) = fedbus.simulate(sites=sites(), plan="plan.toml").recording.view.study_result.results
    return result


def test_a_site_without_the_ids_of_the_others_stops_a_fit_until_a_line_settles_that():
    agreed([visits(0), visits(1), visits(2, rows_each=1).drop(columns="patient_id")], "y")
    line = 'y = { accept = ["single_rows"] }'
    with pytest.raises(fedbus.RunFailedError, match=f"At site2,.*{re.escape(line)}"):
        planned()
    assert planned(line).clusters == 40 + 40 + 600

    assert re.search(r'site2.*"accept": \["single_rows"\]', refusal())
    edit("y", accept=["single_rows"])
    assert "drug" in estimates(fit()).index


def test_an_additive_model_leaves_out_a_class_that_the_summary_hides():
    rows = visits(0).drop(columns="patient_id").assign(kind=["a", "b"] * 295 + ["rare"] * 10)
    agreed([rows], "kind")
    assert "rare" not in Path("schema.json").read_text()
    assert fit("additive").recording.view.fit_result.classes == ("a", "b")

    rows.assign(kind=["a", "b", "new"] * 200).to_csv("site0.csv", index=False)
    with pytest.raises(fedbus.FedbusError, match="has the class 'new'") as refused:
        fit("additive")
    assert 'add it to "classes"' in refused.value.hint


def test_persons_who_are_only_suspected_stop_a_linear_model():
    rows = visits(0).assign(weight=lambda rows: 50.5 + rows.patient_id % 1000)
    agreed([rows.assign(patient_id=rows.patient_id * 7 % 41).rename(columns={"patient_id": "Akte"})], "y")
    assert re.search(r"site0.*single_rows", refusal())


@pytest.mark.parametrize(
    ("others", "own", "stops"),
    [("patient_id", "mrn", False), ("id", "id", False), ("patient_id", "id", True), ("id", "ward_id", True)],
)
def test_unique_ids_show_single_rows_unless_they_may_number_the_visits(others, own, stops):
    tables = {"bern": visits(0).rename(columns={"patient_id": others})}
    tables["oslo"] = visits(1, rows_each=1).rename(columns={"patient_id": own})
    answers = {}
    for site, rows in tables.items():
        source = SiteSource(Table(site, {name: rows[name].to_numpy() for name in rows}))
        answers[site] = FitAnswer(min_count=10, ids=source.ids, counts_persons=source.persons.recur)
    assert bool(missing_ids(answers, "y", is_clustered=True, in_plan=False)) == stops
    assert not missing_ids(answers, "y", is_clustered=False, in_plan=False)


def test_logistic_and_cox_models_and_plans_cluster_their_errors():
    tables = [visits(site) for site in range(3)]
    tables = [rows.assign(ill=(rows.y > 8).astype(int), days=np.exp(rows.y / 20).round(6)) for rows in tables]
    rows = pooled(tables)
    groups = {"groups": rows.patient_id, "use_correction": False}
    logit = smf.logit("ill ~ drug + dose + C(site)", rows).fit(disp=False, cov_type="cluster", cov_kwds=groups)
    # As in R's sandwich package, the only correction is for the number of clusters.
    of_logit = logit.bse["drug"] * (120 / 119) ** 0.5

    agreed([rows.drop(columns=["y", "days"]) for rows in tables], "ill")
    assert estimates(fit(approve_small_cells=True)).standard_error["drug"] == pytest.approx(of_logit, rel=1e-4)
    Path("plan.toml").write_text('[models.main]\nformula = "ill ~ drug + dose + site"\nfamily = "binomial"\n')
    planned = fedbus.simulate(sites=sites(), plan="plan.toml", approve_small_cells=True)
    assert estimates(planned, "term").standard_error["drug"] == pytest.approx(of_logit, rel=1e-4)
    assert not planned.report().warnings

    tables = [rows.drop(columns="y").assign(ill=(rows.index % 4 > 0).astype(int)) for rows in tables]
    agreed(tables, "days", "ill")
    # The robust variance of a plan's Cox model is compared with R elsewhere.
    Path("plan.toml").write_text('[models.main]\nformula = "Surv(days, ill) ~ drug + dose"\ncluster = "patient_id"\n')
    planned = fedbus.simulate(sites=sites(), plan="plan.toml", approve_small_cells=True)
    of_plan = estimates(planned, "term").standard_error["drug"]
    assert estimates(fit(approve_small_cells=True)).standard_error["drug"] == pytest.approx(of_plan, rel=1e-3)
