"""The sites in the view of a run: their open replies, their scores, and their reasons for refusing a fit."""

import re

import pytest

from fedbus.agents.core.schemas.events import RunFinished, SiteWithdrawn
from fedbus.agents.core.schemas.fits import FitAnswer, Remark
from fedbus.agents.core.schemas.measures import ACCURACY, MEASURES, named_measure
from fedbus.agents.core.schemas.real_users import EXCUSED
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import round_rows
from fedbus.runs.views.real_user import RealUserView, doubts_of_users
from fedbus.runs.views.refusals import NextCommands, refusal_lines
from tests.support.builders import RUN, submitted
from tests.support.site_views import SITES, SiteRun, joined, scored
from tests.vectors.view_case import evaluated, rejection


def owed_in(run):
    return {
        site: re.sub("^its |of |the |model|round", "", reply).split() for site, reply in run.view.awaited_users.items()
    }


def test_a_site_owes_its_open_update_first_and_otherwise_its_oldest_scores():
    run = SiteRun()
    run.add(scored("bern", 0), scored("lyon", 0))
    assert owed_in(run) == {"oslo": ["scores", "base"]}
    run.open(1)
    run.submit(1, "bern")
    assert owed_in(run) == {"lyon": ["update", "1"], "oslo": ["update", "1"]}
    run.submit(1, "lyon", "oslo")
    run.publish(1)
    run.add(scored("bern", 1))
    assert owed_in(run) == {"lyon": ["scores", "1"], "oslo": ["scores", "base"]}
    run.open(2)
    run.add(rejection("lyon", EXCUSED, "refused", round=2))
    assert owed_in(run) == {"bern": ["update", "2"], "lyon": ["scores", "1"], "oslo": ["update", "2"]}
    run.add(RunFinished(run=RUN, status="cancelled", rounds=1))
    assert not run.view.awaited_users


def test_a_site_is_excused_only_if_the_round_has_no_update_of_it():
    run = SiteRun()
    run.open(1)
    run.submit(1, "bern")
    run.add(*(rejection(site, EXCUSED, "refused", reason="away") for site in SITES))
    run.submit(1, "lyon")
    assert [user.excused for user in run.view.real_users.values()] == [{}, {1: "away"}, {1: "away"}]


def test_a_site_cannot_hide_the_weight_of_its_updates_by_joining_again():
    run = SiteRun()
    run.open(1)
    run.add(*(joined(site, examples=50) for site in SITES))
    run.add(submitted("bern", examples=70), submitted("lyon", examples=70), submitted("oslo", examples=20))
    run.add(joined("bern", examples=50), joined("lyon", attempt=2, examples=60))
    assert [user.examples for user in run.view.real_users.values()] == [70, 60, 50]
    assert [user.doubts for user in run.view.real_users.values()] == [set(), {"changed_data"}, set()]


@pytest.mark.parametrize(
    "again", [{}, {"examples": 9, "problem": "failed"}, {"examples": 9, "fit": FitAnswer(min_count=5)}]
)
def test_another_count_is_no_change_of_the_data_if_it_is_missing_or_void_or_of_a_fit(again):
    user = RealUserView("lyon")
    for answer in {"examples": 50}, again:
        user.fold(joined("lyon", **answer))
    assert not user.doubts


def test_a_withdrawal_counts_also_after_the_end_and_only_for_its_site():
    run = SiteRun()
    run.add(joined("bern"), joined("lyon"), RunFinished(run=RUN, status="completed", rounds=0))
    run.add(SiteWithdrawn(run=RUN, user="lyon"), SiteWithdrawn(run=RUN, user="stranger"))
    users = run.view.real_users.values()
    assert [bool(user.problem) for user in users] == [False, True, True]
    assert [doubt.partition(":")[0] for doubt in doubts_of_users(users)] == ["lyon"]


def test_the_first_scores_of_a_round_count_and_the_best_own_model_depends_on_the_measure():
    user = RealUserView("lyon")
    for number, accuracy, loss in (3, 0.6, 0.5), (1, 0.9, 0.7), (2, 0.7, 0.2), (2, 1, 0):
        alone = Score(accuracy=accuracy, loss=loss, metrics={"drift": loss})
        user.fold(scored("lyon", number, accuracy / 2, alone=alone, examples=10 * number))
    user.fold(scored("lyon", 4, score=None, problem="too_few"))
    assert [(number, score.accuracy) for number, score in user.scores.items()] == [(1, 0.45), (2, 0.35), (3, 0.3)]
    measures = ACCURACY, MEASURES["loss"], named_measure("drift"), MEASURES["auc"]
    assert [*map(user.best_alone, measures)] == [1, 2, 3, None]
    assert (user.held_out, bool(user.why_no_scores)) == (20, True)


def test_examples_of_a_site_without_an_evaluation_are_not_taken_for_test_examples():
    user = RealUserView("lyon")
    user.fold(scored("lyon", 0, score=None, problem="no_evaluate"))
    user.fold(scored("lyon", 1, examples=800))
    assert user.held_out is None


def test_a_tracker_gets_the_scores_of_each_site_under_its_own_name():
    run = SiteRun()
    run.open(1)
    run.submit(1, *SITES)
    run.publish(1)
    run.add(scored("bern", 0, 0.1), scored("bern", 1, 0.6, alone=Score(accuracy=0.4, loss=1)))
    run.add(scored("lyon", 1, 0.8), scored("oslo", 1, score=None, problem="kept"), evaluated(1, 0.7))
    metrics = round_metrics(round_rows(run.view)[1], run.view)
    by_site = {name: value for name, value in metrics.items() if "/" in name}
    assert by_site == {"accuracy_by_user/bern": 0.6, "accuracy_alone/bern": 0.4, "accuracy_by_user/lyon": 0.8}


STEPS = NextCommands(approve="<approve>", share="<share {minimum}>", leave_out="<only {others}>", replace="<replace>")


def refusing(site, *remarks, minimum=10, analyses=()):
    return joined(site, problem="inexact", fit=FitAnswer(min_count=minimum, remarks=remarks, analyses=analyses))


def lines_of(*joins, **settings):
    config = RunConfig.model_construct(**{"sites": SITES, "users": 3, "fit": "linear"} | settings)
    return refusal_lines(joins, config, STEPS)


@pytest.mark.parametrize(
    ("kind", "settings", "ways"),
    [
        ("rare_values", {}, ["approve", "share 20", "only oslo"]),
        ("rare_values", {"users": 2}, ["approve", "only oslo"]),
        ("rare_values", {"share_min_count": 20}, ["approve", "share 20"]),
        ("outliers", {}, ["approve", "only oslo"]),
        ("misfits", {}, ["replace", "only oslo"]),
        ("small_cells", {"fit": "plan", "kind": "study"}, ["approve", "share 20"]),
        ("small_cells", {"fit": "plan", "kind": "study", "users": 2}, ["approve"]),
        ("earlier_subsets", {"fit": "plan", "kind": "study"}, ["approve"]),
    ],
)
def test_a_refused_fit_names_only_the_ways_on_that_would_help(kind, settings, ways):
    remarks = Remark(kind=kind, column="ward"), Remark(kind="repeated")
    lines = lines_of(refusing("bern", *remarks), refusing("lyon", *remarks, minimum=20), joined("oslo"), **settings)
    assert re.findall("<(.*?)>", "\n".join(lines)) == ways
    assert "at 2 of" in lines[0]


def test_a_cause_lists_its_sites_and_no_site_without_rows_is_left_to_go_on():
    misfits = [
        refusing(site, Remark(kind="misfits", column="age", rows=rows)) for site, rows in [("bern", 12), ("lyon", None)]
    ]
    lines = lines_of(*misfits, joined("oslo", examples=0))
    assert re.fullmatch(r"- .age. .* at bern \(12 rows\), lyon", lines[1])
    assert "<only" not in "".join(lines)
    assert lines_of(joined("bern", problem="failed"), joined("lyon", fit=FitAnswer(min_count=10))) == []


def test_only_a_plan_is_told_that_a_site_needs_noise():
    joins = joined("bern", problem="needs_noise"), joined("lyon")
    (advice,) = lines_of(*joins, fit="plan", kind="study")
    assert "--row-epsilon" in advice
    assert lines_of(*joins) == lines_of(joined("lyon"), fit="plan", kind="study") == []


def test_the_analyses_of_a_plan_are_grouped_by_where_they_wait_or_are_refused():
    small, unfit = Remark(kind="small_cells", analyses=(0, 1, 2)), Remark(kind="unfit", analyses=(2,))
    harmless = Remark(kind="repeated", analyses=(3,))
    joins = refusing("bern", small, unfit, harmless, analyses=[*"abcd"]), refusing("lyon", small, analyses=[*"abcd"])
    lines = lines_of(*joins, fit="plan", kind="study")
    assert lines[1 : lines.index("causes:")] == [
        "- a, b: waiting at bern, lyon",
        "- c: refused at bern",
        "- c: waiting at lyon",
    ]
