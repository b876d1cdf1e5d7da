"""With imbalanced classes, the accuracy chooses the best round only on request."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pytest

import fedbus
from fedbus.agents.core.schemas import fields
from fedbus.dashboard.forms import new_run
from fedbus.preparing.server_data import with_criterion
from fedbus.requests.request import RunRequest
from fedbus.requests.sources import RunSources
from tests.support.resolving import resolve_settings


@pytest.mark.parametrize(
    ("ill", "settings", "criterion"),
    [
        (20, {}, "auto"),
        (30, {}, None),
        (20, {"best_by": "accuracy"}, "accuracy"),
        (20, {"labelling": {"provider": "openai"}}, None),
    ],
)
def test_auto_is_the_default_for_imbalanced_labels(tmp_path, ill, settings, criterion):
    rows = pd.DataFrame({"age": np.random.default_rng(0).normal(size=100), "ill": np.arange(100) < ill})
    fedbus.prepare(rows, tmp_path / "data", label="ill", held_out=0.2)
    request = RunRequest.from_settings({"sources": {"data": "data/users"}, **settings}, tmp_path)
    assert with_criterion(request).draft.written(fields.BEST_BY) == criterion


@pytest.mark.parametrize(("ill", "criterion"), [(20, "auto"), (30, "accuracy")])
def test_the_dashboard_has_the_same_default(tmp_path, ill, criterion):
    rows = pd.DataFrame({"age": np.random.default_rng(0).normal(size=100), "ill": np.arange(100) < ill})
    fedbus.prepare(rows, tmp_path / "data", label="ill", held_out=0.2)
    upload = RunSources(artifacts=tmp_path / "model", users=tmp_path / "data" / "users")
    assert {field.name: field.value for field in new_run.fields(upload)}["best_by"] == criterion
    command = new_run.as_command("", {"best_by": "accuracy"}, upload)
    assert ("--best-by accuracy" in command) == (criterion == "auto")


def test_a_target_is_an_accuracy_which_then_also_chooses_the_round(tmp_path):
    assert resolve_settings({"best_by": "auto"}, tmp_path).config.best_by == "auto"
    assert resolve_settings({"best_by": "auto", "stop_at": 0.9}, tmp_path).config.best_by == "accuracy"
