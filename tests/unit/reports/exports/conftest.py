"""Weights & Biases without the state of other tests."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest


@pytest.fixture
def wandb(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The package wandb, offline. It reads its variables only once per process, unless it is torn down."""
    monkeypatch.setenv("WANDB_MODE", "offline")
    package = pytest.importorskip("wandb")
    package.teardown()
    yield package
    package.teardown()
