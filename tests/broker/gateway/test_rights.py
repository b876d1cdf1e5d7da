"""Every token gets exactly what the tables of ``docs/operate/tokens.md`` say: on every path, feed and download."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import tomllib
from collections.abc import AsyncIterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, get_args

import httpx2
import pytest
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from websockets.asyncio.client import connect

from fedbus.agents.core.client_protocol import recent_objects
from fedbus.agents.core.client_protocol.grants import Bearer
from fedbus.agents.core.client_protocol.messages import Hello
from fedbus.agents.core.client_protocol.rights import EVENT_KINDS, RIGHTS, Kind
from fedbus.agents.core.schemas import events
from fedbus.agents.core.schemas.class_sums import CLASS_SUMS
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.visitors import VisitorSpec
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import payloads
from fedbus.bus.schemas.tokens import new_token
from fedbus.dashboard.results import downloads
from fedbus.dashboard.routes import with_dashboard
from generators.gateway_routes import routes
from tests.broker.gateway.conftest import DEADLINE_S, JOIN, Talk, feed, readiness
from tests.broker.gateway.rights_world import REASON, SCORE, FullRun, config_with, fields_with_objects
from tests.conftest import wait_for
from tests.support import builders

MANUAL = (Path(__file__).parents[3] / "docs" / "operate" / "tokens.md").read_text()
PATHS_BY_KIND = tomllib.loads(Path(__file__).with_name("path_kinds.toml").read_text())
UNLISTED_OBJECTS = {
    "run.started:server_state",
    "run.started:forked_from.server_state",
    "run.started:fit.result",
    "run.started:fit.study.result",
    "run.started:fit.study.whole",
    "run.started:dataset.users.shard",
    "run.started:dataset.users.clean",
    "run.started:dataset.users.state",
    "run.started:dataset.users.photos",
    "images.labelled:answers",
    "round.started:base_model",
    "model.published:parent",
    "run.finished:final_model",
}
"""The fields that grant nothing, and that the manual sums up as "whatever is not listed"."""
REQUESTS = dict(routes())
"""The kind that each route declares, by its method and path."""
UNKNOWN = "never"
"""No run has this name."""


def table_under(heading: str) -> dict[str, dict[str, str]]:
    """Return the cells of the first table of a section, by row and column."""
    text = re.search(rf"### {heading}\n.*?\n(\|.*?)\n\n", MANUAL, re.DOTALL)[1]
    head, _, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in text.splitlines())
    return {row[0]: dict(zip(head[1:], row[1:], strict=True)) for row in rows}


def tokens_in(cell: str) -> dict[str, str]:
    """Return "yes" or "own" for each token in a cell such as "train, site (own)", "all but phone" or "none"."""
    if cell.startswith("all"):
        excepted = cell.removeprefix("all but ").split(", ")
        return {token: "yes" for token in get_args(Bearer) if token not in excepted}
    tokens = [] if cell == "none" else cell.split(", ")
    return {token.removesuffix(" (own)"): "own" if token.endswith(" (own)") else "yes" for token in tokens}


RUNS = table_under("Runs")
KINDS = {kind: tokens_in(row["tokens"]) for kind, row in table_under("Kinds").items()}
KIND_OF = {
    name: kind
    for kind, row in table_under("Kinds").items()
    for name in re.findall("`(.*?)`", row["events and objects"])
}
KIND_OF_PATH = {path: kind for kind, paths in PATHS_BY_KIND.items() for path in paths}


def kind_of_request(request: str) -> str:
    """Return the kind that ``path_kinds.toml`` gives a request such as "GET /me"."""
    return KIND_OF_PATH.get(request) or KIND_OF_PATH.get(request.split()[1], "missing in path_kinds.toml")


@dataclass
class Holder:
    """Somebody with a token, the token's column in the manual, and the runs that count as its own."""

    column: str
    token: str
    own: tuple[str, ...] = ()
    site: str | None = None

    @property
    def headers(self) -> dict[str, str]:
        return {"Authorization": f"Bearer {self.token}"}

    def __repr__(self) -> str:
        return f"{self.column} of {self.own}"

    def may(self, kind: str, user: str | None = None) -> bool:
        cell = KINDS[kind].get(self.column)
        return cell == "yes" or (cell == "own" and user in (None, self.site))

    def knows(self, run: FullRun) -> bool:
        row = "the same, ended before the token was made" if run.name == "past" else "with simulated users or visitors"
        cell = RUNS["at sites" if run.config.sites else row][self.column]
        return cell == "yes" or (cell == "own" and run.name in self.own)


@dataclass
class World:
    bus: Bus
    settings: GatewaySettings
    runs: dict[str, FullRun]
    holders: list[Holder] = field(default_factory=list)

    async def invite(self, column: str, role: Any, *own: str, **limits: Any) -> None:
        token, record = new_token(role, **limits)
        await self.bus.tokens.put(record)
        self.holders.append(Holder(column, token, own, record.site))

    def holder(self, column: str) -> Holder:
        return next(holder for holder in self.holders if holder.column == column)

    @contextlib.asynccontextmanager
    async def gateway(self, routing: Any = with_dashboard) -> AsyncIterator[httpx2.AsyncClient]:
        limits = httpx2.Limits(max_connections=None)
        async with (
            running_gateway(self.bus, self.settings, routing) as url,
            httpx2.AsyncClient(base_url=url, timeout=DEADLINE_S, limits=limits) as http,
        ):
            await readiness(http)
            yield http


@pytest.fixture
async def world(bus: Bus, tmp_path: Path) -> World:
    """Return a broker with runs of every kind, and a token of every kind."""
    runs = [
        FullRun("past", config_with(helper="north")),
        FullRun("shop", config_with()),
        FullRun("visited", config_with(helper="north", visitors=VisitorSpec(places=2))),
        FullRun("summed", config_with(strategy=CLASS_SUMS)),
        FullRun("ours", config_with(sites=("bern", "lyon"), helper="north"), owner="ada"),
        FullRun("theirs", config_with(sites=("graz", "oslo"), helper="south"), owner="bob"),
    ]
    for run in runs:
        await run.begin(bus)
        if run.name == "past":
            await run.end(bus)
    folders = {"spool_dir": tmp_path / "spool", "data_dir": tmp_path / "data", "static_dir": tmp_path}
    settings = GatewaySettings.model_validate({"port": 0, "join_token": JOIN, "max_watchers": 200, **folders})
    made = World(bus, settings, {run.name: run for run in runs}, [Holder("train", JOIN)])
    for role in ("watch", "train"):
        await made.invite(role, role)
        for run in ("shop", "ours"):
            await made.invite(f"run {role}", role, run, run=run)
    await made.invite("phone", "train", only="training")
    for run in ("ours", "shop"):
        await made.invite("viewer", "watch", run, run=run, only="pooled results")
    await made.invite("site", "site", "ours", site="bern")
    await made.invite("research", "research", "ours", researcher="ada")
    await made.invite("help", "help", "past", "visited", "ours", helper="north")
    await made.invite("admin", "admin")
    return made


def test_every_token_path_event_and_object_has_a_rule() -> None:
    assert {tuple(sorted(row)) for row in RUNS.values()} == {tuple(sorted(get_args(Bearer)))}
    assert {kind: set(tokens) for kind, tokens in KINDS.items()} == {**RIGHTS, "secrets": set()}
    assert set(RIGHTS) == set(get_args(Kind))
    own_events = [event for event in payloads() if event.__module__.startswith("fedbus.")]
    assert {event: KIND_OF[event.TYPE] for event in (*own_events, events.Progress)} == EVENT_KINDS
    objects = {path for event in own_events for path in fields_with_objects(event, f"{event.TYPE}:")}
    objects |= {*fields_with_objects(RunDataset, "run.started:dataset."), "run.started:artifacts.files"}
    assert objects - UNLISTED_OBJECTS == {name for name in KIND_OF if ":" in name}


def test_every_route_declares_the_kind_that_is_listed_by_hand() -> None:
    declared = {request: kind or "public" for request, kind in REQUESTS.items()}
    assert declared == {request: kind_of_request(request) for request in REQUESTS}
    assert set(KIND_OF_PATH) <= {*REQUESTS, *(request.split()[1] for request in REQUESTS)}
    assert len(KIND_OF_PATH) == sum(len(paths) for paths in PATHS_BY_KIND.values()), "a path is listed twice"


async def answer(http: httpx2.AsyncClient, request: str, headers: dict[str, str], run: str = "") -> tuple[int, str]:
    """Return the status and the text of a response. A POST has no body, so it changes nothing."""
    method, path = request.split()
    path = re.sub(r"\{.*?\}", "1", path.replace("{run}", run).replace("{helper}", "north"))
    response = await http.request(method, f"{path}?wait=0&protocol={PROTOCOL_VERSION}", headers=headers)
    return response.status_code, response.text.replace(run, "RUN") if run else response.text


async def test_paths(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    # A download that has passed the check then gets 503, and starts no process.
    monkeypatch.setattr(downloads, "MAX_DOWNLOADS", 0)
    requests = [request for request in REQUESTS if not request.startswith("WS")]
    async with world.gateway() as http:
        for request in requests:
            kind = kind_of_request(request)
            status, _ = await answer(http, request, {}, "shop")
            assert status not in (401, 403) if kind == "public" else status == 401, request
            for holder in world.holders if kind != "public" else ():
                await check_path(http, world, request, holder)


async def check_path(http: httpx2.AsyncClient, world: World, request: str, holder: Holder) -> None:
    may = holder.may(kind_of_request(request))
    if "{run}" not in request:
        status, text = await answer(http, request, holder.headers)
        assert status not in (401, 403) if may else status == 403, (request, holder)
        if holder.column not in ("admin", "site", "research", "help"):
            hidden = [run for run in world.runs.values() if not holder.knows(run) and run.name not in holder.own]
            names = [name for run in hidden for name in (run.name, *run.config.sites)]
            assert not [name for name in names if re.search(rf"\b{name}\b", text)], (request, holder)
        return
    unknown = await answer(http, request, holder.headers, UNKNOWN)
    if not may:
        for run in ("shop", "ours"):
            assert (await answer(http, request, holder.headers, run))[0] == unknown[0] == 403, (request, holder)
        return
    for run in world.runs.values():
        if holder.knows(run):
            if not request.endswith("/events"):
                status, text = await answer(http, request, holder.headers, run.name)
                assert status not in (401, 403), (request, holder, run.name)
                assert not re.match("there is no such run \\[|you have no run", text), (request, holder, run.name)
        elif run.name in holder.own:
            assert await answer(http, request, holder.headers, run.name) == await before_start(http, world, request)
        else:
            assert await answer(http, request, holder.headers, run.name) == unknown, (request, holder, run.name)


async def before_start(http: httpx2.AsyncClient, world: World, request: str) -> tuple[int, str]:
    """Return what a token gets for its own run if that has not begun. The token has the role for all its paths."""
    return await answer(http, request, world.holder("train").headers, UNKNOWN)


async def test_lists_and_tasks(world: World) -> None:
    for run in ("ours", "shop"):
        await world.bus.publish(builders.planned(2, 2, round=3).model_copy(update={"run": run}))
    for_anybody = [("shop", f"u{number}", None) for number in range(len(world.holders))]
    for run, user, holder in (("ours", "lyon", None), ("ours", "bern", "site-bern"), *for_anybody):
        await world.bus.publish(builders.assigned(user, round=3).model_copy(update={"run": run, "holder": holder}))
    async with world.gateway() as http:
        for number, holder in enumerate(world.holders):
            known = [run for run in world.runs.values() if holder.knows(run)]
            if holder.may("list"):
                lines = (await http.get("/runs", headers=holder.headers)).json()
                assert [line["run"] for line in lines] == [run.name for run in known], holder
                has_scores = holder.column not in ("phone", "viewer")
                assert all((line["accuracy"] is not None) == has_scores for line in lines), holder
            if holder.may("monitoring"):
                diagnosed = (await http.get("/status", headers=holder.headers)).json()["runs"]
                assert [line["run"] for line in diagnosed] == [run.name for run in known if run.name != "past"]
            async with connect(f"ws://{http.base_url.netloc.decode()}/ws") as socket:
                talk = Talk(socket)
                await talk.send(
                    Hello(
                        protocol=PROTOCOL_VERSION,
                        token=holder.token,
                        client=f"client{number}",
                        engine="test",
                        protection=True,
                    )
                )
                reply = await talk.receive()
                assert reply.type == "welcome" if holder.may("tasks") else reply.code == "role", holder
                # The tasks of the run at sites are first in the queue.
                if holder.may("tasks") and known:
                    task = (await talk.task()).task
                    assert (task.run, task.user) == ("ours", "bern") if holder.site else task.run == "shop", holder


def expected_events(holder: Holder, run: FullRun) -> set[tuple[str, str | None]]:
    found = [(data.TYPE, getattr(data, "user", None)) for data in run.published]
    found += [("progress", user) for user in run.users]
    return {(name, user) for name, user in found if holder.knows(run) and holder.may(KIND_OF[name], user)}


async def test_feeds(world: World) -> None:
    """One run at sites and one other begin while their feeds wait."""
    late = [FullRun("later", config_with()), FullRun("latest", config_with(sites=("graz", "oslo")))]
    await world.invite("run train", "train", "latest", run="latest")
    await world.invite("viewer", "watch", "latest", run="latest", only="pooled results")
    runs = [*(run for run in world.runs.values() if run.name != "past"), *late]
    seen: dict[tuple[int, str], set[tuple[str, str | None]]] = {}
    caught_up = set()

    async def read(reader: httpx2.AsyncClient, number: int, run: str) -> None:
        holder = world.holders[number]
        got = seen[number, run] = set()
        async with reader.stream("GET", f"/runs/{run}/events", headers=holder.headers) as response:
            is_progress = False
            async for line in response.aiter_lines():
                if line == "event: caught-up":
                    caught_up.add((number, run))
                elif line.startswith("data: {"):
                    message = json.loads(line.removeprefix("data: "))
                    name = "progress" if is_progress else message["type"].removeprefix("fedbus.")
                    got.add((name, message.get("data", message).get("user")))
                    assert holder.column != "viewer" or REASON not in line
                is_progress = line == "event: progress"
        caught_up.add((number, run))

    async def has_everything() -> bool:
        for run in runs:
            for user in run.users:
                step: dict[str, Any] = {"client": "one", "phase": "train", "images_seen": 1}
                await world.bus.publish_live(events.Progress(run=run.name, round=1, user=user, **step))
        return all(seen[key] >= wanted for key, wanted in expected.items())

    limits = httpx2.Limits(max_connections=None)
    async with httpx2.AsyncClient(timeout=None, limits=limits) as reader, asyncio.TaskGroup() as readers:  # noqa: SIM117
        # The gateway's end also ends the feeds, so that nothing is still under way in the comparison.
        async with world.gateway() as http:
            reader.base_url = http.base_url
            keys = [(number, run) for number in range(len(world.holders)) for run in runs]
            for number, run in keys:
                readers.create_task(read(reader, number, run.name))
            await wait_for(lambda: len(caught_up) == len(keys))
            for run in late:
                await run.begin(world.bus)
            for run in runs:
                await run.end(world.bus)
            expected = {(number, run.name): expected_events(world.holders[number], run) for number, run in keys}
            await wait_for(has_everything)
    assert seen == expected


def kind_of_object(path: str, run: FullRun) -> str:
    """Return the kind in the manual's table, with the two exceptions that its text makes."""
    if path == "run.started:dataset" and not run.config.sites:
        return "secrets"
    if path == "round.planned:server_state" and (run.config.has_class_sums or run.config.is_study):
        return "administration"
    return "administration" if path in UNLISTED_OBJECTS else KIND_OF[path]


async def check_objects(http: httpx2.AsyncClient, world: World) -> None:
    missing = await http.get(f"/objects/{'0' * 64}", headers=world.holder("admin").headers)

    def check(holder: Holder) -> None:
        # For these thousands of requests, httpx2 would need as much time as the gateway.
        with contextlib.closing(HTTPConnection(http.base_url.netloc.decode(), timeout=DEADLINE_S)) as connection:
            for run in world.runs.values():
                for (path, user), ref in run.objects.items():
                    connection.request("GET", f"/objects/{ref.sha256}", headers=holder.headers)
                    response = connection.getresponse()
                    content = response.read()
                    if holder.knows(run) and holder.may(kind_of_object(path, run), user):
                        assert response.status == 200, (holder, run.name, path)
                    else:
                        assert (response.status, content) == (404, missing.content), (holder, run.name, path)

    # The gateway needs the loop's own threads.
    with ThreadPoolExecutor(len(world.holders)) as threads:
        checks = [asyncio.wrap_future(threads.submit(check, holder)) for holder in world.holders]
        await asyncio.wait(checks)
    await asyncio.gather(*checks)


async def test_objects_of_open_runs(world: World) -> None:
    async with world.gateway() as http:
        await check_objects(http, world)
        summary = b'{"rows": 400}'
        headers = world.holder("site").headers | {"Content-Type": "application/json"}
        path = f"/site/summary?protocol={PROTOCOL_VERSION}"
        assert (await http.post(path, content=summary, headers=headers)).status_code == 201
        for holder in world.holders:
            response = await http.get(f"/objects/{builders.ref_of(summary).sha256}", headers=holder.headers)
            assert response.status_code == (200 if holder.may(KIND_OF["summary"]) else 404), holder


async def test_objects_of_runs_that_ended_before_the_gateway_started(world: World) -> None:
    for run in list(world.runs.values())[1:]:
        await run.end(world.bus)
    async with world.gateway() as http:
        await check_objects(http, world)


async def test_a_download_for_training_asks_the_broker_nothing(world: World) -> None:
    path = f"/objects/{world.runs['shop'].objects['task.assigned:shard', 'u0'].sha256}"
    async with world.gateway() as http:
        await http.get(path, headers=world.holder("phone").headers)
        with pytest.MonkeyPatch.context() as patch:
            for method in ("find", "newest", "follow"):
                patch.setattr(world.bus, method, None)
            for column in ("train", "run train", "phone"):
                assert (await http.get(path, headers=world.holder(column).headers)).status_code == 200


async def test_a_finished_run_leaves_the_memory_and_can_still_get_objects(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recent_objects, "KEPT_FINISHED", 0)
    shop = world.runs["shop"]
    recent = recent_objects.RecentObjects()
    async with world.gateway() as http:
        http.headers.update(world.holder("watch").headers)
        await shop.end(world.bus)
        for number in (2, 3):
            details = await world.bus.objects.put(f"details of round {number}".encode())
            assert (await http.get(f"/objects/{details.sha256}")).status_code == 404
            scores: dict[str, Any] = {"images": 1, "base": SCORE, "updated": SCORE, "details": details}
            await world.bus.publish(events.ModelEvaluated(run="shop", round=number, model=details.sha256, **scores))
            assert (await http.get(f"/objects/{details.sha256}")).status_code == 200
    for data in shop.published:
        recent.fold(data)
    assert "shop" not in recent


async def test_a_viewer_gets_no_result_of_a_single_site(world: World) -> None:
    details = await world.bus.objects.put(b"of bern alone")
    scores: dict[str, Any] = {"images": 1, "base": SCORE, "updated": SCORE, "details": details, "users": ("bern",)}
    alone = await world.bus.publish(events.ModelEvaluated(run="ours", round=2, model=details.sha256, **scores))
    await FullRun("single", config_with(sites=("bern",))).begin(world.bus)
    await world.invite("viewer", "watch", run="single", only="pooled results")
    async with world.gateway() as http:
        for column, is_shown in (("viewer", False), ("site", True)):
            headers = world.holder(column).headers
            assert (await http.get(f"/objects/{details.sha256}", headers=headers)).is_success == is_shown
            async with feed(http, f"/runs/ours/events?since={alone.sequence - 1}", **headers) as messages:
                assert ("model.evaluated" in (await anext(messages))["data"]) == is_shown
        assert (await http.get("/runs", headers=world.holders[-1].headers)).json() == []


async def test_a_deleted_run_and_a_route_without_a_rule_are_only_for_administrators(world: World) -> None:
    @contextlib.asynccontextmanager
    async def with_new_route(_, usual):
        yield [Route("/new", PlainTextResponse("new")), *usual]

    await world.bus.publish(events.RunDeleted(run="past", sites=("bern",)))
    async with world.gateway(with_new_route) as http:
        assert (await http.get("/new")).status_code == 401
        for holder in world.holders:
            assert (await http.get("/new", headers=holder.headers)).is_success == (holder.column == "admin")
            async with http.stream("GET", "/runs/past/events", headers=holder.headers) as response:
                lines = response.aiter_lines()
                text = ""
                while response.is_success and "caught-up" not in text:
                    text += await anext(lines)
            assert ("run.deleted" in text) == ("run.started" in text) == (holder.column == "admin"), holder
