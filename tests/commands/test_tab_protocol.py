"""A site in a browser speaks the protocol of sites with a real coordinator, through reloads and outages."""

from __future__ import annotations

import contextlib
import hashlib
import shutil
from collections.abc import AsyncIterator
from urllib.parse import urlsplit

import pytest

from fedbus.agents.core.schemas.events import (
    ModelPublished,
    RoundStarted,
    RunFinished,
    UpdateSubmitted,
    UserEvaluated,
    UserJoined,
)
from tests.commands.conftest import Shell
from tests.commands.federation import only
from tests.commands.photo_federation import PhotoFederation
from tests.support.scripted_tabs import ScriptedTab, ScriptedTabs, scripted_tabs, sums_of

pytestmark = [pytest.mark.large, pytest.mark.timeout(300)]


@pytest.fixture
async def tabs() -> AsyncIterator[ScriptedTabs]:
    async with scripted_tabs() as opened:
        yield opened


async def open_tab(tabs: ScriptedTabs, federation: PhotoFederation, name: str) -> ScriptedTab:
    return await tabs.open(federation.url, federation.tokens[name])


def digest_of(seed: int) -> str:
    return hashlib.sha256(sums_of(seed)).hexdigest()


async def history(federation: PhotoFederation, run: str) -> list:
    """End a run, and return all its events."""
    await federation.shell.run("run", "cancel", run)
    return await federation.until(run, RunFinished)


@contextlib.asynccontextmanager
async def stopped(federation: PhotoFederation) -> AsyncIterator[None]:
    await federation.up.stop()
    yield
    port = str(urlsplit(federation.url).port)
    federation.up = await federation.shell.start("up", "--port", port, "--nats-port", "0")
    await federation.up.says("Start a run")


async def test_sending_makes_one_model_through_double_clicks_reloads_and_a_withdrawal(
    shell: Shell, tabs: ScriptedTabs
) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=(), lyon=())
    bern = await open_tab(tabs, federation, "bern")
    await bern.until(connection="online", noStudy={"kind": "none"})
    await bern.label(1)
    await federation.teach("parts")
    await federation.until("parts", UserJoined, user="bern", problem="undecided")
    assert {message["type"] for message in await bern.sent("/ws")} <= {"hello"}
    await bern.approve_and_send()
    await bern.is_in_model(1)
    await federation.until("parts", UserEvaluated, round=1, user="bern", problem="few_labels")

    await bern.label(2)
    await bern.until(sending={"stage": "unsent"}, sentStamp="1")
    await bern.do("holdUpdates", True)
    await bern.do("send")
    await bern.do("send")
    await bern.until(isHeld=True, sending={"stage": "sending"})
    # The repeated task must not show this label.
    await bern.label(3)
    await bern.do("load")
    await bern.until(model={"round": 2}, sentStamp="2", sending={"stage": "unsent"})

    await bern.label(2, stamp="other labels with the same sums")
    await bern.do("send")
    await bern.is_in_model(2)

    await bern.label(4)
    await bern.do("holdUpdates", True)
    await bern.do("send")
    await bern.until(isHeld=True)
    await bern.do("withdraw")
    await bern.do("holdUpdates", False)
    assert (await federation.model("parts", 3)).head.sites == ()
    await bern.until(decision="withdrawn", sentStamp=None)
    await bern.approve_and_send()
    await bern.is_in_model(4)

    events = await history(federation, "parts")
    updates = only(UpdateSubmitted, events)
    assert [update.update.sha256 for update in updates] == [digest_of(1), digest_of(2), digest_of(4)]
    assert not any(update.metrics.train_s or update.metrics.predict_s for update in updates)
    assert [request.round for request in only(RoundStarted, events)] == [1, 2, 3, 4]
    assert [join["problem"] for join in await bern.sent("/site/joined")] == ["undecided", None, "declined", None]
    await bern.do("load")
    await bern.until(study="parts", end={"kind": "cancelled"}, model={"round": 4})
    assert federation.tokens["bern"] not in str([await bern.do("requests"), await bern.do("sent")])


@pytest.mark.full
async def test_masked_sums_wait_for_the_others_and_give_the_plain_model(shell: Shell, tabs: ScriptedTabs) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=(), lyon=(), oslo=())
    await federation.teach("plain")
    sites = [await open_tab(tabs, federation, name) for name in federation.tokens]
    for seed, tab in enumerate(sites):
        await tab.label(seed)
        await tab.until(study="plain")
        await tab.approve_and_send()
        plain = (await tab.until(sending={"stage": "included"}))["sending"]["round"]
    plain_model = await federation.model("plain", plain)

    await federation.teach("masked", "--masked")
    bern, lyon, oslo = sites
    await bern.until(study="masked", decision="undecided", model=None)
    await bern.do("holdUpdates", True)
    await bern.approve_and_send()
    await bern.until(isHeld=True)
    await bern.do("load")
    await bern.until(sending={"stage": "waiting"})
    for tab in (lyon, oslo):
        await tab.until(study="masked")
        await tab.approve_and_send()
    assert (await bern.is_in_model(1))["model"]["sha256"] == plain_model.model.sha256

    await lyon.do("close")
    await bern.label(7)
    await bern.do("send")
    assert (await bern.until(sending={"stage": "waiting"}))["sending"]["sites"] == ["lyon", "oslo"]
    await bern.label(8)
    await bern.do("send")
    assert "earlier summary still waits" in (await bern.until(sending={"stage": "sending"}))["sending"]["message"]
    await lyon.do("load")
    await bern.is_in_model(3)

    updates = only(UpdateSubmitted, await history(federation, "masked"))
    assert {(update.metrics.examples, update.metrics.trained_images) for update in updates} == {(1, 0)}
    assert len({update.update.sha256 for update in updates}) == len(updates) == 9


@pytest.mark.full
async def test_a_tab_without_the_groups_of_earlier_sums_sends_nothing(shell: Shell, tabs: ScriptedTabs) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=(), lyon=())
    await federation.teach("parts")
    bern, lyon = [await open_tab(tabs, federation, name) for name in federation.tokens]
    await bern.label(1)
    await bern.until(study="parts")
    await bern.approve_and_send()
    await bern.is_in_model(1)

    await bern.do("close")
    await bern.do("clearStorage")
    await bern.label(None)
    await bern.do("load")
    await bern.until(lacksGroups=True, decision="undecided", model={"round": 1})
    await bern.approve_and_send()
    await federation.until("parts", UserJoined, user="bern", problem="held_back")
    await bern.label(2)
    await lyon.label(None)
    await lyon.do("approve")
    await federation.until("parts", UserJoined, user="lyon", problem="few_photos")
    await lyon.label(3)
    await federation.until("parts", UserJoined, user="lyon", problem=None)
    assert (await federation.next_model("parts", 2)).head.sites == ("bern", "lyon")
    await lyon.is_in_model(2)
    await bern.until(model={"round": 2}, sending={"stage": "unsent"})

    await bern.do("declareOtherPhotos")
    await bern.do("send")
    await bern.is_in_model(3)

    await lyon.label(4, is_passing=True)
    await lyon.do("send")
    await federation.next_model("parts", 4)
    await lyon.until(sending={"stage": "sending"}, sentStamp="3")
    await lyon.label(5)
    await lyon.is_in_model(5)
    updates = only(UpdateSubmitted, await history(federation, "parts"))
    assert [(update.round, update.user) for update in updates] == [
        (1, "bern"),
        (2, "lyon"),
        (3, "bern"),
        (4, "bern"),
        (5, "lyon"),
    ]


@pytest.mark.full
async def test_each_refusal_and_each_end_has_its_own_state(shell: Shell, tabs: ScriptedTabs) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=(), lyon=())
    wrong = await tabs.open(federation.url, federation.tokens["bern"][:-1])
    assert "not valid" in (await wrong.until(refusal={"kind": "token"}))["refusal"]["message"]
    watcher = await tabs.open(federation.url, (await shell.run("token", "create", "--role", "watch")).split()[0])
    await watcher.until(refusal={"kind": "role"})

    await federation.teach("unfit")
    bern = await tabs.open(federation.url, federation.tokens["bern"], most_tasks=1)
    assert "too large" in (await bern.until(noStudy={"kind": "unfit"}))["noStudy"]["message"]
    await federation.until("unfit", UserJoined, user="bern", problem="undecided")
    await (await open_tab(tabs, federation, "bern")).until(refusal={"kind": "elsewhere"})

    await federation.teach("parts")
    await bern.until(study="parts")
    await bern.label(1)
    await bern.approve_and_send()
    await bern.is_in_model(1)
    await federation.teach("unfit-too")
    await federation.until("unfit-too", UserJoined, user="bern", problem="undecided")
    await bern.until(study="parts", decision="approved")
    await bern.label(2)
    await bern.do("send")
    too_many = "The coordinator asks for more rounds than you have approved. Approve again if you want to go on."
    await bern.until(study="parts", decision="undecided", problem=too_many)

    await shell.run("run", "cancel", "parts")
    await bern.until(end={"kind": "cancelled"})
    await shell.run("run", "delete", "parts", "--yes")
    await bern.do("load")
    await bern.until(end={"kind": "deleted"}, model={"round": 1})
    await federation.teach("next")
    await bern.until(study="next", end=None, model=None, decision="undecided", lacksGroups=False)

    await shell.run("site", "revoke", "bern")
    assert "revoked" in (await bern.until(refusal={"kind": "token"}))["refusal"]["message"]
    requests = await bern.do("requests")
    await federation.teach("later", "--sites", "lyon")
    assert await bern.do("requests") == requests


@pytest.mark.full
async def test_a_wish_to_send_outlasts_an_outage_and_a_restored_coordinator(shell: Shell, tabs: ScriptedTabs) -> None:
    federation = await PhotoFederation.with_photos(shell, bern=())
    store, backup = shell.folder / ".fedbus", shell.folder / "backup"
    await federation.teach("parts")
    bern = await open_tab(tabs, federation, "bern")
    await bern.label(1)
    await bern.until(study="parts")
    await bern.approve_and_send()
    await bern.is_in_model(1)

    async with stopped(federation):
        shutil.copytree(store, backup)
        await bern.do("load")
        await bern.until(connection="offline")
        await bern.is_in_model(1)
        await bern.label(2)
        await bern.do("send")
        await bern.do("load")
        await bern.until(connection="offline", sending={"stage": "sending"})
    await bern.is_in_model(2)

    async with stopped(federation):
        shutil.rmtree(store)
        backup.rename(store)
    await bern.until(isRewound=True, model={"round": 1}, sending={"stage": "unsent"}, lacksGroups=False)
    await bern.label(3)
    await bern.do("send")
    await bern.until(sending={"stage": "included"}, sentStamp="3", problem="")
    events = await history(federation, "parts")
    assert only(UpdateSubmitted, events)[-1].update.sha256 == digest_of(3)
    assert len(only(ModelPublished, events)) <= 3
