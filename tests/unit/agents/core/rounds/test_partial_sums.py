"""Which rounds are split among several aggregators, and among how many."""

from __future__ import annotations

import pytest

from fedbus.agents.core.rounds.aggregation import RoundAggregation
from fedbus.agents.core.rounds.partial_sums import MIN_SUMS, SplitRound, select_aggregators
from fedbus.agents.core.schemas.events import RoundPlanned
from tests.support.builders import BASE_REF, START, Stream, config, planned, run_started

MIN_PART = 2 * MIN_SUMS
"""The smallest number of float32 updates for one aggregator: a sum has twice the bytes of such an update."""


def planned_round(users: int, strategy: str = "fedavg", **changes: object) -> RoundAggregation:
    aggregation = RoundAggregation(run_started(config(users=users).model_copy(update={"strategy": strategy})), 1)
    plan: RoundPlanned = planned(users, users).model_copy(update=changes)
    aggregation.fold(Stream().add(plan))
    return aggregation


@pytest.mark.parametrize(
    ("users", "alive", "min_bytes", "expected"),
    [
        (2 * MIN_PART, "ba", 0, "ab"),
        (2 * MIN_PART - 1, "ab", 0, ""),
        (2 * MIN_PART, "cab", 0, "ab"),
        (3 * MIN_PART, "cab", 0, "abc"),
        (3 * MIN_PART, "a", 0, ""),
        (2 * MIN_PART, "ab", 2 * MIN_PART * BASE_REF.size, "ab"),
        (2 * MIN_PART, "ab", 2 * MIN_PART * BASE_REF.size + 1, ""),
    ],
)
def test_a_round_is_split_only_if_it_is_large_enough(users: int, alive: str, min_bytes: int, expected: str) -> None:
    assert select_aggregators(planned_round(users), alive, min_bytes=min_bytes) == tuple(expected)


def test_a_repeated_progress_report_is_no_progress() -> None:
    aggregation = planned_round(2 * MIN_PART)
    ours, theirs = (SplitRound(aggregation, ("a", "b"), name, START) for name in "ab")
    report = theirs.report()
    assert report is not None
    assert [ours.receive(report, START), ours.receive(report, START)] == [True, False]


def test_a_round_without_exact_partial_sums_is_not_split() -> None:
    assert select_aggregators(planned_round(100, "fedadam"), "ab", min_bytes=0) == ("a", "b")
    assert select_aggregators(planned_round(100, "median"), "ab", min_bytes=0) == ()
    assert select_aggregators(planned_round(100, "fedprox"), "ab", min_bytes=0) == ()
    assert select_aggregators(planned_round(100, largest_value=None), "ab", min_bytes=0) == ()
