import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

import nats.errors
import pytest
from nats.aio.client import Client
from pydantic import SecretStr

from fedbus.agents.core.schemas.events import ROLES, Heartbeat, ImagesLabelled, Progress, RoundStarted
from fedbus.bus.broker.accounts import new_passwords, single_account
from fedbus.bus.broker.permissions import numbered_consumers
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.broker.settings import BusSettings, inbox_prefix
from fedbus.bus.broker.topology import STREAMS
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import BrokerUnavailableError, FedbusError, PermissionDeniedError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored, new_event
from fedbus.bus.schemas.payload import GC, OPERATOR, READER, payloads, roles
from fedbus.bus.schemas.subjects import DlqSubject, event_subject, events_of, live_subject
from fedbus.bus.stream.dead_letters import DeadLetter
from fedbus.bus.stream.event_reader import EventReader
from fedbus.bus.workers.retry_requests import RetryConsumer, read_event_at
from fedbus.bus.workers.worker import work
from tests.broker.bus.conftest import failed, nats_client
from tests.conftest import wait_for
from tests.support.builders import subject_example

Refusal = Callable[[Callable[[Client], Awaitable[object]]], Awaitable[str]]
STREAM_NAMES = [str(stream.name) for stream in STREAMS]


@pytest.mark.parametrize("role", ROLES)
async def test_a_role_may_say_its_own_events_and_is_refused_every_other(guarded: EmbeddedServer, role: str) -> None:
    async with Bus.connect(guarded.settings_for(role), name=role, wait_s=10) as bus:
        for payload in payloads():
            subject = event_subject(subject_example(payload))
            sending = await bus.pipeline.send(subject, b"{}")
            async with asyncio.timeout(10):
                if role in payload.PUBLISHERS:
                    assert (await sending).sequence > 0
                else:
                    with pytest.raises(PermissionDeniedError, match=subject):
                        await sending


async def test_publishing_a_forbidden_event_raises_a_clear_error(guarded: EmbeddedServer, unique_run: str) -> None:
    async with Bus.connect(guarded.settings_for("labeller"), name="labeller", wait_s=10) as bus:
        async with asyncio.timeout(10):
            with pytest.raises(PermissionDeniedError) as caught:
                await bus.publish(failed(unique_run))
            with pytest.raises(PermissionDeniedError):
                await bus.publish_many([failed(unique_run, 1), failed(unique_run, 2)])
    assert caught.value.code == "permission_denied"
    assert caught.value.hint


@pytest.mark.parametrize("role", [role for role in ROLES if role != READER])
async def test_every_writing_role_can_follow_pull_and_use_objects(
    guarded: EmbeddedServer, role: str, unique_run: str
) -> None:
    async with asyncio.timeout(20), Bus.connect(guarded.settings_for(role), name=role, wait_s=10) as bus:
        ref = await bus.objects.put(f"object of {role}".encode() * 100_000)
        assert len(await bus.objects.get(ref)) == ref.size
        async with bus.follow(f"ev.{unique_run}.>", live=False) as items:
            assert [type(item) async for item in items] == [CaughtUp]
        async with bus.pull(role, f"ev.{unique_run}.>") as consumer:
            assert await consumer.fetch(1, timeout_s=0.1) == []
        async with bus.subscribe_live(Heartbeat) as beats:
            beat = Heartbeat.model_validate({"role": role, "id": "1", "time": "2026-01-01T00:00:00Z", "uptime_s": 1})
            await bus.publish_live(beat)
            assert await anext(beats) == beat


async def test_only_the_gateway_may_report_progress(guarded: EmbeddedServer, unique_run: str) -> None:
    progress = Progress(run=unique_run, round=1, user="u", client="c", phase="train", images_seen=1)
    async with asyncio.timeout(10), contextlib.AsyncExitStack() as stack:
        gateway, labeller = [
            await stack.enter_async_context(Bus.connect(guarded.settings_for(role), name=role, wait_s=10))
            for role in ("gateway", "labeller")
        ]
        items = await stack.enter_async_context(gateway.subscribe_live(Progress, run=unique_run))
        await labeller.publish_live(progress.model_copy(update={"images_seen": 99}))
        await labeller.connection.nc.flush()
        await gateway.publish_live(progress)
        assert await anext(items) == progress


async def test_a_role_writes_dead_letters_and_handles_retries_only_for_its_own_consumer(
    guarded: EmbeddedServer, unique_run: str
) -> None:
    broken = True

    async def handler(stored: Stored) -> None:
        if broken:
            raise FedbusError("not today")

    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(20))
        operator = await stack.enter_async_context(Bus.connect(guarded.settings, name="cli", wait_s=10))
        settings = guarded.settings_for("evaluator")
        agent = await stack.enter_async_context(Bus.connect(settings, name="evaluator", wait_s=10))
        consumer = await stack.enter_async_context(agent.pull("evaluator", events_of(unique_run), max_deliver=1))
        await stack.enter_async_context(background(work(consumer, handler, concurrency=1)))
        await operator.publish(RoundStarted(run=unique_run, round=1))
        await wait_for(lambda: consumer.buried == 1)
        (dead_letter,) = [
            dead_letter for dead_letter in await operator.dead_letters() if dead_letter.consumer == "evaluator"
        ]
        broken = False
        assert (await operator.retry(dead_letter)).asked == ("evaluator",)
        await wait_for(lambda: _settled(operator, dead_letter))
        for kind, consumer_name in (("retry", "evaluator"), ("given_up", "labeller"), ("handled", "labeller")):
            subject = str(DlqSubject(kind, consumer_name, 1))
            with pytest.raises(PermissionDeniedError, match=subject):
                await (await agent.pipeline.send(subject, b"{}"))


async def test_the_operator_settles_a_dead_letter_of_a_role(guarded: EmbeddedServer, unique_run: str) -> None:
    async with (
        asyncio.timeout(20),
        Bus.connect(guarded.settings, name="cli", wait_s=10) as operator,
        Bus.connect(guarded.settings_for("dispatcher"), name="dispatcher", wait_s=10) as agent,
    ):
        event = await operator.publish(RoundStarted(run=unique_run, round=1))
        assert await agent.send_to_dlq(event, "no", by="dispatcher")
        (dead_letter,) = [
            dead_letter for dead_letter in await operator.dead_letters() if dead_letter.sequence == event.sequence
        ]
        await operator.settle(dead_letter, "the run is over")
        assert event.sequence not in [dead_letter.sequence for dead_letter in await operator.dead_letters()]
        # After a restart, the agent does not add it again.
        assert not await agent.send_to_dlq(event, "no", by="dispatcher")


async def test_a_refusal_is_matched_to_its_event_despite_capitals(guarded: EmbeddedServer, unique_run: str) -> None:
    async with asyncio.timeout(20), Bus.connect(guarded.settings_for("labeller"), name="labeller", wait_s=10) as bus:
        with pytest.raises(PermissionDeniedError, match=f"{unique_run}-Loud"):
            await bus.publish(failed(f"{unique_run}-Loud"))


async def test_a_refusal_is_raised_only_by_the_refused_request(guarded: EmbeddedServer) -> None:
    forbidden, allowed = "$JS.API.STREAM.DELETE.EVENTS", "$JS.API.STREAM.INFO.EVENTS"
    async with asyncio.timeout(30), Bus.connect(guarded.settings_for("labeller"), name="labeller", wait_s=10) as bus:
        tries = 0
        refused = asyncio.Event()
        bus.connection.on_denied = lambda _: refused.set()

        async def delete() -> None:
            await bus.connection.nc.request(forbidden, b"", timeout=1)

        async def look() -> bytes:
            """Fail the first time, as if the broker had restarted."""
            nonlocal tries
            tries += 1
            answer = await bus.connection.nc.request(allowed, b"", timeout=5)
            if tries == 1:
                await refused.wait()
                raise nats.errors.TimeoutError
            return answer.data

        looking = asyncio.create_task(bus.connection.persist(look))
        await wait_for(lambda: tries == 1)
        with pytest.raises(PermissionDeniedError, match=r"STREAM\.DELETE"):
            await bus.connection.persist(delete)
        assert b"EVENTS" in await looking


async def _settled(bus: Bus, dead_letter: DeadLetter) -> bool:
    return dead_letter.sequence not in {remaining.sequence for remaining in await bus.dead_letters()}


@contextlib.asynccontextmanager
async def logged_in(server: EmbeddedServer, role: str) -> AsyncIterator[Refusal]:
    """Connect a plain client with this role.

    Call the yielded function with a forbidden request to get the broker's error.
    """
    settings, refused = server.settings_for(role), asyncio.Queue[str]()
    assert settings.password is not None

    async def record(error: Exception) -> None:
        refused.put_nowait(str(error).lower())

    client = nats_client()
    password = settings.password.get_secret_value()
    await client.connect(settings.url, user=role, password=password, error_cb=record)

    async def refusal(request: Callable[[Client], Awaitable[object]]) -> str:
        await request(client)
        return await asyncio.wait_for(refused.get(), 10)

    yield refusal
    await client.close()


@pytest.mark.parametrize("role", roles())
async def test_no_agent_can_change_the_streams_or_delete_from_them(guarded: EmbeddedServer, role: str) -> None:
    forbidden = [f"$JS.API.STREAM.DELETE.{stream}" for stream in STREAM_NAMES]
    buckets = [stream for stream in STREAM_NAMES if stream.startswith("OBJ_")]
    erasable = {GC: buckets, OPERATOR: [*buckets, "EVENTS", "DLQ"]}.get(role, [])
    forbidden += [f"$JS.API.STREAM.MSG.DELETE.{stream}" for stream in STREAM_NAMES if stream not in erasable]
    purges = [f"$JS.API.STREAM.PURGE.{stream}" for stream in STREAM_NAMES]
    forbidden += [subject for subject in purges if not (erasable and subject.endswith(tuple(buckets)))]
    if role != OPERATOR:
        forbidden += [f"$JS.API.STREAM.UPDATE.{stream}" for stream in STREAM_NAMES]
    if not erasable:
        forbidden.append("deleted.upload")
    async with logged_in(guarded, role) as refusal:
        for subject in forbidden:
            assert f'publish to "{subject.lower()}"' in await refusal(lambda nc, to=subject: nc.publish(to, b"{}"))


@pytest.mark.parametrize("role", roles())
async def test_a_role_can_neither_change_nor_delete_nor_empty_the_consumers_of_others(
    guarded: EmbeddedServer, role: str
) -> None:
    forbidden = []
    other_roles = set(roles()) - {role}
    names = [name for other in other_roles for name in (other, *numbered_consumers(other)[-1:])]
    if role == READER:
        names += ["labeller-north", "follow-x"]
    for other in names:
        for stream in ("EVENTS", "DLQ"):
            forbidden += [
                f"$JS.API.CONSUMER.{verb}.{stream}.{other}"
                for verb in ("CREATE", "DURABLE.CREATE", "DELETE", "MSG.NEXT", "UNPIN", "PAUSE")
            ]
            forbidden += [f"$JS.API.CONSUMER.CREATE.{stream}.{other}.ev.x", f"$JS.ACK.{stream}.{other}.1.1.1.1.0"]
            forbidden += [f"$JS.ACK.{domain}.hash.{stream}.{other}.1.1.1.1.0" for domain in ("_", "hub")]
            # This is the short form for another's consumer, in which the role poses as the long form's consumer.
            forbidden.append(f"$JS.ACK.{stream}.{other}.{stream}.{role}.1.1.0")
            forbidden += [f"$JS.FC.{stream}.{other}.x", f"$JS.FC._.hash.{stream}.{other}.x"]
        forbidden.append(f"$O.objects.C.{other}.upload")
    forbidden.append("$O.objects.C.upload")
    if role != OPERATOR:
        forbidden += ["$JS.API.CONSUMER.DELETE.EVENTS.follow-x", "$JS.API.CONSUMER.CREATE.EVENTS"]
    async with logged_in(guarded, role) as refusal:
        for subject in forbidden:
            assert f'publish to "{subject.lower()}"' in await refusal(lambda nc, to=subject: nc.publish(to, b"{}"))


@pytest.mark.parametrize("role", roles())
async def test_a_role_cannot_hear_the_answers_to_another(guarded: EmbeddedServer, role: str) -> None:
    others = [inbox_prefix(other) for other in roles() if other != role]
    forbidden = [">", "*.>", *(f"{prefix}.>" for prefix in others)]
    async with logged_in(guarded, role) as refusal:
        for subject in forbidden:
            assert f'subscription to "{subject.lower()}"' in await refusal(lambda nc, to=subject: nc.subscribe(to))


@pytest.fixture
async def one_account(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[EmbeddedServer]:
    """A broker whose logins share an account, as in a cluster of an earlier version."""
    monkeypatch.setattr("fedbus.bus.broker.server.separate_accounts", single_account)
    async with embedded_server(tmp_path, passwords=new_passwords()) as server, Bus.connect(server.settings, name="cli"):
        yield server


async def test_what_the_broker_copied_as_an_answer_is_no_event(one_account: EmbeddedServer, unique_run: str) -> None:
    """A client chooses the subject for a reply, and the broker may publish on any subject."""
    forged = event_subject(failed(unique_run))
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(30))
        attacker, reader = [
            await stack.enter_async_context(Bus.connect(one_account.settings_for(role), name=role, wait_s=10))
            for role in ("labeller", "evaluator")
        ]
        own = event_subject(subject_example(ImagesLabelled))
        body = new_event(failed(unique_run), source="attacker").to_json()
        sequence = (await attacker.connection.js.publish(own, body)).seq
        request = json.dumps({"seq": sequence}).encode()
        await attacker.connection.nc.publish("$JS.API.DIRECT.GET.EVENTS", request, reply=forged)
        await wait_for(lambda: _is_stored(reader, forged))
        async with reader.follow(events_of(unique_run), live=False) as items:
            assert [type(item) async for item in items] == [CaughtUp]


async def test_no_reader_takes_what_the_broker_copied_for_what_stands_there(
    one_account: EmbeddedServer, unique_run: str
) -> None:
    async with contextlib.AsyncExitStack() as stack:
        await stack.enter_async_context(asyncio.timeout(60))
        attacker, worker, operator = [
            await stack.enter_async_context(Bus.connect(one_account.settings_for(role), name=role, wait_s=10))
            for role in ("labeller", "evaluator", OPERATOR)
        ]
        own = event_subject(subject_example(ImagesLabelled))

        async def forge(body: bytes, subject: str) -> None:
            sequence = (await attacker.connection.js.publish(own, body)).seq
            request = json.dumps({"seq": sequence}).encode()
            await attacker.connection.nc.publish("$JS.API.DIRECT.GET.EVENTS", request, reply=subject)

        # Finding an event.
        payload = failed(unique_run)
        await forge(new_event(payload, source="attacker").to_json(), event_subject(payload))
        await wait_for(lambda: _is_stored(worker, event_subject(payload)))
        assert await worker.find(event_subject(payload)) is None
        # Recovering events that a damaged consumer did not deliver.
        reader = EventReader(worker.connection, (events_of(unique_run),), after=0, live=False)
        await reader._recover((await _state(operator)) + 1)
        assert list(reader._recovered) == []
        # Reading the event of a dead letter that is retried.
        last = await worker.connection.last_message("EVENTS", event_subject(payload))
        assert last is not None
        assert isinstance(await read_event_at(worker.connection, last.seq or 0), str)
        # A record that a dead letter was handled, which would hide it.
        await worker.connection.js.publish("dlq.given_up.evaluator.1", b"{}")
        await forge(b"", "dlq.handled.evaluator.1")
        await wait_for(lambda: _is_stored(operator, "dlq.handled.evaluator.1", stream="DLQ"))
        assert 1 in [
            dead_letter.sequence for dead_letter in await operator.dead_letters() if dead_letter.consumer == "evaluator"
        ]
        # A retry request that would prevent a real one, and the record that the event was handled.
        event = await operator.publish(RoundStarted(run=unique_run, round=2))
        assert await worker.send_to_dlq(event, "no", by="evaluator")
        (dead_letter,) = [
            dead_letter for dead_letter in await operator.dead_letters() if dead_letter.sequence == event.sequence
        ]
        for kind in ("retry", "handled"):
            forged = f"dlq.{kind}.evaluator.{event.sequence}"
            await forge(b"", forged)
            await wait_for(partial(_is_stored, operator, forged, stream="DLQ"))
        async with (
            worker.pull("evaluator", events_of(unique_run), max_deliver=2, ack_wait_s=5) as consumer,
            RetryConsumer(consumer).open() as retries,
        ):
            assert (await operator.retry(dead_letter)).asked == ("evaluator",)
            (delivery,) = await retries.fetch(1, timeout_s=10)
            assert delivery.stored.sequence == event.sequence
            await delivery.ack()
            assert event.sequence not in [dead_letter.sequence for dead_letter in await operator.dead_letters()]
        # A live message.
        beat = Heartbeat(role="gateway", id="7", time=datetime.now(UTC), uptime_s=1.0)
        async with operator.subscribe_live(Heartbeat) as beats:
            await forge(beat.model_dump_json().encode(), live_subject(beat))
            await wait_for(lambda: beats.malformed == 1)


async def _state(bus: Bus) -> int:
    return (await bus.connection.js.stream_info("EVENTS")).state.last_seq


async def _is_stored(bus: Bus, subject: str, *, stream: str = "EVENTS") -> bool:
    return await bus.connection.last_message(stream, subject) is not None


async def test_one_role_cannot_log_in_with_the_password_of_another(guarded: EmbeddedServer) -> None:
    stolen = guarded.settings_for("labeller").model_copy(update={"user": OPERATOR})
    for settings in (stolen, BusSettings(url=guarded.url)):
        with pytest.raises(BrokerUnavailableError, match="refuses"):
            await Bus.connect(settings, name="attacker", wait_s=10).__aenter__()


async def test_a_restarted_broker_accepts_only_its_new_passwords(tmp_path: Path) -> None:
    first, second = new_passwords(), new_passwords()
    assert not set(first.values()) & set(second.values())
    for passwords in (first, second):
        async with (
            embedded_server(tmp_path, passwords=passwords) as server,
            Bus.connect(server.settings, name="cli", wait_s=10),
        ):
            assert (tmp_path / "nats-server.conf").stat().st_mode & 0o077 == 0
    async with embedded_server(tmp_path, passwords=second) as server:
        late = server.settings.model_copy(update={"password": SecretStr(first[OPERATOR])})
        with pytest.raises(BrokerUnavailableError, match="refuses"):
            await Bus.connect(late, name="late", wait_s=10).__aenter__()


async def test_an_agent_waits_until_the_operator_has_created_the_streams(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with embedded_server(tmp_path, passwords=new_passwords()) as server:
        connecting = asyncio.create_task(Bus.connect(server.settings_for("labeller"), name="labeller").__aenter__())
        await wait_for(lambda: "the operator" in caplog.text, within_s=30)
        assert not connecting.done()
        async with Bus.connect(server.settings, name="cli", wait_s=10):
            async with asyncio.timeout(30):
                bus = await connecting
        await bus.connection.close()
