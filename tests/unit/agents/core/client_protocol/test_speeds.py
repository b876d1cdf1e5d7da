"""Slow devices are those with half the usual speed or less. Reporting a high speed has no effect."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.device_speeds import MAX_HALVINGS, SPEEDS_WINDOW, Speeds
from fedbus.agents.core.client_protocol.messages import MAX_SPEED, MIN_SPEED


def speeds(*learned: float | None) -> Speeds:
    found = Speeds()
    for speed in learned:
        found.learn(speed)
    return found


@pytest.mark.parametrize(
    ("speed", "halvings"),
    [(MAX_SPEED, 0), (20.0, 0), (10.1, 0), (10.0, 1), (5.1, 1), (5.0, 2), (MIN_SPEED, MAX_HALVINGS), (None, 0)],
)
def test_a_device_is_slow_from_half_the_usual_speed_down(speed: float | None, halvings: int) -> None:
    assert speeds(20.0).halvings(speed) == halvings


def test_no_device_is_slow_while_the_usual_speed_is_unknown() -> None:
    assert speeds().halvings(MIN_SPEED) == speeds(None).halvings(MIN_SPEED) == 0


def test_one_very_high_speed_does_not_make_others_slow() -> None:
    assert speeds(20.0, MAX_SPEED, 21.0).halvings(20.0) == 0


def test_the_latest_updates_determine_the_usual_speed() -> None:
    found = speeds(*[1.0] * SPEEDS_WINDOW, *[8.0] * (SPEEDS_WINDOW // 2))
    assert found.halvings(1.0) == MAX_HALVINGS
    assert speeds(*[1.0] * SPEEDS_WINDOW, *[8.0] * (SPEEDS_WINDOW // 2 - 1)).halvings(1.0) == 0
