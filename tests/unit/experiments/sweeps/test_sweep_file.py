"""Sweep files: which runs they describe, and when two runs are the same."""

from __future__ import annotations

import importlib
import inspect
import json
import shutil
import sys
from pathlib import Path
from typing import Any

import pytest

import fedbus
from fedbus.agents.core.strategies import adaptive
from fedbus.agents.core.strategies.adaptive import FedAdam
from fedbus.agents.core.strategies.registry import UnknownStrategyError
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS, DEFAULT_HELD_OUT_DATA, DEFAULT_USERS_DATA
from fedbus.data.errors import DatasetError
from fedbus.experiments import experiment_run, strategy_source
from fedbus.experiments.sweeps.grid import SweepGrid
from fedbus.experiments.sweeps.sweep_file import MAX_RUNS, read_sweep_file, sweep_of
from fedbus.preparing.listener import PreparationListener
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.parsing import RunFileError
from tests.support.run_options import run_in_file

BASE: dict[str, Any] = {"users": 4, "images_per_user": 5, "rounds": 2}


def sweep_with(**content: Any) -> SweepGrid:
    return sweep_of({**BASE, **content}, Path())


def digests(sweep: SweepGrid) -> list[str]:
    return [run.digest for run in sweep.runs]


def test_each_entry_of_the_list_is_combined_with_the_grid_and_each_seed():
    sweep = sweep_with(
        runs=[{"name": "FedAvg"}, {"name": "FedProx", "training.proximal": 0.1}], grid={"fraction": [0.5, 1.0]}, seeds=2
    )
    assert [entry.name for entry in sweep.entries] == [
        "FedAvg, fraction 0.5",
        "FedAvg, fraction 1.0",
        "FedProx, fraction 0.5",
        "FedProx, fraction 1.0",
    ]
    assert [run.config.seed for run in sweep.entries[0].runs] == [0, 1]
    assert [entry.runs[0].config.training.proximal for entry in sweep.entries] == [0, 0, 0.1, 0.1]
    assert len(set(digests(sweep))) == 8
    assert [run.config.seed for run in sweep.runs_by_seed] == [0] * 4 + [1] * 4
    assert sorted(run.digest for run in sweep.runs_by_seed) == sorted(digests(sweep))


def test_seeds_are_a_list_or_a_number_from_the_first_seed_on():
    assert [run.config.seed for run in sweep_with(seeds=[3, 8]).runs] == [3, 8]
    assert [run.config.seed for run in sweep_with(seeds=2, seed=7).runs] == [7, 8]


def test_the_short_form_replaces_settings_seeds_and_lists_of_the_grid():
    content = BASE | {
        "seeds": 5,
        "runs": [{"name": "long", "rounds": 90}],
        "grid": {"fraction": [0.1, 0.2, 0.3]},
        "short": {"rounds": 1, "seeds": 1, "grid": {"fraction": [0.5]}},
    }
    assert len(sweep_of(content, Path()).runs) == 15
    (run,) = sweep_of(content, Path(), short=True).runs
    assert (run.config.rounds, run.config.fraction) == (1, 0.5)


def test_rows_and_columns_divide_the_dimensions():
    grid = {"fraction": [0.5, 1.0], "rounds": [1, 2], "training.epochs": [1, 2]}
    sweep = sweep_with(grid=grid, columns="rounds")
    assert (sweep.rows, sweep.columns) == (("fraction", "training.epochs"), ("rounds",))


@pytest.mark.parametrize(
    ("content", "problem"),
    [
        ({"grid": {"round": [1]}}, r"round 1: .*no setting round"),
        ({"grid": {"rounds": [1]}, "columns": "fraction"}, "does not vary"),
        ({"grid": {"seed": [1, 2]}}, r"seeds.*not.*grid"),
        ({"seeds": 0}, "at least one seed"),
        ({"seeds": [1, 1]}, "more than once"),
        ({"seeds": "many"}, "number of seeds"),
        ({"seeds": MAX_RUNS + 1}, "limit is 10,000"),
        ({"seeds": 2, "grid": {"rounds": list(range(1, MAX_RUNS))}}, "limit is 10,000"),
        ({"runs": [{"name": "a"}, {"name": "b", "seed": 3}]}, "b sets a seed"),
        ({"runs": [{"name": "a"}], "grid": {"run": [{"name": "b"}]}}, "rename"),
        ({"runs": {"name": "a"}}, "list of tables"),
    ],
)
def test_a_wrong_file_is_refused_before_anything_runs(content: dict[str, Any], problem: str):
    with pytest.raises(RunFileError, match=problem):
        sweep_with(**content)


def test_missing_data_are_refused_before_anything_runs():
    with pytest.raises(DatasetError, match="nowhere does not exist"):
        sweep_with(sources={"data": "nowhere"})


def test_an_unknown_strategy_is_refused_before_anything_runs():
    with pytest.raises(UnknownStrategyError, match="no strategy"):
        sweep_with(strategy="fedavgg")


def test_settings_that_the_model_excludes_are_refused_before_anything_runs(tmp_path: Path):
    adam = tmp_path / "adam"
    shutil.copytree(DEFAULT_ARTIFACTS, adam)
    manifest = json.loads((adam / "manifest.json").read_text())
    manifest["optimizer"]["kind"] = "adamw"
    (adam / "manifest.json").write_text(json.dumps(manifest))
    with pytest.raises(RunFileError, match=r"^proximal 0[.]1: .*plain SGD"):
        sweep_with(sources={"artifacts": str(adam)}, grid={"training.proximal": [0.0, 0.1]})


@pytest.mark.full
def test_data_without_a_model_get_one_that_fits_once(tmp_path: Path):
    rows = "".join(f"{number % 7},{number % 5},{'ab'[number % 2]}\n" for number in range(60))
    (tmp_path / "rows.csv").write_text(f"x,y,label\n{rows}")
    fedbus.prepare(tmp_path / "rows.csv", tmp_path / "data", held_out=0.2)
    said: list[str] = []
    content = {"rounds": 1, "sources": {"data": "data/users"}, "grid": {"training.epochs": [1, 2]}}
    sweep = sweep_of(content, tmp_path, preparer=RunPreparer(PreparationListener(said.append)))
    assert {run.sources.artifacts for run in sweep.runs} == {tmp_path / "data/model"}
    assert [(run.config.users, run.config.images_per_user) for run in sweep.runs] == [(10, 5), (10, 5)]
    assert sum("Building a suggested one" in line for line in said) == 1
    assert sum("examples_per_user" in line for line in said) == 1
    # A run file with the same content gets the same model.
    (tmp_path / "run.toml").write_text('rounds = 1\nsources.data = "data/users"\n')
    assert run_in_file(tmp_path / "run.toml").sources == sweep.runs[0].sources
    with pytest.raises(RunFileError, match="the model takes"):
        sweep_of({**content, "sources": {"data": "data/users", "artifacts": str(DEFAULT_ARTIFACTS)}}, tmp_path)


@pytest.mark.parametrize(
    "content",
    [
        {"grid": {"strategy_settings.tau": [0.1, 0.2], "strategy": ["fedadam", "fedyogi"]}},
        {
            "runs": [{"name": "a", "strategy_settings.tau": 0.1}, {"name": "b", "strategy_settings.tau": 0.2}],
            "strategy": "fedavg",
            "grid": {"strategy": ["fedadam", "fedyogi"]},
        },
        {
            "grid": {"strategy": ["fedadam", "fedyogi", "fedavg"], "strategy_settings.tau": [0.1, 0.2]},
            "short": {"grid": {"strategy": ["fedadam", "fedyogi"]}},
        },
    ],
)
def test_a_grid_can_name_strategies_after_their_settings(content: dict[str, Any]):
    runs = sweep_of({**BASE, **content}, Path(), short="short" in content).runs
    combinations = {(run.config.strategy, run.config.strategy_settings["tau"]) for run in runs}
    assert combinations == {("fedadam", 0.1), ("fedadam", 0.2), ("fedyogi", 0.1), ("fedyogi", 0.2)}


def test_settings_for_any_strategy_stay_until_an_entry_replaces_the_strategy():
    runs = [{"name": "a", "strategy": "fedadam"}, {"name": "b", "strategy": "fedyogi"}]
    settings = {"strategy_settings": {"tau": 0.1}}
    assert [run.config.strategy_settings["tau"] for run in sweep_with(**settings, runs=runs).runs] == [0.1, 0.1]
    sweep = sweep_with(**settings, strategy="fedadam", runs=runs)
    assert [run.config.strategy_settings["tau"] for run in sweep.runs] == [0.1, 0.001]


@pytest.mark.parametrize(
    ("grid", "short"),
    [
        ({"rounds": [1, 2]}, {"rounds": 1}),
        ({"examples_per_user": [4, 6]}, {"examples_per_user": 5}),
        ({"training.select": ["all", "mismatched"]}, {"training": {"train_on": "all"}}),
    ],
)
def test_a_short_setting_cannot_fix_what_the_grid_varies(grid: dict[str, Any], short: dict[str, Any]):
    with pytest.raises(RunFileError, match="which the grid varies"):
        sweep_of({**BASE, "grid": grid, "short": short}, Path(), short=True)


def test_the_short_form_cannot_replace_the_entries():
    content = {**BASE, "runs": [{"name": "a"}, {"name": "b"}], "short": {"runs": [{"name": "a"}]}}
    with pytest.raises(RunFileError, match="cannot replace runs"):
        sweep_of(content, Path(), short=True)


def test_a_run_is_the_same_until_its_settings_or_data_change(tmp_path: Path):
    data = tmp_path / "data"
    shutil.copytree(DEFAULT_USERS_DATA, data / "users")
    (data / "held_out").symlink_to(DEFAULT_HELD_OUT_DATA)
    file = tmp_path / "sweep.toml"
    file.write_text('users = 4\nsources.data = "data/users"\ngrid.rounds = [1, 2]\n')
    before = digests(read_sweep_file(file))
    assert digests(read_sweep_file(file)) == before
    file.write_text('users = 4\nsources.data = "data/users"\ngrid.rounds = [2, 3]\n')
    assert digests(read_sweep_file(file))[0] == before[1]
    manifest = data / "users" / "manifest.json"
    manifest.write_text(f"{manifest.read_text()}\n")
    assert digests(read_sweep_file(file))[0] != before[1]


@pytest.mark.parametrize("devices", ["{}", "{},dropout=0", "phones,available={}"])
def test_files_with_devices_are_beside_the_sweep_and_a_part_of_its_runs(tmp_path: Path, devices: str):
    file = tmp_path / "some devices.csv"
    content = {**BASE, "devices": devices.format(file.name)}
    file.write_text("device,examples_per_s\na,10\n")
    (before,) = sweep_of(content, tmp_path).runs
    assert before.devices == devices.format(file)
    file.write_text("device,examples_per_s\na,20\n")
    (after,) = sweep_of(content, tmp_path).runs
    assert after.digest != before.digest


def test_a_run_is_another_one_after_its_file_with_labels_has_changed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    file = tmp_path / "labels.json"
    monkeypatch.setenv("FEDBUS_LABELS_FILE", str(file))
    found = set()
    for content in ('{"a": 1}', '{"a": 23}'):
        file.write_text(content)
        found |= {*digests(sweep_with(labelling={"provider": "recorded"}))}
    assert len(found) == 2


def test_a_run_is_another_one_with_another_limit_for_unsure_labels(monkeypatch: pytest.MonkeyPatch):
    before = digests(sweep_with(labelling={"provider": "model:some/classifier"}))
    monkeypatch.setenv("FEDBUS_LABELLER_MIN_PROBABILITY", "0")
    assert digests(sweep_with(labelling={"provider": "model:some/classifier"})) != before


def test_a_run_is_another_one_after_its_strategy_has_changed(monkeypatch: pytest.MonkeyPatch):
    def both() -> list[str]:
        return digests(sweep_with(grid={"strategy": ["fedadam", "fedavg"]}))

    before = both()
    assert both() == before
    sources = {adaptive: f"{inspect.getsource(adaptive)}\n# changed"}
    read = inspect.getsource
    monkeypatch.setattr(strategy_source.inspect, "getsource", lambda part: sources.get(part) or read(part))
    # Another process would load the changed module.
    strategy_source._digest_of_built_in.cache_clear()
    after = both()
    monkeypatch.undo()
    strategy_source._digest_of_built_in.cache_clear()
    assert after[0] != before[0]
    assert after[1] == before[1]


def test_all_runs_are_other_ones_after_fedbus_computes_other_results(monkeypatch: pytest.MonkeyPatch):
    before = digests(sweep_with())
    monkeypatch.setattr(experiment_run, "RESULTS", experiment_run.RESULTS + 1)
    assert digests(sweep_with()) != before


def test_a_run_is_another_one_after_a_default_of_its_strategy_has_changed(monkeypatch: pytest.MonkeyPatch):
    before = digests(sweep_with(strategy="fedadam"))
    monkeypatch.setattr(FedAdam.model_fields["tau"], "default", 0.5)
    FedAdam.model_rebuild(force=True)
    after = digests(sweep_with(strategy="fedadam"))
    monkeypatch.undo()
    FedAdam.model_rebuild(force=True)
    assert after != before
    assert digests(sweep_with(strategy="fedadam")) == before


def test_a_run_is_another_one_after_a_module_of_its_strategy_has_changed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    imports = "from fedbus.agents.core.strategies.fedavg import FedAvg\nfrom own_parts.share import SHARE\n"
    (tmp_path / "own_rule.py").write_text(f"{imports}class Own(FedAvg): pass\n")
    (tmp_path / "own_parts").mkdir()
    (tmp_path / "own_parts" / "share.py").write_text("SHARE = 1\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("FEDBUS_STRATEGIES", "own_rule")
    before = digests(sweep_with(strategy="own_rule:Own"))
    (tmp_path / "own_parts" / "share.py").write_text("SHARE = 2.5\n")
    # This process still has the earlier code.
    assert digests(sweep_with(strategy="own_rule:Own")) == before
    importlib.reload(sys.modules["own_parts.share"])
    assert digests(sweep_with(strategy="own_rule:Own")) != before
