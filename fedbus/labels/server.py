"""Serve the review page for one label list, without a broker and only to this machine."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager
from pathlib import Path

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.routing import Mount, Route
from starlette.types import ASGIApp

from fedbus.agents.runtime.bundled_files import PAGE, missing_page_hint
from fedbus.agents.runtime.request_body import reporting_errors
from fedbus.agents.runtime.response_headers import SECURITY_HEADERS, WithHeaders
from fedbus.agents.runtime.static_files import DashboardFiles
from fedbus.agents.runtime.web import Listener, listening, serving
from fedbus.bus.errors import PortTakenError
from fedbus.bus.process.folder_locks import LOCK_PREFIX
from fedbus.bus.process.systems import lock_file
from fedbus.data.wording import some_of
from fedbus.labels.errors import LabelListError
from fedbus.labels.label_list import LabelList
from fedbus.labels.routes import get_review, get_thumbnail, post_corrections
from fedbus.labels.settings import ReviewSettings

HOST = "127.0.0.1"
REVIEW_PAGE = "review.html"


def application(labels: LabelList, token: str) -> ASGIApp:
    """Return the application. All but the page's own files need the token, since other accounts reach loopback too."""

    def route(method: str, path: str, handler: Callable[[LabelList, Request], Awaitable[Response]]) -> Route:
        async def guarded(request: Request) -> Response:
            return _refusal(request, token) or await handler(labels, request)

        return Route(path, reporting_errors(guarded), methods=[method])

    routes = [
        route("GET", "/labels", get_review),
        route("POST", "/labels", post_corrections),
        route("GET", "/labels/{photo}", get_thumbnail),
        Route("/", RedirectResponse(REVIEW_PAGE)),
        Mount("/", DashboardFiles(directory=PAGE, check_dir=False)),
    ]
    hosts = Middleware(TrustedHostMiddleware, allowed_hosts=[HOST, "localhost"], www_redirect=False)
    return WithHeaders(Starlette(routes=routes, middleware=[hosts]), SECURITY_HEADERS, lambda path: False)


_OTHER_TOKEN = (
    "open the whole address that the command or the site has printed, which is new after each start. "
    "This browser keeps any unsaved labels until then"
)


def _refusal(request: Request, token: str) -> Response | None:
    own_origin = f"http://{request.headers['host']}"
    if request.headers.get("origin", own_origin) != own_origin:
        return PlainTextResponse("only the review page may send this request [origin_refused]\n", 403)
    sent = request.headers.get("authorization", "")
    if not secrets.compare_digest(sent.encode(), f"Bearer {token}".encode()):
        return PlainTextResponse(f"{_OTHER_TOKEN} [token]\n", 401)
    return None


@asynccontextmanager
async def review_page(labels: LabelList) -> AsyncIterator[str]:
    """Serve the page within the block, and yield its address with a new token.

    Raises LabelListError if the list has no photos or is being served, or if the page is not built.
    """
    if not labels.exists():
        lists = sorted(str(store.with_suffix(".csv")) for store in ReviewSettings().review_folder.glob("*.sqlite"))
        hint = (
            f"choose {some_of(lists)}"
            if lists
            else "a run with a labeller writes one; go to the folder in which it ran"
        )
        raise LabelListError(f"{labels.path} is not the list of a run's labels", hint=hint)
    if not labels.store_path.is_file():
        message = f"the photos of {labels.path} are in {labels.store_path}, which does not exist"
        raise LabelListError(message, hint="run the command again that wrote the list; it keeps your labels")
    if not (PAGE / REVIEW_PAGE).is_file():
        raise LabelListError("the review page is not built", hint=f"{missing_page_hint()}, or edit {labels.path}")
    # While no page is served, another account can take the port, and get the token from a tab. So no token is reused.
    token = secrets.token_urlsafe(16)
    # Another thread or process may have locked the store, and a site's connection must not wait for that.
    with _only_page(labels), _listening(await asyncio.to_thread(_last_port, labels)) as listener:
        address = f"{listener.url}/{REVIEW_PAGE}#token={token}"
        await asyncio.to_thread(_remember, labels, listener, address)
        async with serving(application(labels, token), listener, stop=asyncio.Event()):
            yield address


def served_address(labels: LabelList) -> str:
    """Return the address at which a site or another command serves the page now, or an empty text."""
    if not labels.store_path.is_file():
        return ""
    with lock_file(_lock_of(labels)) as is_free:
        if is_free:
            return ""
    with labels.opened() as store:
        return store.address()


def _lock_of(labels: LabelList) -> Path:
    return labels.path.with_name(f"{LOCK_PREFIX}-{labels.path.stem}")


@contextmanager
def _only_page(labels: LabelList) -> Iterator[None]:
    """Refuse a second page. It would replace the list's port, and so cut a browser off from its unsaved labels."""
    with lock_file(_lock_of(labels)) as is_locked:
        if not is_locked:
            hint = "open the address that it has printed, or stop it with Ctrl-C"
            raise LabelListError(f"another command serves the review of {labels.path}", hint=hint)
        yield


def _last_port(labels: LabelList) -> int:
    with labels.opened() as store:
        return store.port()


def _remember(labels: LabelList, listener: Listener, address: str) -> None:
    with labels.opened() as store, store.locked():
        store.set_port(listener.socket.getsockname()[1])
        store.set_address(address)


@contextmanager
def _listening(last_port: int) -> Iterator[Listener]:
    """Listen on the list's last port if it is free. A browser gives unsaved labels only to a page from that port."""
    hint = "close another program"
    with ExitStack() as stack:
        try:
            listener = stack.enter_context(listening(HOST, last_port, hint=hint))
        except PortTakenError:
            listener = stack.enter_context(listening(HOST, 0, hint=hint))
        yield listener
