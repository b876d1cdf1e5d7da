"""An online export never continues a run that no export wrote, and two exports in one process do not mix."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from fedbus.bus.recording.files import RecordingContent
from fedbus.reports.exports.exporter import exporter, settled
from fedbus.reports.exports.tracked_values import settings
from fedbus.reports.exports.trackers import ExportOccupiedError, TrackerRefusedError
from fedbus.reports.exports.wandb import START_TIME_KEY
from tests.support.exporting import export, foreign, view_of
from tests.support.wandb_server import Server, serving

pytestmark = [foreign, pytest.mark.large]


@pytest.fixture
def server(wandb: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    with serving() as running:
        monkeypatch.setenv("WANDB_MODE", "online")
        monkeypatch.setenv("WANDB_BASE_URL", running.url)
        monkeypatch.setenv("WANDB_API_KEY", "k" * 40)
        yield running
        # wandb's background process must end before its server.
        wandb.teardown()


def test_an_online_run_that_no_export_wrote_is_not_continued(
    server: Server, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    server.config = {"data": "photos"}
    with pytest.raises(ExportOccupiedError, match="id shop"):
        export("wandb", view_of(recorded_run, "shop"), tmp_path)
    assert not server.opened


@pytest.mark.parametrize("exists", [False, True])
def test_a_new_run_and_an_export_of_the_same_run_are_opened(
    exists: bool, server: Server, recorded_run: RecordingContent, tmp_path: Path
) -> None:
    view = view_of(recorded_run, "shop")
    assert view.started_at is not None
    server.config = {START_TIME_KEY: view.started_at.isoformat()} if exists else None
    export("wandb", view, tmp_path)
    assert set(server.opened) == {"shop"}


def test_a_wrong_key_is_reported_with_a_hint(server: Server, recorded_run: RecordingContent, tmp_path: Path) -> None:
    server.status = 401
    with pytest.raises(TrackerRefusedError, match="401") as caught:
        export("wandb", view_of(recorded_run, "shop"), tmp_path)
    assert "WANDB_API_KEY" in caught.value.hint


def test_two_exports_in_one_process_do_not_mix(wandb: Any, recorded_run: RecordingContent, tmp_path: Path) -> None:
    views = [view_of(recorded_run, name) for name in ("shop", "pet-shop")]
    exporters = [(exporter("wandb", view.run, tmp_path), view) for view in views]
    for opened, view in exporters:
        opened.begin(view)
    for opened, view in exporters:
        opened.take(settled(view), view)
        opened.end(view)
    # wandb's background process has written everything only when it has ended.
    wandb.teardown()
    sizes = [path.stat().st_size for path in (tmp_path / "wandb").glob("offline-run-*/run-*.wandb")]
    assert len(sizes) == 2
    assert max(sizes) < 1.5 * min(sizes)


def test_a_folder_without_the_start_time_is_kept(wandb: Any, recorded_run: RecordingContent, tmp_path: Path) -> None:
    view = view_of(recorded_run, "shop")
    wandb.init(project="fedbus", id="shop", dir=str(tmp_path), config=settings(view), mode="offline").finish()
    wandb.teardown()
    (folder,) = (tmp_path / "wandb").glob("offline-run-*")
    earlier = folder.rename(folder.with_name("offline-run-20200101_000000-shop"))
    export("wandb", view, tmp_path)
    assert (earlier / "run-shop.wandb").is_file()
    assert len(list((tmp_path / "wandb").glob("offline-run-*"))) == 2
