"""``Client`` of fedbus-client in a page of another site: consent, pause and stop, failures, and own examples."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import httpx2
import pytest
import pytest_asyncio
from playwright.async_api import Browser, Route

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, UpdateSubmitted
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.core.schemas.results import blank_metrics
from fedbus.bus.schemas.tokens import id_of
from tests.browser.any_page import HELPERS, School, Visitor, school_with_site
from tests.browser.any_page_steps import until
from tests.browser.system import TOKEN
from tests.browser.test_protected_runs import USED_ROUNDS
from tests.conftest import wait_for

pytestmark = pytest.mark.asyncio(loop_scope="session")
CREATE = """async ([files, gateway, options]) => {
  const { Client } = await import(`${files}/client.js`);
  window.offers = [];
  const consent = (offer) => new Promise((answer) => offers.push({ ...offer, answer }));
  window.client = new Client(gateway, { consent, device: 'wasm', ...options });
  window.phase = () => client.state.phase;
  window.state = ({ error: e } = client.state) => ({ ...client.state, error: e && { ...e, message: e.message } });
  const gray = Array.from({ length: 28 * 28 }, (_, at) => (at * at * 31 + at) % 251);
  window.picture = new ImageData(new Uint8ClampedArray(gray.flatMap((value) => [value, value, value, 255])), 28);
}"""
PICTURE = bytes((at * at * 31 + at) % 251 for at in range(28 * 28))
USE = "client.use([picture], ['bag'])"
OWN = "Your images and their labels stay in this browser"


@pytest_asyncio.fixture(scope="module", loop_scope="session")
async def school(tmp_path_factory: pytest.TempPathFactory, client_page: Path) -> AsyncIterator[School]:
    async with school_with_site(tmp_path_factory.mktemp("school"), client_page) as running:
        yield running


@dataclass
class Tab:
    """A visitor whose page has a ``client``. The test answers each of its ``offers``."""

    visitor: Visitor

    async def do(self, script: str) -> Any:
        return await self.visitor.page.evaluate(script)

    async def reaches(self, phase: str, condition: str = "true") -> dict[str, Any]:
        """Wait for a phase, and return the state. Another failure than an expected one ends the wait, too."""
        await until(self.visitor.page, f"phase() === 'failed' || phase() === '{phase}' && {condition}")
        state: dict[str, Any] = await self.do("state()")
        assert state["phase"] == phase, state
        return state

    async def offer(self, number: int) -> dict[str, Any]:
        """Wait for an offer, which counts from 1."""
        await self.reaches("asking", f"offers.length === {number}")
        offer: dict[str, Any] = await self.do("({ ...offers.at(-1), answer: null })")
        return offer

    async def answer(self, number: int, *, agrees: bool = True) -> str:
        """Answer an offer, and return its text."""
        text: str = (await self.offer(number))["text"]
        await self.do(f"offers.at(-1).answer({json.dumps(agrees)})")
        return text

    async def join(self) -> str:
        await self.do("client.start()")
        return await self.answer(1)

    async def failure(self) -> str:
        """Wait for a failure, which the console must show too, and return it as one text."""
        error = (await self.reaches("failed"))["error"]
        await wait_for(lambda: any(error["message"] in line for line in self.visitor.errors))
        self.visitor.errors.clear()
        return "{code}: {message} {hint}".format(**error)

    @contextlib.asynccontextmanager
    async def slow_downloads(self) -> AsyncIterator[None]:
        """Hold the downloads of tasks until the block ends, so that a task stays in training."""
        go = asyncio.Event()

        async def hold(route: Route) -> None:
            if any(not socket.is_closed() for socket in self.visitor.sockets):
                await go.wait()
            await route.continue_()

        await self.visitor.page.route("**/objects/*", hold)
        yield
        go.set()

    def sent(self, kind: str) -> list[dict[str, Any]]:
        messages = (json.loads(frame) for frame in self.visitor.frames if isinstance(frame, str))
        return [message for message in messages if message["type"] == kind]


@contextlib.asynccontextmanager
async def tab(school: School, browser: Browser, token: str, gateway: str = "", **options: str) -> AsyncIterator[Tab]:
    files = school.site.gateway
    async with school.site.visit(browser) as visitor:
        await visitor.page.evaluate(CREATE, [files, gateway or files, {"token": token, **options}])
        yield Tab(visitor)


async def own_updates(school: School, run: str) -> list[int]:
    """Wait for the end of a run, and return the round of each update that was trained on own examples."""
    events = await school.system.events_until(run, RunFinished)
    return [event.round for event in events if isinstance(event, UpdateSubmitted) and event.metrics.own_examples]


async def leases(gateway: str) -> int:
    async with httpx2.AsyncClient(trust_env=False, headers={"Authorization": f"Bearer {TOKEN}"}) as http:
        metrics = (await http.get(f"{gateway}/metrics")).text
    return int(float(metrics.split("\nfedbus_gateway_leases")[1].split()[0]))


async def test_before_consent_the_page_only_reads_the_offer(school: School, chromium: Browser) -> None:
    async with tab(school, chromium, await school.start("declined", go=False)) as page:
        visitor = page.visitor
        assert len(visitor.requests) == 2, "the page and client.js"
        await page.do("client.start(), client.stop(), client.start()")
        offer = await page.offer(1)
        assert (offer["gateway"], offer["runs"]) == (f"{school.site.gateway}/", ["declined"])
        assert "the model (less than 1 MB)" in offer["text"]
        # The value of a dialog's button is not a yes.
        await page.do("offers[0].answer('cancel')")
        await page.reaches("declined")
        read = [(each.method, urlsplit(each.url).path.split("/")[1]) for each in visitor.requests[2:]]
        assert read == [("GET", path) for path in ("client.json", "me", "runs", "objects")]

        await page.do("client.start()")
        await page.offer(2)
        await page.do("client.stop(), offers[1].answer(true), client.start()")
        await page.answer(3, agrees=False)
        await page.reaches("declined")
        assert (visitor.workers, visitor.sockets) == ([], [])
        stored = "[await caches.keys(), await indexedDB.databases(), localStorage.length + sessionStorage.length]"
        assert await page.do(f"async () => {stored}") == [[], [], 0]
        assert await visitor.page.context.cookies() == []


@pytest.mark.full
async def test_a_client_pauses_stops_and_starts_until_the_run_is_over(school: School, chromium: Browser) -> None:
    token = await school.start("pauses", users=3)
    async with (
        school.system.gateway(origins=[school.site.origin]) as gateway,
        tab(school, chromium, token, gateway) as page,
    ):
        async with page.slow_downloads():
            await page.join()
            await page.reaches("training")
            await page.do("client.stop()")
            await page.reaches("idle")
            await wait_for(lambda: not page.visitor.page.workers and page.visitor.sockets[0].is_closed())

            async def is_free() -> bool:
                return await leases(gateway) == 0

            # After a lost connection, the gateway would keep the lease for longer.
            await wait_for(is_free, within_s=10)
            await page.do("client.start()")
            await page.reaches("training")
            await page.do("client.pause()")
        state = await page.reaches("paused", "client.state.updates > 0")
        assert (state["updates"], state["run"], state["round"], state["share"]) == (1, "pauses", 1, 1)
        await page.do("client.start()")
        assert (await page.reaches("finished"))["updates"] == 3
        await wait_for(lambda: not page.visitor.page.workers)
        await page.do("client.start()")
        await page.reaches("finished")
        assert (await page.do("offers.length"), len(page.visitor.sockets)) == (1, 3)


@pytest.mark.large
@pytest.mark.full
async def test_a_client_returns_after_a_restart_of_the_gateway_and_after_pagehide(
    school: School, chromium: Browser
) -> None:
    async with contextlib.AsyncExitStack() as first:
        gateway = await first.enter_async_context(school.system.gateway(origins=[school.site.origin]))
        async with tab(school, chromium, await school.start("returns", go=False), gateway) as page:
            await page.join()
            await page.reaches("waiting")
            await first.aclose()
            await page.reaches("connecting")
            async with school.system.gateway(origins=[school.site.origin], port=urlsplit(gateway).port):
                await page.reaches("waiting")
                async with page.slow_downloads():
                    await school.system.bus.publish(RoundStarted(run="returns", round=1))
                    await page.reaches("training")
                    await page.do("dispatchEvent(new PageTransitionEvent('pagehide', { persisted: true }))")
                    await wait_for(lambda: page.sent("leave"))
                assert (await page.reaches("finished"))["updates"] == 2
            page.visitor.errors[:] = [line for line in page.visitor.errors if "ERR_CONNECTION" not in line]


async def test_each_refusal_says_what_to_do_before_anybody_is_asked(school: School, chromium: Browser) -> None:
    token, site = await school.start("refusals", go=False), school.site
    watching = await school.token("refusals", "watch")
    async with school.system.gateway() as closed, tab(school, chromium, token) as page:
        cases = [
            (closed, token, "origin_refused", f"--origin {site.origin}"),
            (site.gateway, "wrong", "token", "fedbus token create"),
            (site.gateway, "", "token", "fedbus token create"),
            (site.gateway, watching, "role", "may watch, but not train"),
            (site.origin, token, "unreachable", f"answers at {site.origin}/"),
            (urlsplit(site.gateway).netloc, token, "options", "must begin with https://"),
            (urlsplit(site.origin).netloc, token, "options", "must begin with https://"),
        ]
        for gateway, given, code, advice in cases:
            await page.visitor.page.evaluate(CREATE, [site.gateway, gateway, {"token": given}])
            await page.do("client.start()")
            failure = await page.failure()
            assert failure.startswith(f"{code}: ")
            assert advice in failure
            assert await page.do("offers.length") == 0
        misspelt = "try { new client.constructor('/', { consent() {}, tokn: '' }) } catch (error) { error.message }"
        assert await page.do(misspelt) == "A client has no option `tokn`."
        assert not [
            each for each in page.visitor.requests if site.origin in each.url and "authorization" in each.headers
        ]


@pytest.mark.large
@pytest.mark.full
async def test_a_client_is_told_that_it_was_replaced_or_its_token_revoked(school: School, chromium: Browser) -> None:
    token = await school.start("same-name", go=False)
    async with (
        tab(school, chromium, token, name="kiosk") as first,
        tab(school, chromium, token, name="kiosk") as second,
    ):
        for page in (first, second):
            await page.join()
            await page.reaches("waiting")
        assert "Visitors with the same `name` replace each other" in await first.failure()
        await school.system.bus.tokens.revoke(id_of(token))
        assert (await second.failure()).startswith("token: ")
        await wait_for(lambda: not second.visitor.page.workers)


@pytest.mark.large
async def test_a_copy_of_the_package_says_that_its_gateway_is_newer(school: School, chromium: Browser) -> None:
    info = {"version": "9.0", "protocols": [PROTOCOL_VERSION + 1], "hello": [], "origin_allowed": True, "package": ""}
    async with tab(school, chromium, await school.start("newer")) as page:
        await page.visitor.page.route("**/client.json", lambda route: route.fulfill(json=info))
        await page.do("client.start()")
        assert (await page.failure()).startswith("version: This package cannot train for fedbus 9.0: upgrade this")
        assert not page.sent("hello")


async def test_own_examples_train_once_a_round_after_consent_and_never_leave(school: School, chromium: Browser) -> None:
    async with tab(school, chromium, await school.start("own", rounds=2, go=False)) as page:
        for labels in ("['zebra']", "[10]", "[]"):
            assert await page.do(f"client.use([picture], {labels}).catch(({{ code }}) => code)") == "labels"
        await page.do("client.start()")
        assert OWN not in (await page.offer(1))["text"]
        # The first question is still open, and its answer must not count for the examples.
        await page.do(USE)
        await page.answer(1)
        await page.offer(2)
        assert page.visitor.sockets == []
        text = await page.answer(2)
        assert OWN in text
        assert "Other visitors can download the model" in text
        await page.reaches("waiting")
        await page.do("client.use([picture, picture], ['bag', 8])")
        await page.do("""() => {
          const end = client.subscribe(() => client.state.updates > 0 && (end(), client.stop(), client.start()));
          client.subscribe(() => client.state.own && (window.ownRounds ??= new Set()).add(client.state.round));
        }""")
        await school.system.bus.publish(RoundStarted(run="own", round=1))
        await page.reaches("finished")
        assert await own_updates(school, "own") == await page.do("[...ownRounds]") == [1, 2]
        assert await page.do("offers.length") == 2
    assert {each.method for each in page.visitor.requests} <= {"GET", "HEAD"}
    sent = b"".join(frame.encode() if isinstance(frame, str) else frame for frame in page.visitor.frames)
    assert PICTURE[100:116] not in sent


@pytest.mark.large
async def test_examples_that_are_declined_or_withdrawn_are_not_trained_on(school: School, chromium: Browser) -> None:
    async with tab(school, chromium, await school.start("withdrawn", go=False)) as page:
        await page.join()
        await page.reaches("waiting")
        await page.do(USE)
        assert OWN in await page.answer(2, agrees=False)
        await page.reaches("declined")
        await page.do("client.start()")
        await page.answer(3)
        await page.reaches("waiting")
        async with page.slow_downloads():
            await school.system.bus.publish(RoundStarted(run="withdrawn", round=1))
            await page.reaches("training")
            await page.do("client.use([], [])")
        await page.reaches("finished")
        assert await own_updates(school, "withdrawn") == []
        assert await page.do(f"{USE}.catch(({{ code }}) => code)") == "no_run"


async def test_own_examples_shape_no_state_that_the_next_visitor_downloads(school: School, chromium: Browser) -> None:
    async with tab(school, chromium, await school.start("scaffold", strategy="scaffold")) as page:
        await page.do(USE)
        await page.do("void client.subscribe(() => (window.error ??= client.state.error))")
        assert OWN in await page.join()
        assert await own_updates(school, "scaffold") == []
        assert await page.do("error.code") == "examples_unused"
        assert "other visitors can download" in await page.do("error.message")


@pytest.mark.large
@pytest.mark.full
async def test_a_protected_run_gets_own_examples_as_often_as_its_terms_allow_and_no_figures_about_them(
    school: School, chromium: Browser
) -> None:
    token = await school.start(
        "noisy", users=20, rounds=4, fraction=0.5, protection={"helpers": HELPERS, "noise": 0.5, "force": True}
    )
    async with school.helpers(), tab(school, chromium, token) as page:
        await page.do(USE)
        await page.do("void client.subscribe(() => (window.error ??= client.state.error))")
        text = await page.join()
        assert OWN in text
        assert "only the sum of at least 10 updates, with noise" in text
        assert (await page.reaches("finished"))["updates"] == 40
        assert await page.do(USED_ROUNDS) == [[1, 2]]
        assert "as often as the run's terms allow" in await page.do("error.message")
        events = await school.system.events_until("noisy", RunFinished)
    assert events[-1].model_dump()["status"] == "completed"
    assert {event.metrics for event in events if isinstance(event, UpdateSubmitted)} == {blank_metrics("browser")}
    assert {(each["images_seen"], len(each)) for each in page.sent("progress")} == {(0, 4)}
    assert not page.sent("task.failed")


@pytest.mark.large
async def test_a_protected_run_gets_masked_updates_and_a_later_plain_run_is_refused(
    tmp_path: Path, client_page: Path, chromium: Browser
) -> None:
    async with contextlib.AsyncExitStack() as stack:
        school = await stack.enter_async_context(school_with_site(tmp_path, client_page))
        await school.start("masked", protection={"helpers": HELPERS, "min_users": 2, "noise": 0})
        page = await stack.enter_async_context(tab(school, chromium, await school.token(None)))
        await page.do("client.start()")
        await page.reaches("waiting")
        assert await page.do("offers.length") == 0, "the terms are unknown until the helpers have signed them"
        await stack.enter_async_context(school.helpers())
        assert "What the model learns" in str((await page.offer(1))["unprotected"])
        assert "at least 0.5 is required" in await page.do(f"{USE}.catch(({{ message }}) => message)")
        assert "The operator and the helper north would have to work together" in await page.answer(1)
        events = await school.system.events_until("masked", RunFinished)
        assert [event.metrics for event in events if isinstance(event, UpdateSubmitted)] == [
            blank_metrics("browser")
        ] * 2
        assert isinstance(events[-1], RunFinished)
        assert events[-1].status == "completed"
        await school.start("plain")
        state = await page.reaches("waiting", "client.state.error")
        assert (state["error"]["code"], state["updates"]) == ("run_refused", 2)
        assert "has no secure aggregation" in state["error"]["message"]
