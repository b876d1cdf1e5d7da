"""A recorded run has the views, tables and report of a running one."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

import fedbus
from fedbus.bus.process.installation import PackageMissingError
from fedbus.events import ModelEvaluated
from fedbus.reports.tables import TableUnknownError
from tests.conftest import SMALL_RUN


@pytest.fixture
def recording(fedbus_recording: Callable[[str], fedbus.Recording]) -> fedbus.Recording:
    return fedbus_recording("../../replay/small_run.jsonl.gz")


def test_events_come_in_order_from_the_asked_one_on(recording: fedbus.Recording) -> None:
    events = list(recording.events())
    assert events[0].type == "run.started"
    assert [one.sequence for one in events] == sorted(one.sequence for one in events)
    third = events[2].sequence
    assert list(recording.events(since=third)) == events[2:]
    assert list(recording.events(since=events[-1].sequence + 1)) == []
    scores = [one.data.updated.accuracy for one in events if isinstance(one.data, ModelEvaluated)]
    assert scores == [0.6785, 0.7255, 0.742]


def test_tables_have_a_row_for_each_round_task_and_client(recording: fedbus.Recording) -> None:
    rounds, users, clients = (recording.table(name) for name in ("rounds", "users", "clients"))
    assert list(rounds["accuracy"]) == [0.6785, 0.7255, 0.742]
    assert len(users) == 2 * recording.view.users
    counting = users[users["state"] == "accepted"]
    assert counting.groupby("client")["trained_images"].sum().to_dict() == dict(
        zip(clients["client"], clients["trained_images"], strict=True)
    )


def test_where_only_polars_is_installed_tables_are_its_own(
    recording: fedbus.Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    polars = pytest.importorskip("polars")
    monkeypatch.setitem(sys.modules, "pandas", None)
    assert isinstance(recording.table("rounds"), polars.DataFrame)


def test_without_pandas_and_polars_it_is_said_what_to_install(
    recording: fedbus.Recording, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("pandas", "polars"):
        monkeypatch.setitem(sys.modules, name, None)
    with pytest.raises(PackageMissingError) as caught:
        recording.table("rounds")
    assert "pip install pandas" in caught.value.hint


def test_another_table_is_refused(recording: fedbus.Recording) -> None:
    with pytest.raises(TableUnknownError) as caught:
        recording.table("losses")  # type: ignore[arg-type]
    assert "rounds, users, clients, classes, user_results, coefficients" in caught.value.hint


def test_a_notebook_shows_the_report_as_a_table_and_foreign_text_as_text(recording: fedbus.Recording) -> None:
    report = recording.report()
    assert report.final.accuracy == 0.742
    assert "<td>round 2</td><td></td><td>best 74.2%</td>" in report._repr_html_()
    hostile = report.model_copy(update={"reason": "<script>"})
    assert "(&lt;script&gt;)" in hostile._repr_html_()


def test_a_run_or_its_file_replays_and_a_difference_is_found(recording: fedbus.Recording) -> None:
    assert fedbus.replay(SMALL_RUN).differences == []
    assert recording.replay().differences == []
    recorded = recording._recorded
    without = [one for one in recorded.events if one.event.data.TYPE != "round.closed"]
    assert fedbus.replay(fedbus.Recording(replace(recorded, events=without))).differences


def test_a_file_that_is_none_is_refused(tmp_path: Path) -> None:
    (tmp_path / "other.jsonl").write_text("{}\n")
    with pytest.raises(fedbus.FedbusError, match="is not a recording"):
        fedbus.load_recording(tmp_path / "other.jsonl")
