"""The table of leases: which are granted, resumed and ended, and how their outcome is remembered."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.leases import MAX_ENDED_LEASES, Lease, LeaseRecord, LeaseTable
from fedbus.agents.core.schemas.events import TaskAssigned
from tests.support.builders import ANY_REF


def record(user: str = "u1", client: str = "c1", attempt: int = 1, run: str = "r") -> LeaseRecord:
    task = TaskAssigned(run=run, round=1, user=user, shard=ANY_REF, labels=(1,), spec=ANY_REF, seed=0)
    return LeaseRecord(task=task, client=client, sequence=7, attempt=attempt)


def names(leases: list[Lease]) -> list[str]:
    return [lease.id for lease in leases]


@pytest.fixture
def table() -> LeaseTable:
    return LeaseTable()


def test_a_lease_is_named_after_its_task_and_attempt(table: LeaseTable) -> None:
    assert table.grant(record(attempt=3)).id == "r.1.u1.3"


def test_a_task_has_a_second_lease_only_if_the_first_is_shareable_and_never_a_third(table: LeaseTable) -> None:
    first = table.grant(record())
    with pytest.raises(ValueError, match="has a lease"):
        table.grant(record(client="c2", attempt=2))
    table.set_overdue(first)
    with pytest.raises(ValueError, match="has a lease"):
        table.grant(record(attempt=2))
    second = table.grant(record(client="c2", attempt=2))
    table.set_overdue(second)
    with pytest.raises(ValueError, match="has a lease"):
        table.grant(record(client="c3", attempt=3))
    table.end(first)
    assert table.grant(record(client="c3", attempt=3)).record.client == "c3"


def test_shareable_leases_do_not_count_for_their_token(table: LeaseTable) -> None:
    first = table.grant(record())
    table.grant(record(user="u2"))
    assert table.count_of_token("open") == 2
    table.set_overdue(first)
    assert table.count_of_token("open") == 1
    table.set_overdue(first, overdue=False)
    assert table.count_of_token("open") == 2
    for lease in list(table):
        table.end(lease)
    assert table.count_of_token("open") == 0


def test_a_client_finds_only_its_own_lease(table: LeaseTable) -> None:
    lease = table.grant(record())
    assert table.get(lease.id, "c1") is lease
    assert table.get(lease.id, "c2") is None
    assert table.holders(("r", 1, "u1")) == [lease]


def test_a_returning_client_resumes_the_leases_that_it_names_and_gives_up_the_others(table: LeaseTable) -> None:
    kept, other = table.grant(record()), table.grant(record(user="u2"))
    foreign = table.grant(record(user="u3", client="c2"))
    resumed, given_up = table.split("c1", [kept.id, foreign.id, "r.1.never.1"])
    assert (names(resumed), names(given_up)) == ([kept.id], [other.id])


def test_a_client_cannot_give_up_a_lease_whose_update_is_being_committed(table: LeaseTable) -> None:
    table.grant(record()).committing = True
    assert table.split("c1", []) == ([], [])


def test_a_lease_ends_once_and_only_its_client_learns_the_outcome(table: LeaseTable) -> None:
    lease = table.grant(record())
    assert table.end(lease, "accepted") is True
    assert table.end(lease, "revoked") is False
    assert (len(table), table.get(lease.id, "c1")) == (0, None)
    assert table.outcome(lease.id, "c1") == ("accepted", lease.record)
    assert table.outcome(lease.id, "c2") is None


def test_a_lease_can_end_without_an_outcome(table: LeaseTable) -> None:
    lease = table.grant(record())
    table.end(lease)
    assert table.outcome(lease.id, "c1") is None


def test_only_the_latest_outcomes_are_remembered(table: LeaseTable) -> None:
    leases = [table.grant(record(user=f"u{number}")) for number in range(MAX_ENDED_LEASES + 1)]
    for lease in leases:
        table.end(lease, "revoked")
    assert table.outcome(leases[0].id, "c1") is None
    assert table.outcome(leases[1].id, "c1") is not None
