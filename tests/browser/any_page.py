"""Serve another site than the gateway's, and visit its pages: the support for tests of fedbus-client.

The site is at ``localhost:P`` and the gateway at ``127.0.0.1:Q``, so they are different origins and different sites.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from playwright.async_api import Browser, ConsoleMessage, Dialog, Page, WebSocket, Worker
from playwright.async_api import Error as PageError
from playwright.async_api import Request as PageRequest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import FileResponse, Response
from starlette.routing import Route

from fedbus.agents.core.schemas.events import RoundStarted
from fedbus.agents.core.schemas.run_config import RunConfig
from fedbus.agents.helper.folder import HelperFolder
from fedbus.agents.helper.service import Helper
from fedbus.agents.runtime.address import Address
from fedbus.agents.runtime.bundled_files import DEFAULT_ARTIFACTS
from fedbus.agents.runtime.web import listening, serving
from fedbus.bus.schemas.tokens import TokenRole, new_token
from fedbus.starting.begin import start_run
from tests.browser.conftest import ISOLATION, MEDIA_TYPES, WAIT_MS
from tests.browser.system import DEADLINE_S, System, whole_system
from tests.support.builders import config
from tests.support.small_data import sources

EXAMPLES = Path(__file__).parents[2] / "examples" / "any_page"
PERCEPTRON = DEFAULT_ARTIFACTS.with_name("perceptron")
"""The smallest of the shipped models."""
HELPERS = ("own", "north")
EXAMPLE_GATEWAY, EXAMPLE_TOKEN = "https://school.example", "TOKEN"


@dataclass
class Visitor:
    """A page in a browser context of its own, and what has happened in it."""

    page: Page
    agrees: bool = True
    """The answer to ``confirm``."""
    questions: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    """Uncaught errors, and errors in the console. A test removes those that it expects."""
    hints: list[str] = field(default_factory=list)
    """What the element has told the page's owner in the console."""
    requests: list[PageRequest] = field(default_factory=list)
    sockets: list[WebSocket] = field(default_factory=list)
    frames: list[str | bytes] = field(default_factory=list)
    """What the page has sent through its sockets."""
    workers: list[str] = field(default_factory=list)
    """The names of all workers that have started."""

    def __post_init__(self) -> None:
        self.page.on("dialog", self._answer)
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("console", self._log)
        self.page.on("request", lambda request: self.requests.append(request))
        self.page.on("websocket", self._listen)
        self.page.on("worker", self._name)

    async def _name(self, worker: Worker) -> None:
        with contextlib.suppress(PageError):
            self.workers.append(await worker.evaluate("self.name"))

    async def _answer(self, dialog: Dialog) -> None:
        self.questions.append(dialog.message)
        await (dialog.accept() if self.agrees else dialog.dismiss())

    def _log(self, message: ConsoleMessage) -> None:
        if message.text.startswith("<fedbus-client>"):
            self.hints.append(message.text)
        if message.type == "error" and not message.location["url"].endswith("/favicon.ico"):
            self.errors.append(f"{message.text} ({message.location['url']})")

    def _listen(self, socket: WebSocket) -> None:
        self.sockets.append(socket)
        socket.on("framesent", lambda frame: self.frames.append(frame))


@dataclass
class ForeignSite:
    """Serves the examples, ``folders`` and ``texts``. Pages get the gateway's address and the visitor's token."""

    origin: str
    gateway: str = ""
    """The address from which pages import the package."""
    folders: dict[str, Path] = field(default_factory=lambda: {"": EXAMPLES, "perceptron/": PERCEPTRON})
    """Folders by the beginning of their path, such as ``cnn/``."""
    texts: dict[str, str] = field(default_factory=lambda: {"blank.html": "<!doctype html><title>Blank</title>"})
    """Further files by their path."""
    token: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)

    @contextlib.asynccontextmanager
    async def visit(
        self, browser: Browser, path: str = "blank.html", *, token: str = "", isolated: bool = False, policy: str = ""
    ) -> AsyncIterator[Visitor]:
        """Open a page as a new visitor. The test fails at the end of the block if ``errors`` is not empty.

        ``policy`` is a Content-Security-Policy. The token and the headers apply until the next visit.
        """
        self.token = token
        self.headers = (ISOLATION if isolated else {}) | ({"Content-Security-Policy": policy} if policy else {})
        async with await browser.new_context() as context:
            context.set_default_timeout(WAIT_MS)
            visitor = Visitor(await context.new_page())
            try:
                await visitor.page.goto(f"{self.origin}/{path}")
                yield visitor
            except Exception as error:
                error.add_note(f"{path} logged: {visitor.errors}")
                raise
            assert not visitor.errors, visitor.errors

    async def respond(self, request: Request) -> Response:
        path = request.path_params["path"]
        media_type = MEDIA_TYPES.get(Path(path).suffix)
        files = (folder / path.removeprefix(start) for start, folder in self.folders.items() if path.startswith(start))
        file = next((file for file in files if file.is_file()), None)
        if path in self.texts:
            text = self.texts[path]
        elif file is None:
            return Response(status_code=404)
        elif file.suffix == ".html" or file.parent == EXAMPLES:
            text = file.read_text()
        else:
            return FileResponse(file, media_type=media_type, headers=self.headers)
        return Response(self.fill_in(text), media_type=media_type, headers=self.headers)

    def fill_in(self, text: str) -> str:
        """Return an example with the real gateway and token."""
        return text.replace(EXAMPLE_GATEWAY, self.gateway).replace(EXAMPLE_TOKEN, self.token)


@contextlib.asynccontextmanager
async def foreign_site() -> AsyncIterator[ForeignSite]:
    """Serve a site on a free port."""
    with listening("127.0.0.1", 0, hint="") as listener:
        site = ForeignSite(listener.url.replace("127.0.0.1", "localhost"))
        async with serving(Starlette(routes=[Route("/{path:path}", site.respond)]), listener, stop=asyncio.Event()):
            yield site


@dataclass
class School:
    """A whole system, and a foreign site that its gateway allows."""

    system: System
    site: ForeignSite

    async def token(self, run: str | None, role: TokenRole = "train") -> str:
        """Return a new token for one run, or with ``None`` for all."""
        token, record = new_token(role, run=run)
        await self.system.bus.tokens.put(record)
        return token

    async def start(self, run: str, *, users: int = 2, rounds: int = 1, go: bool = True, **settings: object) -> str:
        """Start a small run of the perceptron, and return a token for it. With ``go``, also start its first round."""
        base = config(rounds=rounds, users=users, deadline_s=DEADLINE_S).model_dump(exclude_unset=True)
        chosen = RunConfig.model_validate({**base, "images_per_user": 4, **settings})
        await start_run(self.system.bus, run, chosen, sources(PERCEPTRON))
        if go:
            await self.system.bus.publish(RoundStarted(run=run, round=1))
        return await self.token(run)

    @contextlib.asynccontextmanager
    async def helpers(self) -> AsyncIterator[None]:
        """Run the ``HELPERS`` of protected runs until the block ends."""
        async with asyncio.TaskGroup() as group, contextlib.AsyncExitStack() as stack:
            for name in HELPERS:
                token, record = new_token("help", helper=name)
                await self.system.bus.tokens.put(record)
                address = partial(Address, self.site.gateway, token)
                stack.callback(
                    group.create_task(Helper(address, HelperFolder(self.system.folder / name, name)).serve()).cancel
                )
            yield


@contextlib.asynccontextmanager
async def school_with_site(folder: Path, client_page: Path) -> AsyncIterator[School]:
    """Run a system and a foreign site. Tests of one module can share them, since each token opens only its run."""
    async with (
        foreign_site() as site,
        whole_system(folder, client_page) as system,
        system.gateway(origins=[site.origin]) as site.gateway,
    ):
        yield School(system, site)
