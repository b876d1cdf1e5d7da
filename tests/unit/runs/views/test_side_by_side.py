"""Displays show the three models of a run with a teacher, keep accuracy and agreement apart, and rank no rounds."""

import pytest
from pydantic import ValidationError

from fedbus.agents.core.client_protocol.rights import is_unpooled
from fedbus.agents.core.schemas.events import EvaluationFailed, RoundStarted, SiteEvaluation
from fedbus.agents.core.views.status import RunSummary
from fedbus.agents.runtime.pooling import pooled_evaluation
from fedbus.api.results import report_of
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.cli.watching.event_lines import log_line
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import round_rows, table_of
from fedbus.reports.text.real_users import absences, pooled_table, sites_table
from fedbus.reports.text.rounds import summary_table
from tests.support.builders import RUN, Stream
from tests.unit.cli.watching.test_watch_view import drawn
from tests.vectors.run_views import side_by_side


@pytest.fixture(scope="module")
def view():
    view = side_by_side().view
    view.class_names = ("scratch", "dent", "fine")
    return view


def answers(view, *sites):
    return [view.real_users[site].evaluations[2] for site in sites or view.real_users]


async def pooled(view, *sites):
    return await pooled_evaluation(MemoryObjects({}), view.started, (), [], answers(view, *sites))


async def test_the_evaluator_adds_up_each_measure_separately(view):
    evaluated = await pooled(view)
    assert [pool.model_dump() for pool in evaluated.side_by_side] == [
        {"measure": "accuracy", "photos": 80, "teacher": 44, "own": 68, "shared": 70, "users": ("bern", "lyon")},
        {"measure": "agreement", "photos": 100, "teacher": 80, "own": 99, "shared": 90, "users": ("oslo",)},
    ]
    assert evaluated.updated.measures() == {}
    assert is_unpooled(evaluated)
    assert not is_unpooled(await pooled(view, "bern", "lyon"))
    assert isinstance(await pooled(view, "porto"), EvaluationFailed)


@pytest.mark.parametrize("change", [{"examples": 3}, {"problem": "kept"}, {"score": {"loss": 1}}])
def test_the_counts_come_without_other_figures(view, change):
    event = answers(view, "bern")[0].model_dump()
    SiteEvaluation.model_validate({"event": event})
    with pytest.raises(ValidationError):
        SiteEvaluation.model_validate({"event": event | change})


def test_the_report_is_about_the_newest_model_and_has_no_other_score(view):
    report = report_of(view, None)
    assert (report.warnings, report.best, report.result, report.base, view.result_round) == ((), None, None, None, 2)
    assert sites_table(report, view.has).rows == [
        ("bern", "accuracy", "40", "50.0%", "82.5%", "90.0%"),
        ("lyon", "accuracy", "40", "60.0%", "87.5%", "85.0%"),
        ("oslo", "agreement", "100", "80.0%", "99.0%", "90.0%"),
        ("2 sites", "accuracy", "80", "55.0%", "85.0%", "87.5%"),
    ]
    gain, caveat, _advice, unconfirmed, without = absences(report)
    assert gain == (
        "In accuracy, the shared model is 32.5 points above the teacher. "
        "There are too few test photos to tell whether the shared model beats the own model."
    )
    assert caveat.startswith("Agreement is not accuracy")
    assert unconfirmed.endswith(": fine.")
    assert without.startswith("porto has no scores: it has too few photos")
    assert "agreement on 100 training photos at 1 site: teacher 80.0%" in repr(report)
    assert "<td>87.5%</td>" in report._repr_html_()


def test_the_table_of_rounds_has_the_three_models_for_each_round_and_measure(view):
    report = report_of(view, None)
    assert [row[:7] for row in pooled_table(report).rows] == [
        ("1", "accuracy", "80", "55.0%", "85.0%", "92.5%", "3/4"),
        ("1", "agreement", "100", "80.0%", "99.0%", "90.0%", ""),
        ("2", "accuracy", "80", "55.0%", "85.0%", "87.5%", "3/4"),
        ("2", "agreement", "100", "80.0%", "99.0%", "90.0%", ""),
    ]
    assert "Labels and photos change over time" in summary_table(report).caption


def test_sums_of_earlier_rounds_count_as_part_of_the_model():
    view = side_by_side().view
    rules = view.rounds[2].rules
    # The fourth site has sent no update in this round.
    head = rules.published.head.model_copy(update={"answers": 340, "sites": tuple(view.real_users)})
    rules.published = rules.published.model_copy(update={"head": head})
    assert pooled_table(report_of(view, None)).rows[2][6:8] == ("3/4", "4/4")
    table = table_of(view, "rounds")
    assert dict(zip(table.columns, table.rows[-1], strict=True))["photos_in_model"] == 340
    unscored = EvaluationFailed(run=RUN, round=2, model=view.rounds[2].evaluation.model, reason="no scores")
    for data in (view.rounds[2].evaluation, unscored):
        assert "new model of 340 photos of 4 sites" in log_line(Stream().add(data), view)


def test_a_list_of_runs_has_no_score(view):
    stream, summary = Stream(), RunSummary()
    for data in (view.started, view.rounds[2].evaluation):
        summary.fold(stream.add(data))
    assert (summary.score, summary.best, summary.result) == (None, None, None)


def test_the_log_names_the_measure(view):
    line = log_line(Stream().add(answers(view, "oslo")[0]), view)
    assert line.endswith("oslo: agreement on 100 training photos: teacher 80.0%, own model 99.0%, shared model 90.0%")
    line = log_line(Stream().add(view.rounds[2].evaluation), view)
    assert line.startswith("round 2: accuracy on 80 test photos at 2 sites: teacher 55.0%, own model 85.0%, shared")


def test_tables_and_trackers_name_the_measure(view):
    metrics = round_metrics(round_rows(view)[-1], view)
    assert metrics["accuracy_shared"] == 0.875
    assert metrics["agreement_own"] == 0.99
    assert metrics["agreement_shared_by_user/oslo"] == 0.9
    assert not {"accuracy", "loss"} & table_of(view, "rounds").columns.keys()
    assert table_of(view, "user_results").rows[-1] == ("oslo", 2, "agreement", 100, 0.8, 0.99, 0.9)


def test_between_rounds_the_report_says_waiting_and_the_last_frame_leaves_the_notes_to_watch():
    case = side_by_side(is_cancelled=False)
    assert report_of(case.view, None).status == "waiting"
    assert "Agreement is not accuracy" not in "".join(drawn(case.view))
    case.add(RoundStarted(run=RUN, round=3))
    assert report_of(case.view, None).status == "running"
    assert "Agreement is not accuracy" in "".join(drawn(case.view))
