"""The demo ends with about a dozen lines, and no summary compares with an untrained head."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from fedbus.cli.demo.summary import closing_lines
from fedbus.reports.build import build_report
from fedbus.reports.saved_report import SavedReport
from tests.vectors.run_views import with_labeller


@pytest.mark.parametrize("untrained", [False, True])
@pytest.mark.parametrize("true_classes", [False, True])
def test_the_main_job_ends_with_its_result_and_what_to_open(true_classes: bool, untrained: bool) -> None:
    view = with_labeller(5, 6, 5, true_classes=true_classes).view
    view.has = replace(view.has, untrained_base=untrained)
    report = build_report(view, None)
    saved = SavedReport(report, view, [Path("out/report.json"), Path("out/report.html")], "", None)
    lines = closing_lines(saved, Path("out"), {Path(): 2})
    learned, next_steps = "\n".join(lines).split("Open next:")
    assert len(list(filter(None, lines))) <= 14
    assert "round 2" in learned
    assert next_steps.split()[0] == "out/report.html"
    assert ("no clear change" not in learned) == untrained
    assert (report.result.base is None) == untrained
