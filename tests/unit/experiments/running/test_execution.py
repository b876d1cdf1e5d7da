"""Runs of an experiment are simulated in separate processes, and their recordings are found again."""

from __future__ import annotations

import gc
import gzip
import multiprocessing
import os
import warnings
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

import fedbus
from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.formats import LaterFormatError
from fedbus.bus.process.free_memory import available_memory
from fedbus.experiments.experiment_run import ExperimentRun, with_digest
from fedbus.experiments.running.execution import simulate_runs
from fedbus.experiments.running.local_runner import runs_that_fit, share_of
from fedbus.experiments.running.progress import ExperimentProgress, RunAdvanced, RunBegan, RunDone, RunElsewhere
from fedbus.experiments.running.recordings import Claims, RunRecordings
from fedbus.experiments.running.subprocesses import start_child
from fedbus.experiments.scores.user_scores import read_users, users_file
from fedbus.experiments.sweeps.sweep_file import sweep_of
from tests.support.small_data import few_held_out
from tests.unit.experiments.made_up import scores as made_up_scores


def runs_of(**content: Any) -> list[ExperimentRun]:
    small = {"users": 2, "images_per_user": 3, "rounds": 1, "sources": {"held_out": few_held_out()}}
    return sweep_of({**small, **content}, Path()).runs


def done(steps: list[object]) -> list[RunDone]:
    return [step for step in steps if isinstance(step, RunDone)]


def test_runs_are_simulated_once_unless_their_recording_is_damaged(tmp_path: Path):
    runs = runs_of(seeds=2)
    first = list(simulate_runs([*runs, runs[0]], RunRecordings(tmp_path), workers=1))
    assert [type(step) for step in first] == [RunBegan, RunAdvanced, RunAdvanced, RunDone] * 2
    again = list(simulate_runs(runs, RunRecordings(tmp_path), workers=1))
    assert [step.scores for step in done(again)] == [step.scores for step in done(first)]
    assert len(again) == 2
    scores = done(first)[0].scores
    assert scores is not None
    assert (scores.seed, scores.rounds, scores.held_out) == (0, 1, 100)
    damaged, _ = sorted(tmp_path.glob("*.gz"))
    damaged.write_bytes(damaged.read_bytes()[:1000])
    repaired = list(simulate_runs(runs, RunRecordings(tmp_path), workers=1))
    assert sum(isinstance(step, RunBegan) for step in repaired) == 1
    assert {step.run.digest: step.scores for step in done(repaired)} == {
        step.run.digest: step.scores for step in done(first)
    }


def test_a_later_recording_is_not_replaced_like_a_damaged_one(tmp_path: Path):
    (run,) = runs_of()
    later = gzip.compress(b'{"fedbus-recording":99}\n')
    path = RunRecordings(tmp_path).path_of(run)
    path.write_bytes(later)
    with pytest.raises(LaterFormatError):
        list(simulate_runs([run], RunRecordings(tmp_path), workers=1))
    assert path.read_bytes() == later


def test_experiments_in_one_folder_share_their_runs_and_take_over_from_one_that_dies(tmp_path: Path):
    done_there, dropped, free = runs_of(seeds=3)
    here, there = multiprocessing.Pipe()

    def other_experiment() -> None:
        with Claims(tmp_path) as claims:
            there.send(claims.take(done_there) and claims.take(dropped))
            there.recv()
            list(simulate_runs([replace(done_there, label="other")], RunRecordings(tmp_path), workers=1))
            os._exit(0)

    other = multiprocessing.get_context("fork").Process(target=other_experiment)
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        other.start()
    assert here.recv()
    steps = []
    for step in simulate_runs([done_there, dropped, free], RunRecordings(tmp_path), workers=1):
        steps.append(step)
        if isinstance(step, RunDone) and step.run is free:
            here.send(None)
            other.join()
    assert [step.run for step in steps if isinstance(step, RunBegan)] == [free, dropped]
    assert [step.run for step in steps if isinstance(step, RunElsewhere)] == [done_there]
    assert {step.run.digest for step in done(steps) if step.scores} == {done_there.digest, dropped.digest, free.digest}


def test_a_new_recording_counts_and_not_a_damaged_one_under_another_label(tmp_path: Path):
    (run,) = runs_of()
    damaged = RunRecordings(tmp_path).path_of(replace(run, label="z"))
    damaged.write_bytes(b"")
    list(simulate_runs([replace(run, label="a")], RunRecordings(tmp_path), workers=1))
    assert RunRecordings(tmp_path).scores(run) is not None


@pytest.mark.large
@pytest.mark.parametrize("training", [{"ditto": 0.5}, {"personal": ["classifier"]}, {}])
@pytest.mark.in_ci("training1")
def test_the_users_are_measured_with_their_own_models_and_found_again(tmp_path: Path, training: dict[str, Any]):
    (run,) = runs_of(held_back=0.34, training={"learning_rate": 0.05, **training})
    (first,) = done(list(simulate_runs([run], RunRecordings(tmp_path), workers=1)))
    assert first.scores is not None
    simulated = fedbus.simulate(run.config)
    assert first.scores.users == pytest.approx(simulated.table("user_results")["after"].mean())
    assert first.scores.has_personal == bool(training)
    recordings = RunRecordings(tmp_path)
    assert recordings.scores(run) == first.scores
    # A recording of an earlier version has no such file, so its run is simulated again.
    recording = recordings.find(run)
    assert recording is not None
    users_file(recording).unlink()
    assert recordings.scores(run) is None


def test_a_run_that_fails_is_named_and_the_others_go_on(tmp_path: Path):
    runs = runs_of(runs=[{"name": "too many", "users": 2_000}, {"name": "good"}])
    bad, good = done(list(simulate_runs(runs, RunRecordings(tmp_path), workers=1)))
    assert bad.run.name == "too many, seed 0"
    assert bad.scores is None
    assert "examples" in bad.problem
    assert good.scores is not None


def test_an_early_end_keeps_finished_runs_and_ends_the_others(tmp_path: Path):
    recordings = RunRecordings(tmp_path)
    runs = runs_of(runs=[{"name": "short"}, {"name": "long", "rounds": 10_000}])
    steps = simulate_runs(runs, recordings, workers=1)
    for step in steps:
        if isinstance(step, RunAdvanced) and step.run is runs[1]:
            break
    steps.close()
    assert recordings.scores(runs[0]) is not None
    assert recordings.scores(runs[1]) is None


def test_progress_counts_runs_and_estimates_the_time_left():
    runs = runs_of(seeds=4)
    progress = ExperimentProgress([*runs, runs[0]])
    assert progress.total == 4
    assert progress.remaining_s(10) is None
    progress.apply(RunBegan(runs[0]))
    progress.apply(RunDone(runs[0], None, "no memory", 10))
    assert progress.remaining_s(10) == pytest.approx(30)
    assert progress.problems == {runs[0].digest: "no memory"}
    assert progress.ended == 1


def test_the_time_left_weighs_runs_by_their_work_and_counts_no_earlier_run_as_done_now():
    earlier, short, long = (runs_of(rounds=rounds)[0] for rounds in (3, 2, 10))
    progress = ExperimentProgress([earlier, short, long])
    progress.apply(RunDone(earlier, made_up_scores(0.5)))
    assert progress.remaining_s(60) is None
    for step in RunBegan(short), RunBegan(long), RunAdvanced(long, 4), RunDone(short, made_up_scores(0.75), seconds=9):
        progress.apply(step)
    assert progress.remaining_s(60) == pytest.approx(60 * (10 - 4) / (2 + 4))
    assert ([*progress.running], progress.ended) == ([long.digest], 2)


def test_each_part_that_decides_a_result_gives_a_run_another_digest():
    (run,) = runs_of()
    sources = run.sources
    changed = [
        {},
        {"config": run.config.model_copy(update={"seed": 7})},
        {"devices": "phones"},
        {"is_central": True},
        {"sources": replace(sources, partition="dirichlet:0.3")},
        {"sources": replace(sources, held_out=None)},
        {"sources": replace(sources, complete_rows=True)},
    ]
    assert len({with_digest(replace(run, **change)).digest for change in changed}) == len(changed)
    assert with_digest(replace(run, label="other")).digest == run.digest


def test_a_run_with_local_test_sets_is_found_only_with_the_whole_file_of_its_users(tmp_path: Path):
    (run,) = runs_of(held_back=0.34)
    recordings = RunRecordings(tmp_path)
    path = recordings.path_of(run)
    path.touch()
    assert recordings.find(run) is None
    users_file(path).write_text("user,before,after\na,0.1,0.5\nb,0.2,0.75\n")
    assert (recordings.find(run), read_users(path)) == (path, [0.5, 0.75])
    users_file(path).write_text("user,before,after\na,0.1,0.5\nb,0.2,0.7")
    with pytest.raises(MalformedRecordingError):
        read_users(path)


def test_free_workers_are_divided_between_the_runs_that_can_begin():
    assert share_of(free=8, waiting=20, fitting=None) == 1
    assert share_of(free=8, waiting=3, fitting=None) == 2
    assert share_of(free=8, waiting=20, fitting=2) == 4
    assert share_of(free=0, waiting=20, fitting=2) == 0
    assert share_of(free=8, waiting=20, fitting=0) == 0


def test_memory_limits_the_runs_at_a_time(tmp_path: Path):
    (tmp_path / "meminfo").write_text("MemTotal: 9 kB\nMemAvailable:    8000 kB\n")
    assert available_memory(tmp_path / "meminfo", tmp_path) == 8_192_000
    (tmp_path / "memory.max").write_text("5000000\n")
    (tmp_path / "memory.current").write_text("4000000\n")
    (tmp_path / "memory.stat").write_text("anon 1\ninactive_file 500000\nactive_file 100000\n")
    assert available_memory(tmp_path / "meminfo", tmp_path) == 1_600_000
    assert runs_that_fit(1_600_000, 400_000) == 3
    assert runs_that_fit(1_600_000, 9_000_000) == 1
    assert runs_that_fit(None, 1) is None


def test_the_process_of_a_run_leaves_the_garbage_of_its_parent_alone() -> None:
    parent = os.getpid()

    class WithThreads:
        """Stands for a native object that crashes a fork, which lacks its threads."""

        def __init__(self) -> None:
            self.cycle = self

        def __del__(self) -> None:
            if os.getpid() != parent:
                os._exit(1)

    gc.collect()
    WithThreads()
    process = start_child(gc.collect)
    process.join(60)
    assert process.exitcode == 0
