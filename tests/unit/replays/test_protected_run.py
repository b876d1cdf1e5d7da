"""Reports, tables, exports and the terminal show the privacy of a protected run, and no metrics of masked updates."""

from __future__ import annotations

import json

import pytest

from fedbus.agents.core.schemas.events import RunFinished
from fedbus.cli.watching.waiting_lines import waiting_line
from fedbus.reports.build import build_report
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import TABLES, round_rows, table_of
from fedbus.reports.text.results import privacy_in_words
from fedbus.reports.text.rounds import summary_table
from fedbus.runs.views.privacy import NOTES, privacy_of
from fedbus.runs.views.spans import spans_of
from tests.support.builders import ANY_REF, RUN
from tests.unit.cli.watching.test_watch_view import drawn
from tests.vectors.run_views import join, masked_round, promises, protected, protected_start
from tests.vectors.view_case import begun


@pytest.mark.parametrize(
    ("name", "notes"),
    [
        ("the operator's helper", "own dataset own_epsilon"),
        ("the default noise", "sums assumed dataset weak"),
        ("no noise", "sums assumed dataset no_noise"),
        ("a simulated fork", "simulated fork"),
        ("asynchronous rounds", "sums assumed asynchronous dataset epsilon"),
    ],
)
def test_a_run_promises_only_what_its_settings_give(name: str, notes: str) -> None:
    privacy = privacy_of(promises()[name].view)
    assert privacy is not None
    helpers = "north and south" if "south" in privacy.helpers else "north"
    assert privacy.notes == tuple(NOTES[note].format(helpers=helpers, users=2) for note in notes.split())
    assert privacy.epsilon == (None if name == "no noise" else 0)


def test_a_report_has_epsilon_in_place_of_the_metrics_of_updates() -> None:
    report = build_report(protected().view, None)
    content = json.loads(report.model_dump_json())
    first = content["rounds"][0]
    assert (content["privacy"]["epsilon"], first["privacy"]["epsilon"]) == (4.2, 4.2)
    assert (first["updates_accepted"], first["updates_rejected"]) == (2, 1)
    blank = [first["own_accuracy"], first["trained_images"], content["base_own_accuracy"], content["time"]["train"]]
    assert blank == [None] * 4
    headings = [column.header for column in summary_table(report).columns]
    assert headings == ["round", "accuracy on test images", "loss", "ε", "updates", "time"]
    assert NOTES["no_model"].format(round=2) in " ".join(privacy_in_words(report))


def test_a_plain_run_has_nothing_about_privacy() -> None:
    view = begun().view
    assert "privacy" not in build_report(view, None).model_dump_json()
    assert "epsilon" not in table_of(view, "rounds").columns


def test_tables_and_exports_have_epsilon_and_no_blank_metrics() -> None:
    view = protected().view
    columns = {column for name in TABLES for column in table_of(view, name).columns}
    assert not columns & {"images", "mismatched_images", "trained_images", "train_s", "own_accuracy_before"}
    metrics = round_metrics(round_rows(view)[1], view)
    assert metrics.keys() <= columns
    assert (metrics["epsilon"], metrics["noisy_accuracy"]) == (4.2, 0.75)
    spans = list(spans_of(view.rounds[1]))
    assert spans[0].attributes["fedbus.epsilon"] == 4.2
    assert {"masked", "unmasked", "trained"} & {span.name for span in spans} == {"masked", "unmasked"}


def test_the_terminal_names_the_helper_that_a_run_waits_for() -> None:
    case = protected_start("own", "north")
    join(case, "own")
    assert waiting_line(case.view) == "waiting for the helper north to join"
    join(case, "north")
    masked_round(case, 1)
    assert waiting_line(case.view).startswith("round 1 waits for the answer of the helper own; ")
    case.add(RunFinished(run=RUN, status="cancelled", rounds=0, final_model=ANY_REF))
    assert "waits" not in " ".join(drawn(case.view))


def test_watch_shows_epsilon_and_no_numbers_of_examples() -> None:
    lines = drawn(protected().view)
    assert "privacy  ε 4.2 of 7.997, δ 1e-05, noise 1.04, clip norm 1, sums of at least 2 users" in lines
    assert not any(word in " ".join(lines) for word in ("trained", "own images", "100.0%"))
