"""The gateway gives protected tasks only to clients that take them, and publishes nothing about a masked update."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol import effects
from fedbus.agents.core.client_protocol.frames import encode_whole
from fedbus.agents.core.client_protocol.kept_tasks import RETURN_EVERY_S
from fedbus.agents.core.client_protocol.messages import Assignment, ProgressMessage, Ready, TaskFailed, WholeUpdate
from fedbus.agents.core.client_protocol.upload_rules import validate_upload
from fedbus.agents.core.rounds.update_checks import UpdateRefusedError
from fedbus.agents.core.schemas.protection import ProtectionSpec
from fedbus.agents.core.schemas.results import UpdateMetrics, blank_metrics
from tests.support.builders import ANY_REF, PARAMETERS, assigned, config, planned, run_started
from tests.unit.agents.core.client_protocol.conftest import METRICS, NOW, SIZE, Delivery, Driver

PROTECTED = config().model_copy(update={"protection": ProtectionSpec(enabled=True, helpers=("own", "north"))})
SEALS = ("a" * 107, "b" * 107)
MASKED_SIZE = 8 * (PARAMETERS + 3)
OTHER = {"run": "other"}


def takers(driver: Driver) -> list[tuple[str, str]]:
    """Return the client and the run of each new assignment."""
    sent = [effect for effect in driver.effects() if isinstance(effect, effects.SendMessage)]
    return [(one.connection.client, one.message.task.run) for one in sent if isinstance(one.message, Assignment)]


def commit(driver: Driver, size: int, metrics: UpdateMetrics, seals: tuple[str, ...]) -> effects.CommitUpdate:
    connection = driver.connect(protection=True)
    update = WholeUpdate(lease=driver.assign(connection), upload=1, sha256="0" * 64, metrics=metrics, seals=seals)
    driver.send(connection, encode_whole(update, b"\xff" * size))
    return driver.only(effects.CommitUpdate)


def test_no_task_is_fetched_for_a_client_that_cannot_mask_until_a_plain_round_is_planned() -> None:
    driver = Driver(run_config=PROTECTED)
    driver.send(driver.connect("old"), Ready())
    driver.publish(run_started(config()).model_copy(update=OTHER))
    assert not any(isinstance(effect, effects.FetchTasks) for effect in driver.effects())
    driver.publish(planned(3, 3).model_copy(update=OTHER))
    assert driver.only(effects.FetchTasks).count == 1

    driver.deliver(0)
    driver.core.tick(NOW + RETURN_EVERY_S)
    assert driver.only(effects.ReturnTask).delivery.stored == driver.tasks[0]
    driver.send(driver.connect("new", protection=True), Ready())
    plain = driver.publish(assigned("u0").model_copy(update=OTHER))
    driver.core.pool.lease_fetched([Delivery(driver.tasks[0], 2), Delivery(plain)], NOW)
    assert takers(driver) == [("new", "run"), ("old", "other")]


def test_a_client_that_cannot_mask_gets_no_task_of_a_run_that_the_gateway_has_not_read(driver: Driver) -> None:
    driver.send(driver.connect("old"), Ready())
    driver.core.pool.lease_fetched(
        [Delivery(driver.publish(assigned("u0").model_copy(update=OTHER), reads=False))], NOW
    )
    assert takers(driver) == []


def test_a_refusal_of_a_run_counts_against_nobody_and_ends_the_clients_tasks_of_it(driver: Driver) -> None:
    careful, pool = driver.connect("careful"), driver.core.pool
    driver.send(careful, TaskFailed(lease=driver.assign(careful), reason="no masks", refuses_run=True))
    assert driver.only(effects.ReturnTask).delay_s == 0
    assert (pool.reputation.faults("careful", "token"), pool.declined.client_count(("run", 1, "u0"))) == (0, 0)
    driver.send(careful, Ready())
    assert (pool.scheduler.fetch_count(), pool.able(assigned("u0"), NOW)) == (0, set())
    driver.send(driver.connect("other"), Ready())
    driver.deliver(0, 1, attempt=2)
    assert takers(driver) == [("other", "run")]


def test_a_masked_update_is_submitted_with_its_seals_and_without_norm_and_times() -> None:
    effect = commit(Driver(run_config=PROTECTED), MASKED_SIZE, blank_metrics("native"), SEALS)
    checked = validate_upload(b"\xff" * MASKED_SIZE, "", effect.metrics, effect.expected, effect.seals)
    event = effect.submission(ANY_REF, checked.norm, NOW)
    assert (event.encoding, event.seals, event.norm, event.times) == ("masked", SEALS, None, None)


@pytest.mark.parametrize(
    ("is_protected", "metrics", "seals", "code"),
    [
        (True, blank_metrics(None), (), "seal"),
        (True, blank_metrics(None), SEALS[:1], "seal"),
        (True, blank_metrics(None), SEALS * 2, "seal"),
        (True, METRICS, SEALS, "metrics"),
        (True, blank_metrics(None).model_copy(update={"train_s": 0.5}), SEALS, "metrics"),
        (False, METRICS, SEALS[:1], "seal"),
    ],
)
def test_wrong_seals_and_telling_metrics_are_rejected(
    is_protected: bool, metrics: UpdateMetrics, seals: tuple[str, ...], code: str
) -> None:
    driver, size = (Driver(run_config=PROTECTED), MASKED_SIZE) if is_protected else (Driver(), SIZE)
    effect = commit(driver, size, metrics, seals)
    with pytest.raises(UpdateRefusedError) as raised:
        validate_upload(bytes(size), "", effect.metrics, effect.expected, effect.seals)
    assert raised.value.code == code


def test_only_the_phase_of_a_protected_task_is_published() -> None:
    driver = Driver(run_config=PROTECTED)
    connection = driver.connect(protection=True)
    numbers = {"images_seen": 2, "mismatched_images": 1, "trained_images": 7, "loss": 2.5}
    driver.send(
        connection, ProgressMessage.model_validate({"lease": driver.assign(connection), "phase": "train", **numbers})
    )
    progress = driver.only(effects.PublishProgress).progress
    assert (progress.phase, any(progress.model_dump(include=set(numbers)).values())) == ("train", False)
