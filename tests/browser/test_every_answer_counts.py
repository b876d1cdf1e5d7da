"""With class sums, each answer of a visitor is sent at once and counts once, whatever happens to page and gateway."""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import pytest_asyncio
from playwright.async_api import Browser, Page, expect

from fedbus.agents.client.objects import ClientObjects
from fedbus.agents.client.trainer import EngineTrainer
from fedbus.agents.core.client_protocol import messages as m
from fedbus.agents.core.learning.class_sums import ClassSums
from fedbus.agents.core.learning.task import TaskResult
from fedbus.agents.core.privacy.client_rules import ClientPolicy, check_task
from fedbus.agents.core.privacy.client_uploads import TaskUpload, uploads_for
from fedbus.agents.core.schemas.events import ModelPublished, RoundPlanned, TaskAssigned, UpdateSubmitted
from fedbus.agents.core.schemas.results import UpdateMetrics
from fedbus.agents.core.schemas.task_spec import TaskSpec
from fedbus.agents.runtime.address import Address
from fedbus.api.run_settings import request_of
from fedbus.data.preparing.options import Preparation
from fedbus.preparing.datasets.from_files import prepare_data
from fedbus.preparing.preparer import RunPreparer
from fedbus.replays.verify import verify_run
from fedbus.runs.undo import go_back
from fedbus.starting.begin import begin_run
from tests.broker.gateway.test_undo import colours  # noqa: F401
from tests.broker.gateway.test_visitors import queue_up
from tests.browser.any_page import HELPERS, School, school_with_site
from tests.browser.test_element import button
from tests.browser.test_visitors_in_any_page import check_traffic, delete_all, element, part
from tests.browser.visitor_machine import CLASSES, PLACES, Machine
from tests.conftest import wait_for
from tests.support.visitors import Visitor, start_visitor_run

pytestmark = [pytest.mark.asyncio(loop_scope="session"), pytest.mark.large]

OUTAGE = "net::ERR|503|unreachable|WebSocket connection"
SCRIPT = """async ([gateway, token]) => {
  const { join, Model } = await import(`${gateway}/client.js`);
  window.client = join(gateway, { token, consent: () => window.agreed ?? true });
  window.predict = async () => (await Model.shared(gateway, { token })).predict(['we']);
  // A number stands for a text, which has its binary digits as words.
  const textOf = (number) => number.toString(2).replaceAll(0, 'we ').replaceAll(1, 'a ');
  window.add = (numbers, label = 0) => client.add(numbers.map(textOf), numbers.map(() => label));
  // `fault` is what happens to the next update.
  const { send } = WebSocket.prototype;
  WebSocket.prototype.send = function (frame) {
    const fault = typeof frame === 'string' ? null : window.fault;
    if (fault) window.fault = null;
    if (fault === 'damaged') frame[frame.length - 8] ^= 1;
    if (fault === 'unanswered') this.onmessage = null;
    if (fault !== 'lost') send.call(this, frame);
    if (fault === 'unanswered' || fault === 'lost') client.stop();
  };
}"""


class Scripted(Visitor):
    """A visitor whose examples all have the last class."""

    async def encoded(self, place: m.Assignment, examples: int = 1, corrected: int = 0, delta: Any = 0) -> TaskUpload:
        spec = TaskSpec.model_validate_json(await self.get(f"/objects/{place.task.spec.sha256}"))
        width = (spec.sums - 1) // len(CLASSES) - 1
        sums = ClassSums.of(np.eye(examples, width), [1] * examples, len(CLASSES))
        counts = {"examples": examples, "trained_images": examples, "mismatched_images": 0}
        metrics = UpdateMetrics(predictions=(), own_examples=True, **counts)
        result = TaskResult(np.zeros(0, np.float32), metrics, None, sums=sums.integers())
        return uploads_for(spec, check_task(place.task, spec, ClientPolicy())).encode(place.task, result)


@dataclass
class Run:
    """One test's run."""

    school: School
    chromium: Browser
    encoder: Path
    name: str = ""
    token: str = ""

    async def start(self, name: str, places: Any = 2, **settings: Any) -> None:
        self.name, self.token = name, await self.school.token(name)
        settings = {"model": self.encoder, "classes": CLASSES, "strategy": "class-sums", **settings}
        await start_visitor_run(self.school.system.bus, name, places, **settings)

    def other(self, name: str = "other", address: str = "127.0.0.1") -> Scripted:
        return Scripted(self.school.site.gateway, self.token, name, address)

    @contextlib.asynccontextmanager
    async def page(self, gateway: str = "") -> AsyncIterator[Page]:
        async with self.school.site.visit(self.chromium) as visitor:
            await self.load(visitor.page, gateway)
            yield visitor.page
            if gateway:
                # Requests fail while this gateway is down or starting.
                visitor.errors[:] = [error for error in visitor.errors if not re.search(OUTAGE, error)]

    async def load(self, page: Page, gateway: str = "") -> None:
        await page.goto(f"{self.school.site.origin}/blank.html")
        await page.evaluate(SCRIPT, [gateway or self.school.site.gateway, self.token])

    async def event(self, kind: type, count: int = 1) -> Any:
        return (await self.school.system.events_until(self.name, kind, count=count))[-1]

    async def answers_in_model(self, count: int = 1) -> int:
        published = await self.event(ModelPublished, count)
        assert not (await verify_run(self.school.system.bus, self.name)).problems
        return published.head.answers


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


@pytest.fixture(scope="module")
def encoder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    from transformers import DistilBertConfig, DistilBertModel

    from tests.unit.artifacts.test_text_classifier import SIZES, with_tokenizer

    folder = tmp_path_factory.mktemp("encoder")
    DistilBertModel(DistilBertConfig(dim=16, n_layers=1, n_heads=2, hidden_dim=8, **SIZES)).save_pretrained(folder)
    return with_tokenizer(folder)


@pytest.fixture
def run(school: School, chromium: Browser, encoder: Path) -> Run:
    return Run(school, chromium, encoder)


async def shows(page: Page, arrived: int, answers: str = "arrived") -> None:
    status = "client.state.visitor?.status"
    await page.wait_for_function(f"{status}.answers === '{answers}' && {status}.arrived === {arrived}")


async def answer(page: Page, *numbers: int) -> None:
    """Give the answers with these numbers, which count from 1. Wait until each has arrived."""
    for number in numbers:
        await page.evaluate(f"add([{number}])")
        await shows(page, number)


async def answer_and_fail(page: Page, number: int, fault: str) -> None:
    await page.evaluate(f"window.fault = '{fault}'; add([{number}])")
    await page.wait_for_function("fault === null")


@pytest.mark.full
async def test_a_visitor_who_answers_three_times_and_leaves_has_given_three_answers(run: Run) -> None:
    await run.start("three")
    async with run.school.site.visit(run.chromium) as visitor:
        page = visitor.page
        await run.load(page)
        await page.evaluate("predict()")
        await page.evaluate("window.agreed = new Promise((resolve) => (window.agree = resolve)); void add([1])")
        await wait_for(lambda: "trainer" in visitor.workers, within_s=120)
        assert not visitor.sockets, "the model opens during the consent, but nothing is sent"

        await page.evaluate("agree(true)")
        await answer(page, 1, 2, 3)
        assert await page.evaluate("client.state.visitor.missing") == 1
        assert visitor.workers.count("trainer") == 1
    check_traffic(visitor)
    await run.other().visit()
    assert await run.answers_in_model() == 3 + 1


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("strategy", ["class-sums", "fedavg"])
@pytest.mark.in_ci("class-sums-0")
async def test_the_server_counts_what_the_page_shows(run: Run, strategy: str, seed: int) -> None:
    await run.start(f"{strategy}-{seed}", PLACES, strategy=strategy)
    has_sums = strategy == "class-sums"
    other = run.other if has_sums else partial(Visitor, run.school.site.gateway, run.token)
    machine = Machine(run.school, run.name, other, has_sums=has_sums, seed=seed)
    async with machine.gateway:
        path = await machine.start_gateway()
        async with run.school.site.visit(run.chromium, path, token=run.token) as visitor:
            await machine.play(visitor.page, steps=30 if seed else 12)
            # Requests fail while the gateway is down or starting.
            visitor.errors[:] = [error for error in visitor.errors if not re.search(OUTAGE, error)]


@pytest.mark.full
async def test_an_early_page_finds_its_run_and_says_what_stays_in_the_model(run: Run) -> None:
    async with run.school.site.visit(
        run.chromium, element(run.school), token=await run.school.token("late")
    ) as visitor:
        page = visitor.page
        await expect(part(page, "offer")).to_contain_text("There is no active run")
        await run.start("late", 1)
        await page.get_by_label("Your text").fill("we")
        await part(page, "ask").click()
        await button(page, "Right").click()
        await button(page, "Agree").click()
        await expect(part(page, "version")).to_have_text("Version 1")
        first = await part(page, "caption").locator("strong").inner_text()
        await part(page, "edit").click()
        await expect(part(page, "panel")).to_contain_text("does not take back what the model has learned")
        await part(page, "panel").locator("select").select_option(next(name for name in CLASSES if name != first))
        await button(page, "Save").click()
        await expect(part(page, "example")).to_contain_text(f"✓ arrivedYour earlier answer “{first}” still counts.")

        pseudonym = (await run.event(UpdateSubmitted)).client
        await delete_all(page)
        await expect(page.get_by_text(pseudonym)).to_be_visible()
        await page.reload()
        await expect(page.get_by_text(pseudonym)).to_be_visible()


async def test_three_masked_answers_count_in_a_sum_of_ten_visitors(run: Run) -> None:
    async with run.school.helpers():
        await run.start("masked", 10, masked=True, protection={"helpers": HELPERS})
        async with run.page() as page:
            await answer(page, 1, 2, 3)
        await asyncio.gather(*(run.other(f"other-{at}").visit() for at in range(9)))
        assert await run.answers_in_model() == 3 + 9
    third = await run.event(UpdateSubmitted, 3)
    assert (third.encoding, third.metrics.examples, third.metrics.judged) == ("masked", 1, 0)


@pytest.mark.full
async def test_answers_count_once_although_updates_and_acknowledgements_get_lost(run: Run) -> None:
    await run.start("faults")
    async with run.page() as page:
        await answer_and_fail(page, 1, "unanswered")
        await run.event(UpdateSubmitted)
        await run.load(page)
        await shows(page, 1)
        await answer_and_fail(page, 2, "damaged")
        await shows(page, 2)

        await answer_and_fail(page, 3, "unanswered")
        await run.event(UpdateSubmitted, 4)
        await run.other().visit()
        assert await run.answers_in_model() == 3 + 1

        await run.load(page)
        await answer(page, 4)
        await answer_and_fail(page, 5, "lost")
        await run.other().visit()
        assert await run.answers_in_model(2) == 4 + 2

        await run.load(page)
        await shows(page, 5)
        await run.other().visit()
        assert await run.answers_in_model(3) == 5 + 3


@pytest.mark.full
async def test_two_tabs_hear_of_a_round_that_was_dropped_while_the_gateway_was_down(run: Run) -> None:
    await run.start("restart")
    system, origins = run.school.system, [run.school.site.origin]
    await asyncio.gather(run.other("a").visit(), run.other("b").visit())
    await run.event(RoundPlanned, 2)
    async with contextlib.AsyncExitStack() as browser:
        async with system.gateway(origins=origins) as url:
            first = await browser.enter_async_context(run.page(url))
            second = await first.context.new_page()
            await run.load(second, url)
            await asyncio.gather(first.evaluate("add([1])"), second.evaluate("add([2])"))
            await shows(first, 2)
        await go_back(system.bus, run.name, 0)
        await run.event(RoundPlanned, 3)
        async with system.gateway(origins=origins, port=int(url.rpartition(":")[2])):
            await first.evaluate("add([3])")
            await shows(first, 1)
            assert await first.evaluate("[client.state.visitor.model, client.state.visitor.status.dropped]") == [0, 2]
            await first.evaluate("add([1])")
            await shows(first, 2)
            number = await run.other().visit()
            assert await run.answers_in_model(number - 1) == 2 + 1


@pytest.mark.full
async def test_a_full_browser_makes_room_and_a_full_round_passes_answers_on(run: Run) -> None:
    await run.start("faithful", examples_per_user=150)
    async with run.page() as page:
        await page.evaluate("add([...Array(200).keys()])")
        await shows(page, 150, "nextRound")
        await run.other().visit()
        await run.event(RoundPlanned, 2)
        await page.evaluate("add([200])")
        await shows(page, 200)
    await run.other().visit()
    assert await run.answers_in_model(2) == 201 + 2


async def test_an_address_is_limited_by_visitors_and_a_visitor_by_updates(run: Run) -> None:
    await run.start("limits", {"places": 4, "per_address": 2}, examples_per_user=1)
    first, second, third = (run.other(name, "127.0.0.2") for name in "abc")
    assert [await each.visit() for each in (first, first, second, second)] == [1] * 4
    async with first.connected(), third.connected():
        await queue_up(first)
        await queue_up(third)
        assert [await run.other(name).visit() for name in "de"] == [1, 1]
        assert [(await each.receive(m.Assignment)).task.round for each in (first, third)] == [2, 2]
    assert await run.answers_in_model() == 4


@pytest.mark.full
async def test_a_tab_and_a_native_client_send_the_same_sums_of_a_simulated_user(
    run: Run, request: pytest.FixtureRequest, tmp_path: Path
) -> None:
    folder, bus = request.getfixturevalue("colours"), run.school.system.bus
    prepare_data(Preparation(folder / "photos", tmp_path / "data", held_out=0.2, model=folder / "artifacts"))
    settings = {"strategy": "class-sums", "users": 1, "examples_per_user": 12}
    with contextlib.closing(RunPreparer()) as preparer:
        prepared = preparer.prepare(request_of(settings, tmp_path / "data" / "users", folder / "artifacts"))
        await begin_run(bus, "simulated", prepared.config, prepared.sources, first_round=True)
    run.name, run.token = "simulated", await run.school.token("simulated")

    objects = ClientObjects(Address(run.school.site.gateway, run.token), tmp_path)
    native = await EngineTrainer(objects).run(await run.event(TaskAssigned), lambda _: None)
    await objects.close()
    async with run.page():
        assert await run.answers_in_model() == 12

    of_tab = await bus.objects.get((await run.event(UpdateSubmitted)).update)
    first, second = (np.frombuffer(data, "<i8") / 2**32 for data in (of_tab, native.data))
    np.testing.assert_allclose(first, second, rtol=0.01, atol=0.05)


@pytest.mark.full
async def test_beside_the_shared_model_a_later_answer_starts_no_worker(run: Run) -> None:
    await run.start("quick")
    async with run.page() as page:
        load = "async ([at, token]) => { model = await (await import(`${at}/client.js`)).Model.shared(at, {token}) }"
        await page.evaluate(load, [run.school.site.gateway, run.token])
        await answer(page, 1)
        workers = []
        page.on("worker", lambda worker: workers.append(worker))
        await answer(page, 2)
        assert not workers

        await page.evaluate("model.close()")
        await answer(page, 3)
        assert workers
