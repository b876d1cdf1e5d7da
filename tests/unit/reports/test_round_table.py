"""The tables of a run, and the metrics that trackers get from them."""

import pytest

from fedbus.agents.core.learning.evaluation import EvaluationDetails
from fedbus.agents.core.learning.scores import ClassScores
from fedbus.agents.core.schemas.events import RoundFailed, RunFinished
from fedbus.reports.exports.exporter import settled
from fedbus.reports.exports.tracked_values import round_metrics, time_of
from fedbus.reports.tables import round_rows, table_of
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, submitted
from tests.vectors.view_case import begun, closed, evaluated, plan_round, published, update


def test_a_round_has_the_accuracy_of_its_base_model_on_the_users_own_examples(recorded_run):
    view = RunView(recorded_run.run)
    for stored in recorded_run.events:
        view.fold(stored)
    table = table_of(view, "rounds")
    assert [*table.columns][12] == "own_accuracy_before"
    assert [row[12] for row in table.rows] == [None, 0.4, 0.8]
    assert [round_metrics(row, view).get("own_accuracy_before") for row in round_rows(view)] == [None, 0.4, 0.8]


def update_of(user, client, trained, number=1):
    counts = {"mismatched_images": 1, "trained_images": trained, "predict_s": trained / 8, "train_s": trained / 2}
    return update(user, client, round=number, metrics=submitted(user).metrics.model_copy(update=counts))


@pytest.fixture
def case():
    """Return a run with a late update in its evaluated first round, and one update in its open second round."""
    case = begun(rounds=4)
    case.add(update_of("u0", "tab", 4))
    case.add(closed(case.add(update_of("u1", "phone", 8)).sequence, missing=1))
    case.add(update_of("u2", "tab", 16))
    case.add(published())
    case.add(evaluated(1, 0.7))
    plan_round(case, 2, 3)
    case.add(update_of("u1", "tab", 32, number=2))
    return case


def cells(view, table, *columns):
    found = table_of(view, table)
    return [tuple(row[[*found.columns].index(column)] for column in columns) for row in found.rows]


def test_each_task_has_its_own_figures_and_a_client_sums_only_those_that_count(case):
    columns = (
        "round",
        "user",
        "state",
        "client",
        "images",
        "mismatched_images",
        "trained_images",
        "predict_s",
        "train_s",
    )
    assert cells(case.view, "users", *columns)[:5] == [
        (1, "u0", "accepted", "tab", 2, 1, 4, 0.5, 2),
        (1, "u1", "accepted", "phone", 2, 1, 8, 1, 4),
        (1, "u2", "stale", "tab", 2, 1, 16, 2, 8),
        (2, "u0", "assigned", "", 0, 0, 0, 0, 0),
        (2, "u1", "submitted", "tab", 2, 1, 32, 4, 16),
    ]
    clients = cells(case.view, "clients", "client", "updates", "trained_images", "predict_s", "train_s")
    assert clients == [("tab", 3, 36, 4.5, 18), ("phone", 1, 8, 1, 4)]


def test_a_round_is_exported_once_it_and_all_before_it_are_final(case):
    def final_rounds():
        return [row.round for row in settled(case.view)]

    case.add(closed(case.view.sequence, round=2, accepted=1))
    case.add(published(2))
    plan_round(case, 3, 3)
    case.add(RoundFailed(run=RUN, round=3, reason="no updates"))
    plan_round(case, 4, 3)
    assert final_rounds() == [0, 1]
    evaluation = case.add(evaluated(2, 0.8))
    assert final_rounds() == [0, 1, 2, 3]
    case.add(RunFinished(run=RUN, status="cancelled", rounds=2))
    assert final_rounds() == [0, 1, 2, 3, 4]
    base, _, second, failed, _ = (time_of(row, case.view) for row in settled(case.view))
    assert (base, second, failed) == (case.view.started_at, evaluation.time, case.view.rounds[3].ended_at)


def test_trackers_get_the_scores_of_each_model_and_of_each_class_that_has_examples(case):
    base = ClassScores(per_class=(0.5, 0, None), confusion=((2, 2, 0), (5, 0, 0), (0, 0, 0)))
    trained = ClassScores(per_class=(0.75, 0.4, None), confusion=((3, 1, 0), (3, 2, 0), (0, 0, 0)))
    case.view.note_details(1, EvaluationDetails(classes=("a_b", "a/b", "absent"), base=base, updated=trained))
    assert cells(case.view, "classes", "round", "name", "examples", "recall", "precision")[2:] == [
        (1, "a_b", 4, 0.75, 0.5),
        (1, "a/b", 5, 0.4, 2 / 3),
    ]
    of_base, of_first = (round_metrics(row, case.view) for row in settled(case.view))
    assert {name for name in of_base if "/" not in name} == {"accuracy", "loss", "f1", "precision", "recall"}
    assert (of_base["accuracy"], of_base["loss"], of_base["recall"]) == (0.5, 1.5, 0.25)
    expected = {"accuracy": 0.7, "loss": 1.25, "trained_images": 12, "updates_accepted": 2, "updates_missing": 1}
    assert expected.items() <= of_first.items()
    recalls = [{name: value for name, value in each.items() if "recall_by" in name} for each in (of_base, of_first)]
    assert recalls == [
        {"recall_by_class/a_b": 0.5, "recall_by_class/a_b.1": 0},
        {"recall_by_class/a_b": 0.75, "recall_by_class/a_b.1": 0.4},
    ]
