"""Hold back worse models, go back, and take answers out, with real agents and visitors who send class sums."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

import httpx2
import numpy as np
import pytest
import pytest_asyncio
from PIL import Image
from typer.testing import CliRunner

from fedbus.agents.core.client_protocol.messages import UploadAccepted
from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.features import UserFeatures
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.learning.task_types import open_task_type
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import uploads_for
from fedbus.agents.core.schemas.events import (
    ModelEvaluated,
    ModelPublished,
    RoundClosed,
    RoundFailed,
    RoundPlanned,
    UpdateSubmitted,
)
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.engines import choose, open_remembering
from fedbus.artifacts.manifest import artifact_paths, load_manifest
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.recording.documents import read_document
from fedbus.bus.recording.files import load_recording
from fedbus.bus.schemas.tokens import new_token
from fedbus.class_sums import memory
from fedbus.cli.main import app
from fedbus.cli.watching.event_lines import log_line
from fedbus.coordinator.accountability import read_audit_trail
from fedbus.replays.what_if import OtherAggregation, WhatIf
from fedbus.requests.parsing import RunFileError
from fedbus.runs import undo
from fedbus.runs.models import find_models
from fedbus.runs.steering import RoundRefusedError, cancel_run
from fedbus.runs.undo import go_back, removable_visitors, take_out
from fedbus.runs.views.run import RunView
from fedbus.starting.begin import begin_run
from fedbus.starting.from_run import successor_of
from tests.broker.commands import run_command
from tests.broker.gateway import test_visitor_store, test_visitors
from tests.broker.gateway.test_visitor_store import prune, replayed
from tests.conftest import wait_for
from tests.support.downloads import path_of
from tests.support.small_data import few_held_out

site = test_visitors.site
two_kept_rounds = test_visitor_store.two_kept_rounds
COLOURS = ("blue", "red")


@pytest.fixture(scope="module")
def colours(built_once) -> Path:
    """A folder with a tiny encoder and a head, and ten photos of each colour."""

    def fill(folder: Path) -> None:
        from tests.unit.artifacts.conftest import tiny_model

        model = tiny_model(num_hidden_layers=1, id2label=dict(enumerate(COLOURS)), label2id=None)
        model.save_pretrained(folder / "model")
        command = ["build", "--model", str(folder / "model"), "--train", "head", "-o", str(folder / "artifacts")]
        assert CliRunner().invoke(app, ["artifacts", *command]).exit_code == 0
        noise = np.random.default_rng(0)
        for colour in COLOURS:
            (folder / "photos" / colour).mkdir(parents=True)
            plain = np.array(Image.new("RGB", (32, 32), colour))
            for at in range(10):
                pixels = plain // 2 + noise.integers(128, size=plain.shape, dtype=np.uint8)
                Image.fromarray(pixels).save(folder / "photos" / colour / f"{at}.png")

    return built_once("colours", fill)


class Shop:
    """A run with class sums, whose visitors show the owner's photos."""

    def __init__(self, site: test_visitors.Site, folder: Path) -> None:
        self.site, self.bus, self._folder = site, site.system.bus, folder

    async def start(self, places: int, photos: str = "held_out", **settings) -> None:
        artifacts = self._folder / "artifacts"
        sources = {"artifacts": artifacts, photos: self._folder / "photos"}
        self.started = await self.site.start(places, strategy="class-sums", sources=sources, **settings)
        self.photos = getattr(await read_document(self.bus, self.started.dataset, RunDataset), photos)
        manifest = load_manifest(artifacts)
        task_type = open_task_type(manifest.kind, manifest.model)
        engine = open_remembering(
            manifest, artifact_paths(manifest, artifacts), choice=choose(offered=manifest.engines)
        )
        examples, self._labels = task_type.decode(await self.bus.objects.get(self.photos))
        self._features = UserFeatures(task_type, engine, examples).at(slice(None))

    async def answer(self, name: str, *, lies: bool = False, factor: int = 1) -> None:
        """Send a right answer for each colour, or wrong answers for all photos. ``factor`` inflates the sums."""
        shown = slice(None) if lies else [0, -1]
        labels = 1 - self._labels if lies else self._labels
        sums = ClassSums.of(self._features[shown], labels[shown], len(COLOURS))
        counts = {"examples": sums.examples, "trained_images": sums.examples, "mismatched_images": 0}
        metrics = UpdateMetrics(predictions=(), own_examples=True, **counts)
        result = TaskResult(np.zeros(0, np.float32), metrics, sums=factor * sums.integers())
        visitor = self.site.visitor(name)
        async with visitor.connected():
            place = await visitor.place()
            spec = await read_document(self.bus, place.task.spec, TaskSpec)
            upload = uploads_for(spec, check_task(place.task, spec, ClientPolicy())).encode(place.task, result)
            assert isinstance(await visitor.upload(place, upload), UploadAccepted)

    async def in_round(self, number: int):
        """Return what pages get once this round is open."""
        return await self.site.model_when(lambda model: model.places.round == number)

    async def token(self, role: str) -> str:
        token, record = new_token(role)
        await self.bus.tokens.put(record)
        return token

    async def status(self, token: str, path: str, body: dict | None = None) -> int:
        async with httpx2.AsyncClient(base_url=self.site.url, trust_env=False, verify=False, timeout=60) as http:
            method = "GET" if body is None else "POST"
            return (
                await http.request(method, path, json=body, headers={"Authorization": f"Bearer {token}"})
            ).status_code

    @contextlib.asynccontextmanager
    async def at_new_gateway(self):
        """Send the requests of a block to a gateway that has to read the events first."""

        async def is_ready() -> bool:
            return await self.status(self.site.token, "/runs/birds/model") == 200

        before = self.site.url
        async with self.site.system.gateway() as self.site.url:
            await wait_for(is_ready, within_s=60)
            yield
        self.site.url = before

    async def refuses(self, words: str, **parts) -> None:
        with pytest.raises(RoundRefusedError, match=words):
            await take_out(self.bus, self.site.run, **parts)


def log_of(events) -> str:
    view, lines = RunView("birds"), []
    for stored in events:
        view.fold(stored)
        lines.append(log_line(stored, view) or "")
    return "\n".join(lines)


@pytest_asyncio.fixture
async def shop(site, colours) -> Shop:
    return Shop(site, colours)


async def test_a_worse_average_reaches_neither_pages_nor_exports_also_after_the_end(site):
    started = await site.start(1, rounds=1, max_update_norm=1e4, sources={"held_out": few_held_out()})
    with pytest.raises(RoundRefusedError, match="only class-sums"):
        await take_out(site.system.bus, site.run, rounds=[1])
    await site.visitor("eve").visit(delta=test_visitors.along(started.base_model.size // 4 - 1, 100, started))

    model = await site.model_when(lambda model: not model.is_open)
    assert (model.round, model.weights, model.answers) == (0, started.base_model, 0)
    assert (await find_models(site.system.bus, started)).pick(None) == 0
    async with Shop(site, Path()).at_new_gateway():
        (line,) = json.loads(await site.visitor("reader").get("/runs"))
    assert line["accuracy"] == line["base_accuracy"]


async def test_taking_out_a_liar_repairs_the_model_at_once_and_keeps_the_open_answers(shop, site, tmp_path):
    await shop.start(2)
    for name in ("ann", "bob", "eve", "cy", "dan"):
        await shop.answer(name, lies=name == "eve")
    eve = (await site.event(UpdateSubmitted, 3)).client
    assert (await site.event(ModelEvaluated, 3)).updated.accuracy < 0.5
    async with shop.at_new_gateway():
        assert (await shop.in_round(3)).round == 1

    _, shown = await run_command(site.system.server, "run", "show", site.run)
    assert f"{eve} in round 2" in shown

    code, said = await run_command(site.system.server, "round", "start", site.run, "--without", eve)

    assert code == 0
    assert said.startswith(f"round 4 of birds took out the labels of {eve}")
    assert (await site.model_when(lambda model: model.round == 4)).answers == 8
    assert (await site.event(RoundClosed, 3)).reason == "operator"
    await shop.refuses("has no labels", visitors=[eve])
    await shop.refuses("has no visitor 'nobody'", visitors=["nobody"])
    await replayed(site, path := tmp_path / "run.jsonl", "all")
    recording = load_recording(path)
    log = log_of(recording.events)
    withheld = next(line for line in log.splitlines() if "clearly below the best so far, so pages keep round 1" in line)
    assert "no clear change" not in withheld
    assert eve not in removable_visitors(shop.started, recording.events)
    assert f"round 4: new model without {eve}; it rests on 8 labels" in log
    what_if = WhatIf(recording)
    assert [row.accuracy for row in what_if.by_round(OtherAggregation(without=[eve]))] == [1] * 4
    assert what_if.by_user(2, OtherAggregation())[-1].accuracy == 1
    with pytest.raises(FedbusError, match="do not fit"):
        what_if.by_round(OtherAggregation(strategy="fedavg"))


async def test_pages_lose_a_visitors_labels_although_later_rounds_are_withheld(shop, site):
    await shop.start(1)
    await shop.answer("ann")
    before_bob = await site.model_when(lambda model: model.round == 1)
    await shop.answer("bob")
    await site.model_when(lambda model: model.round == 2)
    await shop.answer("eve", lies=True)
    await site.event(ModelEvaluated, 4)
    bob = (await site.event(UpdateSubmitted, 2)).client

    said = await take_out(shop.bus, site.run, visitors=[bob])

    assert "pages get round 1 until" in said
    assert (await site.event(ModelEvaluated, 5)).updated.accuracy < 0.5
    assert (await shop.in_round(6)).weights == before_bob.weights


async def test_a_request_that_no_agent_carries_out_is_not_confirmed(bus, monkeypatch):
    monkeypatch.setattr(undo, "DONE_WAIT_S", 0.1)
    with pytest.raises(undo.UndoPendingError):
        await undo._wait_until_done(bus, "quiet", 2, RoundPlanned)
    await bus.publish(RoundFailed(run="quiet", round=2, reason="no memory"))
    monkeypatch.setattr(undo, "DONE_WAIT_S", 30)
    with pytest.raises(RoundRefusedError, match="no memory"):
        await undo._wait_until_done(bus, "quiet", 2, ModelPublished)


async def test_only_an_administrator_takes_out_a_round_and_going_back_restores_its_sums(shop, site, tmp_path):
    await shop.start(1)
    await shop.answer("ann")
    await shop.answer("bob")
    good = await site.model_when(lambda model: model.round == 2)
    admin = await shop.token("admin")
    for token in (site.token, await shop.token("train")):
        assert await shop.status(token, "/runs/birds/removals", {"rounds": [1]}) == 403
        assert await shop.status(token, "/runs/birds/back", {"round": 1}) == 403
    for rounds in ([], [0], [9], [1] * 101):
        assert await shop.status(admin, "/runs/birds/removals", {"rounds": rounds}) == 400

    await shop.in_round(3)
    assert await shop.status(admin, "/runs/birds/removals", {"rounds": [1, 2]}) == 201
    assert (await shop.in_round(5)).weights == shop.started.base_model
    assert await shop.status(admin, "/runs/birds/back", {"round": 2}) == 201
    assert (await shop.in_round(6)).weights == good.weights
    await shop.answer("cy")

    assert (await site.model_when(lambda model: model.round == 6)).answers == 6
    undone = [entry for entry in (await read_audit_trail(shop.bus)).entries if entry.by.startswith("the admin token")]
    assert [entry.detail for entry in undone] == ["took out round 1, round 2", "went back to round 2"]
    await replayed(site, path := tmp_path / "run.jsonl", "all")
    assert all(row.loss == row.recorded_loss for row in WhatIf(load_recording(path)).by_round(OtherAggregation()))
    with pytest.raises(RunFileError, match="do not fit"):
        await successor_of(shop.bus, shop.started, None, {"strategy": "fedavg"})


@pytest.mark.parametrize("photos", ["held_out", "trusted"])
async def test_a_successor_keeps_the_labels_of_visitors(shop, site, tmp_path, photos):
    await shop.start(1, photos)
    await shop.answer("ann")
    await shop.answer("bob")
    used = await site.model_when(lambda model: model.round == 2)
    await cancel_run(shop.bus, site.run)
    assert (await successor_of(shop.bus, shop.started, 0, {})).prepared.sources.sums == shop.started.server_state
    with pytest.raises(RunFileError) as refused:
        await successor_of(shop.bus, shop.started, None, {"sources": {"trusted": tmp_path}})
    assert refused.value.hint.startswith("repeat the command that started birds, with a new name and with `sources.tr")

    successor = (await successor_of(shop.bus, shop.started, None, {})).prepared
    later = await begin_run(shop.bus, "later", successor.config, successor.sources, first_round=True)
    before, after = [np.frombuffer(await shop.bus.objects.get(ref), "<f4") for ref in (used.weights, later.base_model)]
    np.testing.assert_allclose(after, before, rtol=0.01)
    site.run = "later"
    site.token, record = new_token("train", run="later")
    await shop.bus.tokens.put(record)
    assert (await shop.in_round(1)).answers == 4
    await shop.answer("cy")
    assert (await site.model_when(lambda model: model.round == 1)).answers == 6
    # The earlier run's round 1 is not this run's.
    await shop.in_round(2)
    await take_out(shop.bus, "later", rounds=[1])
    model = await site.model_when(lambda model: model.round >= 2)
    assert (model.answers, model.trusted) == (4, shop.started.head.trusted)
    await replayed(site, tmp_path / "run.jsonl", "all")


async def test_a_masked_round_is_taken_out_without_its_helper(shop, site, tmp_path):
    token, record = new_token("help", helper="north")
    await shop.bus.tokens.put(record)
    async with background(Helper(lambda: Address(site.url, token), HelperFolder(tmp_path / "north", "north")).serve()):
        await shop.start(10, masked=True, protection={"helpers": ["north"]})
        await asyncio.gather(*(shop.answer(f"v{at}") for at in range(11)))
        assert (await site.model_when(lambda model: model.round == 1)).answers == 20
    await shop.refuses("hides each visitor in birds", visitors=[(await site.event(UpdateSubmitted)).client])

    await take_out(shop.bus, site.run, rounds=[1])

    assert (await shop.in_round(4)).answers == 0
    assert "too few visitors for a masked sum" in (await site.event(RoundFailed)).reason
    await replayed(site, tmp_path / "run.jsonl")


@pytest.mark.usefixtures("two_kept_rounds")
async def test_old_parts_are_refused_but_the_way_back_to_the_shared_model_stays(shop, site, monkeypatch):
    monkeypatch.setattr(memory, "MAX_PARTS", 4)
    await shop.start(1)
    for number in range(1, 7):
        await shop.answer(f"v{number}", lies=number > 1)
    await site.event(ModelEvaluated, 7)
    await shop.in_round(7)
    await prune(site)

    await shop.refuses("only a total of the labels before round 5", rounds=[4])
    with pytest.raises(RoundRefusedError, match="no longer keeps the class sums"):
        await go_back(shop.bus, site.run, 2)
    await go_back(shop.bus, site.run, 1)
    await shop.in_round(8)
    await shop.answer("ann")

    assert (await site.model_when(lambda model: model.round == 8)).answers == 4
    await site.verify()


async def test_tokens_for_training_and_watching_read_no_sums_and_no_trusted_examples(shop, site):
    await shop.start(1, photos="trusted")
    await shop.answer("ann")
    assert (await shop.in_round(2)).trusted == 20
    published, submitted = await site.event(ModelPublished), await site.event(UpdateSubmitted)
    secrets = (shop.started.server_state, published.server_state, submitted.update, shop.photos)
    train, watch = await shop.token("train"), await shop.token("watch")

    async def check() -> None:
        assert await shop.status(train, f"/objects/{published.model.sha256}") == 200
        for token in (site.token, train, watch):
            assert [await shop.status(token, path_of(ref)) for ref in secrets] == [404] * 4

    await check()
    await cancel_run(shop.bus, site.run)
    await shop.refuses("has ended", rounds=[1])
    async with shop.at_new_gateway():
        await check()


async def test_impossible_sums_are_rejected_and_the_other_answers_count(shop, site, tmp_path):
    await shop.start(3)
    await shop.answer("ann")
    await shop.answer("bob")
    await shop.answer("eve", factor=1_000)

    assert (await site.model_when(lambda model: model.round == 1)).answers == 4
    assert (await site.event(RoundClosed, 1)).rejected == 1
    await replayed(site, tmp_path / "run.jsonl", "all")
