"""What the terminal prints of a round without a model, and of one that closed before all updates were in."""

from __future__ import annotations

import pytest

from fedbus.agents.core.schemas.events import RoundClosed, RoundFailed, RoundStarted
from fedbus.cli.results.profile import why_no_model
from fedbus.cli.results.report import timing_in_words
from fedbus.runs.views.run import RunView
from tests.support.builders import RUN, Stream, assigned, config, planned, run_started, submitted


def a_round() -> Stream:
    """A round of two users, one of whom has an update."""
    stream = Stream()
    for data in (run_started(config(users=2)), RoundStarted(run=RUN, round=1), planned(2, 1)):
        stream.add(data)
    for data in (assigned("u0"), assigned("u1"), submitted("u0")):
        stream.add(data)
    return stream


def test_a_failed_round_is_described_by_its_time_and_reason() -> None:
    stream = a_round()
    assert why_no_model(RunView.of(stream.events).rounds[1]) == "no model yet, 1 of 2 updates so far"
    stream.add(RoundFailed(run=RUN, round=1, reason="too late"), after_s=15)
    assert why_no_model(RunView.of(stream.events).rounds[1]) == "failed after 15.0 s, too late"


@pytest.mark.parametrize(("missing", "said"), [(0, ""), (1, "1 round closed before all updates were in: ")])
def test_only_a_round_that_did_not_wait_for_all_depends_on_timing(missing: int, said: str) -> None:
    stream = a_round()
    stream.add(RoundClosed(run=RUN, round=1, reason="quorum", accepted=1, missing=missing, rejected=0, through=6))
    assert timing_in_words(RunView.of(stream.events)).startswith(said)
    assert bool(timing_in_words(RunView.of(stream.events))) == bool(said)
