"""A token for one run opens this run and no other, although everybody may have it."""

from __future__ import annotations

import contextlib
import json
import re
import tomllib
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from pathlib import Path

import httpx2
import pytest
import pytest_asyncio
from pydantic import ValidationError

from fedbus.agents.core.client_protocol.messages import Assignment, ErrorMessage, Ping, Pong, Ready, UploadBegin
from fedbus.agents.core.schemas.events import OpenRunsCheckpoint, RunFinished, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import OpenRun
from fedbus.agents.gateway.service import running_gateway
from fedbus.bus.client import Bus
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.schemas.tokens import TokenRecord, new_token
from fedbus.bus.schemas.values import Ref
from fedbus.dashboard.routes import with_dashboard
from tests.broker.gateway.conftest import (
    JOIN,
    LABELS,
    Gateway,
    feed,
    granted,
    reading,
    refused,
    serving,
    talking,
    update,
)
from tests.support.downloads import path_of

PATHS = tomllib.loads((Path(__file__).parents[3] / "docs" / "http_paths.toml").read_text())
OF_RUN = (
    "events",
    "model",
    "preview",
    "schema",
    "standardisation",
    "photos",
    "truth",
)


@pytest_asyncio.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    """Run a gateway that needs tokens from its start. Its few clients could hold only 192 tasks."""
    async with serving(bus, tmp_path, join_token=JOIN, max_clients=3) as running:
        yield running


@dataclass
class Blog:
    """A second run, which shares only the users' examples with the run of the fixture."""

    gateway: Gateway
    manifest: Ref
    graph: Ref


async def start_blog(shop: Gateway) -> Blog:
    objects = shop.bus.objects
    graph, base = await objects.put(b"graph"), await objects.put(update(1.0))
    files = {"files": {"step": {"size": graph.size, "sha256": graph.sha256}}}
    manifest = await objects.put(json.dumps(files).encode(), media_type=JSON_TYPE)
    started = shop.started.model_copy(update={"run": "blog", "artifacts": manifest, "base_model": base})
    await shop.bus.publish(started)
    return Blog(replace(shop, run="blog", started=started, base=base), manifest, graph)


async def statuses(http: httpx2.AsyncClient, *refs: Ref) -> list[int]:
    return [(await http.head(path_of(ref))).status_code for ref in refs]


def test_only_a_record_for_one_run_names_a_run() -> None:
    assert "run" not in new_token("train")[1].model_dump()
    stored = new_token("train", run="shop")[1].model_dump(mode="json")
    assert TokenRecord.model_validate(stored).run == "shop"
    for change in ({"role": "admin"}, {"role": "help", "helper": "north"}, {"of_a_later_version": "shop"}):
        with pytest.raises(ValidationError):
            TokenRecord.model_validate(stored | change)


async def test_paths_show_only_its_run(gateway: Gateway) -> None:
    await start_blog(gateway)
    await gateway.bus.publish(OpenRunsCheckpoint(run="shop", sequence=1, open=(OpenRun(run="blog", sequence=2),)))
    await gateway.assign("u0")
    async with reading(gateway, await granted(gateway.bus, "train", run="shop")) as http:
        async with feed(http, "/runs/shop/events") as messages:
            seen = [(await anext(messages))["data"] for _ in range(3)]
        assert [json.loads(data)["type"].split(".")[1] for data in seen] == ["run", "round", "task"]
        assert [line["run"] for line in (await http.get("/runs")).json()] == ["shop"]
        assert (await http.get("/me")).json()["run"] == "shop"
        answers = [await http.get(f"/runs/{run}/{path}") for run in ("blog", "none") for path in OF_RUN]
        assert {(each.status_code, each.text) for each in answers} == {
            (403, "this token opens only the run shop [one_run]\n")
        }
        allowed = set()
        for method, path in (request.split() for request in PATHS):
            if "{" in path or path in ("/me", "/metrics", "/clients") or path.startswith(("/runs", "/data", "/inv")):
                url = re.sub(r"\{\w+:int\}", "1", path)
                async with http.stream(method, re.sub(r"\{\w+\}", "shop", url)) as answer:
                    if answer.status_code == 200:
                        allowed.add(path.removeprefix("/runs/{run}/"))
                    else:
                        assert answer.status_code in (403, 404), path
        assert allowed == {"/me", "/runs", *OF_RUN}
        for path in ("/metrics", "/status", "/runs/shop/rounds/1/users/u0/audit"):
            assert (await http.get(path)).text.endswith("[one_run]\n")


async def test_objects_are_those_of_its_run_without_updates_also_after_the_run_and_a_restart(
    bus: Bus, tmp_path: Path
) -> None:
    token, watching = await granted(bus, "train", run="blog"), await granted(bus, "watch", run="blog")
    async with serving(bus, tmp_path) as shop, reading(shop, token) as http:
        shard = shop.dataset.users[0].shard
        assert await statuses(http, shard) == [404]
        blog = await start_blog(shop)
        await blog.gateway.assign("u0")
        async with talking(shop, token=token) as talk:
            assert (await talk.upload((await talk.task()).lease, update())).type == "upload.accepted"
        (submitted,) = await blog.gateway.events(UpdateSubmitted)
        old_state, state = await bus.objects.put_all([b"old state", b"state"])
        for number, ref in enumerate((old_state, state), 2):
            task = {"shard": shard, "labels": LABELS, "spec": shard, "seed": 1, "state": ref}
            await bus.publish(TaskAssigned(run="blog", round=number, user="u0", **task))
        shown = (state, blog.manifest, blog.graph, blog.gateway.base, shard)
        hidden = (shop.base, submitted.update, old_state, shop.dataset.held_out, shop.started.dataset)
        assert await statuses(http, *shown, *hidden) == [200] * 5 + [404] * 5
        assert (await http.get(f"/objects/{shop.base.sha256}")).text == (await http.get(f"/objects/{'0' * 64}")).text
        async with reading(shop, await granted(bus, "train")) as for_all_runs:
            assert await statuses(for_all_runs, shop.base, submitted.update) == [200, 404]
        for run in ("shop", "blog"):
            await bus.publish(RunFinished(run=run, status="cancelled", rounds=0))
    async with running_gateway(bus, shop.settings, with_dashboard) as url:
        async with reading(replace(shop, url=url), token) as http:
            assert await statuses(http, *shown, *hidden) == [200] * 5 + [404] * 5
        async with reading(replace(shop, url=url), watching) as http:
            assert await statuses(http, blog.manifest, blog.gateway.base, shop.base) == [200, 404, 404]


async def test_a_client_gets_only_tasks_of_its_run_even_behind_many_others(gateway: Gateway) -> None:
    token, for_all_runs = await granted(gateway.bus, "train", run="blog"), await granted(gateway.bus, "train")
    async with talking(gateway, token=token) as visitor, talking(gateway, token=for_all_runs) as other:
        await visitor.send(Ready(tasks=4))
        await gateway.assign(*(f"u{number}" for number in range(1_500)))
        foreign = await other.task()
        await (await start_blog(gateway)).gateway.assign("a", "b")
        tasks = [(await visitor.receive_a(Assignment)).task for _ in range(2)]
        assert {(task.run, task.user) for task in tasks} == {("blog", "a"), ("blog", "b")}
        assert (await other.task()).task.run == "shop"
        await visitor.send(UploadBegin(lease=foreign.lease, upload=1, size=4, sha256="0" * 64))
        assert (await visitor.receive_a(ErrorMessage)).code == "unknown_lease"
        async with talking(gateway, token=token, resume=(foreign.lease,), welcome=False) as returned:
            assert (await returned.receive()).resumed == ()


async def test_the_name_in_events_replaces_no_visitor_and_a_lease_survives_a_restart(bus: Bus, tmp_path: Path) -> None:
    token = await granted(bus, "train", run="shop")
    async with serving(bus, tmp_path) as gateway, talking(gateway, "secret", token=token) as visitor:
        await gateway.assign("u0", "u1")
        await visitor.upload((await visitor.task()).lease, update())
        (submitted,) = await gateway.events(UpdateSubmitted)
        assert re.fullmatch("visitor-[0-9a-f]{12}", submitted.client)
        async with talking(gateway, submitted.client, token=token):
            await visitor.send(Ping())
            await visitor.receive_a(Pong)
        lease = (await visitor.task()).lease
    async with (
        running_gateway(bus, gateway.settings, with_dashboard) as url,
        talking(replace(gateway, url=url), "secret", token=token, resume=(lease,), welcome=False) as visitor,
    ):
        assert (await visitor.receive()).resumed == (lease,)


async def test_one_address_cannot_take_all_connections_or_feeds(bus: Bus, tmp_path: Path) -> None:
    token, for_all_runs = await granted(bus, "train", run="shop"), await granted(bus, "train")
    # The gateway trusts a proxy on its own machine.
    elsewhere = {"X-Forwarded-For": "127.0.0.2"}
    async with (
        serving(bus, tmp_path, max_address_clients=2, max_token_watchers=2) as gateway,
        contextlib.AsyncExitStack() as stack,
    ):
        for name in ("a", "b", "b"):
            await stack.enter_async_context(talking(gateway, name, token=token))
        assert await refused(gateway, token, "c") == "token_full"
        await stack.enter_async_context(talking(gateway, "c", token=token, additional_headers=elsewhere))
        for name in ("a", "b", "c"):
            await stack.enter_async_context(talking(gateway, name, token=for_all_runs))
        async with reading(gateway, token) as http, feed(http, "/runs/shop/events"):
            assert (await http.get("/runs/shop/events")).status_code == 429
            async with feed(http, "/runs/shop/events", **elsewhere) as messages:
                assert "run.started" in (await anext(messages))["data"]
