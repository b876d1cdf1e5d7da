"""One role's login is enough for nats-py and the JavaScript client, and the manual's programs for them work."""

import asyncio
import contextlib
import os
import re
import runpy
import shutil
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import nats
import numpy as np
import pytest
from nats.js import JetStreamContext
from typer.testing import CliRunner

from fedbus.agents.core.schemas.events import Heartbeat, ImagesLabelled, RoundStarted, RunFinished
from fedbus.agents.core.schemas.run_dataset import RunDataset, UserShard
from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.server import EmbeddedServer
from fedbus.bus.client import Bus
from fedbus.bus.schemas.values import Ref
from fedbus.cli.main import app
from fedbus.data.user_dataset import encode_examples
from tests.broker.bus.test_permissions import logged_in
from tests.commands.conftest import ROOT, Shell
from tests.conftest import wait_for
from tests.support.builders import config, labelled, run_started
from tests.support.fast_broker import fast_broker

GUIDE = ROOT / "examples/plain_agents.md"
LARGE_BYTES = 12 << 20
"""Size of an object whose download needs replies to flow control."""


@pytest.fixture
async def server() -> AsyncIterator[EmbeddedServer]:
    async with fast_broker(passwords=new_passwords()) as server:
        InstanceInfo(nats_url=server.url, passwords=dict(server.passwords), join_token="join").write(server.store)
        yield server


@pytest.fixture
async def operator(server: EmbeddedServer) -> AsyncIterator[Bus]:
    async with Bus.connect(server.settings, name="cli", wait_s=10) as bus:
        yield bus


@pytest.fixture
async def shell(tmp_path: Path) -> AsyncIterator[Shell]:
    (tmp_path / "node_modules").symlink_to(ROOT / "browser_client" / "node_modules")
    shell = Shell(tmp_path)
    yield shell
    await shell.close()


def login(server: EmbeddedServer, role: str) -> dict[str, str]:
    """Return the variables that ``fedbus env ROLE`` prints."""
    printed = CliRunner().invoke(app, ["env", role, "--store", str(server.store)]).output
    return dict(re.findall(r"export (\w+)=(\S+)", printed))


def save_program(page: Path, name: str, folder: Path) -> str:
    """Save the page's block that begins with this file name, and return the file's path."""
    (program,) = re.findall(rf"^(?:#|//) {name}\n(.*?)^```", page.read_text(), re.MULTILINE | re.DOTALL)
    (folder / name).write_text(program)
    return str(folder / name)


@contextlib.asynccontextmanager
async def stock_client(server: EmbeddedServer, role: str) -> AsyncIterator[JetStreamContext]:
    """Connect nats-py, and fail if the broker refuses it anything."""
    errors = []

    async def record(error: Exception) -> None:
        errors.append(error)

    nc = await nats.connect(server.url, error_cb=record, **server.settings_for(role).options(None))
    async with nc, asyncio.timeout(60):
        yield nc.jetstream()
        await nc.flush()
    assert errors == []


async def until_acknowledged(operator: Bus, consumer: str, sequence: int) -> None:
    async def is_acknowledged() -> bool:
        consumers = await operator.connection.js.consumers_info("EVENTS")
        floors = {info.name: info.ack_floor.stream_seq for info in consumers if info.ack_floor}
        return floors.get(consumer, 0) >= sequence

    await wait_for(is_acknowledged, within_s=60)


@pytest.mark.parametrize("role", ["labeller", "evaluator", "reader"])
async def test_nats_py_subscribes_and_gets_objects(server: EmbeddedServer, operator: Bus, role: str) -> None:
    content = os.urandom(LARGE_BYTES)
    ref = await operator.objects.put(content)
    await operator.publish(RoundStarted(run="shop", round=1))
    async with stock_client(server, role) as js:
        pushed = await js.subscribe("ev.>", durable=f"{role}_1")
        await (await pushed.next_msg(10)).ack_sync(10)
        pulled = await js.pull_subscribe("ev.>", durable=role)
        (message,) = await pulled.fetch(1, timeout=10)
        await message.ack_sync(10)
        assert await js.delete_consumer("EVENTS", role)
        store = await js.object_store("objects")
        assert (await store.get(ref.name)).data == content


async def test_the_manuals_function_writes_an_object(server: EmbeddedServer, operator: Bus, tmp_path: Path) -> None:
    program = save_program(ROOT / "docs/operate/security.md", "put_object.py", tmp_path)
    put_object = runpy.run_path(program)["put_object"]
    content = os.urandom(300_000)
    async with stock_client(server, "evaluator") as js:
        ref = Ref.model_validate(await put_object(js, "evaluator", content))
        store = await js.object_store("objects")
        assert (await store.get(ref.name)).data == content
    assert await operator.objects.get(ref) == content


@pytest.mark.parametrize("role", ["labeller", "reader"])
async def test_a_login_is_refused_tokens_audit_entries_and_others_subjects(server: EmbeddedServer, role: str) -> None:
    forbidden = ["hb.evaluator.1", "dlq.handled.evaluator_1.1", "$JS.API.CONSUMER.NAMES.OBJ_objects"]
    for stream in ("TOKENS", "AUDIT"):
        forbidden += [f"$JS.API.{verb}.{stream}" for verb in ("CONSUMER.CREATE", "DIRECT.GET", "STREAM.MSG.GET")]
        forbidden.append(f"$JS.API.CONSUMER.CREATE.{stream}.{role}_1")
    if role == "reader":
        forbidden += ["$O.objects.C.reader.upload", "$O.objects.M.name"]
        assert "FEDBUS_GATEWAY_JOIN_TOKEN" not in login(server, role)
    async with logged_in(server, role) as refusal:
        for subject in forbidden:
            assert subject.lower() in await refusal(lambda nc, to=subject: nc.publish(to, b"{}"))


async def test_nats_py_gets_held_out_examples_as_the_evaluator(server: EmbeddedServer, operator: Bus) -> None:
    ref = await operator.objects.put(b"examples", bucket="held_out")
    async with stock_client(server, "evaluator") as js:
        store = await js.object_store(ref.bucket)
        assert (await store.get(ref.name)).data == b"examples"


async def test_the_javascript_client_may_do_only_its_work(server: EmbeddedServer, operator: Bus, shell: Shell) -> None:
    ref = await operator.objects.put(os.urandom(LARGE_BYTES))
    program = shutil.copy(Path(__file__).with_name("stock_client.mjs"), shell.folder)
    client = await shell.start_program("node", str(program), ref.name, str(ref.size), **login(server, "evaluator"))
    assert await client.ended() == 0, client.said
    assert client.said.startswith("allowed calls are done")


async def test_the_guides_labeller_completes_a_run(server: EmbeddedServer, operator: Bus, shell: Shell) -> None:
    shard = await operator.objects.put(encode_examples(np.arange(3, dtype=np.uint8).reshape(3, 1, 1, 1)))
    users = tuple(UserShard(user=user, shard=shard) for user in ("al", "bo"))
    dataset = RunDataset(classes=("even", "odd"), users=users, held_out=shard)
    ref = await operator.objects.put(dataset.model_dump_json().encode())
    started = await operator.publish(run_started(config(users=2)).model_copy(update={"dataset": ref}))
    async with Bus.connect(server.settings_for("labeller"), name="labeller", wait_s=10) as built_in:
        await built_in.publish(labelled("al"))
        program = save_program(GUIDE, "plain_labeller.py", shell.folder)
        async with asyncio.timeout(60), operator.subscribe_live(Heartbeat) as beats:
            labeller = await shell.start_program(sys.executable, program, **login(server, "labeller"))
            assert (await anext(beats)).role == "labeller"
        await until_acknowledged(operator, "labeller", started.sequence)
        # fedbus's labeller can take the consumer back.
        async with built_in.pull("labeller", "ev.*.run.started") as consumer:
            assert await consumer.pending() == 0
    stored = await operator.find("ev.run.images.labelled.bo")
    assert stored is not None
    assert isinstance(stored.event.data, ImagesLabelled)
    assert stored.event.data.labels == (0, 1, 0)
    assert labeller.said == ""


async def test_the_guides_notifier_keeps_its_position(server: EmbeddedServer, operator: Bus, shell: Shell) -> None:
    program = save_program(GUIDE, "notifier.mjs", shell.folder)
    for run in ("first", "second"):
        finished = await operator.publish(RunFinished(run=run, status="failed", rounds=0))
        notifier = await shell.start_program("node", program, **login(server, "reader"))
        await notifier.says(run)
        await until_acknowledged(operator, "reader_1", finished.sequence)
        await notifier.stop()
        assert notifier.said == f"{run}: failed\n"
