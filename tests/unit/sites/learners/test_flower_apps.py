"""Client apps run with the real flwr, in an environment without fedbus."""

from __future__ import annotations

import hashlib
import re
import subprocess
from pathlib import Path

import numpy as np
import pytest

import fedbus
from benchmarks.peers.environments import PEERS
from fedbus.cli.sites.join_options import read_node_config
from fedbus.own_code.source import code_digest
from fedbus.sites.following.export import STATE_FILE
from fedbus.sites.learner import SiteProblemError, SiteSetup
from tests.support.own_code import opened, python_from_pypi, python_with, task
from tests.support.simulated_code import models

# The first test waits for pip to install flwr, which takes minutes while other tests use all cores.
pytestmark = pytest.mark.timeout(600)

PROJECT = """
[tool.flwr.app.components]
clientapp = "ward.client:app"
[tool.flwr.app.config]
local.step = 1
scale = 1
"""
COMMON = """
import os
from flwr.app import ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.client import NumPyClient
from flwr.clientapp import ClientApp

def moved(arrays, config, context):
    node, run = dict(context.node_config), context.run_config
    assert os.path.isdir(node.pop("data-path")) and os.environ["FLWR_TELEMETRY_ENABLED"] == "0"
    assert node.pop("dataset-path") == context.node_config["data-path"]
    assert node == {"site": "oslo", "partition-id": 1, "num-partitions": 2}
    assert [array.dtype.name for array in arrays] == ["float64", "int64"]
    seen = context.state.setdefault("seen", ConfigRecord({"tasks": 0}))
    seen["tasks"] += config["server-round"]
    return [arrays[0] + run["local.step"] * run["scale"] * config["lr"], arrays[1] + seen["tasks"]]
"""
MESSAGES = """
app = ClientApp()

@app.train()
def train(message, context):
    arrays = moved(message.content["arrays"].to_numpy_ndarrays(), message.content["config"], context)
    metrics = MetricRecord({"num-examples": 80, "loss": 3})
    return Message(RecordDict({"a": ArrayRecord(arrays), "m": metrics}), reply_to=message)

@app.evaluate()
def evaluate(message, context):
    metrics = MetricRecord({"num-examples": 25, "eval_loss": 2.0, "eval_acc": 0.75, "dice": 0.5, "curve": [1, 2]})
    return Message(RecordDict({"m": metrics}), reply_to=message)
"""
NUMPY = """
app = ClientApp(lambda context: Ward(context).to_client())

class Ward(NumPyClient):
    def __init__(self, context):
        self.given = context

    def fit(self, parameters, config):
        return moved(parameters, config, self.given), 80, {"loss": 3, "note": "text"}

    def evaluate(self, parameters, config):
        return 2.0, 25, {"accuracy": 0.75, "dice": 0.5, "note": "text"}
"""


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return python_from_pypi(tmp_path_factory.mktemp("flwr"), "flwr", "-c", PEERS / "flower" / "requirements.txt")


def app_in(folder: Path, client: str) -> str:
    (folder / "ward").mkdir(parents=True)
    (folder / "ward" / "client.py").write_text(COMMON + client)
    (folder / "pyproject.toml").write_text(PROJECT)
    np.savez(folder / "first.npz", weight=np.zeros((1, 2)), count=[5])
    return f"flower:{folder}"


@pytest.mark.large
def test_both_kinds_of_apps_train_evaluate_and_keep_their_state(python, tmp_path):
    for name, client, lists in ("messages", MESSAGES, {"curve/0": 1, "curve/1": 2}), ("numpy", NUMPY, {}):
        folder = tmp_path / name
        setup = SiteSetup(folder, code=app_in(folder, client), python=python)
        with opened(setup, initial=folder / "first.npz", params={"lr": 0.5, "scale": 3}) as (learner, base):
            first = learner.train(base, task())
            assert (first.delta.tolist(), first.examples) == ([1.5, 1.5, 1], 80)
            assert first.metrics.means == {"train_loss": 3}
            assert [learner.train(base, task(state=state)).delta[2] for state in (first.state, None)] == [2, 1]
            (part,) = learner.evaluate(base, task()).parts
            assert (part.examples, part.means) == (25, {"loss": 2, "accuracy": 0.75, "dice": 0.5, **lists})


@pytest.mark.large
def test_the_program_of_the_guide_reads_the_state_of_an_app(python, tmp_path, pytestconfig):
    setup = SiteSetup(tmp_path, code=app_in(tmp_path, MESSAGES), python=python)
    with opened(setup, initial=tmp_path / "first.npz", params={"lr": 0.5}) as (learner, base):
        (tmp_path / STATE_FILE).write_bytes(learner.train(base, task()).state)

    guide = (pytestconfig.rootpath / "docs/use/flower.md").read_text()
    (program,) = [block for block in re.findall(r"(?s)```python\n(.*?)```", guide) if STATE_FILE in block]
    printed = subprocess.check_output([python, "-c", f"{program}print(state['seen']['tasks'])"], cwd=tmp_path)
    assert printed == b"1\n"


@pytest.mark.large
def test_a_site_sets_the_node_config_and_learns_that_the_app_counts_batches(python, tmp_path, caplog):
    client = """
import sys, types
class DataLoader:
    dataset = range(600)
    def __len__(self): return 19
# The environment has no torch, and fedbus needs only these two members of its DataLoader.
sys.modules["torch.utils.data"] = types.SimpleNamespace(DataLoader=DataLoader)
app = ClientApp()

@app.train()
def train(message, context):
    assert context.node_config["dataset-path"] == "a b" and "partition-id" not in context.node_config
    metrics = MetricRecord({"num-examples": len(DataLoader()), "ward": context.node_config["ward"]})
    return Message(RecordDict({"a": message.content["arrays"], "m": metrics}), reply_to=message)
"""
    node_config = read_node_config(['dataset-path="a b" ward=7', "partition-id="])
    setup = SiteSetup(tmp_path, code=app_in(tmp_path, client), python=python, node_config=node_config)
    with opened(setup, initial=tmp_path / "first.npz") as (learner, base):
        assert learner.train(base, task()).metrics.means == {"ward": 7}
    assert "num-examples is 19, the number of batches of a DataLoader with 600 rows" in caplog.text


@pytest.mark.full
@pytest.mark.parametrize(
    "client", [MESSAGES.split("@app.evaluate")[0], NUMPY.split("def evaluate")[0]], ids=["messages", "numpy"]
)
def test_an_app_needs_no_evaluation_but_the_config_of_its_server(python, tmp_path, client):
    setup = SiteSetup(tmp_path, code=app_in(tmp_path, client), python=python)
    with opened(setup, initial=tmp_path / "first.npz") as (learner, base):
        assert learner.evaluate(base, task()) == "no_evaluate"
        with pytest.raises(SiteProblemError, match=r"(?s)KeyError.*lr.*--param"):
            learner.train(base, task())
        with pytest.raises(SiteProblemError, match="scaffold"):
            learner.train(base, task(has_control=True))


def test_the_digest_covers_the_modules_of_an_app_but_not_its_environment(tmp_path):
    ours, theirs = app_in(tmp_path / "a", NUMPY), app_in(tmp_path / "b", NUMPY)
    python_with(tmp_path / "b" / "env").with_name("tool.py").touch()
    assert code_digest(ours) == code_digest(theirs)
    (tmp_path / "b" / "ward" / "more.py").touch()
    assert code_digest(ours) != code_digest(theirs)


@pytest.mark.large
def test_a_simulation_keeps_the_state_of_each_user(python, tmp_path):
    code, client = app_in(tmp_path / "app", MESSAGES), tmp_path / "app/ward/client.py"
    client.write_text(client.read_text().replace("assert node ==", "assert node['partition-id'] == 0 or node =="))
    for name in ("lyon", "oslo"):
        (tmp_path / "data" / name).mkdir(parents=True)
    sources = {"code": code, "python": python, "initial": tmp_path / "app/first.npz", "data": tmp_path / "data"}
    run = fedbus.simulate(**sources, params={"lr": 0.5}, rounds=2)
    assert models(run)[-1][0] == hashlib.sha256(np.array([1, 1, 5 + 1 + 3], "f4")).hexdigest()
