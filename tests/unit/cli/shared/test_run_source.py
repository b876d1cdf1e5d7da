"""Commands take a run by its name, by its recording, or by a folder with that."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.bus.errors import MalformedRecordingError
from fedbus.cli.shared.run_source import recording_path
from fedbus.runs.lookup import RECORDING


def test_a_folder_stands_for_its_recording(tmp_path: Path) -> None:
    (tmp_path / "first.jsonl").touch()
    assert recording_path(str(tmp_path)) == tmp_path / "first.jsonl"
    (tmp_path / RECORDING).touch()
    assert recording_path(str(tmp_path)) == tmp_path / RECORDING


def test_a_run_can_have_the_name_of_a_folder_without_recordings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path)
    assert recording_path("shop") is None
    assert recording_path("other") is None
    assert recording_path("missing.jsonl.gz") == Path("missing.jsonl.gz")


def test_another_path_is_refused(tmp_path: Path) -> None:
    with pytest.raises(MalformedRecordingError, match="has no recordings"):
        recording_path(str(tmp_path))
    for name in ("a.jsonl", "b.jsonl"):
        (tmp_path / name).touch()
    with pytest.raises(MalformedRecordingError, match="has 2 recordings"):
        recording_path(str(tmp_path))
    with pytest.raises(MalformedRecordingError, match=r"neither.*recording"):
        recording_path(str(tmp_path / "none"))
