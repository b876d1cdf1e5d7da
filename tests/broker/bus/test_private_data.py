"""Each login reads only the buckets and the fields of events that the manual gives it."""

import json
import re

import pytest

from fedbus.agents.core.schemas.events import ROLES, UserEvaluated, UserJoined
from fedbus.agents.core.schemas.results import Score, UploadTimings
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.server import EmbeddedServer, embedded_server
from fedbus.bus.client import Bus
from fedbus.bus.errors import ConflictingEventError, ObjectMissingError, PermissionDeniedError
from fedbus.bus.interface import stored_events
from fedbus.bus.recording.files import record
from fedbus.bus.schemas.buckets import BUCKETS, SITE_RESULTS, UPDATES, stream_of
from fedbus.bus.schemas.payload import OPERATOR, READER
from fedbus.bus.schemas.subjects import event_subject, events_of
from fedbus.runs.lookup import events_so_far
from tests.broker.bus.test_permissions import logged_in
from tests.commands.conftest import ROOT
from tests.support.builders import ref_of, submitted

SECRET_COUNT = 31337


def readers_in_the_manual() -> dict[str, set[str]]:
    page = (ROOT / "docs/operate/security.md").read_text()
    rows = page.partition("| bucket | holds | read by |\n| --- | --- | --- |\n")[2].partition("\n\n")[0].splitlines()
    readers = {}
    for row in rows:
        bucket, _, logins = row.strip("| ").split(" | ")
        named = set(ROLES) if logins == "every login" else {OPERATOR, "gc", *re.findall(r"`(\w+)`", logins)}
        readers[bucket.strip("`")] = named
    return readers


def test_the_manual_lists_every_bucket() -> None:
    assert list(readers_in_the_manual()) == [bucket.name for bucket in BUCKETS]


@pytest.mark.parametrize("role", ROLES)
async def test_a_login_reads_the_buckets_that_the_manual_says(guarded: EmbeddedServer, role: str) -> None:
    async with (
        Bus.connect(guarded.settings, name="cli") as operator,
        Bus.connect(guarded.settings_for(role), name=role) as bus,
        logged_in(guarded, role) as refusal,
    ):
        for bucket, readers in readers_in_the_manual().items():
            ref = await operator.objects.put(bucket.encode(), bucket=bucket)
            await bus.objects.expect(ref)
            if role in readers:
                assert await bus.objects.get(ref) == await bus.objects.get(ref.sha256) == bucket.encode()
                assert await bus.objects.info(ref.name) == ref
                continue
            with pytest.raises(ObjectMissingError, match=f"{bucket}, which the login {role} may not read"):
                await bus.objects.get(ref)
            assert await bus.objects.info(ref.name) is None
            verbs = ["DIRECT.GET.{}", "DIRECT.GET.{}.x", "STREAM.MSG.GET.{}", "STREAM.SNAPSHOT.{}"]
            verbs += ["CONSUMER.CREATE.{}", "CONSUMER.CREATE.{}.x", "CONSUMER.MSG.NEXT.{}.x"]
            for subject in (f"$O.{bucket}.M.x", *(f"$JS.API.{verb.format(stream_of(bucket))}" for verb in verbs)):
                assert subject.lower() in await refusal(lambda nc, to=subject: nc.publish(to, b"{}"))


def figures_of_a_site(run: str) -> list:
    update = submitted("lyon")
    metrics = update.metrics.model_copy(update={"examples": SECRET_COUNT})
    times = UploadTimings(upload_s=SECRET_COUNT, complete_s=1, submitted_s=1)
    private = update.update.model_copy(update={"bucket": UPDATES})
    return [
        UserJoined(run=run, user="lyon", examples=SECRET_COUNT),
        update.model_copy(update={"run": run, "update": private, "metrics": metrics, "times": times}),
        UserEvaluated(
            run=run,
            round=1,
            user="lyon",
            model="0" * 64,
            examples=SECRET_COUNT,
            score=Score(accuracy=1),
            sums=ref_of(b""),
        ),
    ]


async def test_only_logins_with_the_key_read_a_sites_figures(guarded: EmbeddedServer, unique_run: str) -> None:
    sent = figures_of_a_site(unique_run)
    async with Bus.connect(guarded.settings_for("gateway"), name="gateway") as gateway:
        await gateway.publish_many(sent)
        assert not (await gateway.publish(sent[0])).created
        await gateway.send_to_dlq(await gateway.find(event_subject(sent[0])), "a test", by="gateway")
        for stream, subject in [("DLQ", "dlq.given_up.>"), *(("EVENTS", event_subject(data)) for data in sent)]:
            assert str(SECRET_COUNT).encode() not in (await gateway.connection.last_message(stream, subject)).data
    for role in ROLES:
        async with Bus.connect(guarded.settings_for(role), name=role) as bus:
            has_key = role in readers_in_the_manual()[SITE_RESULTS]
            expected = [(data if has_key else data.public()).model_dump_json() for data in sent]
            found = [await bus.find(event_subject(data)) for data in sent]
            assert [stored.event.data.model_dump_json() for stored in found] == expected, role
            async with bus.pull(role, events_of(unique_run)) as consumer:
                (first,) = await consumer.fetch(1, timeout_s=10)
            assert first.stored.event.data.model_dump_json() == expected[0]
            assert (first.stored.event.privatedata is None) == has_key


async def test_private_fields_do_not_fit_another_event(guarded: EmbeddedServer, unique_run: str) -> None:
    joined = UserJoined(run=unique_run, user="lyon", examples=SECRET_COUNT)
    async with Bus.connect(guarded.settings_for("gateway"), name="gateway") as gateway:
        await gateway.publish(joined)
        body = (await gateway.connection.last_message("EVENTS", event_subject(joined))).data
        await gateway.connection.js.publish(f"ev.{unique_run}.user.joined.oslo.1", body.replace(b"lyon", b"oslo"))
        assert [stored.event.data async for stored in stored_events(gateway, events_of(unique_run))] == [joined]


async def test_a_login_is_refused_work_for_which_it_reads_too_little(guarded: EmbeddedServer, tmp_path) -> None:
    async with Bus.connect(guarded.settings_for("gateway"), name="gateway") as gateway:
        await gateway.publish_many(figures_of_a_site("blank"))
    async with Bus.connect(guarded.settings_for(READER), name="reader") as reader:
        with pytest.raises(PermissionDeniedError):
            await record(reader, "blank", tmp_path / "blank.jsonl")
        for refused in (events_so_far(reader, "blank"), reader.tokens.all(), anext(reader.delete_expired_objects(0))):
            with pytest.raises(PermissionDeniedError):
                await refused


@pytest.mark.parametrize("has_roles", [True, False])
async def test_events_are_encrypted_only_where_logins_differ(tmp_path, has_roles: bool) -> None:
    joined = UserJoined(run="run", user="lyon", examples=SECRET_COUNT)
    passwords = new_passwords() if has_roles else None
    async with (
        embedded_server(tmp_path, passwords=passwords) as server,
        Bus.connect(server.settings, name="cli"),
        Bus.connect(server.settings_for("gateway"), name="gateway") as bus,
    ):
        await bus.publish(joined)
    async with (
        embedded_server(tmp_path, passwords=passwords) as server,
        Bus.connect(server.settings, name="cli") as bus,
    ):
        assert (await bus.find(event_subject(joined))).event.data == joined
        stored = json.loads((await bus.connection.last_message("EVENTS", event_subject(joined))).data)
        assert ("privatedata" in stored) == ("examples" not in stored["data"]) == has_roles


async def test_an_event_that_is_repeated_after_an_upgrade_is_no_conflict(
    guarded: EmbeddedServer, unique_run: str
) -> None:
    *_, before = figures_of_a_site(unique_run)
    after = before.model_copy(update={"sums": before.sums.model_copy(update={"bucket": SITE_RESULTS})})
    async with Bus.connect(guarded.settings_for("gateway"), name="gateway") as gateway:
        await gateway.publish(before)
        assert (await gateway.publish(after)).event.data == before
        with pytest.raises(ConflictingEventError):
            await gateway.publish(after.model_copy(update={"sums": ref_of(b"other")}))
