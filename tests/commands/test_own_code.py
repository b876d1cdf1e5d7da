"""Sites run their own code in live runs."""

from __future__ import annotations

import re

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, TaskAssigned, UpdateSubmitted, UserJoined
from tests.commands.conftest import ROOT
from tests.commands.federation import STUDY, Federation, only
from tests.commands.test_pages import reader, reading
from tests.support.hub import hub_model
from tests.support.own_code import python_from_pypi, python_with


def test_an_evaluation_gets_the_state_of_its_round(tmp_path):
    (study := tmp_path / "study.py").write_text(
        f"{STUDY}\ndef load(path): return range(20), range(20)\n"
        "def train(p, t): return p, p + 1 if t.state is None else t.state + 1\n"
        "def evaluate(p, t): return {'loss': 0 if t.state is None else t.state[0]}"
    )
    run = fedbus.simulate(code=str(study), sites={"lyon": tmp_path, "oslo": tmp_path}, rounds=3)
    assert run.table("rounds")["loss"].tolist() == [0, 1, 2, 3]


@pytest.mark.large
async def test_changed_code_is_refused_and_the_right_code_trains_without_fedbus(shell):
    federation = await Federation.of(shell, "lyon", "oslo")
    options = ("--run", "heart", "--python", str(python_with(shell.folder / "env", "numpy*")))
    (shell.folder / "changed.py").write_text(STUDY.replace("30", "31"))
    await federation.join("lyon", "--code", "study.py", *options)
    oslo = await federation.join("oslo", "--code", "changed.py", *options)
    await federation.start("heart", "--code", "study.py", "--rounds", "2")
    refused = await federation.until("heart", UserJoined, user="oslo", problem="other_code")
    await oslo.says("changed.py")
    await oslo.stop()
    assert "oslo" not in {update.user for update in only(UpdateSubmitted, refused)}

    oslo = await federation.join("oslo", "--code", "study.py", *options)
    *_, last = only(ModelEvaluated, await federation.until("heart"))
    assert last.updated.loss < last.base.loss
    assert await oslo.ended() == 0, oslo.said


async def test_the_traceback_of_own_code_keeps_its_lines(shell):
    (shell.folder / "study.py").write_text(f"import not_installed\n{STUDY}")
    said = await shell.run("site", "join", "--data", ".", "--code", "study.py", "--show", code=1)
    assert "\n  ModuleNotFoundError: No module named 'not_installed'" in said


@pytest.mark.large
async def test_a_run_that_stops_early_gives_a_site_its_result(shell):
    federation = await Federation.of(shell, "lyon")
    (shell.folder / "study.py").write_text(
        f"{STUDY}\ndef evaluate(p, t): return {{'loss': abs(p[0] - 2)}}\n"
        "def train(p, t): return p + 1, None, {'seed': t.seed}\n"
        "def save(arrays, folder): (folder / 'own.txt').write_text(str(arrays['intercept'][0]))"
    )
    lyon = await federation.join("lyon", "--code", "study.py", "--run", "heart")
    await federation.start("heart", "--code", "study.py", "--rounds", "9", "--stop-after", "2")
    assert await lyon.ended() == 0, lyon.said
    folder = shell.folder / "lyon" / "heart" / "model"
    assert np.fromfile(folder / "parameters.f32", "<f4").tolist() == [2] * 3
    assert float((folder / "own.txt").read_text()) == 2
    assert not folder.with_name("last").exists()

    # The metric of the training arrives, and shows a seed that the coordinator did not choose.
    events = await federation.until("heart")
    seeds = {event.updated.metrics["seed"] for event in only(ModelEvaluated, events) if event.round}
    assert len(seeds) == 4
    assert not seeds & {task.seed for task in only(TaskAssigned, events)}


@pytest.mark.full
def test_the_guide_trains_a_model_of_scikit_learn(tmp_path):
    python = python_from_pypi(tmp_path / "env", "scikit-learn")
    study, _, fitting, *_ = re.findall(r"(?s)```python\n(.*?)```", (ROOT / "docs/use/own_code.md").read_text())
    (tmp_path / "study.py").write_text(study + fitting)
    sites = {name: tmp_path / f"{name}.csv" for name in ("lyon", "oslo")}
    for path, x in zip(sites.values(), np.random.default_rng(0).normal(size=(2, 150, 2)), strict=True):
        np.savetxt(path, np.c_[x, x.sum(axis=1) > 0], delimiter=",")
    run = fedbus.simulate(code=str(tmp_path / "study.py"), python=python, sites=sites, rounds=3)
    assert run.table("rounds")["accuracy"].iloc[-1] > 0.9


@pytest.mark.full
@pytest.mark.timeout(1800)
def test_three_sites_tune_a_language_model(tmp_path, capfd):
    with hub_model("HuggingFaceTB/SmolLM2-135M-Instruct"), reader(tmp_path) as page_reader:
        page_reader.read(reading.read_example("smollm"))
    said = capfd.readouterr().err
    before, after = ([*map(float, re.findall(rf"round {n} at this site: loss ([\d.]+)", said))] for n in (0, 2))
    assert len(before) == len(after) == 3
    assert sum(after) < 0.8 * sum(before)
    lyon, oslo, bern = (path.read_bytes() for path in tmp_path.glob("*/chat/model/adapter/*.safetensors"))
    assert lyon == oslo == bern
