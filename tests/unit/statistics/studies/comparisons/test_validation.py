"""The scores and the calibration plot of given coefficients, beside statsmodels and a count of all pairs."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm
from scipy.special import expit

from fedbus.statistics.studies.comparisons.calibration import CalibrationAnalysis
from fedbus.statistics.studies.comparisons.validation import ValidationAnalysis
from fedbus.statistics.studies.expressions import Call, ColumnValue, Constant
from fedbus.statistics.studies.plan import (
    CalibrationEntry,
    PlanTerm,
    PlanVariable,
    Regression,
    StudyPlan,
    ValidationEntry,
)
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, frames_of, variable

X, STAGE = ColumnValue(name="x"), ColumnValue(name="stage")


@pytest.fixture
def table():
    random = np.random.default_rng(0)
    index = np.arange(300)
    x, log_time = random.normal(-1, size=(2, 300)).round(1)
    outcomes = {
        "gaussian": random.normal(x).round(1),
        "binomial": random.logistic(x) > 0,
        "poisson": random.poisson(np.exp(x + log_time + 1)),
        "cox": random.exponential(np.exp(-x)).round(),
        "died": random.random(300) < 0.7,
    }
    columns = {"x": x, "log_time": log_time, "site": index // 100, "id": index // 2, "stage": 1 + index % 2}
    return pd.DataFrame(columns | outcomes, dtype=float)


def at_sites(table):
    """Return the rows of three sites, and a fourth site without any."""
    return [table[table.site == site] for site in range(4)]


def regression_of(family="binomial", predictor=X, **more):
    term = PlanTerm(variables=(PlanVariable(text="predictor", label="", expression=predictor),))
    event = variable("died") if family == "cox" else None
    return Regression(text="", family=family, outcome=variable(family), event=event, terms=(term,), **more)


def validated(table, regression):
    result = analysed(ValidationAnalysis, ValidationEntry(name="score", regression=regression), at_sites(table))
    return {score.key: (score.estimate.value, score.estimate.standard_error) for score in result.scores}, result.notes


def call(function, *operands):
    nodes = [Constant(value=operand) if isinstance(operand, int) else operand for operand in operands]
    return Call(function=function, operands=nodes)


def differences(column):
    return np.subtract.outer(column.to_numpy(), column.to_numpy())


@pytest.mark.parametrize(("family", "cluster"), [("gaussian", None), ("binomial", "id"), ("cox", "id")])
def test_the_concordance_and_its_error_equal_those_from_all_pairs_within_sites(table, family, cluster):
    is_pair = differences(table[family]) > 0
    strata = []
    if family == "cox":
        strata = [variable("stage", "0", "1", "2")]
        ends_first = differences(table.cox - table.died / 2) < 0
        is_pair = ends_first & (table.died.to_numpy()[:, None] > 0) & (differences(table.stage) == 0)
    is_pair &= differences(table.site) == 0
    points = (1 + np.sign(differences(table.x))) / 2
    share = points[is_pair].mean()
    excess = (points - share) * is_pair / is_pair.sum()
    influence = np.bincount(table.id.astype(int) if cluster else table.index, excess.sum(0) + excess.sum(1))

    with_rounding = table.assign(x=table.x + table.log_time - table.log_time)
    scores, _ = validated(with_rounding, regression_of(family, cluster=cluster, strata=strata))
    assert scores["auc" if family == "binomial" else "concordance"] == pytest.approx((share, np.linalg.norm(influence)))


@pytest.mark.parametrize("family", ["gaussian", "binomial", "poisson"])
def test_the_scores_of_calibration_equal_the_pooled_ones(table, family):
    scores, _ = validated(table, regression_of(family, offset=variable("log_time")))
    reference = getattr(sm.families, family.title())()
    outcome, whole = table[family], table.x + table.log_time
    exposure = table.log_time if family == "poisson" else np.zeros(len(table))
    slope = sm.GLM(outcome, sm.add_constant(whole - exposure), reference, offset=exposure).fit(tol=1e-12)
    intercept = sm.GLM(outcome, np.ones(len(table)), reference, offset=whole).fit(tol=1e-12)
    for key, fit in ("slope", slope), ("intercept", intercept):
        assert scores[key] == pytest.approx((fit.params.iloc[-1], fit.bse.iloc[-1]), rel=1e-4)
    expected = reference.fitted(whole)
    if family != "gaussian":
        ratio = outcome.sum() / expected.sum()
        error = (outcome - ratio * expected).sem() / expected.mean()
        assert scores["observed_expected"] == pytest.approx((ratio, error))
    if family != "poisson":
        squares = (outcome - expected) ** 2
        key = "brier" if family == "binomial" else "mean_squared_error"
        assert scores[key] == pytest.approx((squares.mean(), squares.sem()))


def test_the_slope_of_a_cox_model_is_stratified_by_site(table):
    fit = sm.PHReg(table.cox, table[["x"]], table.died, strata=table.site, ties="efron").fit()
    scores, _ = validated(table, regression_of("cox"))
    assert scores["slope"] == pytest.approx((*fit.params, *fit.bse), rel=1e-4)


def test_a_score_that_fails_does_not_cost_the_others(table):
    for changed, auc in (table.assign(binomial=table.x > -1), 1), (table.assign(x=-1), 0.5):
        scores, (note,) = validated(changed, regression_of())
        assert scores["auc"] == (auc, 0)
        assert note.startswith("Calibration slope is missing")
    scores, notes = validated(table.assign(x=table.x * 1e20), regression_of("gaussian"))
    assert list(scores) == ["concordance"]
    assert all("at some site" in note for note in notes)


@pytest.mark.parametrize(
    ("predictor", "singles_out"),
    [
        (call("+", X, call("==", STAGE, 1)), False),
        (call("+", X, call("*", 5, call("==", STAGE, 0))), True),
        (call("+", X, call("==", STAGE, 1), call("==", STAGE, 2)), True),
        (call("*", 100, call("-", X, 1)), True),
        (call("exp", call("*", 20, X)), True),
    ],
    ids=["usual", "rare level", "rare reference", "steep", "dominated"],
)
def test_a_predictor_that_singles_out_rows_is_a_small_cell(table, predictor, singles_out):
    table.loc[0, "stage"] = 0
    entry = ValidationEntry(name="score", regression=regression_of(predictor=predictor))
    analysis = ValidationAnalysis(entry, StudyPlan.model_construct(sites=("a",)))
    counts = analysis.part_of(*frames_of([table])).counts()
    assert {cell.subject for cell in analysis.small_cells(counts, 10)} == ({"predictor"} if singles_out else set())


def test_the_plot_has_the_pooled_bands_and_merges_small_ones(table):
    entry = CalibrationEntry(name="plot", regression=regression_of())
    result = analysed(CalibrationAnalysis, entry, at_sites(table), minimum=10)
    risks = expit(table.x)
    for group in result.groups:
        is_member = risks.between(group.above, group.at_most, inclusive="right")
        wilson = sm.stats.proportion_confint(table.binomial[is_member].sum(), group.rows, method="wilson")
        assert group.rows == is_member.sum() >= 10
        assert group.predicted == pytest.approx(risks[is_member].mean())
        assert (group.observed.low, group.observed.high) == pytest.approx(wilson)
        assert group.observed.standard_error == pytest.approx(table.binomial[is_member].sem(ddof=0))
    assert sum(group.rows for group in result.groups) == len(table)
    assert "merged" in result.notes[0]

    analysis = CalibrationAnalysis(entry, StudyPlan.model_construct())
    (cell,) = analysis.small_cells(analysis.part_of(*frames_of([table])).counts(), 10)
    assert "a predicted risk of 80 to 90 %" in cell.counts


@pytest.mark.parametrize(("events", "is_small"), [(0, False), (1, True), (9, True), (10, False), (51, True)])
def test_a_band_needs_the_minimum_of_each_outcome_that_it_has(table, events, is_small):
    rows = table[:120].assign(x=np.linspace(0.01, 0.8, 120), binomial=np.arange(120) % 2)
    rows.loc[rows.index[:60], "binomial"] = (np.arange(60) < events).astype(int)
    entry = CalibrationEntry(name="plot", regression=regression_of())
    analysis = CalibrationAnalysis(entry, StudyPlan.model_construct())
    cells = analysis.small_cells(analysis.part_of(*frames_of([rows])).counts(), 10)
    assert any("50 to 60 %" in cell.counts for cell in cells) == is_small


def test_counts_over_different_times_get_no_concordance(table):
    scores, (note,) = validated(table, regression_of("poisson", offset=variable("log_time")))
    assert list(scores) == ["slope", "intercept", "observed_expected"]
    assert "follow-up" in note


def test_the_interval_of_a_ratio_is_on_the_log_scale_and_that_of_a_share_stays_within_0_and_1(table):
    # Only one pair is in the wrong order, and only one row has a large error.
    rows = table[:20].assign(x=np.r_[-9:-5:9j, 5, 4, 6:9:9j], binomial=np.arange(20) >= 10)
    result = analysed(ValidationAnalysis, ValidationEntry(name="score", regression=regression_of()), [rows])
    ratio, auc, brier = (
        {score.key: score.estimate for score in result.scores}[key] for key in ("observed_expected", "auc", "brier")
    )
    factor = np.exp(1.959964 * ratio.standard_error / ratio.value)
    assert (ratio.low, ratio.high) == pytest.approx((ratio.value / factor, ratio.value * factor))
    assert (auc.value, auc.high, brier.low) == (pytest.approx(0.99), 1, 0)


@pytest.mark.parametrize(
    ("rows", "outcomes", "expected"),
    [(10, 2, {"auc", "observed_expected", "brier"}), (9, 2, set()), (10, 1, {"brier"})],
)
def test_a_score_needs_ten_patients_and_the_outcomes_that_it_compares(table, rows, outcomes, expected):
    few = table[:rows].assign(binomial=np.arange(rows) % outcomes)
    scores, _ = validated(few, regression_of())
    assert scores.keys() - {"slope", "intercept"} == expected


def test_the_concordance_does_not_depend_on_the_unit_of_the_predictor_or_of_the_time(table):
    tiny = table.assign(x=table.x * 1e-20, cox=table.cox * 1e-20)
    first, second = (validated(rows, regression_of("cox"))[0]["concordance"] for rows in (table, tiny))
    assert second == pytest.approx(first)


@pytest.mark.parametrize(("family", "events"), [("binomial", "binomial"), ("cox", "died"), ("gaussian", None)])
def test_a_validation_counts_its_rows_and_events_and_tests_no_score(table, family, events):
    table.loc[:6, "x"] = np.nan
    result = analysed(
        ValidationAnalysis, ValidationEntry(name="score", regression=regression_of(family)), at_sites(table)
    )
    assert (result.rows, result.incomplete, result.events) == (293, 7, events and table[events][7:].sum())
    assert {score.estimate.p_value for score in result.scores} == {None}


def test_a_site_sends_only_noise_for_the_scores_whose_predictions_its_guard_refuses(table):
    def refuse(support):
        raise AnalysisRefusedError("step")

    analysis = ValidationAnalysis(
        ValidationEntry(name="score", regression=regression_of()), StudyPlan.model_construct(sites="ab")
    )
    part, first = analysis.part_of(*frames_of([table])), analysis.state_type()
    sent, again = (part.sums(first, refuse) for _ in range(2))
    assert (sent != again).any()
    assert [score.refusal for score in analysis.advanced(first, sent).scores] == ["", "", "", "step", "step"]
