import re

import numpy as np
import pandas as pd
import pytest
from statsmodels.duration.survfunc import SurvfuncRight, survdiff

from fedbus.statistics.studies.descriptions.curves import CurvesAnalysis
from fedbus.statistics.studies.descriptions.sizes import size_problem
from fedbus.statistics.studies.plan import CurvesEntry, StudyPlan
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, frames_of, variable

ARM = variable("arm", "a", "b", "c", "empty")


def entry(**settings):
    return CurvesEntry(name="curves", time=variable("time"), event=variable("died"), **settings)


def curves(rows, **settings):
    sites = [rows[rows.index % 3 == site] for site in range(4)]
    return analysed(CurvesAnalysis, entry(**settings), sites)


def patients(count=300, seed=0):
    random = np.random.default_rng(seed)
    arm = random.integers(3, size=count)
    time = np.floor(random.exponential(15 + 4 * arm))
    return pd.DataFrame({"time": time, "died": random.random(count) < 0.7, "arm": arm})


def kaplan_meier(rows, times):
    fit = SurvfuncRight(rows.time, rows.died)
    reached = np.searchsorted(fit.surv_times, times, side="right")
    return np.append(1, fit.surv_prob)[reached], np.append(0, fit.surv_prob_se)[reached]


@pytest.mark.parametrize("unit", [1, 0.1, 1 / 12])
def test_grid_of_the_recorded_times_gives_kaplan_meier_and_both_tests(unit):
    rows = patients()
    # As differences, equal times get unequal last digits.
    began = rows.index % 7
    result = curves(rows.assign(time=began + rows.time * unit - began), by=ARM, every=unit, until=30 * unit)
    rows = rows.assign(died=rows.died & (rows.time <= 30))
    assert result.is_kaplan_meier
    assert "Groups without rows have no curve: empty." in result.notes
    for curve, (_, arm) in zip(result.curves, rows.groupby("arm"), strict=True):
        survival, errors = kaplan_meier(arm, range(31))
        assert survival[0] < 1
        assert [point.survival.value for point in curve.points] == pytest.approx(survival)
        assert [point.survival.standard_error for point in curve.points] == pytest.approx(errors)
        assert [point.at_risk for point in curve.points] == [(arm.time >= time).sum() for time in range(31)]
        power = np.exp(-1.959964 * errors / survival / np.log(survival))
        assert [point.survival.low for point in curve.points] == pytest.approx(survival**power)
        assert [point.survival.high for point in curve.points] == pytest.approx(survival ** (1 / power))
    for test, strata in zip(result.tests, [rows.index % 3, None], strict=True):
        assert (test.statistic, test.p_value) == pytest.approx(survdiff(rows.time, rows.died, rows.arm, strata=strata))


@pytest.mark.parametrize("seed", range(10))
def test_life_table_is_within_its_stated_distance_and_its_test_stays_exact(seed):
    rows = patients(120, seed)
    result = curves(rows, by=ARM, every=3 + seed)
    assert not result.is_kaplan_meier
    distance = float(re.search(r"within (\S+)", result.notes[0])[1])
    assert result.tests == curves(rows, by=ARM, every=1).tests[:1]
    for curve, (_, arm) in zip(result.curves, rows.groupby("arm"), strict=True):
        times = [point.time for point in curve.points]
        survival, _ = kaplan_meier(arm, times)
        assert [point.survival.value for point in curve.points] == pytest.approx(survival, abs=distance)
        assert [point.at_risk for point in curve.points] == [(arm.time >= time).sum() for time in times]


@pytest.mark.parametrize(
    ("event", "censored", "survival", "is_exact"),
    [(4, 5, 1 - 1 / 3.5, False), (4, 10, 3 / 4, True), (4, 12, 3 / 4, True), (10, 5, 2 / 3, True), (4, 0, 2 / 3, True)],
)
def test_censored_row_counts_half_only_if_the_grid_leaves_the_order_open(event, censored, survival, is_exact):
    rows = pd.DataFrame({"time": [event, censored, 16, 99, np.nan], "died": [1, 0, 1, 1, 1]})
    result = curves(rows, every=10, until=15)
    points = {point.time: point.survival.value for point in result.curves[0].points}
    assert points == pytest.approx({0: 1, 10: survival, 15: survival})
    assert (result.is_kaplan_meier, result.incomplete) == (is_exact, 1)
    assert is_exact or "within 0.048 " in result.notes[0]


def test_groups_that_share_no_site_have_no_stratified_test():
    rows = patients()
    result = curves(rows.assign(arm=rows.index % 3), by=ARM, every=10)
    assert not result.tests
    assert any("no log-rank test" in note for note in result.notes)


@pytest.mark.parametrize(
    ("time", "died", "kind"),
    [(-1, 1, "negative_time"), (1, 2, "not_an_event"), (2001, 0, "beyond_grid"), (np.nan, 1, "no_rows")],
)
def test_impossible_rows_are_refused(time, died, kind):
    with pytest.raises(AnalysisRefusedError, match=kind):
        curves(pd.DataFrame({"time": [time], "died": [died]}), every=1)


def test_limits_of_the_grid():
    assert curves(pd.DataFrame({"time": [2000], "died": [1]}), every=1).curves[0].points[-1].survival.value == 0
    assert not size_problem(entry(by=ARM, every=0.1, until=500))
    assert "5,000 steps" in size_problem(entry(by=ARM, every=0.1, until=500.1))
    assert size_problem(entry(every=1e-300, until=1e300))


def test_small_cells_are_summarised_and_a_coarse_grid_has_none():
    def subjects(**settings):
        analysis = CurvesAnalysis(entry(by=ARM, **settings), StudyPlan.model_construct())
        counts = analysis.part_of(*frames_of([patients().query("time > 0")])).counts()
        return [cell.subject for cell in analysis.small_cells(counts, 10)]

    assert subjects(every=1) == ["died", "time"]
    assert subjects(every=12, until=24) == []
