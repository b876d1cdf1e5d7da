"""The gateway core step by step: uploads, commits and rejections, also if something ends in between."""

from __future__ import annotations

import pytest

from fedbus.agents.core.client_protocol import declined_tasks, effects
from fedbus.agents.core.client_protocol.connections import ClientSession
from fedbus.agents.core.client_protocol.declined_tasks import MIN_DECLINES
from fedbus.agents.core.client_protocol.frames import encode_chunk
from fedbus.agents.core.client_protocol.leases import LeaseRecord
from fedbus.agents.core.client_protocol.messages import (
    Assignment,
    Ready,
    TaskRevoked,
    UploadAccepted,
    UploadCommit,
    UploadOffset,
    UploadRejected,
)
from fedbus.agents.core.client_protocol.runs import MAX_REJECTIONS
from fedbus.agents.core.rounds.update_checks import UpdateRefusedError
from fedbus.agents.core.schemas.events import RoundClosed, RunFinished, TaskAssigned
from tests.support.builders import ANY_REF, RUN
from tests.unit.agents.core.client_protocol.conftest import LIMITS, METRICS, NOW, SIZE, Driver


@pytest.mark.parametrize("published", [True, False])
def test_a_rejection_ends_its_lease_even_if_its_client_disconnects(driver: Driver, published: bool) -> None:
    client = driver.connect()
    driver.begin_upload(client, driver.assign(client), size=1)
    rejection = driver.only(effects.PublishRejection)
    driver.core.presence.disconnected(client, NOW)
    driver.core.take_result(rejection, None if published else OSError(), NOW)
    assert list(driver.core.pool.leases) == []
    assert driver.only(effects.ReturnTask).delivery.stored == driver.tasks[0]


def test_a_failed_commit_returns_its_task_and_the_client_gets_an_answer(driver: Driver) -> None:
    client = driver.connect()
    commit = driver.upload(client, driver.assign(client))
    driver.core.take_result(commit, OSError("disk full"), NOW)
    found = driver.effects()
    assert [effect.delay_s for effect in found if isinstance(effect, effects.ReturnTask)] == [1.0]
    messages = [effect.message for effect in found if isinstance(effect, effects.SendMessage)]
    assert [message.code for message in messages if isinstance(message, UploadRejected)] == ["gateway"]
    assert list(driver.core.pool.leases) == []


def test_the_answer_to_a_commit_goes_to_the_clients_latest_connection(driver: Driver) -> None:
    first = driver.connect()
    lease = driver.assign(first)
    commit = driver.upload(first, lease)
    driver.core.presence.disconnected(first, NOW)
    second = driver.connect("one", lease)
    driver.begin_upload(second, lease, 7)
    driver.effects()
    driver.core.take_result(commit, None, NOW)
    found = driver.effects()
    assert effects.SendMessage(second, UploadAccepted(lease=lease, upload=7)) in found
    assert [effect.delivery.stored for effect in found if isinstance(effect, effects.AckTask)] == [driver.tasks[0]]


def test_revoking_a_task_frees_the_spool_and_its_chunks_are_still_acknowledged(driver: Driver) -> None:
    client = driver.connect()
    lease = driver.assign(client)
    driver.begin_upload(client, lease)
    opening = driver.only(effects.OpenUpload)
    driver.core.take_result(opening, 0, NOW)
    assert driver.core.uploads.reserved_bytes == SIZE
    driver.publish(RoundClosed(run=RUN, round=1, reason="all", accepted=0, missing=0, rejected=0, through=1))
    found = driver.effects()
    assert effects.CloseUpload(opening.upload) in found
    assert any(isinstance(effect, effects.SendMessage) and isinstance(effect.message, TaskRevoked) for effect in found)
    assert driver.core.uploads.reserved_bytes == 0
    driver.send(client, encode_chunk(1, 0, b"12345678"))
    driver.send(client, encode_chunk(1, 8, b"12345678"))
    assert driver.messages() == [UploadOffset(upload=1, offset=8), UploadOffset(upload=1, offset=16)]
    driver.send(client, UploadCommit(lease=lease, upload=1, metrics=METRICS))
    assert client.busy
    driver.core.take_result(driver.only(effects.PublishRejection), None, NOW)
    assert [message.code for message in driver.messages() if isinstance(message, UploadRejected)] == ["stale"]
    assert not client.busy


def test_an_upload_after_a_reconnect_waits_until_the_last_chunk_is_written(driver: Driver) -> None:
    first = driver.connect()
    lease = driver.assign(first)
    driver.begin_upload(first, lease)
    driver.core.take_result(driver.only(effects.OpenUpload), 0, NOW)
    driver.send(first, encode_chunk(1, 0, b"1234"))
    older = driver.only(effects.WriteChunk)
    second = driver.connect("one", lease)
    driver.effects()
    driver.begin_upload(second, lease, 2)
    assert driver.effects() == []
    assert second.busy
    driver.core.take_result(older, 4, NOW)
    assert [type(effect) for effect in driver.effects()] == [effects.CloseUpload, effects.OpenUpload]


def test_an_upload_waits_until_its_task_has_been_read_from_the_stream() -> None:
    driver = Driver(reads=False)
    task = driver.tasks[0]
    assert isinstance(task.event.data, TaskAssigned)
    record = LeaseRecord(task=task.event.data, client="one", token="token", sequence=task.sequence, attempt=1)
    lease = "run.1.u0.1"
    client = driver.connect("one", lease, brought=[record])
    driver.effects()
    driver.begin_upload(client, lease)
    wait = driver.only(effects.AwaitSequence)
    assert (wait.sequence, client.busy) == (task.sequence, True)
    for stored in driver.stream.events:
        driver.core.event_read(stored)
    driver.core.take_result(wait, None, NOW)
    assert driver.only(effects.OpenUpload).upload.lease.id == lease


def test_a_commit_continues_after_the_end_of_its_run(driver: Driver) -> None:
    client = driver.connect()
    commit = driver.upload(client, driver.assign(client))
    driver.publish(RunFinished(run=RUN, status="completed", rounds=1))
    assert [lease.committing for lease in driver.core.pool.leases] == [True]
    event = commit.submission(ANY_REF, 1.0, NOW)
    assert (event.user, event.client, event.update) == ("u0", "one", ANY_REF)
    driver.core.take_result(commit, UpdateRefusedError("duplicate", "another update was submitted before"), NOW)
    driver.core.take_result(driver.only(effects.PublishRejection), None, NOW)
    assert list(driver.core.pool.leases) == []


def test_a_rejection_is_published_once_however_often_the_client_asks(driver: Driver) -> None:
    client = driver.connect()
    lease = driver.assign(client)
    driver.publish(RoundClosed(run=RUN, round=1, reason="deadline", accepted=0, missing=3, rejected=0, through=1))
    written = []
    for number in range(5):
        driver.begin_upload(client, lease, number)
        rejection = driver.only(effects.PublishRejection)
        written.append(rejection.written)
        driver.core.take_result(rejection, None, NOW)
    assert written == [True, False, False, False, False]


@pytest.mark.parametrize("published", [True, False])
def test_the_stream_gets_a_limited_number_of_rejections_per_task(driver: Driver, published: bool) -> None:
    written = []
    for attempt in range(MAX_REJECTIONS + 2):
        client = driver.connect(f"name{attempt}")
        driver.send(client, Ready())
        driver.deliver(0, attempt=attempt + 1)
        lease = next(message.lease for message in driver.messages() if isinstance(message, Assignment))
        driver.begin_upload(client, lease, size=1)
        rejection = driver.only(effects.PublishRejection)
        written.append(rejection.written)
        driver.core.take_result(rejection, None if published else OSError(), NOW)
    # Rejections that could not be published do not count.
    assert sum(written) == (MAX_REJECTIONS if published else len(written))


def reject_update(driver: Driver, client: ClientSession, lease: str) -> list[effects.PublishRejection]:
    """Let the client announce a wrong size; return further rejections that follow from that one."""
    driver.begin_upload(client, lease, size=1)
    driver.core.take_result(driver.only(effects.PublishRejection), None, NOW)
    return [effect for effect in driver.effects() if isinstance(effect, effects.PublishRejection)]


def test_a_task_whose_updates_are_always_rejected_is_abandoned_and_no_client_is_banned(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(declined_tasks, "MIN_OPEN_S", 0.0)
    driver = Driver(limits=LIMITS.model_copy(update={"max_rejections": 1, "max_address_rejections": 1}))
    clients = [driver.connect(name) for name in ("one", "two")]
    for attempt in range(MIN_DECLINES - 1):
        assert reject_update(driver, clients[attempt % 2], driver.assign(clients[attempt % 2])) == []
    (abandoned,) = reject_update(driver, clients[0], driver.assign(clients[0]))
    assert (abandoned.event.code, abandoned.written) == ("refused", True)
    assert "size" in abandoned.event.reason
    assert all(client.open for client in clients)


def test_only_a_client_without_an_update_in_a_round_where_others_have_one_is_banned() -> None:
    driver = Driver(limits=LIMITS.model_copy(update={"max_rejections": 1}))
    good, bad = driver.connect("good"), driver.connect("bad")
    driver.publish(driver.complete(good, 0).submission(ANY_REF, 1.0, NOW))
    for client, task in ((good, 1), (bad, 2)):
        reject_update(driver, client, driver.assign(client, task))
    assert (good.open, bad.open) == (True, False)
