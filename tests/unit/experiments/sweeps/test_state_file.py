"""The state of a sweep, from which its page shows the results."""

from __future__ import annotations

from pathlib import Path

from fedbus.experiments.running.progress import ExperimentProgress, RunDone
from fedbus.experiments.running.recordings import RunRecordings
from fedbus.experiments.scores.measures import BASIC_MEASURES, USERS
from fedbus.experiments.sweeps.state_file import STATE, StateWriter, read_state
from tests.unit.experiments.made_up import results, scores


def test_the_state_has_the_chosen_measure_and_all_scores(tmp_path: Path):
    sweep = results([None]).sweep
    progress = ExperimentProgress(sweep.runs)
    finished = scores(0.5, users=0.8, has_personal=True)
    progress.apply(RunDone(sweep.runs[0], finished))
    StateWriter(tmp_path, sweep, RunRecordings(tmp_path / "runs"), USERS).write(progress, is_over=True)
    state = read_state(tmp_path)
    assert state.measure == "users"
    assert (state.headings[0], state.entries[0].cells[0]) == ("users' accuracy (%)", "80.0")
    assert state.best.endswith("users' accuracy 80.0%")
    run = state.entries[0].runs[0]
    assert {measure: getattr(run, measure) for measure in BASIC_MEASURES} == {
        name: finished.of(measure) for name, measure in BASIC_MEASURES.items()
    }


def test_a_state_of_an_earlier_version_can_be_read(tmp_path: Path):
    sweep = results([None]).sweep
    StateWriter(tmp_path, sweep, RunRecordings(tmp_path / "runs")).write(ExperimentProgress(sweep.runs), is_over=True)
    text = (tmp_path / STATE).read_text()
    (tmp_path / STATE).write_text(text.replace('"measure":"final",', "").replace('"late":null,"users":null,', ""))
    assert "measure" not in (tmp_path / STATE).read_text()
    assert read_state(tmp_path).measure == "final"
