"""The values that a process adds to its heartbeats last as long as their causes."""

from __future__ import annotations

import pytest

from fedbus.agents.runtime import heartbeats
from fedbus.agents.runtime.heartbeats import DELAY, FAILING, heartbeat_values, in_heartbeats, reasons_in


@pytest.fixture(autouse=True)
def new_process(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, empty in (("_sources", []), ("_reasons", {}), ("_silences", {})):
        monkeypatch.setattr(heartbeats, name, empty)


def test_counts_of_one_name_add_up_until_their_blocks_end() -> None:
    with in_heartbeats("clients", lambda: 2), in_heartbeats("seen", lambda: {"cats": 5, "dogs": 1}):
        with in_heartbeats("clients", lambda: 3), in_heartbeats("seen", lambda: {"cats": 7}):
            assert heartbeat_values() == {"clients": 5, "seen cats": 12, "seen dogs": 1}
        assert heartbeat_values() == {"clients": 2, "seen cats": 5, "seen dogs": 1}
    with in_heartbeats(FAILING, lambda: {"cats": "no disk", "dogs": ""}), in_heartbeats("clients", lambda: 2):
        assert reasons_in(heartbeat_values(), FAILING) == {"cats": "no disk"}
    assert heartbeat_values() == {}


def test_a_delay_comes_before_a_silence_and_ends_it() -> None:
    delay, silence = heartbeats.report_delay, heartbeats.report_silence
    silence("dogs", "other run")
    for report, reason, shown, is_delayed in (
        (silence, "no reply", "no reply", False),
        (silence, "", None, False),
        (delay, "rate limit", "rate limit", True),
        (silence, "no reply", "rate limit", True),
        (delay, "", None, False),
    ):
        report("cats", reason)
        reasons = reasons_in(heartbeat_values(), DELAY)
        assert (reasons.get("cats"), heartbeats.is_delayed("cats"), reasons["dogs"]) == (shown, is_delayed, "other run")
