"""The gateway core step by step: which client gets a task, when others get it too, and which leases clients resume."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.leases import LeaseRecord
from fedbus.agents.core.client_protocol.messages import (
    MAX_SPEED,
    Assignment,
    ErrorMessage,
    Leave,
    ProgressMessage,
    Ready,
    TaskFailed,
    UploadBegin,
    Welcome,
)
from fedbus.agents.core.client_protocol.task_deadlines import BACKUP_FACTOR, FIRST_BACKUP_S, FIRST_SHARE, MIN_BACKUP_S
from fedbus.agents.core.client_protocol.task_scheduler import IDLE_S
from fedbus.agents.core.schemas.events import TaskAssigned
from fedbus.bus.schemas.envelope import Stored
from tests.support.builders import RUN, submitted
from tests.unit.agents.core.client_protocol.conftest import DEADLINE_S, LATER, LIMITS, NOW, Delivery, Driver

TIMEOUT_AT = NOW + DEADLINE_S / FIRST_SHARE
BACKUP_AT = NOW + FIRST_BACKUP_S


def returned(driver: Driver) -> list[Stored]:
    """Return the tasks that went back to the broker since the last look."""
    return [effect.delivery.stored for effect in driver.effects() if isinstance(effect, effects.ReturnTask)]


def test_a_client_that_has_left_gets_no_task_that_it_requested_before(driver: Driver) -> None:
    client = driver.connect()
    driver.send(client, Ready())
    driver.send(client, Leave())
    driver.effects()
    driver.deliver(0)
    assert driver.only(effects.ReturnTask) == effects.ReturnTask(Delivery(driver.tasks[0]), 0.0)


def test_messages_after_leave_have_no_effect(driver: Driver) -> None:
    client = driver.connect()
    driver.send(client, Leave())
    driver.effects()
    driver.send(client, Ready())
    assert driver.effects() == []


def test_the_lease_of_a_disconnected_client_ends_in_time(driver: Driver) -> None:
    client = driver.connect()
    driver.assign(client)
    driver.core.tick(NOW)
    driver.core.presence.disconnected(client, LATER)
    while driver.core.pool.leases and driver.core.next_tick_at <= LATER + LIMITS.lease_s:
        driver.core.tick(driver.core.next_tick_at)
    assert list(driver.core.pool.leases) == []
    assert driver.tasks[0] in returned(driver)


def test_another_client_gets_a_task_after_its_timeout_and_not_before(driver: Driver) -> None:
    slow, other = driver.connect("slow"), driver.connect("other")
    driver.assign(slow)
    driver.send(other, Ready(), TIMEOUT_AT - IDLE_S / 2)
    driver.deliver()
    driver.effects()
    driver.core.tick(TIMEOUT_AT - 0.001)
    assert returned(driver) == []
    driver.core.tick(TIMEOUT_AT)
    assert driver.only(effects.ReturnTask) == effects.ReturnTask(Delivery(driver.tasks[0]), 0.0)
    driver.deliver(0, attempt=2, now=TIMEOUT_AT)
    (second,) = [message for message in driver.messages() if isinstance(message, Assignment)]
    assert [lease.id for lease in driver.core.pool.leases] == ["run.1.u0.1", second.lease]


def test_an_idle_client_backs_up_a_task_that_takes_a_while_and_not_before(driver: Driver) -> None:
    slow, idle = driver.connect("slow"), driver.connect("idle")
    driver.assign(slow)
    driver.send(idle, Ready())
    driver.deliver()
    driver.core.tick(BACKUP_AT - 0.001)
    assert returned(driver) == []
    driver.core.tick(BACKUP_AT)
    assert returned(driver) == [driver.tasks[0]]
    driver.deliver(0, attempt=2, now=BACKUP_AT)
    assert [lease.record.client for lease in driver.core.pool.leases] == ["slow", "idle"]
    # Being slow is no fault, and the slow client may still be the first to finish.
    assert driver.core.pool.reputation.faults("slow", "token") == 0


def test_an_idle_client_repeats_the_first_task_of_a_client_with_progress_after_the_length_of_a_round(
    driver: Driver,
) -> None:
    slow, idle = driver.connect("slow"), driver.connect("idle")
    lease = driver.assign(slow)
    driver.send(idle, Ready())
    driver.deliver()
    driver.send(slow, ProgressMessage(lease=lease, phase="predict", images_seen=0))
    for at in (BACKUP_AT, TIMEOUT_AT, NOW + DEADLINE_S - 0.001):
        driver.core.tick(at)
    assert returned(driver) == []
    driver.core.tick(NOW + DEADLINE_S)
    assert returned(driver) == [driver.tasks[0]]


def client_of_next_task(driver: Driver, *clients: ClientSession) -> str:
    """Let all clients wait for one task, and return the name of the client that gets it."""
    for client in clients:
        driver.send(client, Ready())
    driver.deliver(0)
    (lease,) = driver.core.pool.leases
    return lease.record.client


def test_a_slow_device_gets_a_task_last(driver: Driver) -> None:
    driver.complete(driver.connect("usual", speed=20.0), 1)
    slow, unknown = driver.connect("slow", speed=2.0), driver.connect("unknown")
    assert client_of_next_task(driver, slow, unknown) == "unknown"


def test_a_client_gains_nothing_by_claiming_to_be_fast(driver: Driver) -> None:
    driver.complete(driver.connect("usual", speed=20.0), 1)
    unknown, fast = driver.connect("unknown"), driver.connect("fast", speed=MAX_SPEED)
    assert client_of_next_task(driver, unknown, fast) == "unknown"


def test_a_slow_client_with_an_accepted_update_comes_before_a_fast_one_without(driver: Driver) -> None:
    driver.complete(driver.connect("usual", speed=20.0), 1)
    slow = driver.connect("slow", speed=2.0)
    driver.complete(slow, 2)
    assert client_of_next_task(driver, driver.connect("new", speed=20.0), slow) == "slow"


@pytest.mark.parametrize(("speed", "share"), [(20.0, 1.0), (10.0, 0.5), (1.0, 0.25)])
def test_the_task_of_a_slow_device_is_backed_up_sooner(driver: Driver, speed: float, share: float) -> None:
    duration_s = 4 * MIN_BACKUP_S
    driver.complete(driver.connect("usual", speed=20.0), 1, NOW + duration_s)
    slow, idle = driver.connect("slow", speed=speed), driver.connect("idle")
    driver.assign(slow)
    driver.send(idle, Ready())
    driver.deliver()
    backup_at = NOW + BACKUP_FACTOR * duration_s * share
    driver.core.tick(backup_at - 0.001)
    assert returned(driver) == []
    driver.core.tick(backup_at)
    assert returned(driver) == [driver.tasks[0]]


def test_a_backup_comes_later_if_tasks_take_longer_than_known_at_the_assignment(driver: Driver) -> None:
    slow, other = driver.connect("slow"), driver.connect("other")
    driver.assign(slow)
    duration_s = FIRST_BACKUP_S - 0.5
    driver.complete(other, 1, NOW + duration_s)
    driver.send(other, Ready(), NOW + duration_s)
    driver.deliver(now=NOW + duration_s)
    driver.core.tick(BACKUP_AT)
    driver.core.tick(NOW + BACKUP_FACTOR * duration_s - 0.001)
    assert returned(driver) == []
    driver.core.tick(NOW + BACKUP_FACTOR * duration_s)
    assert returned(driver) == [driver.tasks[0]]


def test_a_client_that_has_only_just_requested_a_task_backs_up_none(driver: Driver) -> None:
    slow, new = driver.connect("slow"), driver.connect("new")
    driver.assign(slow)
    driver.send(new, Ready(), BACKUP_AT)
    driver.deliver(now=BACKUP_AT)
    driver.core.tick(BACKUP_AT + IDLE_S - 0.001)
    assert returned(driver) == []
    driver.core.tick(BACKUP_AT + IDLE_S)
    assert returned(driver) == [driver.tasks[0]]


def test_a_client_with_an_accepted_update_replaces_one_of_two_without(driver: Driver) -> None:
    proven = driver.connect("proven")
    driver.complete(proven, 2)
    driver.assign(driver.connect("silent"))
    driver.send(driver.connect("silent-too"), Ready())
    driver.core.tick(BACKUP_AT)
    driver.deliver(0, attempt=2, now=BACKUP_AT)
    assert len(driver.core.pool.leases.holders((RUN, 1, "u0"))) == 2
    driver.effects()
    driver.send(driver.connect("new"), Ready())
    driver.core.tick(NOW + 2 * FIRST_BACKUP_S)
    assert returned(driver) == []
    driver.send(proven, Ready())
    driver.core.tick(NOW + 2 * FIRST_BACKUP_S)
    assert returned(driver) == [driver.tasks[0]]
    driver.deliver(0, attempt=3, now=NOW + 2 * FIRST_BACKUP_S)
    holders = driver.core.pool.leases.holders((RUN, 1, "u0"))
    assert [lease.record.client for lease in holders] == ["silent-too", "proven"]


def test_a_client_whose_own_task_takes_long_backs_up_none(driver: Driver) -> None:
    one, two = driver.connect("one"), driver.connect("two")
    driver.assign(one, 0)
    driver.assign(two, 1)
    for client in (one, two):
        driver.send(client, Ready())
    driver.deliver()
    driver.core.tick(BACKUP_AT)
    assert returned(driver) == []


def test_a_client_does_not_back_up_a_task_that_it_declined(driver: Driver) -> None:
    declining, slow = driver.connect("declining"), driver.connect("slow")
    driver.send(declining, TaskFailed(lease=driver.assign(declining), reason="no"))
    driver.assign(slow)
    driver.send(declining, Ready())
    driver.deliver()
    driver.core.tick(BACKUP_AT)
    assert returned(driver) == []


def test_an_overdue_task_stays_with_its_client_while_no_other_client_waits(driver: Driver) -> None:
    slow = driver.connect("slow")
    driver.assign(slow)
    driver.send(slow, Ready())
    driver.effects()
    driver.core.tick(TIMEOUT_AT)
    assert returned(driver) == []


def test_a_client_with_an_overdue_task_gets_no_other(driver: Driver) -> None:
    slow = driver.connect("slow")
    driver.assign(slow)
    driver.core.tick(TIMEOUT_AT)
    driver.send(slow, Ready())
    driver.deliver(1, now=TIMEOUT_AT)
    assert driver.only(effects.ReturnTask) == effects.ReturnTask(Delivery(driver.tasks[1]), 0.0)


def test_the_clients_of_a_token_have_a_limited_number_of_tasks_whatever_their_names() -> None:
    driver = Driver(limits=LIMITS.model_copy(update={"max_token_tasks": 2}))
    for number in range(3):
        driver.send(driver.connect(f"name{number}"), Ready())
    driver.effects()
    driver.deliver(0, 1, 2)
    found = driver.effects()
    sent = [effect.message for effect in found if isinstance(effect, effects.SendMessage)]
    assert sum(isinstance(message, Assignment) for message in sent) == 2
    assert [effect.delivery.stored for effect in found if isinstance(effect, effects.ReturnTask)] == [driver.tasks[2]]
    assert not any(isinstance(effect, effects.FetchTasks) for effect in found)


def record_of_first_task(driver: Driver) -> LeaseRecord:
    task = driver.tasks[0]
    assert isinstance(task.event.data, TaskAssigned)
    return LeaseRecord(task=task.event.data, client="one", token="token", sequence=task.sequence, attempt=1)


def resumed(driver: Driver) -> list[tuple[str, ...]]:
    """Return the resumed leases of each client that was welcomed since the last look."""
    return [message.resumed for message in driver.messages() if isinstance(message, Welcome)]


def test_a_client_resumes_a_lease_of_another_process_unless_its_task_is_over(driver: Driver) -> None:
    record = record_of_first_task(driver)
    client = driver.connect("one", "run.1.u0.1", brought=[record])
    assert resumed(driver) == [("run.1.u0.1",)]
    driver.deliver(0, attempt=2)
    assert returned(driver) == []
    driver.upload(client, "run.1.u0.1")
    driver.publish(submitted("u1"))
    other = record.model_copy(update={"task": driver.tasks[1].event.data, "client": "two"})
    driver.connect("two", "run.1.u1.1", brought=[other])
    assert resumed(driver) == [()]


@pytest.mark.parametrize("how", ["failed", "left", "forgot"])
def test_a_client_cannot_resume_a_lease_that_it_gave_up(driver: Driver, how: str) -> None:
    client = driver.connect("one")
    lease = driver.assign(client)
    if how == "forgot":
        client = driver.connect("one")
    else:
        driver.send(client, TaskFailed(lease=lease, reason="no memory") if how == "failed" else Leave())
    driver.core.presence.disconnected(client, NOW)
    driver.effects()
    driver.connect("one", lease, brought=[record_of_first_task(driver)])
    assert resumed(driver) == [()]


@pytest.mark.parametrize(
    ("address", "silent_s", "resume", "is_welcomed"),
    [("here", 0, (), True), ("there", 7, (), False), ("there", 8, (), True), ("there", 0, ("run.1.u0.1",), True)],
)
def test_a_device_at_another_address_cannot_take_the_name_of_an_active_client(
    driver: Driver, address: str, silent_s: float, resume: tuple[str, ...], is_welcomed: bool
) -> None:
    driver.assign(driver.connect("one", address="here"))
    driver.connect("one", *resume, address=address, at=NOW + silent_s)
    (answer,) = [message for message in driver.messages() if isinstance(message, Welcome | ErrorMessage)]
    assert (answer.type if isinstance(answer, Welcome) else answer.code) == ("welcome" if is_welcomed else "away")


def test_only_leases_that_another_process_may_have_granted_are_verified(driver: Driver) -> None:
    lease = driver.assign(driver.connect("one"))
    names = (lease, "run.1.u1.1", "unread.1.u0.1", "nonsense")
    assert [driver.core.pool.may_bring("one", name) for name in names] == [False, True, True, True]
    driver.publish(submitted("u1"))
    assert not driver.core.pool.may_bring("one", "run.1.u1.1")


def test_an_error_names_the_lease_and_the_upload_of_the_message(driver: Driver) -> None:
    client = driver.connect()
    driver.send(client, UploadBegin(lease="run.1.u9.1", upload=7, size=1, sha256="0" * 64))
    driver.send(client, Ready(tasks=64))
    driver.send(client, Ready())
    errors = [
        (message.code, message.lease, message.upload)
        for message in driver.messages()
        if isinstance(message, ErrorMessage)
    ]
    assert errors == [("unknown_lease", "run.1.u9.1", 7), ("too_many", None, None)]


def test_a_third_client_cannot_resume_a_lease_of_the_same_task(driver: Driver) -> None:
    record = record_of_first_task(driver)
    for number, name in enumerate(("one", "two", "three"), 1):
        brought = record.model_copy(update={"client": name, "attempt": number})
        driver.connect(name, f"run.1.u0.{number}", brought=[brought])
    assert resumed(driver) == [("run.1.u0.1",), ("run.1.u0.2",), ()]


def test_progress_is_limited_but_the_first_message_of_each_phase_is_always_published(driver: Driver) -> None:
    client = driver.connect()
    lease = driver.assign(client)
    published = []
    for phase in ("predict", "predict", "train", "predict", "train", "upload", "upload", "predict"):
        driver.send(client, ProgressMessage(lease=lease, phase=phase, images_seen=1))
        for effect in driver.effects():
            if isinstance(effect, effects.PublishProgress):
                published.append(phase)
                driver.core.take_result(effect, None, NOW)
    assert published == ["predict", "train", "upload"]
