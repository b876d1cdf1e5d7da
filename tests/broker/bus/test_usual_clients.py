"""The operator can use common NATS clients with the operator's login."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.subjects import events_of
from tests.broker.bus.conftest import nats_client


@pytest_asyncio.fixture
async def usual(guarded: EmbeddedServer) -> AsyncIterator[JetStreamContext]:
    """JetStream through nats-py with the operator's login. The test fails if the broker refuses a request."""
    refused: list[Exception] = []

    async def record(error: Exception) -> None:
        refused.append(error)

    settings = guarded.settings
    assert settings.password is not None
    client = nats_client()
    await client.connect(
        settings.url, user=settings.user, password=settings.password.get_secret_value(), error_cb=record
    )
    async with asyncio.timeout(30):
        yield client.jetstream()
    await client.close()
    assert refused == []


@pytest_asyncio.fixture
async def subject(guarded: EmbeddedServer, unique_run: str) -> str:
    """The filter for a run with one event."""
    async with Bus.connect(guarded.settings, name="cli", wait_s=10) as bus:
        await bus.publish(RoundStarted(run=unique_run, round=1))
    return events_of(unique_run)


@pytest.mark.parametrize("ordered", [False, True])
async def test_the_operator_subscribes_to_a_stream_with_a_usual_client(
    usual: JetStreamContext, subject: str, ordered: bool
) -> None:
    subscription = await usual.subscribe(subject, ordered_consumer=ordered)
    message = await subscription.next_msg(timeout=10)
    assert message.subject.endswith(".round.started.1")
    if not ordered:
        await message.ack_sync()
    await subscription.unsubscribe()


async def test_the_operator_makes_uses_and_deletes_consumers_of_its_own(usual: JetStreamContext, subject: str) -> None:
    subscription = await usual.pull_subscribe(subject, durable="mine")
    (message,) = await subscription.fetch(1, timeout=10)
    await message.ack_sync()
    assert (await usual.consumer_info("EVENTS", "mine")).num_pending == 0
    assert "mine" in [info.name for info in await usual.consumers_info("EVENTS")]
    assert await usual.delete_consumer("EVENTS", "mine")
    several = ConsumerConfig(filter_subjects=[subject, "ev.nobody.>"], ack_policy=AckPolicy.NONE)
    created = await usual.add_consumer("EVENTS", several)
    assert created.num_pending == 1
    assert await usual.delete_consumer("EVENTS", created.name)


async def test_the_operator_reads_objects_with_a_usual_client(guarded: EmbeddedServer, usual: JetStreamContext) -> None:
    async with Bus.connect(guarded.settings_for("aggregator"), name="aggregator", wait_s=10) as bus:
        ref = await bus.objects.put(b"a model")
    store = await usual.object_store("objects")
    assert ref.name in [info.name for info in await store.list()]
    assert (await store.get(ref.name)).data == b"a model"
