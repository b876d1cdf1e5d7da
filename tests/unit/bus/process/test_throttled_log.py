"""A new reason for waiting is logged at once, and a known one every ten seconds."""

from __future__ import annotations

from fedbus.bus.process.throttled_log import REMIND_S, ThrottledLog


def test_alternating_reasons_are_logged_once_each_and_then_every_ten_seconds() -> None:
    now = 100.0
    lines: list[tuple[float, str]] = []
    log = ThrottledLog(lambda line: lines.append((now - 100, line)), lambda: now)
    for step in range(45):
        now = 100.0 + step / 2
        log.waits(("this broker is away", "that broker is away")[step % 2])
    assert [at for at, _ in lines] == [0, 0.5, 0.5 + REMIND_S, 0.5 + 2 * REMIND_S]
    assert lines[0][1] != lines[1][1]


def test_a_reason_is_new_again_after_the_wait_has_ended() -> None:
    lines: list[str] = []
    log = ThrottledLog(lines.append, lambda: 0.0)
    for _ in range(2):
        log.waits("away")
        log.waits("away")
        log.over()
    assert lines == ["away", "away"]
