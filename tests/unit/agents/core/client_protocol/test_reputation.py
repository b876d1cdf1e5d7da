"""How many tasks a client and a token may have after faults, and when a declined task is abandoned."""

from __future__ import annotations

from math import inf

from fedbus.agents.core.client_protocol.declined_tasks import (
    FIRST_DELAY_S,
    MAX_DELAY_S,
    MIN_DECLINES,
    MIN_OPEN_S,
    OTHERS_DELAY_S,
    DeclinedTasks,
)
from fedbus.agents.core.client_protocol.messages import MAX_SLOTS
from fedbus.agents.core.client_protocol.reputation import FAULTS_PER_HALVING, FIRST_SLOTS, Reputation

KEY = ("run", 1, "u0")


def test_each_fault_halves_a_clients_capacity_and_each_accepted_update_restores_it() -> None:
    reputation = Reputation(64)
    capacities = []
    for _ in range(5):
        capacities.append(reputation.client_capacity("bad"))
        reputation.record_fault("bad", "token")
    assert capacities == [8, 4, 2, 1, 1]
    assert reputation.client_capacity("new") == FIRST_SLOTS
    for _ in range(3):
        reputation.credit("bad", "token", 7.0)
    assert reputation.client_capacity("bad") == MAX_SLOTS >> 2
    assert (reputation.last_accepted_at("bad"), reputation.last_accepted_at("good")) == (7.0, -inf)


def test_after_a_timeout_a_client_is_unproven_until_its_next_accepted_update() -> None:
    reputation = Reputation(64)
    reputation.credit("one", "token", 7.0)
    reputation.record_timeout("one", "token")
    assert (reputation.last_accepted_at("one"), reputation.client_capacity("one")) == (-inf, FIRST_SLOTS >> 1)
    reputation.credit("one", "token", 9.0)
    assert (reputation.last_accepted_at("one"), reputation.client_capacity("one")) == (9.0, MAX_SLOTS)


def test_new_names_do_not_help_a_token_whose_clients_fail() -> None:
    reputation = Reputation(64)
    for number in range(FAULTS_PER_HALVING - 1):
        reputation.record_fault(f"name{number}", "token")
    assert reputation.token_capacity("token") == 64
    reputation.record_fault("another", "token")
    assert (reputation.token_capacity("token"), reputation.token_capacity("others")) == (32, 64)
    for number in range(1_000):
        reputation.record_fault(f"later{number}", "token")
    assert reputation.token_capacity("token") == FIRST_SLOTS


def test_a_declined_task_is_delivered_again_after_growing_delays_until_no_client_is_left() -> None:
    declined, now, delays = DeclinedTasks(), 0.0, []
    while (delay_s := declined.decline(KEY, "one", {"one"}, now)) is not None:
        delays.append(delay_s)
        now += delay_s
    left_s = MIN_OPEN_S - 15 * FIRST_DELAY_S - MAX_DELAY_S
    assert delays == [FIRST_DELAY_S, 2 * FIRST_DELAY_S, 4 * FIRST_DELAY_S, MAX_DELAY_S, MAX_DELAY_S, left_s]
    assert now == MIN_OPEN_S


def test_many_names_that_decline_at_once_do_not_abandon_a_task_before_others_can_join() -> None:
    declined = DeclinedTasks()
    names = {f"name{number}" for number in range(4 * MIN_DECLINES)}
    for name in sorted(names):
        assert declined.decline(KEY, name, names, 0.0) is not None
    assert declined.decline(KEY, "name0", names, MIN_OPEN_S - 1) == 1
    assert declined.decline(KEY, "name0", names, MIN_OPEN_S) is None


def test_a_client_that_declines_under_many_names_takes_no_task_from_an_able_one() -> None:
    declined = DeclinedTasks()
    for number in range(100):
        assert declined.decline(KEY, f"name{number}", {f"name{number}", "able"}, 0.0) == OTHERS_DELAY_S
    assert declined.decline(KEY, "able", {"able"}, MIN_OPEN_S) is None
    assert declined.by(KEY, "able")
    declined.forget(KEY)
    assert not declined.by(KEY, "able")
