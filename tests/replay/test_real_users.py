"""Read runs at sites: their views, reports, tables, exported models and replays."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from safetensors.numpy import load_file
from typer.testing import CliRunner

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.results import Score
from fedbus.agents.core.views.status import RunSummary
from fedbus.artifacts.code_manifest import CodeManifest, CodeTensor
from fedbus.artifacts.exported.code_model import write_tensors
from fedbus.bus.recording.files import load_recording
from fedbus.cli.main import app
from fedbus.cli.watching.event_lines import log_line
from fedbus.cli.watching.waiting_lines import waiting_line
from fedbus.replays.replay import replay_run
from fedbus.replays.verify import verify_recording
from fedbus.reports.build import build_report
from fedbus.reports.exports.tracked_values import round_metrics
from fedbus.reports.tables import round_rows
from fedbus.reports.text.results import results_in_words
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN
from tests.unit.cli.watching.test_watch_view import drawn
from tests.vectors.run_views import at_sites

CODE = """
import numpy as np

def initial():
    return {"mean": np.zeros((1, 2))}

def load(path):
    rows = np.loadtxt(path)
    return rows[30:], rows[:30]

def train(parameters, task):
    return ((parameters + task.examples.mean()) / 2).astype("float32")
"""
EVALUATE = """
def evaluate(parameters, task):
    return {%r: np.abs(task.examples - parameters[0]).mean()}
"""


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """Recordings by the name of their only measure. The models are 1, 1.5 and 1.75, and the sites' values 1 and 3."""
    folder, paths = tmp_path_factory.mktemp("sites"), {}
    sites = {name: folder / name for name in ("lyon", "oslo")}
    for path, value in zip(sites.values(), (1, 3), strict=True):
        np.savetxt(path, np.full(70, value))
    for measure in ("loss", "gap@1", ""):
        (folder / "study.py").write_text(CODE + (EVALUATE % measure if measure else ""))
        paths[measure] = folder / f"run-{measure}.jsonl.gz"
        fedbus.simulate(code=folder / "study.py", sites=sites, rounds=3, updates=True).record(paths[measure])
    return paths


def said(*words: object) -> str:
    result = CliRunner().invoke(app, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return " ".join(result.output.split())


@pytest.mark.parametrize("measure", ["loss", "gap@1", ""])
def test_commands_show_only_what_the_code_reports(recorded: dict[str, Path], measure: str, tmp_path: Path) -> None:
    # All rounds have the same pooled loss, so the first one is the result. Other measures choose no round.
    result = 1.0 if measure == "loss" else 1.75
    path, row = recorded[measure], "oslo 40 30 " + (f"3.000 {3 - result:.3f} 0.375 (round 3)" if measure else "– – –")
    picture = " ".join(" ".join(drawn(fedbus.load_recording(path).view)).split())
    for text in (said("report", path, "-o", tmp_path), said("users", path), picture):
        assert row in text
        assert "accuracy" not in text
        assert "%" not in text
    assert "identical to the recorded one" in said("replay", path)
    said("verify", path)
    said("model", "export", path, "-o", tmp_path / "model")
    mean = load_file(tmp_path / "model/model.safetensors")["mean"]
    assert (mean.dtype, mean.tolist()) == (np.float64, [[result, result]])
    card = (tmp_path / "model/README.md").read_text()
    assert ("lyon, oslo measured" in card, "best model" in card) == (bool(measure), measure == "loss")


def test_named_means_reach_tables_and_trackers(recorded: dict[str, Path]) -> None:
    run = fedbus.load_recording(recorded["gap@1"])
    assert run.table("rounds")["metrics.gap@1"].tolist() == [2, 1, 1, 1]
    assert run.table("user_results")["after"].tolist() == [0.75, 1.25]
    assert (run.report().best, run.report().images_per_user, run.report().final.metrics) == (None, None, {"gap@1": 1})
    metrics = round_metrics(round_rows(run.view)[1], run.view)
    assert (metrics["metrics.gap_at_1"], metrics["metrics.gap_at_1_alone/oslo"]) == (1, 1.5)
    with pytest.raises(fedbus.FedbusError, match="stay at its sites"):
        run.influence()


@pytest.mark.parametrize(
    ("kind", "change"),
    [
        (ModelEvaluated, {"updated": Score(loss=0.1)}),
        (ModelEvaluated, {"users": ()}),
        (UserEvaluated, {"score": Score(loss=0.1)}),
        (UserEvaluated, {"examples": 31}),
    ],
)
def test_scores_that_contradict_the_sums_differ(recorded: dict[str, Path], kind: type, change: dict) -> None:
    recording = load_recording(recorded["loss"])
    last = [stored for stored in recording.events if isinstance(stored.event.data, kind)][-1]
    event = last.event.model_copy(update={"data": last.event.data.model_copy(update=change)})
    events = [replace(last, event=event) if stored is last else stored for stored in recording.events]
    assert [each.sequence for each in replay_run(events, recording.objects).differences] == [last.sequence]
    problems = asyncio.run(verify_recording(replace(recording, events=events))).problems
    assert [(each.code, each.sequence) for each in problems] == [("evaluation", last.sequence)]


def test_an_absent_site_is_named_and_its_round_does_not_compete() -> None:
    view, summary, lines, bests = RunView(RUN), RunSummary(), [], []
    for stored in at_sites().stream.events:
        view.fold(stored)
        summary.fold(stored)
        lines += [log_line(stored, view), waiting_line(view), *drawn(view, width=60, height=15)]
        if isinstance(stored.event.data, ModelEvaluated):
            assert summary.best == view.best
            bests.append(view.best.round)
    assert bests == [0, 1, 2, 1]
    assert {
        "waiting for bern: its update of round 2",
        "round 2 goes on without bern: it is not connected",
        "waiting for oslo: its scores of round 3",
        "round 3 at lyon: loss 1.500, local-only at best 0.750",
    } <= set(lines)
    assert not [line for line in lines if line and any(word in line for word in ("reject", "label", "client"))]
    report = build_report(view, None)
    assert [(row.updates_missing, row.updates_rejected) for row in report.rounds] == [(0, 0), (1, 0), (0, 0)]
    assert report.real_users[0].excused == {2: "it is not connected"}
    assert results_in_words(report) == [
        "so far: round 3, loss 1.500 on test examples, no clear change from the base model's 2.000",
        "best: round 1, loss 1.000 on test examples; only rounds that the same sites have scored compete",
    ]


def test_a_problem_stays_text() -> None:
    case = at_sites()
    case.add(UserJoined(run=RUN, user="bern", attempt=2, problem="missing_column", column="[red]\x1b[2J"))
    assert r"bern does not take part: it lacks or withholds a column ('[red]\x1b[2J')" in drawn(case.view)


@pytest.mark.parametrize(
    ("dtype", "expected"),
    [("bool", [False, False, True, True]), ("uint8", [0, 0, 3, 255]), ("int64", [-1, 0, 3, 2**63 - 1024])],
)
def test_integers_are_rounded_into_their_type(tmp_path: Path, dtype: str, expected: list) -> None:
    tensors = CodeTensor(name="n", shape=(4,), offset=0, dtype=dtype), CodeTensor(name="one", shape=(), offset=4)
    manifest = CodeManifest(name="study", trainable=tensors, trainable_count=5, files={})
    written = load_file(write_tensors(tmp_path, manifest, np.array([-0.9, 0.4, 2.6, 1e30, 7], np.float32)))
    assert (written["n"].dtype, written["n"].tolist(), written["one"].tolist()) == (dtype, expected, 7)
