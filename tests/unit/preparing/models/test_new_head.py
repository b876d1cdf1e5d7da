"""A new head on a frozen backbone learns by class sums, unless the request needs training steps."""

from __future__ import annotations

from contextlib import closing
from dataclasses import replace

import pytest

import fedbus
from fedbus.api.run_settings import request_of
from fedbus.dashboard.forms.new_run import read_form
from fedbus.experiments.experiment_run import resolve_run
from fedbus.preparing.preparer import RunPreparer
from fedbus.requests.sources import RunSources
from tests.support.text_sites import built_encoder, write_messages

pytestmark = pytest.mark.large


@pytest.fixture
def sources(built_once, tmp_path):
    artifacts = built_encoder(built_once) / "artifacts"
    write_messages(tmp_path / "texts.csv", 0)
    fedbus.prepare(tmp_path / "texts.csv", out=tmp_path / "data", held_out=0.2, artifacts=artifacts)
    return RunSources(artifacts, tmp_path / "data/users")


def config_of(request):
    with closing(RunPreparer()) as preparer:
        return preparer.prepare(request).config


@pytest.mark.parametrize(
    ("settings", "strategy"),
    [
        ({}, "class-sums"),
        ({"rounds": 5, "masked": True}, "class-sums"),
        ({"strategy": "fedavg"}, "fedavg"),
        ({"training": {"epochs": 2}}, "fedavg"),
        ({"protection": {"epsilon": 8}}, "fedavg"),
        ({"attack": "sign-flip"}, "fedavg"),
        ({"clip_to_median": 1}, "fedavg"),
        ({"quorum": {"fraction": 0.5}}, "fedavg"),
    ],
)
def test_the_default_strategy_suits_the_settings(sources, settings, strategy):
    assert config_of(request_of(settings, sources.users, sources.artifacts)).strategy == strategy


@pytest.mark.parametrize(("settings", "strategy"), [({}, "class-sums"), ({"training": {"epochs": 2}}, "fedavg")])
def test_visitors_send_class_sums_by_default(sources, settings, strategy):
    config = config_of(replace(request_of({"visitors": 5, **settings}, None, sources.artifacts), is_live=True))
    assert config.strategy == strategy
    assert (config.clip_to_median is None) == config.has_class_sums


def test_the_form_of_the_dashboard_has_the_same_default(sources):
    assert read_form({}, sources).run.config.strategy == "class-sums"


def test_own_training_and_experiments_keep_their_training_steps(sources, tmp_path):
    run = fedbus.simulate(
        data=sources.users, model=sources.artifacts, users=2, rounds=1, workers=1, train=lambda weights, _: weights + 1
    )
    assert run.view.started.config.strategy == "fedavg"
    settings = {"sources": {"data": sources.users, "artifacts": sources.artifacts}}
    assert resolve_run(settings, tmp_path).config.strategy == "fedavg"
