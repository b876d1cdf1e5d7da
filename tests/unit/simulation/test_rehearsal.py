"""Rehearse runs at sites, and refuse the settings that cannot work there."""

import hashlib
import re
from pathlib import Path

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, UserEvaluated
from fedbus.bus.errors import FedbusError
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteProblemError, SiteSetup
from tests.commands.federation import STUDY, only, patients

pytestmark = pytest.mark.usefixtures("programs_with_fedbus")
SITES = {name: f"{name}.csv" for name in ("oslo", "lyon", "bern")}
STEP = "def train(parameters, task):\n    return parameters + task.params['step']\n"


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("study.py").write_text(STUDY)
    Path("step.py").write_text(STEP)
    for seed, file in enumerate(SITES.values()):
        patients(seed, 150 + 20 * seed).to_csv(file, index=False)


@pytest.fixture
def schema():
    summaries = {name: summary_of(SiteSetup(Path(file))) for name, file in SITES.items()}
    Path("schema.json").write_bytes(merged_schema(summaries, "ill")[0])
    return "schema.json"


def rehearse(**settings):
    return fedbus.simulate(**{"sites": SITES, "code": "study.py", "rounds": 2, **settings})


def events(run, kind):
    return only(kind, [event.data for event in run.events()])


def test_a_masked_run_has_the_bits_of_equal_weights_and_both_replay():
    masked, equal = rehearse(masked=True, updates=True), rehearse(equal_weights=True, updates=True)
    models = [events(run, ModelPublished)[-1].model for run in (masked, equal, rehearse())]
    assert models[0] == models[1] != models[2]
    assert masked.replay().differences == equal.replay().differences == []


def test_a_low_quorum_drops_no_site_and_the_run_stops_at_its_target():
    run = rehearse(quorum={"fraction": 2}, stop_at=0.7, rounds=9)
    assert [it.model for it in events(run, ModelPublished)] == [events(rehearse(), ModelPublished)[0].model]


@pytest.mark.large
def test_a_schema_alone_gives_a_model_that_learns(schema):
    run = rehearse(code=None, like=schema, rounds=3)
    assert run.report().final.accuracy > 0.75
    assert all(it.alone for it in events(run, UserEvaluated) if it.round)


def test_code_without_load_gets_a_schema_a_first_model_and_params(schema):
    np.savez("first.npz", weights=np.ones(2, "float32"))
    run = rehearse(code="step.py", like=schema, initial="first.npz", params={"step": 2})
    assert events(run, ModelPublished)[-1].model.sha256 == hashlib.sha256(np.full(2, 5, "<f4")).hexdigest()


def test_control_variates_reach_the_next_round():
    step = "return parameters + (task.state is not None) + (task.control is not None), np.ones(3, 'float32')"
    Path("study.py").write_text(f"{STUDY}\ndef train(parameters, task):\n    {step}\n")
    last = events(rehearse(strategy="scaffold"), ModelPublished)[-1]
    assert last.model.sha256 == hashlib.sha256(np.full(3, 2, "<f4")).hexdigest()


def test_the_error_of_a_site_is_shown_in_full():
    Path("break-lyon").touch()
    with pytest.raises(SiteProblemError, match=r"(?s)^lyon: .*Zebulon"):
        rehearse()


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"asynchronous": {"buffer": 2}}, "every connected site"),
        ({"quorum": {"grace_s": 2}}, "every connected site"),
        ({"attack": "sign-flip"}, "simulated users"),
        ({"training": {"stragglers": {"fraction": 0.5}}}, "simulated users"),
        ({"held_back": 0.2}, "holds out examples itself"),
        ({"labelling": {"provider": "openai"}}, "their own labels"),
        ({"labelling": {"error_rate": 0.1}}, "their own labels"),
        ({"training": {"ditto": 1}}, "shared model"),
        ({"users": 7}, "site is one user"),
        ({"users": 0}, "site is one user"),
        ({"examples_per_user": 20}, "all its own examples"),
        ({"data": "lyon.csv"}, "all its own examples"),
        ({"training": {"momentum": 0.9}}, "would ignore `training.momentum`"),
        ({"code": "flower:app", "training": {"learning_rate": 1}}, "Flower app would ignore"),
        ({"strategy": "fednova"}, "own code hides it"),
        ({"best_by": "recall:1"}, "own code reports means"),
        ({"code": None, "params": {"a": 1}}, "the run has none"),
        ({"code": None}, "needs a schema"),
        ({"code": "step.py"}, "no function initial"),
        ({"code": "step.py", "initial": "first.npz"}, "no function load"),
        ({"like": "schema.json"}, "reads the data itself"),
        ({"model": "perceptron"}, "two first models"),
        ({"masked": True, "protection": {"epsilon": 1}}, "without differential privacy"),
        ({"masked": True, "sites": {"lyon": "lyon.csv"}}, "fewer than 3"),
        ({"sites": None}, "a file or folder for each"),
        ({"sites": ["lyon"]}, "the data of each site"),
        ({"devices": "phones"}, "not for sites"),
    ],
)
def test_what_cannot_work_at_sites_is_refused(settings, reason):
    with pytest.raises(FedbusError, match=re.escape(reason)):
        rehearse(**settings)


def test_a_model_above_the_upload_limit_is_refused(monkeypatch):
    monkeypatch.setenv("FEDBUS_GATEWAY_MAX_UPLOAD_BYTES", "12")
    assert rehearse(sites={"lyon": "lyon.csv"}).view.status == "completed"
    monkeypatch.setenv("FEDBUS_GATEWAY_MAX_UPLOAD_BYTES", "11")
    with pytest.raises(FedbusError, match="has 12 bytes"):
        rehearse()


@pytest.mark.large
def test_a_network_sends_exact_tables_of_scores_only_with_an_approval(schema):
    settings = {"sites": SITES, "like": schema, "rounds": 1, "updates": True}
    guarded, approved = fedbus.simulate(**settings), fedbus.simulate(**settings, approve_small_cells=True)
    ours, exact = (events(run, ModelEvaluated)[-1] for run in (guarded, approved))

    assert all("matrix" in event.score.left_out for event in events(guarded, UserEvaluated) if event.round)
    assert (ours.details, ours.updated.f1) == (None, None)
    assert exact.details
    assert ours.updated_halves.report.accuracy == pytest.approx(exact.updated_halves.report.accuracy)
    assert guarded.replay().differences == []
