"""A run with a teacher outlasts its server between rounds, and a site's sums can leave it."""

from __future__ import annotations

import asyncio
import re
from urllib.parse import urlsplit

import pytest

from fedbus.agents.core.schemas.events import ModelPublished, RoundStarted, UpdateSubmitted
from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.client import Bus
from tests.commands.conftest import Shell
from tests.commands.federation import only
from tests.commands.photo_federation import PhotoFederation
from tests.commands.test_withdrawal import on_disk

pytestmark = pytest.mark.large


async def test_a_run_waits_through_a_restart_and_loses_the_sums_of_a_revoked_site(shell: Shell) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=range(24), lyon=range(24, 48), oslo=range(48, 72))
    await federation.join_all()
    await federation.teach("parts", "--deadline", "1")
    first = await federation.model("parts", 1)
    assert first.head.sites == ("bern", "lyon", "oslo")

    await asyncio.gather(federation.sites["lyon"].stop(), federation.up.stop())
    federation.up = await shell.start("up", "--port", str(urlsplit(federation.url).port), "--nats-port", "0")
    await federation.up.says("Start a run")
    second = await federation.next_model("parts", 2)
    assert (second.model, second.head.sites) == (first.model, first.head.sites)
    assert second.updates < first.updates

    await shell.run("site", "revoke", "lyon")
    await shell.run("round", "start", "parts")
    events = await federation.until("parts", ModelPublished, round=3)
    assert (events[-1].head.sites, events[-1].head.answers) == (("bern", "oslo"), 48)
    assert [request.round for request in only(RoundStarted, events)] == [1, 2, 3]

    assert "No problems found" in await shell.run("verify", "parts")
    await shell.run("record", "parts", "-o", "parts.jsonl.gz")
    await shell.run("replay", "parts.jsonl.gz")
    assert "--from parts" in await shell.run("fork", "parts", "--at", "1", "--live", code=1)

    async with Bus.connect(read_connection(shell.folder / ".fedbus").settings(), name="test") as bus:
        sums = [await bus.objects.get(update.update) for update in only(UpdateSubmitted, events)]
    assert sums[0] in on_disk(shell.folder)
    said = await shell.run("site", "withdraw", "oslo", "--yes")
    assert "It cancels: parts" in said
    stored = on_disk(shell.folder)
    assert not any(update in stored for update in sums)

    (again,) = re.findall(r"fedbus (run start .*)", said)
    await shell.run(*again.split(), "--name", "again")
    assert (await federation.model("again", 1)).head.sites == ("bern",)
