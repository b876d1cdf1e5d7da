"""A text encoder gets a head for the data of a simulation or of sites, which send their class sums once."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest

import fedbus
from fedbus.agents.core.learning.class_sums import ClassSums, HeadShape
from fedbus.agents.core.learning.integer_sums import UNIT
from fedbus.agents.core.schemas.events import ModelEvaluated, ModelPublished, UpdateSubmitted, UserEvaluated, UserJoined
from fedbus.agents.runtime.connection import read_connection
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.coordinator.common_schema import merged_schema
from fedbus.sites.examples.summaries import summary_of
from fedbus.sites.learner import SiteSetup
from tests.commands.conftest import Shell
from tests.commands.federation import Federation, only
from tests.commands.test_withdrawal import on_disk
from tests.conftest import BuiltOnce
from tests.support.text_sites import CLASSES, USUAL_COUNTS, built_encoder, write_messages

pytestmark = pytest.mark.large
SITES = ("bern", "lyon", "oslo")


@pytest.fixture
def encoder(built_once: BuiltOnce, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a model that is built already, and write the sites' tables and schema into the current folder."""
    folder = built_encoder(built_once)
    monkeypatch.setenv("XDG_CACHE_HOME", str(shutil.copytree(folder / "cache", tmp_path / "cache")))
    monkeypatch.chdir(tmp_path)
    for seed, site in enumerate(SITES):
        write_messages(Path(f"{site}.csv"), seed)
    schema, _ = merged_schema({"bern": summary_of(SiteSetup(Path("bern.csv")))}, "label")
    Path("schema.json").write_bytes(schema)
    return folder / "encoder"


def rehearse(encoder: Path, *sites: str, **settings: Any) -> list:
    files = {site: f"{site}.csv" for site in sites}
    run = fedbus.simulate(sites=files, like="schema.json", model=encoder, updates=True, **settings)
    assert run.replay().differences == []
    return [event.data for event in run.events()]


def test_a_simulation_of_raw_texts_starts_from_the_class_names(encoder: Path) -> None:
    run = fedbus.simulate(data="bern.csv", model=encoder, users=2, rounds=1)
    first, _ = only(ModelEvaluated, [event.data for event in run.events()])
    assert first.updated.accuracy > 0.6


def test_an_encoder_of_texts_is_refused_for_photos(encoder: Path) -> None:
    schema = {"kind": "images", "image": {"size": 8, "channels": 3}, "classes": CLASSES}
    Path("schema.json").write_text(json.dumps(schema))
    with pytest.raises(FedbusError, match="takes texts"):
        rehearse(encoder, "bern")


def test_the_score_alone_is_that_of_a_run_without_the_others(encoder: Path) -> None:
    together = only(UserEvaluated, rehearse(encoder, *SITES))[-1]
    single = only(UserEvaluated, rehearse(encoder, together.user))[-1]
    assert together.alone.loss == pytest.approx(single.score.loss, rel=1e-4)
    assert together.alone.loss != pytest.approx(together.score.loss, rel=1e-4)


@pytest.mark.parametrize("masked", [False, True])
def test_a_site_without_a_full_class_adds_nothing(encoder: Path, masked: bool) -> None:
    write_messages(Path("oslo.csv"), 0, dict.fromkeys(CLASSES, 9))
    (with_it,) = only(ModelPublished, rehearse(encoder, *SITES, masked=masked))
    (without_it,) = only(ModelPublished, rehearse(encoder, "bern", "lyon"))
    assert with_it.model == without_it.model


async def test_sites_approve_send_once_export_and_withdraw(shell: Shell, built_once: BuiltOnce) -> None:
    artifacts = built_encoder(built_once) / "artifacts"
    study = ("--like", "schema.json", "--artifacts", str(artifacts))
    federation = await Federation.of(shell, *SITES)
    for seed, counts in enumerate([USUAL_COUNTS | {"won": 9}, USUAL_COUNTS, USUAL_COUNTS]):
        write_messages(shell.folder / f"{SITES[seed]}.csv", seed, counts)
    await asyncio.gather(federation.join("bern", asks=True), federation.join("lyon"), federation.join("oslo"))
    assert "--model sentence-transformers/" in await shell.run(
        "site", "schema", "--label", "label", "--sites", "lyon,oslo"
    )

    async def approved(run: str, *options: str) -> list:
        await federation.start(run, *study, *options)
        await federation.until(run, UserJoined, user="bern", problem="undecided")
        screen = " ".join((await shell.run("site", "studies", run, "--out", "bern")).split())
        assert "sends once: for each class with at least 10 examples" in screen
        assert "fewer than about 48 examples, it exposes their vectors" in screen
        await shell.run("site", "approve", run, "--out", "bern")
        return await federation.until(run)

    events = await approved("plain")
    (plain,) = only(ModelPublished, events)
    (masked,) = only(ModelPublished, await approved("masked", "--masked"))
    assert plain.model == masked.model
    assert only(ModelEvaluated, events)[-1].updated.accuracy > 0.75
    await federation.sites["bern"].says("masked: the model of round 1 is in")
    assert (shell.folder / "bern/masked/model/tokenizer.json").exists()
    audit = await shell.run("site", "audit", "--out", "bern")
    assert re.findall(r"(\w+): round 1: sent an update", audit) == ["plain", "masked"]

    (update,) = (each.update for each in only(UpdateSubmitted, events) if each.user == "bern")
    async with Bus.connect(read_connection(shell.folder / ".fedbus").settings(), name="test") as bus:
        sent = await bus.objects.get(update)
        state = await bus.objects.get(plain.server_state)
    sums = ClassSums.read(np.frombuffer(sent, "<i8") / UNIT, HeadShape(len(CLASSES), 48))
    assert sums.counts.astype(bool).tolist() == sums.by_class.any(axis=1).tolist() == [True, True, False]
    async with federation.http(federation.tokens["lyon"]) as http:
        assert (await http.get(f"/objects/{plain.server_state.sha256}")).is_client_error

    assert all(secret in on_disk(shell.folder) for secret in (sent, state))
    said = await shell.run("site", "withdraw", "bern", "--yes")
    assert not any(secret in on_disk(shell.folder) for secret in (sent, state))
    (again,) = re.findall(r"fedbus (run start .*)", said)
    await shell.run(*again.split(), "--name", "again")
    (without_bern,) = only(ModelPublished, await federation.until("again"))
    assert without_bern.head.answers == plain.head.answers - sums.examples
