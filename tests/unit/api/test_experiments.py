"""Sweeps and comparisons in Python programs."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.strategies.fedavg import FedAvg
from fedbus.experiments.experiment_run import ExperimentRun
from fedbus.experiments.running.progress import ExperimentProgress
from tests.support.small_data import few_held_out
from tests.unit.experiments.made_up import scores


class Own(FedAvg):
    """The same rule as FedAvg, under another name."""

    NAME = ""


def small() -> dict[str, Any]:
    return {"users": 2, "examples_per_user": 3, "rounds": 1, "sources": {"held_out": few_held_out()}}


def test_a_sweep_and_a_comparison_share_their_runs(tmp_path: Path) -> None:
    lines: list[str] = []
    options = {**small(), "out": tmp_path, "workers": 1, "watch": lines.append}
    result = fedbus.sweep(grid={"strategy": ["fedavg", Own]}, **options)
    table = result.table()
    assert table["seeds"].tolist() == [1, 1]
    assert table["strategy"].tolist() == ["fedavg", f"{__name__}:Own"]
    few = result.table(["final", "loss"])
    scores = ["final_accuracy_mean", "final_accuracy_std", "final_loss_mean", "final_loss_std"]
    assert list(few.columns) == ["strategy", "seeds", *scores, "central"]
    assert few.equals(table[few.columns])
    assert len(set(result.runs()["model_sha256"])) == 1
    assert "| fedavg " in result.markdown()
    assert "<td>fedavg</td>" in result._repr_html_()
    compared = fedbus.compare("fedavg", Own, seeds=1, **options)
    assert [line.endswith("(simulated before)") for line in lines] == [False, False, True, True]
    assert (compared.mean, compared.low) == (0, None)
    assert compared.notes == ["A and B end with the same models, bit for bit."]
    assert compared.table()["difference"].tolist() == [0]


def test_a_comparison_tells_which_seeds_are_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    def simulated(runs: list[ExperimentRun], *_: object) -> ExperimentProgress:
        progress = ExperimentProgress(runs, problems={runs[-1].digest: "it diverged"})
        progress.scores = {run.digest: scores(0.5, seed=run.config.seed) for run in runs[:-1]}
        return progress

    monkeypatch.setattr("fedbus.api.experiments.simulate_all", simulated)
    compared = fedbus.compare("fedavg", "median", seeds=2, **small())
    assert compared.table()["seed"].tolist() == [0]
    assert compared.problems == {"median, seed 1": "it diverged"}
    assert compared.notes[-1] == "1 run failed. The result has only the other seeds."


def test_a_comparison_without_a_result_tells_why_a_run_failed() -> None:
    with pytest.raises(fedbus.RunFailedError, match=r"nothing to compare.*2000 users"):
        fedbus.compare("fedavg", {"users": 2000}, seeds=1, workers=1, **small())


def test_the_seeds_of_a_comparison_follow_the_first_one() -> None:
    compared = fedbus.compare("fedavg", Own, seeds=2, seed=7, workers=1, **small())
    assert compared.table()["seed"].tolist() == [7, 8]


@pytest.mark.parametrize("seeds", [0, [], [0, -1], [2**32], [1, 1], "ab", 10_001])
def test_impossible_seeds_are_refused(seeds: Any) -> None:
    with pytest.raises(fedbus.FedbusError, match="seed"):
        fedbus.compare("fedavg", "median", seeds=seeds, **small())


def test_a_grid_can_have_arrays_and_numbers_of_numpy() -> None:
    grid = {"training.learning_rate": np.array([0.1, 0.2]), "training.epochs": [np.int64(1)]}
    table = fedbus.sweep(grid=grid, workers=1, **small()).table()
    assert table["training.learning_rate"].tolist() == [0.1, 0.2]
    assert table["training.epochs"].tolist() == [1, 1]


def test_a_sweep_without_any_result_raises_the_first_reason() -> None:
    with pytest.raises(fedbus.RunFailedError, match="the dataset has 2000"):
        fedbus.sweep({**small(), "users": 2000}, workers=1)


def test_an_impossible_number_of_workers_is_refused() -> None:
    with pytest.raises(fedbus.FedbusError, match="from 1, not -1"):
        fedbus.sweep(small(), workers=-1)


def test_config_and_settings_exclude_each_other() -> None:
    with pytest.raises(TypeError, match="not both"):
        fedbus.sweep("paper.toml", rounds=1)


def test_an_unknown_metric_is_refused_before_the_start() -> None:
    with pytest.raises(fedbus.FedbusError, match="not 'speed'"):
        fedbus.compare("fedavg", "median", metric="speed", **small())


def test_a_comparison_finds_the_recordings_of_a_sweep_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("plain.toml").write_text('strategy = "fedavg"\n')
    lines: list[str] = []
    fedbus.sweep(out="runs/plain", seeds=1, workers=1, **small())
    fedbus.compare("fedavg", "plain.toml", seeds=1, workers=1, watch=lines.append, **small())
    assert lines[-1].endswith("(simulated before)")
