"""``fedbus dashboard`` in a folder where only demos have run."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from fedbus.cli.server.local_instance import NoFedbusHereError, dashboard


def test_it_points_to_the_newest_report(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for written_at, run in enumerate(("demo-b", "demo-a")):
        report = tmp_path / "runs" / run / "report.html"
        report.parent.mkdir(parents=True)
        report.touch()
        os.utime(report, (written_at, written_at))
    with pytest.raises(NoFedbusHereError) as refused:
        dashboard()
    assert refused.value.message.endswith(report.as_uri())
