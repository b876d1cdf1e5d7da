"""The report of a run at sites gives each site its own scores, and compares only what the same sites have scored."""

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.agents.core.schemas.real_users import EXCUSED
from fedbus.agents.core.schemas.results import Score
from fedbus.reports.build import build_report
from fedbus.reports.tables import table_of
from fedbus.reports.text.real_users import absences, fitting_sites_table, pooled_table, real_users_table
from tests.support.builders import RUN
from tests.support.site_views import SITES, SiteRun, joined, scored
from tests.vectors.view_case import evaluated, rejection


def alone(accuracy):
    return Score(accuracy=accuracy, loss=1)


@pytest.fixture(scope="module")
def view():
    """Return a run whose second round is the best. Oslo has left after the first."""
    run = SiteRun(rounds=3)
    run.add(*(joined(site, examples=100 * size, held_out=20 * size) for size, site in enumerate(SITES, 1)))
    run.add(scored("bern", 0, 0.51), scored("lyon", 0, 0.52), scored("oslo", 0, 0.53))
    run.add(evaluated(0, 0.5).model_copy(update={"users": SITES}))
    rounds = [
        (0.6, [scored("bern", 1, 0.61, alone=alone(0.55)), scored("lyon", 1, 0.62), scored("oslo", 1, 0.63)]),
        (0.8, [scored("bern", 2, 0.81, alone=alone(0.57)), scored("lyon", 2, 0.82)]),
        (0.7, [scored("bern", 3, 0.71, alone=alone(0.59)), scored("lyon", 3, 0.72)]),
    ]
    for number, (pooled, scores) in enumerate(rounds, 1):
        present = tuple(score.user for score in scores)
        run.open(number)
        run.submit(number, *present)
        run.add(*(rejection(site, EXCUSED, "refused", round=number, reason="away") for site in SITES[len(present) :]))
        run.publish(number)
        run.add(*scores, evaluated(number, pooled).model_copy(update={"users": present}))
    run.add(RunFinished(run=RUN, status="completed", rounds=3))
    return run.view


def test_each_site_has_its_scores_of_the_result_or_names_the_round_that_it_has(view):
    assert [" | ".join(row) for row in real_users_table(build_report(view, None)).rows] == [
        "bern | 100 | 20 | 51.0% | 81.0% | 59.0% (round 3)",
        "lyon | 200 | 40 | 52.0% | 82.0% | –",
        "oslo | 300 | 60 | 53.0% | 63.0% (round 1) | –",
    ]
    table = table_of(view, "user_results")
    assert [*table.columns][:8] == ["user", "examples", "before", "after", "alone", "round", "alone_round", "held_out"]
    assert [row[:8] for row in table.rows[::2]] == [
        ("bern", 100, 0.51, 0.81, 0.59, 2, 3, 20),
        ("oslo", 300, 0.53, 0.63, None, 1, None, 60),
    ]


def test_only_rounds_that_the_same_sites_have_scored_compete_and_an_excused_site_is_missing(view):
    report = build_report(view, None)
    assert report.held_out_by_round == {2: 0.8, 3: 0.7}
    assert [row[:5] for row in pooled_table(report).rows] == [
        ("base", "50.0%", "1.500", "3/3", "–"),
        ("1", "60.0%", "1.250", "3/3", "3/3"),
        ("best 2", "80.0%", "1.250", "2/3", "2/3"),
        ("3", "70.0%", "1.250", "2/3", "2/3"),
    ]
    assert [row.updates_missing for row in report.rounds] == [0, 1, 1]
    assert [*absences(report)] == ["oslo was excused in rounds 2, 3: away"]


def test_a_site_that_has_left_a_fit_shows_no_score_of_a_step_on_the_way(view):
    report = build_report(view, None)
    bern, lyon, _ = report.real_users
    sites = bern, lyon.model_copy(update={"why_no_scores": "it is not connected"})
    rows = fitting_sites_table(report.model_copy(update={"real_users": sites})).rows
    assert rows == [("bern", "100", "20", "81.0%", "59.0%"), ("lyon", "200", "40", "–", "–")]
