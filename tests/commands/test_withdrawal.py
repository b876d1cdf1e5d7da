"""A site is withdrawn and a run is deleted, with the commands of a coordinator."""

from __future__ import annotations

import re
import signal
from pathlib import Path

from fedbus.agents.core.schemas.events import UpdateSubmitted, UserEvaluated
from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.client import Bus
from fedbus.coordinator.site_lookup import site_states
from fedbus.runs.lookup import events_so_far
from tests.commands.conftest import Shell
from tests.commands.federation import Federation
from tests.conftest import wait_for

EARLIER_SUMMARY = b'{"version": 1, "data": "table", "min_count": 10, "training_examples": 987654}'


def on_disk(folder: Path) -> bytes:
    return b"".join(path.read_bytes() for path in (folder / ".fedbus").rglob("*") if path.is_file())


async def data_of_bern(bus: Bus) -> tuple[dict[str, bytes], list[bytes]]:
    """Return its objects by digest, and the data of its events."""
    refs = [state.summary for state in await site_states(bus) if state.site == "bern"]
    refs.append(await bus.objects.put(EARLIER_SUMMARY, media_type="application/json"))
    events = []
    for stored in await events_so_far(bus, "*", UpdateSubmitted, UserEvaluated):
        data = stored.event.data
        if data.user == "bern" and (ref := data.update if isinstance(data, UpdateSubmitted) else data.sums):
            refs.append(ref)
            events.append((await bus.connection.message_at("EVENTS", stored.sequence)).data)
    return {ref.object_sha256: await bus.objects.get(ref) for ref in refs}, events


async def test_a_site_is_withdrawn_and_a_run_deleted(shell: Shell) -> None:
    federation = await Federation.of(shell, "bern", "lyon", "oslo")
    await federation.join_all()
    await shell.run("site", "schema", "--label", "ill", "-o", "schema.json")
    await federation.start("heart", "--like", "schema.json", "--model", "linear")
    await federation.until("heart")
    await shell.run("run", "start", "--from", "heart", "--name", "open")
    await federation.until("open", UserEvaluated, user="bern")
    instance = read_connection(shell.folder / ".fedbus")
    async with Bus.connect(instance.settings(), name="test") as bus:
        objects, events = await data_of_bern(bus)
    upload = next((shell.folder / ".fedbus").rglob("spool")) / "open.1.bern.1" / ("0" * 64)
    upload.parent.mkdir()
    upload.write_bytes(b"half an update of bern")
    secrets = [*objects.values(), *events, upload.read_bytes()]

    async def has_status(status: int) -> bool:
        async with federation.http(instance.page().rpartition("=")[2]) as http:
            return {(await http.get(f"/objects/{digest}")).status_code for digest in objects} == {status}

    assert "add --yes" in await shell.run("site", "withdraw", "bern", code=2)
    assert "has not ended" in await shell.run("run", "delete", "open", "--yes", code=2)
    stored = on_disk(shell.folder)
    assert not [secret for secret in secrets if secret not in stored]
    assert await has_status(200)

    said = await shell.run("site", "withdraw", "bern", "--yes")
    assert "It cancels: open" in said
    await wait_for(lambda: has_status(404))
    await wait_for(lambda: not upload.exists())
    stored = on_disk(shell.folder)
    assert not [secret for secret in secrets if secret in stored]
    assert "erased 0 events and 0 objects" in await shell.run("site", "withdraw", "bern", "--yes")
    assert "withdrawn" in await shell.run("watch", "heart")
    for command in ("report heart", "users heart", "model export heart -o model", "record heart -o heart.jsonl"):
        await shell.run(*command.split())
    assert "withdrawn" in (shell.folder / "model/README.md").read_text()
    assert "site_withdrawn" in await shell.run("verify", "heart", code=1)
    assert "site_withdrawn" in await shell.run("replay", "heart.jsonl", code=1)

    (again,) = re.findall(r"fedbus (run start .*)", said)
    await shell.run(*again.split(), "--name", "again")
    assert (await federation.until("again"))[-1].status == "completed"
    await shell.run("run", "delete", "heart", "--yes")
    assert b"ev.heart.model" not in on_disk(shell.folder)
    async with federation.http() as http:
        assert [line["run"] for line in (await http.get("/runs")).json()] == ["open", "again"]

    for running in (federation.sites["lyon"], federation.sites["oslo"], federation.up):
        running.process.send_signal(signal.SIGTERM)
        await running.ended()
    restarted = await shell.start("up", "--port", "0", "--nats-port", "0")
    await restarted.says("Start a run")
    assert "No problems found" in await shell.run("verify", "again")
    assert "deleted run" in await shell.run("run", "start", "--from", "again", "--name", "heart", code=1)
    assert re.search(r"(?s)started.*heart.*withdrew.*deleted", await shell.run("site", "audit"))
    assert not re.search(rb"store is damaged|Traceback", on_disk(shell.folder))
