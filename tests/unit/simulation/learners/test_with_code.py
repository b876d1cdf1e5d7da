"""The file of --code in simulations and experiments."""

import re

import numpy as np
import pytest

import fedbus
from fedbus.bus.errors import FedbusError
from fedbus.events import ModelEvaluated
from fedbus.own_code.source import read_source, with_imports
from fedbus.simulation.learners.with_code import SimulatedCodeLearner
from tests.support.simulated_code import LOADING, loading, models, softmax

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")


def test_code_that_loads_its_data_gives_the_models_of_sites_and_replays(tmp_path):
    settings = loading(tmp_path)
    run = fedbus.simulate(**settings, updates=True)
    sites = {path.stem: path for path in settings.pop("data").iterdir()}
    rehearsed = fedbus.simulate(**settings, sites=sites, skip_alone=True)
    assert models(run) == models(rehearsed)
    assert run.table("rounds")["loss"].tolist() == rehearsed.table("rounds")["loss"].tolist()
    assert not run.replay().differences


STATEFUL = """
import numpy as np
def initial(): return {"w": np.zeros(1)}
def load(path): return range(100 if path.stem == "bern" else 300), range(20)
def train(p, t):
    size = len(t.examples)
    return p, np.float32([t.round]), {"loss": size, "epsilon": t.round, "curve": [size, 0], "seen": 1}
def evaluate(p, t):
    return {"accuracy": t.state[0] / 10, "seen": [t.round, t.seed % 64, t.learning_rate], "epsilon": 0}
"""
"""Its model never changes, and its evaluation fails without a state."""


def test_evaluations_get_state_and_round_and_pool_the_metrics_of_the_training_as_at_sites(tmp_path, monkeypatch):
    (tmp_path / "data").mkdir()
    sites = {name: tmp_path / "data" / name for name in ("bern", "lyon")}
    for path in sites.values():
        path.touch()
    (code := tmp_path / "stateful.py").write_text(STATEFUL)
    runs = [fedbus.simulate(code=code, rounds=2, updates=True, sites=sites, skip_alone=True)]
    runs += [fedbus.simulate(code=code, rounds=2, updates=True, data=tmp_path / "data", workers=1)]
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 0.0)
    monkeypatch.setattr(SimulatedCodeLearner, "start_s", -10.0)
    runs += [fedbus.simulate(code=code, rounds=2, updates=True, data=tmp_path / "data", workers=2)]

    at_sites, *simulated = ([it.data for it in run.events() if isinstance(it.data, ModelEvaluated)] for run in runs)
    assert [(it.round, it.base.accuracy) for it in at_sites] == [(1, None), (2, None)]
    last = at_sites[-1].updated
    assert last.accuracy == pytest.approx(0.2)
    expected = {"seen/0": 2, "train_loss": 250, "curve/0": 250, "curve/1": 0, "train_epsilon": 2, "epsilon": 0}
    assert last.metrics.items() >= expected.items()
    for evaluations in simulated:
        assert [it.updated for it in evaluations] == [it.updated for it in at_sites]
    for run in runs[:2]:
        assert run.replay().differences == []
        assert "accuracy 20.0%" in repr(run.report())
        assert run.table("rounds")["metrics.train_loss"].iloc[-1] == 250


def test_own_model_learns_and_workers_change_no_bit(tmp_path, monkeypatch):
    settings = softmax(tmp_path)
    alone = fedbus.simulate(**settings, workers=1, updates=True)
    assert alone.table("rounds")["accuracy"].tolist()[-1] > 0.4
    assert not alone.replay().differences
    monkeypatch.setattr("fedbus.simulation.workers.elastic.ALONE_S", 0.0)
    monkeypatch.setattr(SimulatedCodeLearner, "start_s", -10.0)
    assert models(fedbus.simulate(**settings, workers=2)) == models(alone)


def test_a_file_with_only_train_equals_the_same_function(tmp_path):
    (file := tmp_path / "shrink.py").write_text("train = lambda p, task: (p * task.params['by'], None, {'steps': 4})")
    run = fedbus.simulate(code=file, params={"by": 0.5}, users=3, rounds=1, updates=True)
    assert run.report().final.metrics == {"steps": 4}
    assert run.replay().differences == []
    function = fedbus.simulate(train=lambda parameters, task: parameters * 0.5, users=3, rounds=1)
    assert models(run) == models(function)
    assert run.table("rounds")["accuracy"].tolist() == function.table("rounds")["accuracy"].tolist()


def test_params_are_axes_and_a_changed_import_simulates_again(tmp_path):
    settings = softmax(tmp_path) | {"grid": {"params.pixels": [10, 784]}, "out": tmp_path / "out"}

    def sweep(**more):
        lines = []
        result = fedbus.sweep(**settings, **more, watch=lines.append)
        assert not result.problems
        return result, sum("simulated before" in line for line in lines)

    first, _ = sweep()
    few, all_pixels = first.curves().query("round == 2")["accuracy"]
    assert few + 0.2 < all_pixels
    with_central, reused = sweep(central=True)
    assert (len(with_central.runs()), reused) == (4, 2)
    (tmp_path / "parts/rate.py").write_text("RATE = 0.2")
    changed, reused = sweep()
    assert (changed.digest != first.digest, reused) == (True, 0)


def test_comparisons_notice_changed_data(tmp_path):
    settings = loading(tmp_path) | {"seeds": 1, "metric": "loss", "out": tmp_path / "out"}
    before = fedbus.compare("params.step=0.01", "params.step=0.9", **settings).mean
    np.savetxt(tmp_path / "clinics/bern.txt", np.full((50, 2), 5))
    assert fedbus.compare("params.step=0.01", "params.step=0.9", **settings).mean < before < -1


def test_cross_validation_scores_the_users_who_did_not_train(tmp_path):
    result = fedbus.cross_validate(
        **loading(tmp_path) | {"rounds": 1}, params={"step": 1}, folds="users", metric="loss"
    )
    rows = [np.loadtxt(path) for path in (tmp_path / "clinics").iterdir()]
    means = [np.concatenate([other[30:] for other in rows if other is not own]).mean(0) for own in rows]
    expected = np.mean([((own[:30] - mean) ** 2).mean() for own, mean in zip(rows, means, strict=True)])
    assert result.mean == pytest.approx(expected, rel=0.01)


@pytest.mark.parametrize(
    ("change", "settings", "message"),
    [
        (("def evaluate", "def other"), {}, "needs its function evaluate"),
        (("def initial", "def other"), {}, "no function initial"),
        (('"loss"', '"error"'), {}, "evaluate returned {'error': "),
        (None, {"params": {"layers": [8, 4]}}, "list as a text"),
        (None, {"params": {f"p{number}": 1 for number in range(65)}}, "at most 64 values for its code, and not 65"),
        (("np.loadtxt", "np.loadtext"), {}, "bern: loading.py: load failed"),
        (None, {"data": None}, "a file or folder for each"),
        (None, {"users": 9}, "reads the data, so"),
        (None, {"held_back": 0.2}, "has its own model, so"),
        (None, {"together": True}, "replaces the engine"),
        (None, {"training": {"epochs": 3}}, "would ignore"),
        (None, {"attack": "label-flip"}, "only the code reads"),
        (None, {"asynchronous": {"buffer": 2}}, "asynchronous run keeps none"),
    ],
)
def test_mistakes_are_named(tmp_path, change, settings, message):
    settings = loading(tmp_path) | settings
    (tmp_path / "loading.py").write_text(LOADING.replace(*change) if change else LOADING)
    with pytest.raises(FedbusError, match=re.escape(message)):
        fedbus.simulate(**settings)


def test_a_failed_evaluation_does_not_hide_behind_the_next_job(tmp_path, monkeypatch):
    settings = loading(tmp_path)
    (tmp_path / "loading.py").write_text(LOADING.replace('return {"loss"', "return {absent"))
    train = SimulatedCodeLearner.train

    def after_an_evaluation(self, tasks, shared):
        with pytest.raises(FedbusError, match="NameError"):
            self.scores(shared.model)
        return train(self, tasks, shared)

    monkeypatch.setattr(SimulatedCodeLearner, "train", after_an_evaluation)
    with pytest.raises(FedbusError, match=r"(?s)evaluate failed.*NameError"):
        fedbus.simulate(**settings, workers=1)


def test_a_misplaced_axis_is_explained(tmp_path, monkeypatch):
    loading(tmp_path)
    monkeypatch.chdir(tmp_path)
    for wrong, advice in (({"grid": {"step": [1, 2]}}, "write params.step"), ({"params": {"step": [1, 2]}}, "[grid]")):
        with pytest.raises(FedbusError) as raised:
            fedbus.sweep({"sources": {"code": "loading.py", "data": "clinics"}} | wrong)
        assert advice in raised.value.message + raised.value.hint


def test_imports_from_the_folder_belong_to_the_code(tmp_path):
    files = {
        "a.py": "import os, p.b\ntrain = 1",
        "p/__init__.py": "",
        "p/b.py": "from . import c",
        "p/c.py": "import a",
    }
    (tmp_path / "p").mkdir()
    for name, text in (files | {"unused.py": ""}).items():
        (tmp_path / name).write_text(text)
    assert with_imports(read_source(str(tmp_path / "a.py"))).files.keys() == files.keys()
    (tmp_path / "p/c.py").write_text("import importlib")
    assert with_imports(read_source(str(tmp_path / "a.py"))).files.keys() == {*files, "unused.py"}


def test_a_file_that_the_code_names_is_noted(tmp_path, caplog):
    settings = loading(tmp_path)
    with (tmp_path / "loading.py").open("a") as code:
        code.write('FILES = "config.json", "absent.json", "loading.py"')
    (tmp_path / "config.json").touch()
    fedbus.sweep(**settings, seeds=2)
    assert re.findall(r"loading.py names (.*)\. Workers of a cluster", caplog.text) == ["config.json"]


def test_params_keep_their_types_and_a_typo_is_noted(tmp_path, caplog):
    settings = loading(tmp_path)
    (tmp_path / "clinics/README.md").write_text("no user")
    run = fedbus.simulate(**settings, params={"step": np.int64(1), "gate": "False", "stepp": 2})
    assert repr(next(run.events()).data.config.params) == "{'step': 1, 'gate': False, 'stepp': 2}"
    assert re.findall(r"never names the param (\w+)", caplog.text) == ["stepp"]
