"""Researchers do their own studies through the gateway, and the audit says who did and read what."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator

import httpx2
import pytest

from fedbus.agents.core.schemas.events import ModelPublished, RunStarted, UpdateSubmitted, UserEvaluated
from fedbus.agents.core.schemas.research import Study
from fedbus.bus.interface import JSON_TYPE
from fedbus.bus.memory.objects import MemoryObjects
from fedbus.bus.schemas.tokens import id_of
from fedbus.bus.schemas.values import Ref
from fedbus.runs.local_user import local_user
from tests.commands.conftest import Shell
from tests.commands.federation import STUDY, Federation, only
from tests.conftest import wait_for
from tests.support.downloads import path_of

FIT = ("--like", "schema.json", "--model", "linear")


@pytest.fixture
async def laptop(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Shell]:
    """Return a shell in a folder that knows nothing of the broker."""
    shell = Shell(tmp_path_factory.mktemp("laptop"))
    yield shell
    await shell.close()


async def token_of(shell: Shell, role: str, *options: str) -> str:
    return (await shell.run("token", "create", "--role", role, *options)).split()[0]


async def log_in(laptop: Shell, federation: Federation, name: str) -> str:
    token = await token_of(federation.shell, "research", "--name", name)
    laptop.environment |= {"FEDBUS_GATEWAY_URL": federation.url, "FEDBUS_GATEWAY_JOIN_TOKEN": token}
    return token


@pytest.mark.large
async def test_a_researcher_does_a_study_that_nobody_else_owns_and_the_audit_has_it(
    shell: Shell, laptop: Shell
) -> None:
    federation = await Federation.of(shell, "bern", "lyon", "oslo")
    await asyncio.gather(federation.join("bern"), federation.join("lyon"))
    await shell.run("site", "revoke", "oslo")
    first = await log_in(laptop, federation, "ada")
    assert "--sites lyon --like" in await laptop.run("site", "schema", "--label", "ill", "--sites", "lyon")
    assert "for bern, lyon" in await laptop.run("site", "schema", "--label", "ill")
    await laptop.run("run", "start", "--name", "heart", "--sites", "all", *FIT, "--start-round")
    assert "started by ada" in await laptop.run("watch", "heart")

    await shell.run("token", "revoke", id_of(first))
    (laptop.folder / "token").write_text(await token_of(shell, "research", "--name", "ada") + "\n")
    await laptop.run("model", "export", "heart", "-o", "model", "--token-file", "token")
    assert (laptop.folder / "model" / "README.md").is_file()
    await until_refused(federation, first)
    assert "the token is revoked" in await laptop.run("site", "list", code=1)

    other = await log_in(laptop, federation, "bob")
    (laptop.folder / "study.py").write_text(STUDY)
    await laptop.run("run", "start", "--name", "own", "--sites", "lyon", "--code", "study.py")
    assert "heart" not in await laptop.run("run", "list")
    events = await federation.until("heart")
    async with federation.http(other) as bob:
        await check_nothing_foreign_opens(bob, events)
        await check_no_run_names_a_foreign_object(bob, (await federation.until("own", RunStarted))[0], events)

    await shell.run("site", "invite", "oslo")
    await laptop.run("run", "start", "--name", "brief", "--from", "own", "--sites", "oslo")
    await laptop.run("run", "cancel", "brief")
    await shell.run("run", "delete", "brief", "--yes")
    admin = await token_of(shell, "admin")
    update = next(it.update for it in only(UpdateSubmitted, events) if it.user == "bern")
    async with federation.http(admin) as http:
        for path in (*[path_of(update)] * 3, "/runs/heart/rounds.csv"):
            (await http.get(path)).raise_for_status()
        assert (await http.get("/runs/heart/rounds/99/model.zip")).is_client_error
    audit = await shell.run("site", "audit")
    assert "model.zip" not in audit
    expected = (
        f"{local_user()} invited the site bern",
        f"{local_user()} revoked the token {id_of(federation.tokens['oslo'])} of the site oslo",
        f"ada (token {id_of(first)}) read the summary of",
        "ada started the run heart at bern, lyon",
        f"ada (token {id_of(first)}) read the scores of",
        "bob started the run brief at oslo",
        "bob cancelled the run brief",
        f"{local_user()} deleted the run brief",
        f"the admin token {id_of(admin)} read the updates of bern",
        "read the results (rounds.csv) of bern",
    )
    assert re.search(".*".join(map(re.escape, expected)), audit, re.DOTALL), audit
    assert audit.count("read the updates of bern") == audit.count("cancelled") == 1
    assert "heart" in await shell.run("site", "audit", "--out", "bern")


async def until_refused(federation: Federation, token: str) -> None:
    async def is_refused() -> bool:
        async with federation.http(token) as http:
            return (await http.get("/research/runs")).status_code == 401

    await wait_for(is_refused, within_s=30)


async def check_nothing_foreign_opens(http: httpx2.AsyncClient, events: list) -> None:
    sums = next(it.sums for it in only(UserEvaluated, events) if it.sums)
    objects = (only(ModelPublished, events)[-1].model, only(UpdateSubmitted, events)[0].update, sums)
    for path in ("/runs/heart/events", "/research/runs/heart/status", *map(path_of, objects)):
        assert (await http.get(path)).status_code == 404, path
    for path in ("/runs", "/status", "/clients", "/data", "/site/runs", "/runs/heart/report.html", "/runs/own/model"):
        assert (await http.get(path)).status_code == 403, path
    for path in ("/runs", "/invitations", "/runs/heart/cancel"):
        assert (await http.post(path, json={})).status_code == 403, path
    for path in ("cancel", "rounds"):
        assert (await http.post(f"/research/runs/heart/{path}", json={})).status_code == 404


async def check_no_run_names_a_foreign_object(http: httpx2.AsyncClient, own: RunStarted, events: list) -> None:
    foreign = only(ModelPublished, events)[-1].model
    objects = MemoryObjects()
    for ref in (own.dataset, own.artifacts, own.base_model):
        objects.add((await http.get(path_of(ref))).content)
    fields = own.model_dump(include={"config", "dataset", "artifacts", "base_model"})

    async def start(**changes: object) -> str:
        study = Study(**fields | {"run": "next", "files": [own.base_model]} | changes)
        contents = [objects.contents.get(ref.sha256, bytes(ref.size)) for ref in study.objects]
        body = b"".join([study.model_dump_json().encode(), b"\n", *contents])
        return (await http.post("/research/runs", content=body)).text

    def changed(ref: Ref, **changes: object) -> Ref:
        return objects.add(json.dumps(json.loads(objects.read(ref)) | changes).encode(), JSON_TYPE)

    file = {"path": "model", **foreign.model_dump(include={"size", "sha256", "media_type"})}
    for changes in (
        {"base_model": foreign},
        {"base_model": own.base_model.model_copy(update={"name": foreign.name})},
        {"dataset": changed(own.dataset, truth=foreign.model_dump())},
        {"artifacts": changed(own.artifacts, files={"trainable": file})},
    ):
        assert "does not contain" in await start(**changes)
    assert "may not be imported" in await start(config=own.config.model_copy(update={"strategy": "study:Own"}))
    assert "only runs at sites" in await start(config=own.config.model_copy(update={"sites": ()}))
    assert "is taken" in await start(run="heart")
    assert await start() == "published\n"
