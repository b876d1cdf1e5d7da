import re
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest
from statsmodels.duration.survfunc import SurvfuncRight, survdiff

from fedbus.data.person_counts import UNKNOWN, Persons
from fedbus.statistics.studies.descriptions.curves import CurvesAnalysis, without_tests
from fedbus.statistics.studies.plan import CurvesEntry, StudyPlan
from fedbus.statistics.studies.plan_checks import size_problem
from fedbus.statistics.studies.refusals import AnalysisRefusedError
from tests.support.analyses import analysed, frames_of, variable

ARM = variable("arm", "a", "b", "c", "empty")


def entry(**settings):
    return CurvesEntry(name="curves", time=variable("time"), event=variable("died"), **settings)


def curves(rows, /, **settings):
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


@pytest.mark.parametrize(
    ("events", "at_risk", "subjects"),
    [([0, 10], [30, 10], []), ([0, 9], [30, 10], ["died"]), ([0, 0], [10, 9], ["time"]), ([0, 9], [9, 9], [""])],
)
def test_events_and_numbers_at_risk_each_need_the_minimum(events, at_risk, subjects):
    analysis = CurvesAnalysis(entry(every=5, until=5), StudyPlan.model_construct())
    assert [cell.subject for cell in analysis.small_cells(np.array([*events, *at_risk]), 10)] == subjects


@pytest.mark.parametrize("chosen", [None, "first"])
def test_a_site_counts_the_persons_of_each_step_and_group(chosen):
    rows = patients(60).assign(person=np.where(np.arange(60) < 45, np.arange(60) % 11, UNKNOWN))
    frame = replace(frames_of([rows])[0], persons=Persons(rows.person.to_numpy(), most_rows=2))
    analysis = CurvesAnalysis(entry(by=ARM, every=10, until=30, rows=chosen), StudyPlan.model_construct())
    if chosen:
        rows = rows[~rows.duplicated(["person", "arm"]) | (rows.person == UNKNOWN)]

    def persons(is_counted):
        known, unknown = (rows.person[is_counted & among] for among in (rows.person >= 0, rows.person < 0))
        return max(known.nunique(), np.ceil(len(unknown) / 2))

    cells = [(rows.arm == arm, time) for arm in range(4) for time in (0, 10, 20, 30)]
    events = [persons(in_arm & rows.died & rows.time.between(time - 10, time, "right")) for in_arm, time in cells]
    at_risk = [persons(in_arm & (rows.time >= time)) for in_arm, time in cells]
    assert analysis.part_of(frame).counts().tolist() == [*events, *at_risk]


def test_only_selected_rows_with_a_missing_value_count_as_incomplete():
    rows = pd.DataFrame(
        {
            "time": [3, 4, np.nan, 5, 6, np.nan, 7],
            "died": [1, 0, 1, np.nan, 1, 1, 1],
            "arm": [0, 0, 0, 0, np.nan, 0, 0],
            "adult": [1, 1, 1, 1, 1, 0, 0],
        }
    )
    result = curves(rows, by=ARM, every=1, where=[variable("adult")])
    assert (result.incomplete, [(curve.rows, curve.events) for curve in result.curves]) == (3, [(2, 1)])


def test_the_methods_and_notes_are_true_of_the_curves():
    def said(result):
        text = " ".join([*result.method, *result.notes])
        return {
            words for words in ("Life-table", "Log-rank", "no log-rank", "time 15", "of 0", "first") if words in text
        }

    rows = patients()
    assert said(curves(rows, every=1, until=15)) == {"time 15"}
    assert said(curves(rows.assign(died=1), every=1, rows="first")) == {"of 0", "first"}
    grouped = curves(rows, by=ARM, every=5, until=15)
    assert said(grouped) == {"Life-table", "Log-rank", "time 15"}
    assert (said(without_tests(grouped)), without_tests(grouped).tests) == (
        {"Life-table", "no log-rank", "time 15"},
        (),
    )
