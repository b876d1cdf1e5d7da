"""The error text of a tracker's library is shortened to one line without credentials."""

from __future__ import annotations

import pytest

from fedbus.reports.exports.trackers import (
    MAX_ERROR_TEXT,
    TrackerRefusedError,
    TrackerUnavailableError,
    errors_of,
    one_line,
)


def test_a_library_error_is_cut_to_one_line_without_control_characters() -> None:
    line = one_line(ValueError("\n  wrong\x1b[31m " + "x" * 1000 + "\nand a page more"))
    assert line.startswith("wrong\\x1b[31m x")
    assert len(line) == MAX_ERROR_TEXT


@pytest.mark.parametrize(
    "text",
    [
        "no answer from https://me:hush-hush@host/api",
        "postgresql://host/runs?user=me&password=hush-hush&x=1",
        "the key hush-hush is wrong",
        "api_key=hush-hush",
    ],
)
def test_credentials_are_left_out(text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WANDB_API_KEY", "hush-hush")
    assert "hush" not in one_line(ValueError(text))


def fail_like_a_library() -> None:
    """Raise an error that hides the lost connection behind a long explanation."""
    try:
        raise ConnectionError("refused")
    except ConnectionError:
        raise ValueError("long explanation") from None


def test_an_error_caused_by_a_lost_connection_means_that_the_tracker_is_unavailable() -> None:
    with pytest.raises(TrackerUnavailableError, match="refused"), errors_of("it", "", unreachable=(ConnectionError,)):
        fail_like_a_library()
    with pytest.raises(TrackerRefusedError, match="long explanation"), errors_of("it", "", unreachable=(LookupError,)):
        fail_like_a_library()
