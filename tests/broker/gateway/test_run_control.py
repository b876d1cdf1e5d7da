"""Administrators manage runs in the dashboard: they start runs and rounds, cancel runs and invite other devices."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx2
import pytest
import pytest_asyncio

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, RunStarted, UpdateSubmitted
from fedbus.agents.gateway.service import running_gateway
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.labeller import service as labeller
from fedbus.agents.runtime.process import sending_heartbeats
from fedbus.agents.runtime.request_body import MAX_BODY
from fedbus.bus.broker.accounts import new_passwords
from fedbus.bus.broker.audit import AuditTrail
from fedbus.bus.broker.server import embedded_server
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.schemas.tokens import operators_token
from fedbus.dashboard.control.invitations import reachable
from fedbus.dashboard.forms.new_run import as_command, fields, read_form
from fedbus.dashboard.routes import with_dashboard
from tests.broker.gateway.conftest import JOIN, METRICS, Gateway, granted, reading, serving, talking, update
from tests.conftest import wait_for
from tests.support.builders import RUN, config, run_started
from tests.vectors.view_case import published


@pytest_asyncio.fixture
async def gateway(bus: Bus, tmp_path: Path) -> AsyncIterator[Gateway]:
    """Run a gateway whose clients need a token."""
    async with serving(bus, tmp_path, config(rounds=2), join_token=JOIN) as running:
        yield running


@pytest_asyncio.fixture
async def page(gateway: Gateway) -> AsyncIterator[httpx2.AsyncClient]:
    """Return an HTTP client with the token of an administrator."""
    async with reading(gateway, await granted(gateway.bus, "admin")) as http:
        yield http


async def newest(bus: Bus, run: str, kind: type[Any]) -> Any:
    found = await bus.newest(events_of_type(kind.TYPE, run))
    return found and found.event.data


async def test_a_form_has_the_notices_of_a_protected_run_and_refuses_a_hopeless_one(page: httpx2.AsyncClient) -> None:
    checked = (await page.post("/runs/check", json={"settings": {"protection.epsilon": "8"}})).json()
    assert any(each["is_warning"] and "operator can unmask" in each["text"] for each in checked["notices"])
    refused = await page.post("/runs", json={"settings": {"protection.epsilon": "0.1"}})
    assert (refused.status_code, "unlikely to learn" in refused.text) == (400, True)


async def test_a_form_starts_a_run_and_its_first_round(gateway: Gateway, page: httpx2.AsyncClient) -> None:
    names = [field["name"] for field in (await page.get("/runs/new")).json()["fields"]]
    assert names == [field.name for field in fields()]
    settings = {"users": "2", "images_per_user": "3", "rounds": "1", "strategy": "median"}
    checked = (await page.post("/runs/check", json={"name": "new", "settings": settings})).json()
    assert checked["problems"] == {}
    assert checked["command"].startswith("fedbus run start --start-round --name new --users 2 --examples 3")
    answer = await page.post("/runs", json={"name": "new", "settings": settings})
    assert (answer.status_code, answer.json()) == (201, {"run": "new"})
    started: RunStarted = await newest(gateway.bus, "new", RunStarted)
    assert (started.users, started.config.strategy, started.config.clip_to_median) == (2, "median", None)
    assert await newest(gateway.bus, "new", RoundStarted)
    again = await page.post("/runs", json={"name": "new", "settings": settings})
    assert (again.status_code, "[run_exists]" in again.text) == (400, True)
    # A run with the same data and model uploads nothing. This request uses an earlier name of the path.
    like = (await page.get("/runs/new?like=new")).json()["fields"]
    assert next(field["value"] for field in like if field["name"] == "strategy") == "median"
    assert "users" not in [field["name"] for field in like], "the data determine the users"
    answer = await page.post("/runs", json={"name": "newer", "like": "new", "settings": {"strategy": "fedavg"}})
    assert answer.status_code == 201, answer.text
    newer: RunStarted = await newest(gateway.bus, "newer", RunStarted)
    assert (newer.dataset, newer.config.strategy) == (started.dataset, "fedavg")
    assert newer.base_model == started.base_model
    # It can start with the newest model of the other run.
    choice = like[0]
    assert (choice["name"], choice["value"]) == ("begins_with", "its base model")
    assert choice["help"].endswith("The best is chosen by accuracy.")
    model = await gateway.bus.objects.put(b"better")
    await gateway.bus.publish(published(1).model_copy(update={"run": "new", "model": model}))
    further = {"like": "new", "settings": {choice["name"]: "its newest model"}}
    assert model.name in (await page.post("/runs/check", json=further)).json()["toml"]
    assert (await page.post("/runs", json={"name": "further", **further})).status_code == 201
    assert (await newest(gateway.bus, "further", RunStarted)).base_model.sha256 == model.sha256
    unscored = {"like": "new", "settings": {choice["name"]: "its best model"}}
    assert "[model_unknown]" in (await page.post("/runs", json=unscored)).text


@pytest.mark.parametrize(
    ("settings", "field", "text"),
    [
        ({"rounds": "0"}, "rounds", "greater than or equal to 1"),
        ({"users": "ten"}, "users", "whole number"),
        ({"quorum.fraction": "1.5"}, "quorum.fraction", "or a whole number of updates"),
        ({"training.encoding": "int3"}, "", "int3"),
        ({"sources.data": "/etc"}, "sources.data", "no such setting"),
    ],
)
async def test_problems_of_a_form_are_reported_by_field(
    page: httpx2.AsyncClient, settings: dict[str, str], field: str, text: str
) -> None:
    checked = (await page.post("/runs/check", json={"settings": settings})).json()
    assert text in checked["problems"][field]
    assert (await page.post("/runs", json={"settings": settings})).status_code == 400


async def refusal(page: httpx2.AsyncClient, form: dict[str, Any]) -> dict[str, str]:
    """Return the problems that the check finds in a form, which the start must refuse too."""
    problems: dict[str, str] = (await page.post("/runs/check", json=form)).json()["problems"]
    assert (await page.post("/runs", json=form)).status_code == 400
    return problems


async def test_the_check_finds_what_does_not_suit_model_or_data(page: httpx2.AsyncClient) -> None:
    assert (await page.post("/runs", json={"name": "earlier", "settings": {"users": "5"}})).status_code == 201
    unsuitable = [
        ({"strategy": "class-sums"}, "linear head"),
        ({"training.personal": "nothing"}, "'nothing'"),
        ({"training.corrections": "fast"}, "int8"),
        ({"best_by": "recall:hat"}, "'hat'"),
        ({"attack": "backdoor,target=99"}, "target 99"),
        ({"attack": "sign-flip,users=0.001"}, "less than one"),
    ]
    for like in ("", "earlier"):
        for settings, text in unsuitable:
            assert text in (await refusal(page, {"like": like, "settings": settings}))[""]


async def test_the_check_finds_a_provider_that_every_labeller_refuses(
    gateway: Gateway, page: httpx2.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("OPENAI_API_KEY", raising=False)
    form = {"settings": {"labelling.provider": "openai"}}

    async def is_refused() -> bool:
        return "labelling.provider" in (await page.post("/runs/check", json=form)).json()["problems"]

    assert not await is_refused(), "a labeller that starts later may have a key"
    async with background(labeller.serve(gateway.bus, asyncio.Event())), sending_heartbeats(gateway.bus, "labeller"):
        await wait_for(is_refused)
        for provider, text in (("openai", "OPENAI_API_KEY"), ("recorded", "FEDBUS_LABELS_FILE")):
            problems = await refusal(page, {"name": "unlabelled", "settings": {"labelling.provider": provider}})
            assert text in problems["labelling.provider"]
    assert await newest(gateway.bus, "unlabelled", RunStarted) is None


async def test_a_finished_run_is_deleted_and_no_form_takes_its_name(gateway: Gateway, page: httpx2.AsyncClient) -> None:
    assert "has not ended" in (await page.post("/runs/shop/delete", json={})).text
    assert (await page.post("/runs/unknown/delete", json={})).status_code == 404
    await page.post("/runs/shop/cancel", json={})
    async with reading(gateway, await granted(gateway.bus, "train")) as other:
        assert (await other.post("/runs/shop/delete", json={})).status_code == 403
    for response in await asyncio.gather(*(page.post("/runs/shop/delete", json={}) for _ in range(2))):
        assert response.json() == {"said": "shop is deleted."}
    assert await newest(gateway.bus, "shop", RunStarted) is None
    (deletion,) = (entry for entry in await AuditTrail(gateway.bus.connection).entries() if entry.action == "deleted")
    assert "admin token" in deletion.by
    assert "deleted" in (await refusal(page, {"name": "shop"}))["name"]
    visitors = {"name": "shop", "examples": "texts", "classes": "good, bad"}
    assert "deleted" in (await page.post("/visitor-runs/check", json=visitors)).json()["problems"]["name"]


async def test_the_next_round_can_be_requested_while_one_is_open_and_a_run_can_be_cancelled(
    gateway: Gateway, page: httpx2.AsyncClient
) -> None:
    early = await page.post("/runs/shop/rounds", json={"round": 2})
    assert (early.status_code, "[round_refused]" in early.text) == (400, True)
    await gateway.bus.publish(RoundStarted(run="shop", round=1))
    settings = {"round": 2, "quorum": 0.5, "deadline_s": 60}
    answer = await page.post("/runs/shop/rounds", json=settings)
    assert answer.status_code == 201, answer.text
    second = await gateway.bus.find("ev.shop.round.started.2")
    assert second is not None
    assert isinstance(second.event.data, RoundStarted)
    assert (second.event.data.quorum, second.event.data.deadline_s) == (0.5, 60.0)
    assert "ended" not in (await page.post("/runs/shop/cancel", json={"reason": "enough"})).text
    ended: RunFinished = await newest(gateway.bus, "shop", RunFinished)
    assert (ended.status, ended.reason) == ("cancelled", "enough")
    (listed,) = (await page.get("/runs")).json()
    assert listed["status"] in ("running", "cancelled")
    assert (await page.post("/runs/unknown/cancel", json={})).status_code == 404


async def test_only_administrators_manage_runs_and_only_with_json(gateway: Gateway, page: httpx2.AsyncClient) -> None:
    async with reading(gateway, await granted(gateway.bus, "train")) as other:
        assert (await other.post("/runs/shop/cancel", json={})).status_code == 403
        assert (await other.get("/me")).json()["role"] == "train"
        assert (await other.get("/runs/new")).status_code == 403
    # The browser lets pages of other sites send forms and plain text without asking the gateway first.
    for kind in ("text/plain", "application/x-www-form-urlencoded"):
        answer = await page.post("/runs/shop/cancel", content="{}", headers={"Content-Type": kind})
        assert (answer.status_code, "[order]" in answer.text) == (400, True)
    large = await page.post("/runs/check", json={"settings": {"users": "1" * MAX_BODY}})
    assert "at most" in large.text
    assert await newest(gateway.bus, "shop", RunFinished) is None


async def test_the_gateway_publishes_as_the_operator_only_if_it_has_the_login(tmp_path: Path) -> None:
    passwords = new_passwords()
    async with embedded_server(tmp_path / "nats", passwords=passwords) as server:

        def login(role: str) -> BusSettings:
            return BusSettings.model_validate({"url": server.url, "user": role, "password": passwords[role]})

        async with (
            Bus.connect(login("cli"), name="test", wait_s=10) as operator,
            Bus.connect(login("gateway"), name="gateway", wait_s=10) as bus,
        ):
            await operator.publish(run_started(config()))
            admin, own = await granted(operator, "admin"), operators_token(passwords["cli"])
            for password, token, status in ((None, admin, 400), (passwords["cli"], own, 200)):
                settings = {
                    "port": 0,
                    "static_dir": tmp_path,
                    "spool_dir": tmp_path / "spool",
                    "operator_password": password,
                }
                async with (
                    running_gateway(bus, GatewaySettings.model_validate(settings), with_dashboard) as url,
                    httpx2.AsyncClient(base_url=url, headers={"Authorization": f"Bearer {token}"}, timeout=20) as http,
                ):
                    assert (await http.get("/me")).json()["steers"] is (password is not None)
                    answer = await http.post(f"/runs/{RUN}/cancel", json={})
                    assert answer.status_code == status, answer.text
            assert await newest(operator, RUN, RunFinished)


def test_an_invitation_has_an_address_that_other_devices_can_reach() -> None:
    assert reachable("https://fed.example/x/", "0.0.0.0") == "https://fed.example/x/"
    assert reachable("http://127.0.0.1:8700/", "192.0.2.7") == "http://192.0.2.7:8700/"
    assert "127.0.0.1" not in reachable("http://localhost:8700/", "0.0.0.0")
    for address, host in (("http://localhost:8700/", "127.0.0.1"), ("javascript:alert(1)", "0.0.0.0")):
        with pytest.raises(FedbusError):
            reachable(address, host)


async def test_an_invitation_allows_only_training(gateway: Gateway, page: httpx2.AsyncClient) -> None:
    refused = await page.post("/invitations", json={"address": gateway.url + "/"})
    assert "--host" in refused.text
    invitation = (await page.post("/invitations", json={"address": "https://fed.example/"})).json()
    token = invitation["url"].partition("token=")[2]
    async with reading(gateway, token) as guest:
        assert (await guest.get("/me")).json()["role"] == "train"


async def test_an_update_from_a_clients_own_examples_is_accepted_without_predictions(gateway: Gateway) -> None:
    await gateway.assign("u0")
    own = METRICS.model_copy(update={"own_examples": True, "predictions": (), "mismatched_images": 0})
    async with talking(gateway, token=JOIN) as talk:
        lease = (await talk.task()).lease
        for wrong in ({"examples": 3}, {"predictions": (1,)}, {"mismatched_images": 1}):
            refused = await talk.upload(lease, update(), own.model_copy(update=wrong))
            assert (refused.type, refused.code) == ("upload.rejected", "metrics")
            lease = (await talk.task()).lease
        assert (await talk.upload(lease, update(), own)).type == "upload.accepted"
    (update_,) = await gateway.events(UpdateSubmitted)
    assert update_.metrics == own


def test_the_command_for_a_form_starts_the_same_run(monkeypatch: pytest.MonkeyPatch) -> None:
    from typer.testing import CliRunner

    from fedbus.cli.main import app
    from fedbus.cli.runs import run_start

    started: list[Any] = []

    async def start(run: str, file: Any, go: bool) -> None:
        started.append((run, file.config, go))

    monkeypatch.setattr(run_start, "_run_start", start)
    changed = {
        **{"users": "7", "images_per_user": "3", "rounds": "2", "seed": "9", "strategy": "fedadam", "fraction": "0.5"},
        **{"quorum.fraction": "0.5", "quorum.deadline_s": "20", "quorum.grace_s": "1", "labelling.error_rate": "0.1"},
        **{"training.learning_rate": "0.02", "training.epochs": "2", "training.augmentations": "3"},
        **{"training.encoding": "int8", "clip_to_median": "", "max_update_norm": "5"},
    }
    emptied = dict.fromkeys((field.name for field in fields()), "")
    for settings in ({}, changed, emptied):
        result = read_form(settings)
        assert result.run is not None, result.problems
        command = CliRunner().invoke(app, as_command("shop", settings).split()[1:], catch_exceptions=False)
        assert command.exit_code == 0, command.output
        assert started.pop() == ("shop", result.run.config, True)


def test_too_many_users_for_the_dataset_are_reported_by_field() -> None:
    problems = read_form({"users": "106", "images_per_user": "20"}).problems
    assert problems == {"users": "106 users with 20 examples each need 2120, the dataset has 2000"}
    assert read_form({"users": "100", "images_per_user": "20"}).run is not None
    assert read_form({"rounds": "ten"}).problems == {"rounds": "it is not a whole number"}
