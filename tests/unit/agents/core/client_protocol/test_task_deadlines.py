"""Timeouts and backups: at first a share of the round's deadline, then learned from finished tasks, within limits."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.declined_tasks import DeclinedTasks
from fedbus.agents.core.client_protocol.leases import RETURN_S, Lease, LeaseTable
from fedbus.agents.core.client_protocol.runs import Runs
from fedbus.agents.core.client_protocol.task_deadlines import (
    BACKUP_FACTOR,
    FIRST_BACKUP_S,
    MIN_BACKUP_S,
    MIN_DURATIONS,
    MIN_TIMEOUT_S,
    PROGRESS_FACTOR,
    TIMEOUT_FACTOR,
    TaskDeadlines,
)
from tests.support.builders import RUN, Stream, config, planned, run_started
from tests.unit.agents.core.client_protocol.test_leases import record

DEADLINE_S = 300.0
LEASE_S = 30.0
KEY, OTHER = (RUN, 1, "u0"), ("other", 1, "u0")


class Deadlines(TaskDeadlines):
    """Deadlines of one run whose rounds last ``DEADLINE_S``, with their leases."""

    def __init__(self, deadline_s: float = DEADLINE_S) -> None:
        runs, stream = Runs(), Stream()
        for data in (run_started(config()), planned(1, 1, deadline_s=deadline_s)):
            runs.fold(stream.add(data))
        self.leases, self.declined = LeaseTable(), DeclinedTasks()
        super().__init__(runs, self.declined, self.leases, LEASE_S)


@pytest.fixture
def deadlines() -> Deadlines:
    return Deadlines()


def test_until_enough_tasks_are_done_the_timeout_is_a_quarter_of_the_deadline(deadlines: Deadlines) -> None:
    for _ in range(MIN_DURATIONS - 1):
        deadlines.learn(RUN, 3.0)
    assert deadlines.timeout_s(KEY) == 75.0
    deadlines.learn(RUN, 3.0)
    assert deadlines.timeout_s(KEY) == 3.0 * TIMEOUT_FACTOR
    assert deadlines.timeout_s(OTHER) > 3.0 * TIMEOUT_FACTOR


@pytest.mark.parametrize(("duration_s", "timeout_s"), [(0.001, MIN_TIMEOUT_S), (20.0, 80.0), (1e6, 150.0)])
def test_a_learned_timeout_has_a_minimum_and_a_maximum(
    deadlines: Deadlines, duration_s: float, timeout_s: float
) -> None:
    for _ in range(MIN_DURATIONS):
        deadlines.learn(RUN, duration_s)
    assert deadlines.timeout_s(KEY) == timeout_s


def test_a_few_very_slow_tasks_do_not_change_the_timeout(deadlines: Deadlines) -> None:
    for duration_s in [*[3.0] * 19, 1e6]:
        deadlines.learn(RUN, duration_s)
    assert deadlines.timeout_s(KEY) == 3.0 * TIMEOUT_FACTOR


def test_the_timeout_doubles_with_each_client_that_exceeds_it_up_to_the_deadline(deadlines: Deadlines) -> None:
    timeouts = []
    for attempt in range(1, 5):
        lease = deadlines.leases.grant(record("u0", f"c{attempt}", attempt, run=RUN), granted_at=0.0)
        deadlines.start(lease, 0.0)
        timeouts.append(lease.due_at)
        assert list(deadlines.pass_timeouts(lease.due_at)) == [lease]
        deadlines.leases.end(lease)
    assert timeouts == [75.0, 150.0, 300.0, 300.0]
    deadlines.declined.decline(KEY, "c1", set(), 0.0)
    assert deadlines.timeout_s(KEY) == 75.0


def test_a_backup_starts_after_some_seconds_at_first_and_then_after_a_multiple_of_the_median(
    deadlines: Deadlines,
) -> None:
    assert deadlines.backup_s(KEY) == FIRST_BACKUP_S
    short = Deadlines(deadline_s=100.0)
    for duration_s in (10.0, 1e6, 20.0):
        deadlines.learn(RUN, duration_s)
        short.learn(RUN, duration_s)
    assert deadlines.backup_s(KEY) == 20.0 * BACKUP_FACTOR
    assert short.backup_s(KEY) == 100.0 / 4
    assert deadlines.backup_s(OTHER) == FIRST_BACKUP_S
    for _ in range(MIN_DURATIONS):
        deadlines.learn(RUN, 0.001)
    assert deadlines.backup_s(KEY) == MIN_BACKUP_S


def test_a_slow_devices_task_is_backed_up_in_half_or_a_quarter_of_the_time_but_never_immediately(
    deadlines: Deadlines,
) -> None:
    assert deadlines.backup_s(KEY, 1) == FIRST_BACKUP_S / 2
    assert deadlines.backup_s(KEY, 2) == MIN_BACKUP_S
    deadlines.learn(RUN, 10.0)
    assert deadlines.backup_s(KEY, 2) == 10.0 * BACKUP_FACTOR / 4


def begun(deadlines: Deadlines, user: str = "u0", *, phase: int = 0) -> Lease:
    """Return a lease from time 0, with which its client has begun unless the phase is -1."""
    lease = deadlines.leases.grant(record(user, run=RUN), granted_at=0.0)
    lease.phase = phase
    deadlines.start(lease, 0.0)
    return lease


def test_a_task_whose_client_makes_progress_times_out_only_after_several_rounds(deadlines: Deadlines) -> None:
    lease, waiting = begun(deadlines), begun(deadlines, "u1", phase=-1)
    longest_s = PROGRESS_FACTOR * DEADLINE_S
    for at in range(0, int(longest_s), 70):
        assert list(deadlines.pass_timeouts(at)) == []
        deadlines.advance(lease, at)
    assert list(deadlines.pass_timeouts(longest_s - 0.001)) == []
    assert list(deadlines.pass_timeouts(longest_s)) == [lease, waiting]


@pytest.mark.parametrize(("durations", "silence_s"), [(0, DEADLINE_S), (MIN_DURATIONS, 20.0 * TIMEOUT_FACTOR)])
def test_a_client_without_further_progress_exceeds_the_timeout(
    deadlines: Deadlines, durations: int, silence_s: float
) -> None:
    for _ in range(durations):
        deadlines.learn(RUN, 20.0)
    lease = begun(deadlines)
    deadlines.advance(lease, 50.0)
    assert list(deadlines.pass_timeouts(50.0 + silence_s - 0.001)) == []
    assert list(deadlines.pass_timeouts(50.0 + silence_s)) == [lease]


def test_tasks_of_others_that_take_long_give_a_client_with_progress_more_time(deadlines: Deadlines) -> None:
    for _ in range(MIN_DURATIONS):
        deadlines.learn(RUN, 1_000.0)
    assert deadlines.longest_s(KEY) == 1_000.0 * TIMEOUT_FACTOR


def test_progress_protects_a_task_from_backups_until_it_takes_longer_than_usual(deadlines: Deadlines) -> None:
    deadlines.learn(RUN, 100.0)
    lease, waiting = begun(deadlines), begun(deadlines, "u1", phase=-1)
    for at in (70.0, 140.0):
        deadlines.advance(lease, at)
    assert list(deadlines.pass_backups(100.0 * BACKUP_FACTOR - 0.001)) == [waiting]
    assert list(deadlines.pass_backups(100.0 * BACKUP_FACTOR)) == [lease]


def test_without_any_duration_progress_protects_a_task_from_backups_for_the_length_of_the_round(
    deadlines: Deadlines,
) -> None:
    lease = begun(deadlines)
    for at in range(0, int(DEADLINE_S), 70):
        deadlines.advance(lease, at)
        assert list(deadlines.pass_backups(at + FIRST_BACKUP_S)) == []
    assert list(deadlines.pass_backups(DEADLINE_S)) == [lease]


def test_progress_also_protects_the_lease_that_a_client_brings_after_a_restart(deadlines: Deadlines) -> None:
    lease = deadlines.leases.grant(record(run=RUN))
    deadlines.reconnect(lease, 500.0)
    lease.phase = 1
    deadlines.advance(lease, 501.0)
    assert list(deadlines.pass_backups(500.0 + FIRST_BACKUP_S)) == []
    assert list(deadlines.pass_timeouts(500.999 + DEADLINE_S)) == []
    assert list(deadlines.pass_timeouts(501.0 + DEADLINE_S)) == [lease]


def disconnected(deadlines: Deadlines, at: float) -> Lease:
    """Return the lease of a client that disconnects at this time."""
    lease = deadlines.leases.grant(record())
    deadlines.disconnect(lease, at)
    return lease


def test_the_lease_of_a_connected_client_does_not_expire(deadlines: Deadlines) -> None:
    deadlines.start(deadlines.leases.grant(record()), 0.0)
    assert deadlines.expired(1e12) == []


def test_the_lease_of_a_disconnected_client_expires_after_its_time_and_not_before(deadlines: Deadlines) -> None:
    lease = disconnected(deadlines, 100.0)
    deadlines.leases.grant(record(user="u2", client="c2"))
    assert deadlines.expired(100.0 + LEASE_S - 0.001) == []
    assert deadlines.expired(100.0 + LEASE_S) == [lease]


def test_other_clients_may_do_the_task_of_a_client_that_is_away_until_it_returns(deadlines: Deadlines) -> None:
    lease = disconnected(deadlines, 0.0)
    assert list(deadlines.pass_timeouts(RETURN_S - 0.001)) == []
    assert list(deadlines.pass_timeouts(RETURN_S)) == [lease]
    assert (lease.overdue, lease.shareable) == (True, True)
    deadlines.reconnect(lease, LEASE_S / 2)
    assert (lease.overdue, lease.shareable, deadlines.expired(1e12)) == (False, False, [])


def test_a_lease_whose_update_is_being_committed_does_not_expire(deadlines: Deadlines) -> None:
    disconnected(deadlines, 0.0).committing = True
    assert deadlines.expired(1e12) == []
