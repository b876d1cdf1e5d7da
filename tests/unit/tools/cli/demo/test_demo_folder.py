"""A demo does not replace the results of another one without a word."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.tools.cli.demo.demo_folder import LOG_FOLDER, demo_folder, remove_earlier_logs
from fedbus.tools.run_control.run_lookup import RECORDING


def test_only_the_second_demo_in_a_folder_warns(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for warns in (False, True):
        with demo_folder(tmp_path, {}):
            assert ("results of an earlier run" in "".join(capsys.readouterr())) == warns
            (tmp_path / RECORDING).touch()


def test_only_the_logs_of_an_earlier_demo_are_removed(tmp_path: Path) -> None:
    remove_earlier_logs(tmp_path)
    logs = tmp_path / LOG_FOLDER
    logs.mkdir()
    for name in ("gateway.log", "gateway.log.1", "browser-1.log", "native-12.log", "helper-own.log", "mine.log"):
        (logs / name).touch()
    remove_earlier_logs(tmp_path)
    assert [path.name for path in logs.iterdir()] == ["mine.log"]
