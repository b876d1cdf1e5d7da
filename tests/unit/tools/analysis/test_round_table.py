"""The table of a run's rounds."""

from fedbus.tools.analysis.tables import round_rows, table_of
from fedbus.tools.exports.tracked_values import round_metrics
from fedbus.tools.views.run import RunView


def test_a_round_has_the_accuracy_of_its_base_model_on_the_users_own_examples(recorded_run):
    view = RunView(recorded_run.run)
    for stored in recorded_run.events:
        view.fold(stored)
    table = table_of(view, "rounds")
    assert [*table.columns][12] == "own_accuracy_before"
    assert [row[12] for row in table.rows] == [None, 0.4, 0.8]
    assert [round_metrics(row, view).get("own_accuracy_before") for row in round_rows(view)] == [None, 0.4, 0.8]
