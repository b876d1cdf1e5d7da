"""Serve the dashboard for the folder of a sweep, in a separate process and for this machine only.

The page is the viewer of recordings, a single HTML file. It polls the sweep's state file, and fetches the recording of
a run when the user opens it.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import shlex
import signal
from collections.abc import Iterator
from html import escape
from pathlib import Path

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.trustedhost import TrustedHostMiddleware
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, PlainTextResponse, Response
from starlette.routing import Route

from fedbus.agents.runtime.bundled_files import missing_page_hint
from fedbus.agents.runtime.web import Listener, listening, serving
from fedbus.experiments.running.recordings import RUNS
from fedbus.experiments.running.subprocesses import start_child
from fedbus.experiments.sweeps.state_file import STATE
from fedbus.reports.write import VIEWER
from fedbus.simulation.workers.processes import end_child
from fedbus.system.chromium import PageMissingError

HOST = "127.0.0.1"
"""Only programs on this machine reach the server, because it asks for no token."""
HEADERS = {"Cache-Control": "no-store", "X-Content-Type-Options": "nosniff", "X-Frame-Options": "DENY"}
END_REPLY_S = 60.0
"""Seconds after which a waiting request for ``/end`` gets an empty response. Firefox would give up after 300."""
_RECORDING = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]*\.jsonl\.gz")
_POLICY = "default-src 'none';"
"""Beginning of the viewer's Content-Security-Policy, which allows no connections at all, as suits a local file."""


def page_of(folder: Path) -> str:
    """Return the dashboard as HTML, for the sweep in this folder.

    Raises:
        PageMissingError: the dashboard has not been built.
    """
    if not VIEWER.is_file():
        raise PageMissingError("the dashboard is not built", hint=missing_page_hint())
    # Allow connections to this server.
    page = VIEWER.read_text(encoding="utf-8").replace(_POLICY, f"{_POLICY} connect-src 'self';", 1)
    # The page puts the folder into the shell commands that it suggests.
    mark = f'<meta name="fedbus-sweep" content="{escape(shlex.quote(str(folder)))}" />'
    return page.replace("<title>", f"{mark}\n    <title>", 1)


def application(folder: Path, page: str, ending: asyncio.Event) -> Starlette:
    """Return an application with the dashboard, the state of the sweep and its recordings.

    Args:
        page: the result of ``page_of``.
        ending: set when the server is about to end. The requests that wait at ``/end`` then get the last state. Polling
            could miss it, because browsers slow down the timers of hidden pages to one call a minute.
    """

    def dashboard(_: Request) -> Response:
        return HTMLResponse(page, headers=HEADERS)

    def state(_: Request) -> Response:
        return _file(folder / STATE)

    async def end(_: Request) -> Response:
        try:
            await asyncio.wait_for(ending.wait(), END_REPLY_S)
        except TimeoutError:
            return Response(status_code=204, headers=HEADERS)
        return _file(folder / STATE)

    def recording(request: Request) -> Response:
        name = request.path_params["name"]
        return _file(folder / RUNS / name) if _RECORDING.fullmatch(name) else _missing()

    routes = [
        Route("/", dashboard),
        Route(f"/{STATE}", state),
        Route("/end", end),
        Route(f"/{RUNS}/{{name}}", recording),
    ]
    # Without a check of the Host header, a foreign page could read the results through DNS rebinding.
    hosts = Middleware(TrustedHostMiddleware, allowed_hosts=[HOST, "localhost"], www_redirect=False)
    return Starlette(routes=routes, middleware=[hosts])


@contextlib.contextmanager
def dashboard_of(folder: Path) -> Iterator[str]:
    """Serve the dashboard within the block, and yield its URL. At the end, open pages get the last state.

    Raises:
        PageMissingError: the dashboard has not been built.
    """
    page = page_of(folder)
    # The child has its own copy of the socket, so this process closes its copy at once.
    with listening(HOST, 0, hint="close another program") as listener:
        process = start_child(_serve, folder, page, listener, daemon=True)
        url = listener.url
    try:
        yield url
    finally:
        process.terminate()
        end_child(process)


def _serve(folder: Path, page: str, listener: Listener) -> None:
    async def until_terminated() -> None:
        ending = asyncio.Event()
        terminated = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, terminated.set)
        async with serving(application(folder, page, ending), listener, stop=ending):
            await terminated.wait()

    asyncio.run(until_terminated())


def _file(path: Path) -> Response:
    return FileResponse(path, headers=HEADERS) if path.is_file() else _missing()


def _missing() -> Response:
    return PlainTextResponse("not found\n", 404, headers=HEADERS)
