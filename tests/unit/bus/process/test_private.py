"""What fedbus stores for itself belongs to its account alone, under the usual umask and after an earlier version."""

import os
import stat
from collections.abc import Iterator
from pathlib import Path

import pytest

from fedbus.agents.gateway.driver.spool import Spool
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.runtime.connection import create_store
from fedbus.agents.runtime.machine import cache_folder
from fedbus.bus.process.private import private_folder
from fedbus.bus.recording.lines import writing
from fedbus.dashboard.uploads.folder import DataFolder
from fedbus.labels.store import opened_store
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.workspace import Workspace
from fedbus.reports.write import replace_report
from fedbus.system.processes import _create_private_log, _rotate


@pytest.fixture(autouse=True)
def usual_umask() -> Iterator[None]:
    before = os.umask(0o022)
    yield
    os.umask(before)


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.parametrize("exists", [False, True])
def test_stores_are_private(exists: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folders = [tmp_path / name for name in (".fedbus", "spool", "data", "logs", "fedbus")]
    files = [tmp_path / name for name in ("logs/gateway.log", "logs/gateway.log.1", "labels.sqlite")]
    if exists:
        for folder in folders:
            folder.mkdir()
        for file in files:
            file.touch()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    create_store(tmp_path / ".fedbus")
    Spool(tmp_path / "spool", keep_s=60)
    DataFolder(GatewaySettings(data_dir=tmp_path / "data")).check()
    _create_private_log(tmp_path / "logs/gateway.log")
    _rotate(tmp_path / "logs/gateway.log")
    with opened_store(tmp_path / "labels.sqlite"):
        cache_folder()
    assert {mode_of(folder) for folder in folders} == {0o700}
    assert {mode_of(file) for file in files} == {0o600}


def test_a_demo_shares_its_report_but_no_updates_or_photos(tmp_path: Path) -> None:
    with writing(tmp_path / "recording.jsonl.gz") as file:
        file.write(b"{}\n")
    Workspace(PreparationListener(), tmp_path / "data").new_folder()
    replace_report(tmp_path, {"report-photos/a.jpg": b"photo", "report.html": b"page"})
    names = ("recording.jsonl.gz", "data", "report-photos", "report.html")
    assert [mode_of(tmp_path / name) for name in names] == [0o600, 0o700, 0o700, 0o644]


def test_folders_that_others_need_keep_their_permissions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    everybodys, working, project = (tmp_path / name for name in ("tmp", "working", "project"))
    for folder in (everybodys, working, project):
        folder.mkdir()
    everybodys.chmod(0o1777)
    (project / "notes.txt").touch()
    monkeypatch.chdir(working)
    private_folder(everybodys)
    private_folder(Path())
    create_store(project)
    _create_private_log(project / "client.log")
    assert [mode_of(folder) for folder in (everybodys, working, project)] == [0o1777, 0o755, 0o755]
    assert mode_of(project / "client.log") == 0o600
