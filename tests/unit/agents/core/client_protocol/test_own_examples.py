"""A client with own examples gets a task in each round, and keeps it, although other clients are faster."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.messages import Ready
from fedbus.agents.core.client_protocol.task_deadlines import FIRST_SHARE
from tests.support.builders import RUN, assigned, planned
from tests.unit.agents.core.client_protocol.conftest import DEADLINE_S, NOW, Driver


def native_and_tab(driver: Driver, own_examples_in: str | None) -> tuple[ClientSession, ClientSession]:
    """Let a proven client with many slots wait for tasks, and then a new and slow one."""
    native = driver.connect("native", speed=100)
    driver.complete(native, 0)
    driver.send(native, Ready(tasks=8))
    tab = driver.connect("tab", speed=1, own_examples_in=own_examples_in)
    driver.send(tab, Ready(tasks=4))
    return native, tab


@pytest.mark.parametrize(("own_examples_in", "rounds"), [(None, []), ("other", []), (RUN, [1, 2])])
def test_own_examples_get_one_task_of_each_round(
    driver: Driver, own_examples_in: str | None, rounds: list[int]
) -> None:
    native_and_tab(driver, own_examples_in)
    driver.publish(planned(2, 2, round=2))
    driver.tasks += [driver.publish(assigned(user).model_copy(update={"round": 2})) for user in ("u0", "u1")]
    driver.deliver(1, 2, 3, 4)
    assert [lease.record.task.round for lease in driver.core.pool.leases.of_client("tab")] == rounds


def test_the_backup_of_a_task_with_own_examples_comes_late(driver: Driver) -> None:
    native_and_tab(driver, RUN)
    driver.deliver(1, 2)
    leases = [driver.core.pool.leases.of_client(client)[0] for client in ("native", "tab")]
    own_s = DEADLINE_S / FIRST_SHARE
    driver.core.tick(NOW + own_s - 0.1)
    assert [lease.shareable for lease in leases] == [True, False]
    driver.core.tick(NOW + own_s)
    assert [lease.shareable for lease in leases] == [True, True]
