"""Reports, terminal views, tables and exports of stored recordings stay as they are.

The recordings are small simulations without their models, so the results do not depend on the processor. After an
intended change, write the expected files again: ``python -m tests.replay.test_outputs``.
"""

from __future__ import annotations

import io
import json
import re
import tempfile
from pathlib import Path
from unittest.mock import patch

import pytest
from rich.console import Console
from typer.testing import CliRunner

import fedbus
from fedbus.bus.recording.files import load_recording
from fedbus.cli.main import app
from fedbus.cli.shared.console import console
from fedbus.cli.watching.event_lines import detailed_line
from fedbus.cli.watching.watch_view import RunPicture
from fedbus.experiments.scores.reading import read_scores
from fedbus.experiments.sweeps.result_files import write_tables
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.sweep_file import sweep_of
from fedbus.reports.exports.tracked_values import round_metrics, settings
from fedbus.reports.tables import TABLES, round_rows, table_of
from fedbus.result_tables.typed import as_csv
from fedbus.runs.views.run import RunView

FOLDER = Path(__file__).with_name("outputs")
RUNS = ("two-classes", "many-classes", "regression", "text", "protected", "no-predictions")


def report_outputs(path: Path, out: Path) -> dict[str, str]:
    with patch.object(console, "_width", 120):
        result = CliRunner().invoke(app, ["report", str(path), "-o", str(out)])
    assert result.exit_code == 0, result.output
    content = json.loads((out / "report.json").read_text())
    content["per_class"] = [each for each in content["per_class"] if each["images"]]
    report = fedbus.load_recording(path).report()
    return {
        "report.json": "\n".join(f"{key}: {json.dumps(value)}" for key, value in content.items()),
        "summary": result.output.partition(str(out))[0],
        "notebook": f"{report!r}\n{report._repr_html_()}",
    }


def watch_outputs(path: Path) -> dict[str, str]:
    recording, screen = load_recording(path), io.StringIO()
    view = RunView(recording.run)
    lines = [detailed_line(stored, view) for stored in recording.events if view.fold(stored)]
    Console(file=screen, width=120).print(RunPicture(view, view.last_at, height=40))
    return {"log": "\n".join(filter(None, lines)), "watch": screen.getvalue()}


def export_outputs(path: Path) -> dict[str, str]:
    recording = fedbus.load_recording(path)
    recording.table("classes")
    view, outputs = recording.view, {}
    for name in TABLES:
        table = table_of(view, name)
        types = ",".join(kind.__name__ for kind in table.columns.values())
        outputs[f"{name}.csv"] = as_csv(table._replace(rows=table.rows[:4])) + types
    metrics = [json.dumps(round_metrics(row, view), sort_keys=True) for row in round_rows(view)[:2]]
    named = {name: value for name, value in settings(view).items() if re.search("protection|encoding", name)}
    return outputs | {"trackers": "\n".join([*metrics, json.dumps(named, sort_keys=True)])}


def sweep_outputs(path: Path, out: Path) -> dict[str, str]:
    sweep = sweep_of({"users": 4, "images_per_user": 5, "seeds": 1}, Path())
    digest = sweep.runs[0].digest
    files = write_tables(SweepResults(sweep, {digest: read_scores(path)}), out)
    return {f"sweep: {file.name}": file.read_text().replace(digest, "DIGEST") for file in files}


def outputs_of(run: str, out: Path) -> str:
    path = FOLDER / f"{run}.jsonl.gz"
    parts = report_outputs(path, out) | watch_outputs(path) | export_outputs(path) | sweep_outputs(path, out)
    text = "".join(f"==== {name}\n{part.rstrip()}\n" for name, part in parts.items())
    # The last bits of sums depend on the version of Python.
    text = re.sub(r"\d+\.\d{10,}", lambda found: str(round(float(found[0]), 9)), text)
    return re.sub(r" +\n", "\n", text)


@pytest.mark.parametrize("run", RUNS)
def test_the_outputs_of_a_recorded_run_stay_the_same(run: str, tmp_path: Path) -> None:
    assert outputs_of(run, tmp_path).splitlines() == (FOLDER / f"{run}.txt").read_text().splitlines()


if __name__ == "__main__":
    for name in RUNS:
        with tempfile.TemporaryDirectory() as folder:
            (FOLDER / f"{name}.txt").write_text(outputs_of(name, Path(folder)))
