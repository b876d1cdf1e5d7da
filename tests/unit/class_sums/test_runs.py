"""Simulate runs with class sums on a tiny real encoder, and refuse the settings that cannot work."""

from __future__ import annotations

import shutil
from dataclasses import replace

import pytest

import fedbus
from fedbus.agents.core.schemas.events import ModelPublished
from fedbus.api.run_settings import request_of
from fedbus.bus.errors import FedbusError
from fedbus.class_sums.settings import NoLinearHeadError
from fedbus.preparing.preparer import RunPreparer
from tests.broker.gateway import test_undo

colours = test_undo.colours


@pytest.fixture(scope="module")
def simulate(colours):
    data = fedbus.prepare(colours / "photos", held_out=0.4, artifacts=colours / "artifacts")
    usual = {"strategy": "class-sums", "users": 6, "examples_per_user": 2, "workers": 1, "updates": True}
    return lambda **settings: fedbus.simulate(data=data, model=colours / "artifacts", **usual | settings)


def published(run):
    return [event.data for event in run.events() if isinstance(event.data, ModelPublished)]


@pytest.mark.parametrize("masked", [False, True])
def test_each_example_counts_once_and_the_run_replays(simulate, masked):
    run = simulate(fraction=0.5, rounds=10, masked=masked)

    assert [model.head.answers for model in published(run)] == [6, 12]
    assert run.view.newest_evaluation.updated.accuracy == 1
    assert run.replay().differences == []


def test_the_rounds_do_not_change_the_head(simulate):
    (at_once,) = published(simulate(together=True))
    assert published(simulate(fraction=0.2))[-1].model == at_once.model


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"protection": {"epsilon": 8}}, "cannot have noise"),
        ({"clip_to_median": 1}, "length 1"),
        ({"attack": "sign-flip"}, "forges"),
        ({"asynchronous": {"buffer": 2}}, "counts once"),
    ],
)
def test_settings_of_averaging_are_refused(simulate, settings, reason):
    with pytest.raises(FedbusError, match=reason):
        simulate(**settings)


def test_a_model_without_a_linear_head_is_refused():
    with pytest.raises(NoLinearHeadError, match="linear head"):
        fedbus.simulate(strategy="class-sums", users=2)


def test_trusted_examples_need_class_sums_and_every_class(colours, tmp_path):
    shutil.copytree(colours / "photos" / "red", tmp_path / "red")

    def prepare(**settings):
        request = request_of({"visitors": 5, "sources": {"trusted": tmp_path}, **settings}, None, colours / "artifacts")
        return RunPreparer().prepare(replace(request, is_live=True))

    with pytest.raises(FedbusError, match="strategy=class-sums"):
        prepare()
    with pytest.raises(FedbusError, match=r"no example of .?blue"):
        prepare(strategy="class-sums")
