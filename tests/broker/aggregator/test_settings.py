"""The aggregator reads its settings from the environment."""

from __future__ import annotations

import pytest

from fedbus.agents.aggregator.settings import SPLIT_MB, AggregatorSettings


@pytest.mark.parametrize(("split", "megabytes"), [("", SPLIT_MB), ("2.5", 2.5)])
def test_the_size_of_split_rounds_is_read(monkeypatch: pytest.MonkeyPatch, split: str, megabytes: float) -> None:
    monkeypatch.setenv("FEDBUS_AGGREGATOR_SPLIT_MB", split)
    assert AggregatorSettings().split_mb == megabytes
