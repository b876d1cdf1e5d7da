"""The central baseline: its examples, its settings, and its rows in tables."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.data.user_dataset import decode_examples
from fedbus.experiments import central
from fedbus.experiments.experiment_run import resolve_run
from fedbus.experiments.figures.plotted import read_plotted, write_methods
from fedbus.experiments.sweeps.results import SweepResults
from fedbus.experiments.sweeps.results_text import text_table
from fedbus.experiments.sweeps.sweep_file import sweep_of
from fedbus.simulation.learners import learner
from fedbus.simulation.simulate import SimulatedBus, SimulationOptions, simulate
from tests.support.small_data import few_held_out


def small(**settings: Any) -> dict[str, Any]:
    sources = {"held_out": few_held_out(), "partition": "dirichlet:0.5"}
    return {"users": 3, "examples_per_user": 8, "rounds": 1, "sources": sources, **settings}


def trained_on(simulated: SimulatedBus) -> Counter[tuple[bytes, int]]:
    tasks = [data for stored in simulated.bus.log if isinstance(data := stored.event.data, TaskAssigned)]
    return Counter(
        (image.tobytes(), label)
        for task in tasks
        for image, label in zip(decode_examples(simulated.bus.objects.read(task.shard))[0], task.labels, strict=True)
        if label is not None
    )


def test_the_baseline_trains_on_exactly_the_examples_and_labels_of_all_users(monkeypatch: pytest.MonkeyPatch):
    run, options = resolve_run(small(held_back=0.25, labelling={"error_rate": 0.5}), Path()), SimulationOptions(1)
    federated = trained_on(simulate("run", run.config, run.sources, options))
    assert 12 < federated.total() < 24
    seen, run_task = Counter(), learner.run_task

    def counting(inputs, *others):
        seen.update(zip((image.tobytes() for image in inputs.examples), inputs.task.labels, strict=True))
        return run_task(inputs, *others)

    monkeypatch.setattr(learner, "run_task", counting)
    central.simulate_central("run", central.central_run(run), options)
    assert seen == federated


def test_runs_that_differ_only_in_federated_settings_share_a_baseline():
    def digest(**settings: Any) -> str:
        return central.central_run(resolve_run(small(**settings), Path())).digest

    federated = {"strategy": "median", "fraction": 0.5, "attack": {"kind": "label-flip"}, "devices": "phones"}
    assert digest(**federated, training={"proximal": 0.1}, together=True) == digest()
    assert len({digest(), digest(training={"epochs": 2}), digest(users=4), resolve_run(small(), Path()).digest}) == 4


def test_each_distinct_baseline_has_one_row():
    def labels(**content: Any) -> list[list[str]]:
        table = text_table(SweepResults(sweep_of(small(central=True, **content), Path()), {}))
        return [list(row[: table.labels]) for row in table.rows]

    grid = {"strategy": ["fedavg", "median"], "training.epochs": [1, 2]}
    assert labels(grid=grid)[4:] == [["central", "1"], ["central", "2"]]
    assert labels(grid=grid, columns="training.epochs") == [["fedavg"], ["median"], ["central"]]
    assert labels(grid=grid, columns="strategy")[2:] == [["central, 1"], ["central, 2"]]
    assert labels() == [["federated"], ["central"]]


@pytest.mark.large
@pytest.mark.full
def test_the_baseline_takes_more_examples_than_a_user_may_have(tmp_path: Path):
    values = np.random.default_rng(0).normal(size=(70_000, 3))
    np.savez(tmp_path / "rows.npz", x=values.astype(np.float32), y=(values[:, 0] > 0).astype(np.int64))
    data = fedbus.prepare(tmp_path / "rows.npz", tmp_path / "data", held_out=0.1)
    settings = {"users": 63, "examples_per_user": 1000, "rounds": 1, "training": {"batch_size": 100}}
    swept = fedbus.sweep(central=True, data=data, model=data.suggest_model(), out=tmp_path / "out", **settings)
    assert swept.runs()["final_accuracy"].tolist()[1] > 0.95


def test_the_baseline_sends_nothing_and_other_metrics_need_no_simulation(tmp_path: Path):
    lines: list[str] = []
    options = small(held_back=0.25, out=tmp_path, workers=1, watch=lines.append)
    swept = fedbus.sweep(central=True, **options)
    runs = swept.runs()
    assert runs["central"].tolist() == [False, True]
    assert (runs["total_megabytes"] > 0).tolist() == [True, False]
    assert runs[["users_accuracy", "final_auc", "late_recall:coat", "best_f1"]].notna().all(axis=None)
    assert swept.curves()["accuracy"].tolist()[1::2] == runs["final_accuracy"].tolist()
    compared = fedbus.compare("fedavg", "central", seeds=1, metric="f1:coat", **options)
    assert compared.table().iloc[0, 1:3].tolist() == runs["final_f1:coat"].tolist()
    assert compared.notes == []
    assert [line.endswith("(simulated before)") for line in lines] == [False, False, True, True]
    assert len(swept.plot(metric="users").axes[0].patches) == 3 + 1
    (methods,) = read_plotted(sorted(tmp_path.glob("runs/*.gz"))).panels.values()
    assert [method.runs[0].is_central for method in methods] == [True, False]
    write_methods(tmp_path / "other", methods, "folds")
    assert read_plotted([tmp_path / "other"]) == ({"": methods}, "folds")


def test_speed_options_are_part_of_the_digest():
    plain, default, together = (
        resolve_run(small(**speed), Path()) for speed in ({}, {"engine": "onnxruntime"}, {"together": True})
    )
    assert plain.digest == default.digest != together.digest
    with pytest.raises(fedbus.FedbusError, match="no engine 'jax'"):
        resolve_run(small(engine="jax"), Path())
