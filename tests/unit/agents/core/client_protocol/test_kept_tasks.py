"""Clients with a token for one run and clients of other runs do not delay each other."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.kept_tasks import RETURN_EVERY_S, RETURNED_AT_ONCE
from fedbus.agents.core.client_protocol.messages import Assignment, Ready
from fedbus.agents.core.client_protocol.pool import ACK_WAIT_S
from fedbus.agents.core.client_protocol.task_scheduler import IDLE_S, Eligibility
from fedbus.agents.core.schemas.events import RunFinished
from tests.support.builders import RUN, assigned, config, planned, run_started
from tests.unit.agents.core.client_protocol.conftest import NOW, Delivery, Driver

SHOP = {"run": "shop"}


@pytest.fixture
def waiting(driver: Driver) -> Driver:
    """Return a core in which a client waits for a task of a second run, whose round is open."""
    driver.send(driver.connect("visitor", run="shop"), Ready())
    driver.publish(run_started(config()).model_copy(update=SHOP))
    assert not any(isinstance(effect, effects.FetchTasks) for effect in driver.effects())
    driver.publish(planned(3, 3).model_copy(update=SHOP))
    assert driver.only(effects.FetchTasks).count == 1
    return driver


def test_a_task_that_was_in_the_way_goes_to_the_next_client_at_once(waiting: Driver) -> None:
    waiting.deliver(0, 1)
    assert waiting.effects() == [effects.FetchTasks(2, 5.0)]
    waiting.send(waiting.connect("other"), Ready())
    assert [message.task.user for message in waiting.messages() if isinstance(message, Assignment)] == ["u0"]
    assert waiting.core.left_out() == {RUN: 1}


def test_kept_tasks_return_gradually_and_are_not_delivered_again_meanwhile(waiting: Driver) -> None:
    deliveries = [Delivery(waiting.publish(assigned(f"user{number}"))) for number in range(RETURNED_AT_ONCE + 1)]
    waiting.core.pool.lease_fetched(deliveries, NOW)
    now = NOW + ACK_WAIT_S / 3
    waiting.core.tick(now)
    done = waiting.effects()
    assert [each.delivery for each in done if isinstance(each, effects.ReturnTask)] == deliveries[:-1]
    assert effects.ExtendAckWait((deliveries[-1],)) in done
    assert waiting.core.next_tick_at == now + RETURN_EVERY_S
    waiting.core.tick(now + RETURN_EVERY_S)
    assert waiting.only(effects.ReturnTask).delivery == deliveries[-1]


def test_a_kept_task_of_a_run_that_has_ended_is_acknowledged(waiting: Driver) -> None:
    waiting.deliver(0)
    waiting.publish(RunFinished(run=RUN, status="cancelled", rounds=0))
    waiting.core.tick(NOW)
    assert waiting.only(effects.AckTask).delivery.stored == waiting.tasks[0]


def test_a_task_is_not_kept_before_it_is_known_which_clients_may_join_its_run(waiting: Driver) -> None:
    delivery = Delivery(waiting.publish(assigned("u0").model_copy(update={"run": "unread"}), reads=False))
    waiting.core.pool.lease_fetched([delivery], NOW)
    assert waiting.only(effects.ReturnTask) == effects.ReturnTask(delivery, RETURN_EVERY_S)


def test_open_tasks_of_other_runs_do_not_keep_a_client_from_backing_up(waiting: Driver) -> None:
    waiting.send(waiting.connect("other"), Ready(tasks=2))
    waiting.deliver(0, now=NOW + IDLE_S)
    waiting.core.tick(NOW + IDLE_S)
    assert waiting.core.pool.scheduler.waiting() == [("visitor", Eligibility.IDLE), ("other", Eligibility.ANY)]


def test_a_task_with_a_holder_goes_only_to_that_token_and_an_absent_holder_delays_no_other(driver: Driver) -> None:
    for name in ("stranger", "awake"):
        driver.send(driver.connect(name, token=name), Ready())
    tasks = [assigned(name).model_copy(update={"holder": name}) for name in ("locked", "awake")]
    locked, awake = (Delivery(driver.publish(task)) for task in tasks)
    driver.effects()

    driver.core.pool.lease_fetched([locked, awake], NOW)

    done = driver.effects()
    sent = [each for each in done if isinstance(each, effects.SendMessage) and isinstance(each.message, Assignment)]
    assert [(each.connection.client, each.message.task.user) for each in sent] == [("awake", "awake")]
    assert effects.ReturnTask(locked, RETURN_EVERY_S) in done
    pool = driver.core.pool
    assert (pool.able(tasks[0], NOW), pool.able(tasks[1], NOW)) == (set(), {"awake"})
    assert not pool.scheduler.may_join(tasks[1], "stranger", Eligibility.ANY)
