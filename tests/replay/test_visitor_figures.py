"""Read runs with visitors: their views, reports, tables and lines."""

from __future__ import annotations

import re

import pytest

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished
from fedbus.api.results import report_of
from fedbus.cli.shared.listed_runs import update_summaries
from fedbus.cli.watching.event_lines import detailed_line, log_line
from fedbus.reports.exports.exporter import settled
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import table_of
from fedbus.runs.views.run import RunView
from fedbus.runs.views.visitors import MOST_POOLS, Pool
from fedbus.status.needs import awaited
from tests.support.builders import RUN, planned
from tests.unit.cli.watching.test_watch_view import drawn
from tests.vectors.visitor_views import KINDS, UNTRUE, model_of, visit, waiting, with_visitors


def test_repeated_falling_and_huge_totals_count_once_and_up_to_the_cap():
    report = report_of(with_visitors("plain").view, None)
    counts = [(row.new_examples, row.corrections) for row in report.rounds]
    assert counts == [(40, 25), (10, 5), (40, 22), (15, 0), (5, 2), (4, 1)]
    assert report.visitors.pools == [Pool(1, 2, 50, 20), Pool(3, 5, 60, 36), Pool(6, 6, 4, 3)]
    assert "4, who report 114 new examples and 55 corrections" in report._repr_html_()


def test_a_long_run_has_few_pools():
    case = waiting("plain")
    for number in range(1, 3 * MOST_POOLS + 1):
        visit(case, number, number - 1, ann=(20 * number, number), bob=(20 * number, 0))
    assert [pool.count for pool in case.view.visitors.pools] == [120] * MOST_POOLS
    assert awaited(case.view) == ("dispatcher",)


@pytest.mark.parametrize(
    ("kind", "columns"),
    [
        ("plain", {"new_examples", "corrections"}),
        ("held-out", {"new_examples", "corrections", "accuracy"}),
        ("quantity", {"new_examples"}),
        ("masked", {"noisy_accuracy"}),
    ],
)
def test_exports_have_what_the_run_measures_and_wait_for_nothing_else(kind, columns):
    view, all_ = with_visitors(kind).view, {"new_examples", "corrections", "accuracy", "r2", "noisy_accuracy"}
    assert all_ & set(table_of(view, "rounds").columns) == columns
    assert settled(view)[-1].round == 5
    assert all_ & set(round_metrics(settled(view)[-2], view)) == columns


@pytest.mark.parametrize("kind", KINDS)
def test_no_frame_or_line_describes_what_the_run_lacks(kind):
    case, view, lines = with_visitors(kind), RunView(RUN), []
    case.add(RunFinished(run=RUN, status="cancelled", reason="enough", rounds=4))
    for stored in case.stream.events:
        view.fold(stored)
        lines += filter(None, (log_line(stored, view), detailed_line(stored, view), *drawn(view)))
    text = "\n".join(lines)
    assert not re.findall(UNTRUE, text)
    for said in ("waiting for visitors: 1 of 2", "round 5 was dropped", "round 6 goes back to round 2"):
        assert said in text
    assert ("corrections" in text, "% right" in text) == (kind in ("plain", "held-out"), kind != "quantity")


def test_after_going_back_the_shared_model_is_the_result():
    case, summaries = with_visitors("held-out"), {}
    final = report_of(case.view, None).final
    assert (final.model_sha256, final.accuracy) == (model_of(2).sha256, 0.8)
    case.add(RoundStarted(run=RUN, round=7, base_model=model_of(1)))
    case.add(planned(2, 2, round=7).model_copy(update={"base_model": model_of(1)}))
    for stored in case.stream.events:
        update_summaries(summaries, stored)
    assert (summaries[RUN].accuracy, summaries[RUN].models, summaries[RUN].code) == (0.6, 4, None)
