"""Native clients and browser clients measure their speed with the same model."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from fedbus.agents.client.device_speed import SPEED_TEST_MODEL, measure_gflops
from fedbus.agents.core.client_protocol.messages import MAX_SPEED, MIN_SPEED
from tests.vectors import make_vectors

VECTORS = Path(make_vectors.__file__).parent / "speed.json"


def test_the_measured_model_is_that_of_the_browser_client() -> None:
    assert json.loads(VECTORS.read_text())["products"] == SPEED_TEST_MODEL


@pytest.mark.parametrize("threads", [1, 2])
def test_a_measured_speed_is_valid_in_hello(threads: int) -> None:
    assert MIN_SPEED <= measure_gflops(threads) <= MAX_SPEED
