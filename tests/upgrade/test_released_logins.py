"""Stores and logins of c3590a83f, whose roles shared one account and one bucket, move to today's."""

from __future__ import annotations

import asyncio
import contextlib
import re
import signal

import pytest

from fedbus.agents.core.schemas.events import ModelPublished, UpdateSubmitted, UserEvaluated
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.broker.cluster import free_ports
from fedbus.bus.client import Bus
from fedbus.bus.interface import stored_events
from fedbus.bus.objects.reader import ref_of
from fedbus.bus.schemas.subjects import events_of
from fedbus.tools.run_control.deletion.strays import is_summary
from tests.commands.conftest import Shell
from tests.commands.conftest import shell as shell
from tests.commands.federation import STUDY, patients
from tests.commands.test_streams import login, start_broker
from tests.conftest import BuiltOnce, wait_for
from tests.upgrade.releases import TODAY, Version, released

pytestmark = [pytest.mark.upgrade, pytest.mark.timeout(600)]
AGENTS = ("labeller", "dispatcher", "aggregator", "evaluator", "gateway")
OPEN_RUN = "run start --name photos --users 2 --examples 2 --rounds 2 --start-round"


@pytest.fixture
def old(built_once: BuiltOnce) -> Version:
    return released("c3590a83f", built_once)


@contextlib.asynccontextmanager
async def logged_in(shell: Shell, role: str):
    async with Bus.connect(read_connection(shell.folder / ".fedbus").settings(role), name=role, wait_s=30) as bus:
        yield bus


async def private_objects(shell: Shell) -> list:
    """Return the held-out examples of the run with photos, and all that the site has sent and got."""
    async with logged_in(shell, "cli") as bus:
        started = (await bus.find("ev.photos.run.started")).event.data
        refs = [RunDataset.model_validate_json(await bus.objects.get(started.dataset)).held_out]
        async for stored in stored_events(bus, events_of("study")):
            field = {UpdateSubmitted: "update", UserEvaluated: "sums", ModelPublished: "model"}.get(
                type(stored.event.data)
            )
            refs += [getattr(stored.event.data, field)] if field else []
        stored_refs = [ref_of(entry.meta) for entry in await bus.objects.entries()]
        summaries = [ref for ref in stored_refs if await is_summary(bus.objects, ref)]
        assert summaries
        return refs + summaries


@pytest.mark.parametrize("brokers", [1, 3])
@pytest.mark.in_ci("1")
async def test_a_store_with_unfinished_runs_and_a_site_moves_despite_kills(
    shell: Shell, old: Version, brokers: int
) -> None:
    (port,) = free_ports(1)
    up = f"up --nats-port 0 --port {port} --cluster {brokers}".split()
    server = await old.start(shell, *up)
    await server.says("Start a run", within_s=120)
    (shell.folder / "study.py").write_text(STUDY)
    patients(0).to_csv(shell.folder / "lyon.csv", index=False)
    (shell.folder / "hold-lyon-2").touch()
    (url, lyon), (_, bern) = re.findall(r"site join (\S+) --token (\S+)", await old.run(shell, "site invite lyon bern"))
    # A site without own code sends a summary of its table.
    with_table = await old.start(shell, "site", "join", url, "--token", bern, "--data", "lyon.csv", "-o", "bern")
    await with_table.says("is connected")
    await with_table.stop()
    join = ("site", "join", url, "--token", lyon, "--data", "lyon.csv", "--code", "study.py")
    site = await old.start(shell, *join)
    await site.says("is connected")
    await old.run(shell, "run start --name study --sites lyon --code study.py --rounds 3 --start-round")
    await old.run(shell, OPEN_RUN)
    await wait_for((shell.folder / "held-lyon-2").exists, within_s=60)
    assert await server.stop() == 0

    for point in ("moving.copied", "objects.marked:2"):
        killed = await shell.start(*up, FEDBUS_CRASH_AT=point)
        assert await killed.ended(within_s=120) == -signal.SIGKILL, killed.said
    await (await shell.start(*up, "--clients", "native:1")).says("Start a run", within_s=120)
    # The refusal reaches a site that has kept running.
    assert await site.ended(within_s=60) == 1
    assert "this site must upgrade fedbus" in site.said
    (shell.folder / "hold-lyon-2").unlink()
    await shell.start(*join, "--no-ask")
    for run in ("study", "photos"):
        assert "completed" in await shell.run("watch", run)
        await shell.run("verify", run)
        await shell.run("record", run, "-o", f"{run}.jsonl", "--include", "all")
        await shell.run("replay", f"{run}.jsonl")

    refs = await private_objects(shell)
    assert len(refs) >= 1 + 3 + 4 + 3 + 1
    async with logged_in(shell, "reader") as reader:
        assert [await reader.objects.info(ref.name) for ref in refs] == [None] * len(refs)
    doctor = await shell.run("doctor")
    assert ("all logins share one" if brokers > 1 else "each login has its own") in doctor
    assert "not complete" not in await shell.run("site", "audit")

    # Erasure finds the moved objects.
    await site.stop()
    await shell.run("run", "delete", "study", "--yes")
    async with logged_in(shell, "cli") as operator:
        of_study = [ref for ref in refs[1:] if not await is_summary(operator.objects, ref)]
        assert [await operator.objects.info(ref.name) for ref in of_study] == [None] * len(of_study)


async def test_released_agents_go_on_with_their_passwords_at_an_own_server(shell: Shell, old: Version) -> None:
    await old.run(shell, "nats-config -o .")
    logins = {role: login(shell.folder, f"{role}.env") for role in ("cli", *AGENTS)}
    await old.run(shell, OPEN_RUN, NATS_URL=await start_broker(shell), **logins["cli"])
    await shell.close()

    assert "separate_accounts.conf" in await shell.run("nats-config", "-o", ".")
    broker = {"NATS_URL": await start_broker(shell)}
    assert "OBJ_updates missing" in await shell.run("doctor", **broker, **logins["cli"])
    assert "unfinished runs: photos" in await shell.run("streams", **broker, **logins["cli"])
    assert "all logins share one" in await shell.run("doctor", **broker, **logins["cli"])
    await shell.close()

    # The steps of "Accounts" in docs/operate/upgrading.md, of which the operator at first forgets one.
    (shell.folder / "separate_accounts.conf").replace(shell.folder / "authorization.conf")
    assert "streams_not_moved" in await shell.run(
        "streams", code=1, NATS_URL=await start_broker(shell), **logins["cli"]
    )
    await shell.close()
    (shell.folder / "data/jetstream/$G").rename(shell.folder / "data/jetstream/FEDBUS")
    broker = {"NATS_URL": await start_broker(shell)}
    operator = broker | logins["cli"]
    assert "each login has its own" in await shell.run("doctor", **operator)
    (port,) = free_ports(1)
    await asyncio.gather(
        *(old.start(shell, "agent", role, **broker, **logins[role], FEDBUS_GATEWAY_PORT=str(port)) for role in AGENTS)
    )
    await old.start(shell, "client", "--native", "1", "--gateway", f"http://127.0.0.1:{port}")
    assert "completed" in await shell.run("watch", "photos", **operator)
    assert "moving the private objects" in await shell.run("streams", **operator)
    await shell.run("verify", "photos", **operator)


@pytest.mark.full
async def test_a_released_edge_trains_with_todays_hub(shell: Shell, old: Version) -> None:
    (port,) = free_ports(1)
    up = f"up --nats-port 0 --port 0 --sites {port} --clients native:1".split()
    hub = await old.start(shell, *up)
    await hub.says("Start a run")
    address = (await old.run(shell, "env site")).partition("=")[2].split()[0].strip("'")
    sample = next(old.source.glob("data/**/users/manifest.json")).parent
    await old.run(shell, f"site prepare {sample} --name lyon --users 2 --examples 2 -o lyon")
    await hub.stop()

    await (await TODAY.start(shell, *up)).says("Start a run")
    edge = await old.start(shell, "site", "up", "lyon", "--port", "0", "--hub", address, "--clients", "native:1")
    await edge.says("http://")
    await shell.run(*OPEN_RUN.split(), "--site", "lyon")
    assert "completed" in await shell.run("watch", "photos")
    await shell.run("verify", "photos")
    assert "no dead letters" in await shell.run("dlq", "list")
