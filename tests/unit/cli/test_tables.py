"""What commands print fits a narrow terminal: no heading is cut, and a path stays in one piece."""

from __future__ import annotations

import io

import numpy as np
from rich.console import RenderableType

from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.artifacts.manifest import load_manifest
from fedbus.cli.results.evaluate import comparison_table
from fedbus.cli.server.doctor import CheckResult, lines_about
from fedbus.cli.shared.console import PlainConsole
from fedbus.models.comparison import compare
from fedbus.reports.build import build_report
from fedbus.reports.text.rounds import summary_table
from fedbus.runs.views.run import RunView
from tests.unit.reports.runs import a_run

NARROW = 60
MODEL = load_manifest(DEFAULT_ARTIFACTS)


def printed(*what: RenderableType, soft_wrap: bool = False, markup: bool = False) -> list[str]:
    file = io.StringIO()
    console = PlainConsole(file=file, width=NARROW)
    for one in what:
        console.print(one, soft_wrap=soft_wrap, markup=markup)
    return file.getvalue().splitlines()


def test_a_path_that_doctor_names_stays_in_one_piece() -> None:
    path = "/home/somebody/" + "a-long-folder/" * 6 + "browser_client/dist/index.html"
    good, bad = (
        CheckResult("built page", True, path),
        CheckResult("Chromium", False, "no Chromium found", f"look at {path}"),
    )
    lines = printed(*lines_about(good), *lines_about(bad), soft_wrap=True, markup=True)
    assert lines == [f"ok       built page: {path}", "missing  Chromium: no Chromium found", f"         look at {path}"]


def test_the_table_of_a_run_fits() -> None:
    stream, _ = a_run(rounds=10)
    lines = printed(summary_table(build_report(RunView.of(stream.events), None)))
    heading = [word for line in lines[1:3] for word in line.split()]
    assert set(heading) == {
        "round",
        "agreement",
        "on",
        "own",
        "test",
        "images",
        "loss",
        "trained",
        "updates",
        "time",
    }
    assert any(line.split()[:1] == ["10"] for line in lines)
    assert max(map(len, lines)) <= NARROW


def test_a_comparison_fits_and_tells_points_from_percent() -> None:
    labels = np.arange(20) % 2
    right = np.eye(2, dtype=np.float32)[labels]
    wrong = right[::-1].copy()
    wrong[:10] = right[:10]
    kind = open_task_type(MODEL.kind, MODEL.model)
    result = compare(("a" * 99, "b" * 99), kind, (wrong, right), labels, ("shirt", "bag"))
    lines = printed(comparison_table(result))
    assert max(map(len, lines)) <= NARROW
    assert any("accuracy" in line and "+50.0 points" in line for line in lines)
    assert any("only this model right" in line for line in lines)
