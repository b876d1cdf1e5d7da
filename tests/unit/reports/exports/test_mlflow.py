"""MLflow gets every parameter of a run, and its errors become one line with a hint."""

from __future__ import annotations

import socket
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from fedbus.bus.recording.files import RecordingContent
from fedbus.reports.exports import mlflow
from fedbus.reports.exports.trackers import TrackerRefusedError, TrackerUnavailableError
from tests.support.exporting import export, foreign, view_of

pytestmark = foreign


@pytest.fixture
def client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a client of an MLflow store in files, because creating the tables of a database takes seconds."""
    tracking = pytest.importorskip("mlflow.tracking")
    monkeypatch.setenv("MLFLOW_ALLOW_FILE_STORE", "true")
    monkeypatch.setenv("MLFLOW_TRACKING_URI", (tmp_path / "mlruns").as_uri())
    return tracking.MlflowClient()


def runs(client: Any) -> list[Any]:
    return list(client.search_runs([client.get_experiment_by_name("fedbus").experiment_id]))


def test_all_parameters_are_logged_and_long_values_truncated(
    client: Any,
    recorded_run: RecordingContent,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    many = {f"setting.{number}": "x" * number for number in range(1, 250)} | {"long": "y" * 10_000}
    monkeypatch.setattr(mlflow, "settings", lambda view: many)
    for _ in range(2):
        export("mlflow", view_of(recorded_run, "shop"), tmp_path)
    (run,) = runs(client)
    logged = run.data.params
    assert logged.keys() == many.keys()
    assert {name for name, value in many.items() if logged[name] != value} == {"long"}
    assert many["long"].startswith(logged["long"])
    assert "truncated: long" in caplog.text


def test_runs_of_the_same_name_with_different_start_times_are_kept_apart(
    client: Any, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    for later in (timedelta(), timedelta(days=1), timedelta()):
        export("mlflow", view_of(recorded_run, "shop", later), tmp_path)
    assert len({run.info.start_time for run in runs(client)}) == len(runs(client)) == 2


def test_a_deleted_experiment_is_reported_by_name(client: Any, recorded_run: RecordingContent, tmp_path: Path) -> None:
    client.delete_experiment(client.create_experiment("fedbus"))
    with pytest.raises(TrackerRefusedError, match="experiment fedbus was deleted") as caught:
        export("mlflow", view_of(recorded_run, "shop"), tmp_path)
    assert "restore it" in caught.value.hint


def test_a_file_that_is_not_a_database_is_reported_in_one_line_and_kept(
    recorded_run: RecordingContent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "notes").write_text("no database\n" * 100)
    monkeypatch.setenv("MLFLOW_TRACKING_URI", f"sqlite:///{tmp_path / 'notes'}")
    with pytest.raises(TrackerRefusedError, match="not a database") as caught:
        export("mlflow", view_of(recorded_run, "shop"), tmp_path)
    assert "\n" not in caught.value.message
    assert (tmp_path / "notes").read_text() == "no database\n" * 100


def test_an_unreachable_server_is_reported_without_its_login(
    recorded_run: RecordingContent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket() as taken:
        # The port is bound but does not listen, so connections are refused.
        taken.bind(("127.0.0.1", 0))
        monkeypatch.setenv("no_proxy", "")
        monkeypatch.setenv("MLFLOW_TRACKING_URI", f"http://me:secret@127.0.0.1:{taken.getsockname()[1]}")
        with pytest.raises(TrackerUnavailableError, match="refused") as caught:
            export("mlflow", view_of(recorded_run, "shop"), tmp_path)
    assert "secret" not in caught.value.message
