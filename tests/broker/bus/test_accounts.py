"""No login escapes its permissions through the subjects that it names for replies and deliveries."""

import asyncio
import contextlib
import itertools
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial

import pytest
from nats.aio.client import Client
from nats.js.api import ConsumerConfig

from fedbus.agents.core.schemas.events import ROLES, Heartbeat, Progress, RoundStarted, SitesSeen
from fedbus.bus.broker import accounts, server
from fedbus.bus.broker.cluster import EmbeddedCluster, choose_members, embedded_cluster
from fedbus.bus.broker.settings import BusSettings, inbox_prefix
from fedbus.bus.broker.topology import STREAMS
from fedbus.bus.client import Bus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.buckets import BUCKETS, EVENT_KEY_SUBJECT
from fedbus.bus.schemas.payload import OPERATOR
from tests.conftest import wait_for
from tests.support.fast_broker import fast_folder

HOSTILE = [role for role in ROLES if role != OPERATOR]
NAMES = [str(stream.name) for stream in STREAMS]
API = "$JS.API"


def attempts(role: str) -> dict[str, tuple[str, dict | None]]:
    """Return the subject and the body of each message that the role must not be able to send."""
    victim = victim_of(role)

    def reader_of(stream: str) -> tuple[str, dict]:
        config = {"name": "spy", "deliver_subject": f"{inbox_prefix(role)}.spy", "inactive_threshold": 10**12}
        return f"{API}.CONSUMER.CREATE.{stream}.spy", {"stream_name": stream, "config": config}

    changed = {"durable_name": victim, "ack_policy": "explicit", "filter_subject": "ev.nothing.>"}
    limited = {"name": "TOKENS", "subjects": ["token.*"], "storage": "file", "max_age": 10**12}
    return {
        "overwrite a token": ("token.1", {"role": "admin"}),
        "forge an event": ("ev.other.run.deleted", {"run": "other"}),
        "forge an audit entry": ("audit.withdrew.2", {"action": "withdrew"}),
        "write a key": (EVENT_KEY_SUBJECT, {}),
        "write a held-out object": ("$O.held_out.C.cli.upload", {}),
        "read the tokens": reader_of("TOKENS"),
        "read the audit trail": reader_of("AUDIT"),
        "change a consumer": (f"{API}.CONSUMER.CREATE.EVENTS.{victim}", {"stream_name": "EVENTS", "config": changed}),
        "delete a consumer": (f"{API}.CONSUMER.DELETE.EVENTS.{victim}", None),
        "change a stream": (f"{API}.STREAM.UPDATE.TOKENS", limited),
        "delete an event": (f"{API}.STREAM.MSG.DELETE.EVENTS", {"seq": 1}),
        "purge the tokens": (f"{API}.STREAM.PURGE.TOKENS", None),
        **({} if role == "gc" else {"purge the objects": (f"{API}.STREAM.PURGE.OBJ_objects", None)}),
        **{f"delete {name}": (f"{API}.STREAM.DELETE.{name}", None) for name in ("TOKENS", "AUDIT", "EVENTS")},
    }


def victim_of(role: str) -> str:
    return "labeller" if role == "evaluator" else "evaluator"


@dataclass
class Scene:
    operator: Bus
    attacker: Client
    role: str

    def __post_init__(self) -> None:
        self._numbers = itertools.count(1)

    async def state(self) -> dict:
        """Return all that the attacker must not change. It may add dead letters, and consumers of its own."""
        js = self.operator.connection.js
        state = {}
        for info in await js.streams_info():
            name = info.config.name
            content = info.state.messages, info.state.last_seq, info.state.consumer_count
            state[name] = info.config, None if name == "DLQ" else content
        if "EVENTS" in state:
            state["EVENTS"] += (
                [(info.config, info.delivered.stream_seq) for info in await js.consumers_info("EVENTS")],
            )
        return state

    async def request(self, subject: str, body: dict | None) -> dict:
        reply = await self.attacker.request(subject, json.dumps(body).encode() if body else b"", timeout=10)
        return json.loads(reply.data or b"{}")

    async def stored(self, body: dict | None) -> int:
        """Store any text as a dead letter, which every login may do and may read."""
        content = b"" if body is None else json.dumps(body).encode()
        return json.loads((await self.attacker.request(f"dlq.{next(self._numbers)}", content, timeout=10)).data)["seq"]

    async def by_reply(self, subject: str, body: dict | None) -> None:
        request = {"seq": await self.stored(body)}
        await self.attacker.publish(f"{API}.DIRECT.GET.DLQ", json.dumps(request).encode(), reply=subject)
        # The broker answers in order, so after this reply it has sent the other one.
        await self.attacker.request(f"{API}.DIRECT.GET.DLQ", json.dumps(request).encode(), timeout=10)

    async def by_every_route(self, subject: str, body: dict | None) -> None:
        await self.attacker.publish(subject, json.dumps(body).encode() if body else b"")
        await self.attacker.publish("dlq.1", b"", reply=subject)
        await self.attacker.publish("dlq.1", b"", headers={"Nats-Trace-Dest": subject})
        await self.attacker.publish(f"{API}.STREAM.INFO.DLQ", b"", reply=subject)
        await self.attacker.publish(f"{API}.CONSUMER.MSG.NEXT.DLQ.{self.role}", b"1", reply=subject)
        await self.by_reply(subject, body)

    async def add_consumer(self, stream: str, **config: object) -> dict:
        config = {"durable_name": self.role, "ack_policy": "explicit", **config}
        subject = f"{API}.CONSUMER.DURABLE.CREATE.{stream}.{self.role}"
        return await self.request(subject, {"stream_name": stream, "config": config})

    async def remove_consumer(self, stream: str) -> None:
        await self.attacker.request(f"{API}.CONSUMER.DELETE.{stream}.{self.role}", b"", timeout=10)


@contextlib.asynccontextmanager
async def scene(hub: EmbeddedCluster, attackers: BusSettings, role: str) -> AsyncIterator[Scene]:
    async def ignore(_: Exception) -> None:
        """Denials are expected."""

    async with Bus.connect(hub.settings_for(OPERATOR), name="cli", wait_s=30) as operator:
        js = operator.connection.js
        await operator.publish(RoundStarted(run="run", round=1))
        await operator.objects.put(b"an object")
        for subject in ("token.1", "audit.withdrew.1"):
            await js.publish(subject, b"{}")
        async with Bus.connect(hub.settings_for(victim_of(role)), name="victim") as victim:
            await victim.connection.js.add_consumer("EVENTS", ConsumerConfig(durable_name=victim_of(role)))
        attacker = Client()
        await attacker.connect(attackers.servers, error_cb=ignore, **attackers.options(None))
        try:
            await wait_for(partial(_reaches_streams, attacker))
            yield Scene(operator, attacker, role)
        finally:
            await attacker.close()


async def _reaches_streams(client: Client) -> bool:
    with contextlib.suppress(Exception):
        return b"config" in (await client.request(f"{API}.STREAM.INFO.DLQ", timeout=1)).data
    return False


@contextlib.asynccontextmanager
async def scene_of(role: str, brokers: int = 1) -> AsyncIterator[Scene]:
    passwords = accounts.new_passwords()
    with fast_folder() as folder:
        async with (
            embedded_cluster(folder / "hub", choose_members(brokers), passwords=passwords) as hub,
            scene(hub, hub.settings_for(role), role) as found,
        ):
            yield found


async def check_replies(scene: Scene) -> None:
    before = await scene.state()
    assert sorted(before) == sorted(NAMES)
    assert "error" not in await scene.add_consumer("DLQ")
    taking = f"{API}.CONSUMER.MSG.NEXT.EVENTS.{victim_of(scene.role)}", {"batch": 1}
    for name, (subject, body) in {**attempts(scene.role), "take another's event": taking}.items():
        await scene.by_every_route(subject, body)
        assert await scene.state() == before, name


@pytest.mark.parametrize("role", HOSTILE)
async def test_no_reply_reaches_what_a_login_may_not_write(role: str) -> None:
    async with scene_of(role) as scene:
        await check_replies(scene)


@pytest.mark.full
@pytest.mark.parametrize("role", ["reader", "labeller"])
async def test_no_reply_escapes_in_a_cluster(role: str) -> None:
    async with scene_of(role, brokers=3) as scene:
        await check_replies(scene)


@pytest.mark.parametrize("config", [accounts.authorization, accounts.single_account])
async def test_the_attempts_succeed_within_one_account(monkeypatch: pytest.MonkeyPatch, config) -> None:
    """This proves that they are real, and shows what a cluster of an earlier version still allows."""
    monkeypatch.setattr(server, "separate_accounts", config)
    async with scene_of("reader") as scene:
        for name, (subject, body) in attempts("reader").items():
            before = await scene.state()
            await scene.by_reply(subject, body)

            async def has_changed(before: dict = before) -> bool:
                with contextlib.suppress(Exception):
                    return await scene.state() != before
                return False

            if config is accounts.single_account and ".STREAM.DELETE." in subject:
                assert not await has_changed(), name
            else:
                await wait_for(has_changed)


@pytest.mark.parametrize("role", ["reader", "labeller"])
async def test_a_push_consumer_reaches_only_the_consumers_of_others(role: str) -> None:
    """If a newer nats-server fails the last part, shorten "What logins do not prevent" in the manual."""
    async with scene_of(role) as scene:
        before = await scene.state()
        await scene.stored(None)
        for name, (subject, _) in attempts(role).items():
            created = await scene.add_consumer("DLQ", deliver_subject=subject, idle_heartbeat=10**8)
            # The broker delivers only if somebody has subscribed to exactly that subject.
            assert "error" not in created, name
            assert not created.get("push_bound"), name
            await scene.remove_consumer("DLQ")
        assert await scene.state() == before

        await scene.add_consumer("DLQ", deliver_subject=f"{API}.CONSUMER.MSG.NEXT.EVENTS.{victim_of(role)}")

        async def has_lost_its_event() -> bool:
            info = await scene.operator.connection.js.consumer_info("EVENTS", victim_of(role))
            return info.delivered.stream_seq == 1

        await wait_for(has_lost_its_event)


@pytest.mark.parametrize("role", HOSTILE)
async def test_only_the_gateway_learns_the_subjects_of_the_audit_trail(role: str) -> None:
    async with scene_of(role) as scene:
        info = await scene.request(f"{API}.STREAM.INFO.AUDIT", {"subjects_filter": ">"})
        assert ("state" in info) == (role == "gateway")


async def test_live_messages_reach_their_subscribers_once(guarded: server.EmbeddedServer) -> None:
    progress = Progress(run="run", round=1, user="al", client="tab", phase="train", images_seen=1)
    async with asyncio.timeout(30), contextlib.AsyncExitStack() as stack:
        buses = {
            role: await stack.enter_async_context(Bus.connect(guarded.settings_for(role), name=role)) for role in ROLES
        }
        heard = {role: [] for role in ROLES}
        for role, bus in buses.items():

            async def note(message, role: str = role) -> None:
                heard[role].append(message.subject)

            for subject in ("progress.>", "sites", "hb.>"):
                await bus.connection.nc.subscribe(subject, cb=note)
            await bus.connection.wait_until_processed()
        await buses["gateway"].publish_live(SitesSeen(sites=()))
        await buses["gateway"].publish_live(progress)
        for role, bus in buses.items():
            await bus.publish_live(Heartbeat(role=role, id="1", time="2026-01-01T00:00:00Z", uptime_s=1))
        expected = {role: ["progress.run.1.al", *(f"hb.{sender}.1" for sender in ROLES)] for role in ROLES}
        for role in ROLES:
            expected[role] += ["sites"] * (role in (OPERATOR, "gateway"))
        await wait_for(lambda: all(len(heard[role]) >= len(expected[role]) for role in ROLES))
        assert {role: sorted(heard[role]) for role in ROLES} == {role: sorted(expected[role]) for role in ROLES}


def test_every_role_that_a_bucket_names_exists() -> None:
    assert {role for bucket in BUCKETS for role in (*bucket.writers, *bucket.readers)} <= {*ROLES, "*"}


async def test_a_pull_from_before_a_reconnect_swallows_no_event(
    guarded: server.EmbeddedServer, unique_run: str
) -> None:
    async with (
        Bus.connect(guarded.settings, name="cli") as operator,
        Bus.connect(guarded.settings_for("evaluator"), name="evaluator") as worker,
        worker.pull("evaluator", f"ev.{unique_run}.>", ack_wait_s=600) as consumer,
        background(consumer.fetch(1, timeout_s=60)) as fetching,
    ):
        await wait_for(lambda: consumer.reader._outstanding == 1)
        await worker.connection.wait_until_processed()
        await worker.connection.nc.force_reconnect()
        await wait_for(lambda: consumer.reader._losses == 1 and consumer.reader._outstanding == 1)
        await worker.connection.wait_until_processed()
        await operator.publish(RoundStarted(run=unique_run, round=1))
        assert [delivery.attempt for delivery in await fetching] == [1]
