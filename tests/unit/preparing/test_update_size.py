"""A simulation has the same limit on the size of a model as a live run."""

import pytest

import fedbus
from fedbus.agents.core.rounds.settings import SettingsConflictError


def test_a_model_above_the_upload_limit_is_refused_before_it_trains(monkeypatch):
    monkeypatch.setenv("FEDBUS_GATEWAY_MAX_UPLOAD_BYTES", "100")
    with pytest.raises(SettingsConflictError, match=r"bytes.*at most 100\b"):
        fedbus.simulate(users=2, rounds=1)
