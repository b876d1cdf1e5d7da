"""A demo does not replace the results of another one without a word."""

from __future__ import annotations

from pathlib import Path

import pytest

from fedbus.agents.tools.cli.demo_folder import demo_folder
from fedbus.agents.tools.cli.run_source import RECORDING


def test_only_the_second_demo_in_a_folder_warns(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for warns in (False, True):
        with demo_folder(tmp_path, {}):
            assert ("results of an earlier run" in "".join(capsys.readouterr())) == warns
            (tmp_path / RECORDING).touch()
