"""The aggregator reads its settings from the environment, also by their names in earlier releases."""

from __future__ import annotations

import pytest

from fedbus.agents.aggregator.settings import SPLIT_MB, AggregatorSettings


@pytest.mark.parametrize(
    ("split", "shared", "megabytes"), [("", "", SPLIT_MB), ("2.5", "", 2.5), ("", "3", 3), ("2.5", "3", 2.5)]
)
def test_the_size_of_split_rounds_is_read_by_its_new_and_its_earlier_name(
    monkeypatch: pytest.MonkeyPatch, split: str, shared: str, megabytes: float
) -> None:
    monkeypatch.setenv("FEDBUS_AGGREGATOR_SPLIT_MB", split)
    monkeypatch.setenv("FEDBUS_AGGREGATOR_SHARED_MB", shared)
    assert AggregatorSettings().split_mb == megabytes
