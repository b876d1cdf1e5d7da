"""The figures of a run with a rare class, from the scores of its models to summary, report, tables and trackers."""

import re

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.learning.evaluation import details_of, evaluation_of
from fedbus.agents.core.learning.scores import halves_of, scores
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.schemas.events import ModelEvaluated, RunStarted, UpdateSubmitted
from fedbus.agents.core.schemas.results import Simulated
from fedbus.agents.core.schemas.run_config import LabellingSpec
from fedbus.agents.core.views.metric import criterion_text
from fedbus.agents.core.views.status import RunSummary
from fedbus.cli.results.evaluate import rare_tables
from fedbus.cli.shared.console import PlainConsole
from fedbus.cli.watching.event_lines import log_line
from fedbus.cli.watching.watch_view import RunPicture
from fedbus.data.labeller_score import LabellerScore
from fedbus.models.comparison import compare
from fedbus.reports.build import build_report
from fedbus.reports.content import LabelsReport
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import round_rows, table_of
from fedbus.reports.text.agreement import labels_in_a_line
from fedbus.reports.text.rare_classes import rare_classes_summary
from fedbus.reports.text.results import cost_in_words, results_in_words
from fedbus.reports.text.rounds import duration, summary_table
from fedbus.reports.text.users import lowest_users_table, users_caption, users_table
from fedbus.runs.views.run import RunView
from fedbus.runs.views.user_statistics import UserResults, summary_of
from tests.conftest import SMALL_RUN
from tests.support.builders import Stream
from tests.unit.agents.core.learning.test_scores import GREY

CLASSES = ("ok", "fraud [card]")
SELECTION, REPORT = halves_of(400)
LABELS = np.isin(np.arange(400), [*SELECTION[:4], *REPORT[:4]]).astype(np.int64)
ALARMS = [[], [*SELECTION[:14], *REPORT[:2]], [SELECTION[0], REPORT[0]]]
"""The examples that each model takes for fraud. Round 1 finds the most, and round 2 is the most accurate."""
LOGITS = [np.eye(2, dtype=np.float32)[np.isin(np.arange(400), alarms).astype(int)] for alarms in ALARMS]
SCORES = [scores(logits, LABELS) for logits in LOGITS]
RECALL = "recall:fraud [card]"


def events_with(recording, simulated=None, **settings):
    """Return the events of the recorded run with these settings, and with the scores above."""
    stream = Stream()
    for stored in recording.events:
        match data := stored.event.data:
            case RunStarted():
                data = data.model_copy(
                    update={"config": data.config.model_copy(update=settings), "simulated": simulated}
                )
            case ModelEvaluated():
                both, best_by = (SCORES[0], SCORES[data.round]), settings.get("best_by", "accuracy")
                data = evaluation_of(
                    data.run, data.round, data.model, *both, data.details, best_by=best_by, classes=CLASSES
                )
            case UpdateSubmitted() if simulated:
                metrics = data.metrics.model_copy(update={"predictions": (), "mismatched_images": 0})
                data = data.model_copy(update={"metrics": metrics})
        stream.add(data, after_s=1)
    return stream.events


def view_with(recording, **settings):
    view = RunView.of(events_with(recording, **settings))
    for number, model in enumerate(SCORES):
        view.note_details(number, details_of(CLASSES, SCORES[0], model))
    return view


def printed(*parts):
    console = PlainConsole(width=200, color_system=None)
    with console.capture() as capture:
        for part in parts:
            console.print(part)
    return " ".join(capture.get().split())


def rows_of(view, name):
    table = table_of(view, name)
    return [dict(zip(table.columns, row, strict=True)) for row in table.rows]


def test_the_summary_shows_the_rare_class_and_the_score_of_guessing(recorded_run):
    view = view_with(recorded_run)
    text = printed(*rare_classes_summary(view))
    assert "round 2, chosen fraud [card] 8 100.0% 25.0% 40.0% 0.625" in text
    assert "rest on only 8 examples" in text
    assert "always predicts ok would have an accuracy of 98.0%, a mean recall of 50.0%" in text
    assert "best 98.5% 62.5%" in printed(summary_table(build_report(view, None)))


@pytest.mark.parametrize(
    ("best_by", "number", "value"),
    [("accuracy", 2, "98.5%"), ("loss", 2, "loss 0.328"), ("auc", 1, "mean AUC 0.862"), (RECALL, 1, "[card] 75.0%")],
)
def test_views_lists_and_reports_agree_on_the_best_round(recorded_run, best_by, number, value):
    events, listed = events_with(recorded_run, best_by=best_by), RunSummary()
    for stored in events:
        listed.fold(stored)
    view = RunView.of(events)
    report = build_report(view, None)
    assert (view.best.round, report.best.round, report.best_by) == (number, number, best_by)
    assert listed.result == view.result
    assert report.result.score.measures() == report.best.measures()
    figure = criterion_text(view.criterion, view.best.halves.report)
    assert any(line.startswith(f"result: round {number}") and figure in line for line in results_in_words(report))
    assert f"best {value.split()[-1]}" in printed(summary_table(report))
    assert f"best {value.split()[-1]}" in printed(RunPicture(view, view.last_at, 40))


def test_the_result_of_a_run_with_a_stop_rule_is_that_of_the_report_half(recorded_run):
    events = events_with(recorded_run, best_by=RECALL, stop_after=1)
    view = RunView.of(events)
    report = build_report(view, None)
    assert (report.final.is_independent, report.final.auc) == (True, SCORES[2].halves.report.auc)
    assert (report.rounds[0].of_class, report.best.of_class) == (0.75, 0.5)
    result = results_in_words(report)[-1]
    assert result.startswith("result: round 1, recall of fraud [card] 50.0%, accuracy")
    assert "on the test split" in result
    assert result in log_line(events[-1], view)


def test_warnings_compare_the_labeller_with_the_same_half_as_the_result(recorded_run):
    labelling = LabellingSpec(provider="model", model="teacher")
    view = RunView.of(events_with(recorded_run, best_by=RECALL, stop_after=1, labelling=labelling))
    perfect = LabellerScore(labeller="teacher", images=400, right=400, labelled=400, labelled_right=400)
    view.started = view.started.model_copy(update={"labeller_score": perfect})
    report = build_report(view, None)
    # The false alarms of round 1 are all in the other half.
    assert (report.comparison.trained, report.comparison.over_labeller) == (0.99, "unclear")
    assert not any("below the labeller" in warning for warning in report.warnings)


def test_tables_and_trackers_have_each_class_and_the_cost(recorded_run):
    view = view_with(recorded_run, best_by=RECALL)
    assert [row["recall"] for row in rows_of(view, "classes") if row["name"] != "ok"] == [0, 0.75, 0.25]
    assert [row["of_class"] for row in rows_of(view, "rounds")] == [0, 0.75, 0.25]
    metrics = round_metrics(round_rows(view)[1], view)
    assert (metrics["precision_by_class/fraud_card_.1"], metrics["recall_by_class/ok"]) == (6 / 16, 382 / 392)
    megabytes = view.started.base_model.size / 1e6
    # Three of the four users' updates count in round 1.
    assert (metrics["megabytes_up"], metrics["megabytes_down"]) == pytest.approx((3 * megabytes, 4 * megabytes))
    assert f"MB up, {8 * megabytes:.3g} MB down" in cost_in_words(build_report(view, None))


def test_a_simulation_without_predictions_has_no_figures_of_them(recorded_run):
    view = view_with(recorded_run, simulated=Simulated(has_predictions=False))
    assert view.own_accuracy == {}
    assert {row["mismatched_images"] for name in ("rounds", "users") for row in rows_of(view, name)} == {None}
    assert {row["images"] for row in rows_of(view, "users")} == {view.started.config.images_per_user}


def test_a_comparison_of_two_models_shows_the_rare_class():
    result = compare(("a", "b"), open_task_type("image-classification", GREY), LOGITS[1:], LABELS, CLASSES)
    assert "recall of fraud [card] │ 75.0% │ 25.0% │ -50.0 points" in printed(*rare_tables(result))
    assert result.b.measures["precision"][1] == 1


def test_an_old_recording_has_all_measures_but_the_auc():
    recording = fedbus.load_recording(SMALL_RUN)
    assert recording.view.base.recall == pytest.approx(0.69228176)
    report = recording.report()
    assert report.final.recall == pytest.approx(np.mean([each.final for each in report.per_class]))
    assert all(
        model.f1 and model.auc is None for model in (report.base, *report.rounds, report.best, *report.per_class)
    )
    assert len(recording.table("classes")) == 3 * len(report.per_class)
    assert rare_classes_summary(recording.view) == []


def test_two_models_are_compared_example_by_example():
    predictions = [0, 0, 0, 0, 0, 0, 1, 1, 1, 1], [0, 0, 1, 1, 1, 2, 0, 1, 2, 2]
    outputs = [np.eye(3, dtype=np.float32)[each] for each in predictions]
    result = compare(("a", "b"), open_task_type("image-classification", GREY), outputs, np.zeros(10, int), "xyz")
    assert (result.both_right, result.only_a_right, result.only_b_right, result.both_wrong) == (2, 4, 1, 3)
    assert (result.a.score.accuracy, result.b.score.accuracy, result.same_prediction) == (0.6, 0.3, 3)


def test_the_tables_of_users_have_each_model_in_its_own_column():
    before, after, alone = np.array([[0.1, 0.5, 0.9], [0.7, 0.6, 0.2], [0.3, 0.7, 0.2]])
    results = UserResults("classes", 4, ("a", "b", "c"), np.array([1, 1, 8]), before, after, 5, 6, alone=alone)
    summary = summary_of(results)

    def numbers(table):
        return " ".join(re.findall(r"[-+]?\d+(?:\.\d)?", printed(table)))

    assert numbers(users_table(summary)).startswith("4 50.0 50.0 +0.0 40.0 78.0 29.0 -49.0 26.0 ")
    assert numbers(lowest_users_table(summary)) == "4 8 90.0 20.0 -70.0 20.0"
    assert numbers(lowest_users_table(summary, with_base=False)) == "4 8 20.0 20.0"
    assert numbers(users_caption(summary)) == "3 2 1 5 6 1 1"


@pytest.mark.parametrize(
    ("classes", "counts"), [(13, [91, *range(13, 0, -1)]), (14, [105, *range(14, 8, -1), 2, *range(6, 0, -1)])]
)
def test_a_line_on_labels_has_their_total_and_both_ends_of_the_ranking(classes, counts):
    labels = LabelsReport.model_construct(by_class={"c" * size: size for size in range(1, classes + 1)})
    assert [*map(int, re.findall(r"\d+", labels_in_a_line(labels)))] == counts


def test_a_long_time_is_told_in_hours_and_minutes():
    assert [*map(duration, [599.9, 600, 3599, 7_500])] == ["599.9 s", "10 min", "1 h 0 min", "2 h 5 min"]
