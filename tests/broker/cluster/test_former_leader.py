"""A leader that is cut off still answers from its old data. Readers do not take what it lacks for lost."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import nats.errors
import pytest

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.bus.broker import connection, permissions
from fedbus.bus.client import Bus
from fedbus.bus.errors import ObjectMissingError
from fedbus.bus.schemas.subjects import EVENT_STREAM, OBJECT_STREAM
from tests.chaos.torn import Torn, leader_of, torn_cluster
from tests.conftest import wait_for

STEP_DOWN = "$JS.API.STREAM.LEADER.STEPDOWN"
PENDING_S = 1.0


def leader_of_cluster(torn: Torn) -> str:
    """Return the broker that leads the cluster as a whole. Only this one keeps answering long after it was cut off."""
    for name, broker in torn.brokers.items():
        lines = [
            line for line in (broker.store / "nats-server.log").read_text().splitlines() if "metadata leader" in line
        ]
        if lines and "Self is new" in lines[-1]:
            return name
    return ""


async def make_leader(bus: Bus, stream: str, name: str) -> None:
    while await leader_of(bus, stream) != name:
        request = json.dumps({"placement": {"preferred": name}}).encode()
        await bus.connection.nc.request(f"{STEP_DOWN}.{stream}", request, timeout=10)


async def has_leader(bus: Bus, stream: str) -> bool:
    """Ask with a short timeout, so that the test goes on as soon as the election is over."""
    try:
        reply = await bus.connection.nc.request(f"$JS.API.STREAM.INFO.{stream}", timeout=0.2)
    except nats.errors.Error:
        return False
    return "leader" in json.loads(reply.data).get("cluster", {})


@pytest.mark.chaos
@pytest.mark.timeout(180)
@pytest.mark.full
async def test_what_a_former_leader_lacks_is_waited_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(permissions, "_OPERATOR_SUBJECTS", (*permissions._OPERATOR_SUBJECTS, f"{STEP_DOWN}.*"))
    data = b"fedbus" * 200_000
    async with torn_cluster(tmp_path) as torn:
        async with Bus.connect(torn.cluster.settings_for(), name="test", wait_s=20) as bus:
            former = await wait_for(lambda: leader_of_cluster(torn))
            for stream in (OBJECT_STREAM, EVENT_STREAM):
                await make_leader(bus, stream, former)
        other = next(name for name in torn.brokers if name != former)
        async with torn.connected(former) as far, torn.connected(other) as near:
            torn.cut_off(former)
            for stream in (OBJECT_STREAM, EVENT_STREAM):
                await wait_for(lambda stream=stream: has_leader(near, stream), within_s=60)
            ref = await near.objects.put(data)
            sequence = (await near.publish(RoundStarted(run="former", round=1))).sequence

            async def read_all(bus: Bus) -> None:
                found, reference, message, _ = await asyncio.gather(
                    bus.objects.get(ref),
                    bus.objects.info(ref.name),
                    bus.connection.message_at(EVENT_STREAM, sequence),
                    bus.objects.expect(ref),
                )
                assert (found, reference) == (data, ref)
                assert message is not None

            waiting = asyncio.create_task(read_all(far))
            done, _ = await asyncio.wait([waiting], timeout=PENDING_S)
            assert [task.result() for task in done] == []
            # An object that really is missing does not have to wait for the broker that is away.
            with pytest.raises(ObjectMissingError):
                await near.objects.get("0" * 64)

            # For a moment after this, both leaders answer each request.
            torn.heal()
            while not waiting.done():
                await read_all(near)
            await waiting


@pytest.mark.chaos
@pytest.mark.timeout(120)
async def test_a_loss_is_reported_although_a_broker_stays_away(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with torn_cluster(tmp_path) as torn:
        async with Bus.connect(torn.cluster.settings_for(), name="test", wait_s=20) as bus:
            leader = await leader_of(bus, EVENT_STREAM)
        async with torn.connected(leader) as bus:
            absent = (await bus.publish(RoundStarted(run="away", round=1))).sequence + 1
            torn.cut_off(next(name for name in torn.brokers if name != leader))

            async def is_out_of_touch() -> bool:
                described = await bus.connection.describe_stream(EVENT_STREAM, {})
                return connection._count_out_of_touch(described["cluster"]) == 1

            await wait_for(is_out_of_touch, within_s=60)
            lookup = asyncio.create_task(bus.connection.message_at(EVENT_STREAM, absent))
            done, _ = await asyncio.wait([lookup], timeout=PENDING_S)
            assert not done
            monkeypatch.setattr(connection, "FORMER_LEADER_S", 0.0)
            assert await lookup is None
