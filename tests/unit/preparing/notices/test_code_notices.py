"""The start of a run names what a Flower app would do differently. It reads the sources, and needs no flwr."""

from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas import fields
from fedbus.own_code.source import read_source
from fedbus.preparing.code_settings import with_code_settings
from fedbus.preparing.notices.code_notices import code_notices
from fedbus.requests.request import RunRequest
from tests.support.builders import config

PROJECT = """
[tool.flwr.app.components]
serverapp = "ward.server:app"
clientapp = "ward.client:app"
[tool.flwr.app.config]
num-server-rounds = 3
local-epochs = 1
learning-rate = 0.1
fraction-train = 0.5
"""
CLIENT = """
@app.train()
def train(message, context):
    local_epochs = context.run_config["local-epochs"]
"""
SERVER = """
from flwr.serverapp.strategy import {strategy}

def main(grid, context):
    rounds: int = int(context.run_config["num-server-rounds"])
    lr = context.run_config["learning-rate"]
    strategy = {strategy}({arguments})
    strategy.start(grid=grid, initial_arrays=first(), num_rounds=rounds, train_config=ConfigRecord({{"lr": lr}}))
"""
LEGACY = """
import flwr as fl
from .strategy import Mine

def fit_config(server_round):
    return {"current_round": server_round}

def server_fn(context):
    strategy = Mine(on_fit_config_fn=fit_config, evaluate_fn=central(), min_fit_clients=2)
    return fl.server.strategy.DifferentialPrivacyServerSideFixedClipping(strategy), ServerConfig(num_rounds=7)
"""


def app_with(folder: Path, client=CLIENT, server=SERVER, strategy="FedAvg", arguments="") -> str:
    (folder / "ward").mkdir()
    (folder / "pyproject.toml").write_text(PROJECT)
    (folder / "ward/client.py").write_text(client)
    (folder / "ward/strategy.py").write_text("from flwr.server.strategy import FedAvg\nclass Mine(FedAvg): pass")
    (folder / "ward/server.py").write_text(
        server.format(strategy=strategy, arguments=arguments) if server is SERVER else server
    )
    return f"flower:{folder}"


def notices(code: str, **settings) -> list[str]:
    return code_notices(config().model_copy(update={"rounds": 3, **settings}), read_source(code))


def test_a_run_that_equals_the_app_names_only_the_server_app(tmp_path):
    (line,) = notices(app_with(tmp_path), params={"lr": 0.1, "local-epochs": 5})
    assert "ServerApp ward.server:app does not run" in line


@pytest.mark.parametrize(
    ("app", "settings", "expected"),
    [
        ({}, {"equal_weights": True}, "the same weight"),
        ({"strategy": "FedAdam"}, {"strategy": "fedadam"}, "not those of Flower's FedAdam"),
        ({"strategy": "QFedAvg"}, {}, "leaves out the ServerApp's QFedAvg"),
        ({"arguments": "evaluate_config={'lr': 2}"}, {}, "computes lr for the config of evaluate"),
        ({"arguments": "fraction_train=context.run_config['fraction-train']"}, {}, "the fraction 0.5"),
        ({"arguments": "weighted_by_key='tokens'"}, {}, "weighted_by_key=tokens"),
        ({"server": LEGACY}, {}, "its own strategy Mine"),
        ({"server": LEGACY}, {}, "leaves out the ServerApp's DifferentialPrivacyServerSideFixedClipping"),
        ({"server": LEGACY}, {}, "computes current_round for the config of train"),
        ({"server": LEGACY}, {}, "ignores the ServerApp's evaluate_fn."),
        ({"server": "def broken(:"}, {}, "none of Flower's strategies"),
        ({"client": CLIENT + "    'partition-id' in context.node_config"}, {}, "--node-config partition-id="),
    ],
)
def test_each_difference_is_named(tmp_path, app, settings, expected):
    assert expected in "\n".join(notices(app_with(tmp_path, **app), **settings))


@pytest.mark.parametrize(
    ("app", "chosen", "expected"),
    [
        ({}, {}, (3, "fedavg", {"lr": 0.1})),
        (
            {"strategy": "FedMedian"},
            {"params": {"num-server-rounds": 5}},
            (5, "median", {"num-server-rounds": 5, "lr": 0.1}),
        ),
        ({}, {"params": {"learning-rate": 0.2}}, (3, "fedavg", {"learning-rate": 0.2, "lr": 0.2})),
        ({"strategy": "FedAdam"}, {"rounds": 9, "strategy": "fedavg", "params": {"lr": 1}}, (9, "fedavg", {"lr": 1})),
        ({"strategy": "FedProx", "arguments": "proximal_mu=0.3"}, {}, (3, "fedavg", {"lr": 0.1, "proximal_mu": 0.3})),
        ({"arguments": "evaluate_config={'lr': 2, 'local-epochs': 4}"}, {}, (3, "fedavg", {})),
        ({"server": LEGACY}, {}, (7, None, {})),
    ],
)
def test_a_run_does_what_the_server_app_would_unless_told_otherwise(tmp_path, app, chosen, expected):
    request = RunRequest.from_settings(chosen)
    draft = with_code_settings(request, read_source(app_with(tmp_path, **app))).draft
    assert (draft.get(fields.ROUNDS), draft.get(fields.STRATEGY), draft.table(fields.PARAMS)) == expected


@pytest.fixture(params=["sites", "data"])
def start(request, tmp_path):
    """Return a function that starts a run of an app, which ends at the first import because flwr is missing."""
    (tmp_path / "data/lyon").mkdir(parents=True)
    np.savez(tmp_path / "first.npz", np.zeros(2))
    users = {"sites": {"lyon": tmp_path}} if request.param == "sites" else {"data": tmp_path / "data"}
    return lambda code, **settings: fedbus.simulate(code=code, initial=tmp_path / "first.npz", **users, **settings)


def test_runs_at_sites_and_simulations_print_the_differences(tmp_path, start, caplog):
    with pytest.raises(fedbus.FedbusError, match="import failed"):
        start(app_with(tmp_path, strategy="FedAdam"), rounds=10, params={"local_epochs": 5})
    for text in ("does not run", "uses fedadam", "mean local-epochs?"):
        assert text in caplog.text


@pytest.mark.parametrize(
    ("app", "advice"),
    [
        ({"client": "app = ClientApp(client_fn, mods=[secaggplus_mod])"}, "--masked"),
        ({"client": CLIENT.replace("app.train", "app.query")}, "queries and named actions"),
        ({"client": CLIENT.replace("train()", "train('apply')")}, "queries and named actions"),
        ({"strategy": "FedXgbBagging"}, "a model of bytes"),
    ],
)
def test_an_app_that_needs_its_server_is_refused_at_the_start(tmp_path, start, app, advice):
    with pytest.raises(fedbus.FedbusError) as raised:
        start(app_with(tmp_path, **app))
    assert advice in raised.value.message + raised.value.hint
