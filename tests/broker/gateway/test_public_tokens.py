"""A token in a public page opens only a run with a defence, and shows nothing of other visitors' updates."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import httpx2
import numpy as np
import pytest

from fedbus.agents.core.client_protocol.messages import ErrorMessage, Ping, Pong
from fedbus.agents.core.schemas.class_sums import FirstHead
from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted
from fedbus.agents.runtime.public_runs import missing_defence
from fedbus.bus.client import Bus
from fedbus.bus.schemas.tokens import id_of, new_token
from fedbus.coordinator.accountability import store_token
from fedbus.data.dataset import load_dataset, write_dataset
from fedbus.runs.public_tokens import UndefendedRunError
from tests.broker.gateway import test_visitors
from tests.broker.gateway.conftest import granted, serving, talking
from tests.support.small_data import few_held_out
from tests.support.visitors import Visitor, start_visitor_run
from tests.unit.agents.core.privacy.test_protected_settings import config_with

site = test_visitors.site
SHOP = "https://shop.example"
CLASS_SUMS = {"visitors": {"places": 10, "has_held_out": False}, "strategy": "class-sums"}


async def create(bus: Bus, run: str, *origins: str, role="train") -> None:
    await store_token(bus, new_token(role, run=run, origins=origins)[1])


async def test_a_public_token_and_an_undefended_run_exclude_each_other_in_either_order(bus: Bus) -> None:
    await start_visitor_run(bus, "open", 5, strategy="fedavg")
    with pytest.raises(UndefendedRunError, match=SHOP):
        await create(bus, "open", "http://localhost:8000", SHOP)
    await create(bus, "open", "http://localhost:8000", "http://127.0.0.1:5173")
    await create(bus, "open", SHOP, role="watch")

    await create(bus, "later", SHOP)
    with pytest.raises(UndefendedRunError, match=SHOP):
        await start_visitor_run(bus, "later", 5, strategy="fedavg")
    await start_visitor_run(bus, "later", 5, strategy="fedavg", sources={"held_out": few_held_out()})
    await create(bus, "later", SHOP)


@pytest.mark.parametrize("listed", [SHOP, "*"])
async def test_a_listed_website_cannot_train_an_undefended_run_with_any_token(
    bus: Bus, tmp_path: Path, listed: str
) -> None:
    local = "http://localhost:8000"
    for_run, for_all = [await granted(bus, "train", run=run) for run in ("shop", None)]
    async with serving(bus, tmp_path, origins=[listed, local, "null"]) as gateway:
        for origin in (SHOP, "null"):
            for token, remedy in ((for_run, "--clip-to-median 1.5"), (for_all, "a token for one run")):
                async with talking(gateway, token=token, origin=origin, welcome=False) as talk:
                    error = await talk.receive_a(ErrorMessage)
                    assert (error.code, remedy in error.message) == ("token", True)
        for origin in (None, local, gateway.url):
            async with talking(gateway, token=for_run, origin=origin):
                pass


async def test_a_listed_website_stays_until_its_token_opens_an_undefended_run(bus: Bus, tmp_path: Path) -> None:
    tested, untested = [await granted(bus, "train", run=run) for run in ("tested", "untested")]
    async with (
        serving(bus, tmp_path, origins=SHOP) as gateway,
        talking(gateway, "one", token=tested, origin=SHOP) as staying,
        talking(gateway, "two", token=untested, origin=SHOP) as leaving,
    ):
        await start_visitor_run(bus, "tested", 5, strategy="fedavg", sources={"held_out": few_held_out()})
        await start_visitor_run(bus, "untested", 5, strategy="fedavg")
        assert "needs a run with a test set" in (await leaving.receive_a(ErrorMessage)).message
        assert await leaving.closed_with() == 1008
        await staying.send(Ping())
        await staying.receive_a(Pong)


@pytest.mark.parametrize(("lacks_class", "needs"), [(False, "at least 20 examples"), (True, "has 3 each of")])
async def test_a_test_set_that_cannot_show_a_ruined_model_is_no_defence(
    bus: Bus, lacks_class: bool, needs: str, tmp_path: Path
) -> None:
    whole = load_dataset(few_held_out())
    rows = np.flatnonzero(whole.labels != 0) if lacks_class else np.arange(1)
    write_dataset(tmp_path, whole.manifest, [whole.manifest.entries[row] for row in rows], whole.images[rows])
    await start_visitor_run(bus, "open", 5, strategy="fedavg", sources={"held_out": tmp_path})
    with pytest.raises(UndefendedRunError) as refused:
        await create(bus, "open", SHOP)
    assert needs in refused.value.hint


@pytest.mark.parametrize(
    ("settings", "trusted", "needs"),
    [
        (CLASS_SUMS, 0, "--trusted"),
        (CLASS_SUMS, 8, ""),
        (
            CLASS_SUMS | {"protection": {"noise": 0}},
            8,
            "--held-out",
        ),
        ({}, 0, "--clip-to-median"),
        ({"max_update_norm": 1e9}, 0, "--clip-to-median"),
        ({"clip_to_median": 1.5}, 0, ""),
        ({"clip_to_median": 1000}, 0, "--clip-to-median"),
        ({"clip_to_median": 1.5, "users": 2}, 0, "users in a round"),
        *(({"strategy": name}, 0, "") for name in ("median", "trimmed-mean", "multi-krum", "centred-clipping")),
        ({"strategy": "trimmed-mean", "strategy_settings": {"cut": 0.05}}, 0, "--strategy"),
        ({"strategy": "multi-krum", "strategy_settings": {"hostile": 0}}, 0, "--strategy"),
        ({"strategy": "multi-krum", "strategy_settings": {"keep": 10}}, 0, "--strategy"),
        ({"strategy": "centred-clipping", "strategy_settings": {"radius": 1e6}}, 0, "--strategy"),
        ({"strategy": "whitened", "strategy_settings": {"clip": 0}}, 0, "--strategy"),
        ({"protection": {"epsilon": 8}}, 0, "without secure aggregation"),
    ],
)
async def test_each_kind_of_run_has_its_defence(bus: Bus, settings: dict, trusted: int, needs: str) -> None:
    config = config_with({"users": 10, **settings})
    started = RunStarted.model_construct(config=config, head=FirstHead.model_construct(trusted=trusted))
    missing = await missing_defence(bus, started)
    assert needs in missing
    assert bool(missing) == bool(needs)


async def test_a_visitor_gets_its_own_digest_and_no_other_digest_or_norm(site: test_visitors.Site) -> None:
    await site.start(2)
    ann, bob = site.visitor("ann"), site.visitor("bob")
    await asyncio.gather(ann.visit(delta=1e-4), bob.visit(delta=2e-4))
    events = await site.system.events_until(site.run, ModelPublished)
    published = events[-1]
    first, second = sorted(
        (event for event in events if isinstance(event, UpdateSubmitted)), key=lambda update: update.norm
    )

    async def receipt(visitor, query: str) -> dict[str, str]:
        return json.loads(await visitor.get(f"/runs/{site.run}/receipts/1?{query}"))["counted"]

    assert await receipt(ann, "client=ann") == {first.user: first.update.sha256}
    assert await receipt(ann, f"client={second.client}") == {}
    token, record = new_token("train", run=site.run)
    await site.system.bus.tokens.put(record)
    returning = Visitor(site.url, token, "bob")
    assert await receipt(returning, f"client=bob&token_id={id_of(site.token)}") == {second.user: second.update.sha256}

    feed = ""
    headers = {"Authorization": f"Bearer {site.token}"}
    async with (
        httpx2.AsyncClient(base_url=site.url, headers=headers, trust_env=False, verify=False) as http,
        http.stream("GET", f"/runs/{site.run}/events") as response,
    ):
        async for text in response.aiter_text():
            feed += text
            if "caught-up" in feed:
                break
    assert feed.count('"fedbus.update.submitted"') == 2
    secrets = (first.update.sha256, second.update.sha256, first.norm, second.norm, published.inputs_digest)
    assert [secret for secret in secrets if str(secret) in feed] == []


async def test_public_tokens_leave_a_connection_for_the_operators_clients(bus: Bus, tmp_path: Path) -> None:
    first, second, own = [await granted(bus, "train", run=run) for run in ("shop", "shop", None)]
    async with serving(bus, tmp_path, max_clients=2) as gateway, talking(gateway, "one", token=first):
        async with talking(gateway, "two", token=second, welcome=False) as talk:
            assert (await talk.receive_a(ErrorMessage)).code == "full"
        async with talking(gateway, "own", token=own):
            pass
