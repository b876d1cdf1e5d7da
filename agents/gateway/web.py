"""Assemble the gateway's ASGI application from its paths, its static files and its security headers."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from importlib.metadata import version
from pathlib import Path

from starlette.applications import Starlette
from starlette.datastructures import Headers, MutableHeaders
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, JSONResponse, PlainTextResponse, Response
from starlette.routing import BaseRoute, Mount, Route, WebSocketRoute, request_response
from starlette.staticfiles import StaticFiles
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fedbus.agents.core.client_protocol.access import Grant
from fedbus.agents.gateway.access import GRANT, aborted_with_token
from fedbus.agents.gateway.client_package import ClientPackage
from fedbus.agents.gateway.client_paths import ClientPaths
from fedbus.agents.gateway.core_driver import CoreDriver
from fedbus.agents.gateway.cross_origin import PUBLIC_HEADERS, CrossOrigin
from fedbus.agents.gateway.erasures import follow_erasures
from fedbus.agents.gateway.event_feed import EventFeed
from fedbus.agents.gateway.helpers import HelperPaths, for_helper
from fedbus.agents.gateway.host_guard import HostGuard, own_names
from fedbus.agents.gateway.objects import ObjectPaths
from fedbus.agents.gateway.receipts import ReceiptPath
from fedbus.agents.gateway.request_body import Handler
from fedbus.agents.gateway.run_preview import PreviewPath
from fedbus.agents.gateway.second_process import for_first_process
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.shared_model import ModelPath
from fedbus.agents.gateway.site_presence import SitePresence
from fedbus.agents.gateway.sites import SitePaths
from fedbus.agents.gateway.websocket import ClientSocket
from fedbus.agents.runtime.metric_values import MetricSource, MetricValue, expose
from fedbus.agents.runtime.metrics import Telemetry
from fedbus.bus.process.tasks import background

HASHED_FOLDER = "assets"
"""The folder of files whose names contain a hash of their content, so that browsers can keep them."""
NOT_BUILT_PAGE = """<!doctype html><meta charset="utf-8"><title>fedbus</title>
<h1>The dashboard is not built</h1>
<p>The gateway works and native clients can train, but there is no dashboard in {directory}.</p>
<p>Build it: <code>npm ci &amp;&amp; npm run build</code> in <code>browser_client/</code>,
or set <code>FEDBUS_GATEWAY_STATIC_DIR</code>.</p>
"""
CONTENT_POLICY = (
    "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'; connect-src 'self'; "
    "img-src 'self'; style-src 'self'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)
SECURITY_HEADERS = {
    "Content-Security-Policy": CONTENT_POLICY,
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
}
ISOLATION_HEADERS = {
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Embedder-Policy": "require-corp",
    "Cross-Origin-Resource-Policy": "same-origin",
}
"""Headers for cross-origin isolation, without which browsers do not let a page train with several threads."""


class DashboardFiles(StaticFiles):
    """Serves the compressed file ``NAME.gz``, if it exists, instead of ``NAME`` to browsers that accept gzip."""

    def file_response(
        self, full_path: str | os.PathLike[str], stat_result: os.stat_result, scope: Scope, status_code: int = 200
    ) -> Response:
        """Return the response with the file, or status 304 if the browser has it."""
        path = Path(full_path)
        zipped = path.with_name(f"{path.name}.gz")
        if not zipped.is_file():
            return self._cached(super().file_response(path, stat_result, scope, status_code), path)
        accepts_gzip = "gzip" in Headers(scope=scope).get("accept-encoding", "")
        if not accepts_gzip:
            response = super().file_response(path, stat_result, scope, status_code)
        else:
            response = super().file_response(zipped, zipped.stat(), scope, status_code)
            if response.status_code != 304:
                response.headers["Content-Encoding"] = "gzip"
                response.headers["Content-Type"] = FileResponse(path).headers["content-type"]
        response.headers.add_vary_header("Accept-Encoding")
        return self._cached(response, path)

    @staticmethod
    def _cached(response: Response, path: Path) -> Response:
        if path.parent.name == HASHED_FOLDER:
            response.headers["Cache-Control"] = "public, max-age=31536000, immutable"
        return response


class WithHeaders:
    """Adds headers to every HTTP response of ``app``.

    Browsers must revalidate a response before each reuse, unless it has its own ``Cache-Control`` header.

    Args:
        is_public: returns whether every page may read a path. That includes a refusal, so that the page can show it.
    """

    def __init__(self, app: ASGIApp, headers: Mapping[str, str], is_public: Callable[[str], bool]) -> None:
        self._app = app
        self._is_public = is_public
        self._headers = headers

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""

        async def with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                headers.update(self._headers)
                if self._is_public(scope["path"]):
                    headers.update(PUBLIC_HEADERS)
                headers.setdefault("Cache-Control", "no-cache")
            await send(message)

        await self._app(scope, receive, with_headers if scope["type"] == "http" else send)


def _metric_values(driver: CoreDriver, objects: ObjectPaths, feed: EventFeed) -> list[MetricValue]:
    """Return the gateway's own metrics."""
    core, pool, updates = driver.core, driver.core.pool, driver.core.updates
    gauges = {
        "clients": (len(core.clients), "connected clients"),
        "leases": (len(pool.leases), "tasks that clients work on"),
        "task_requests": (len(pool.scheduler), "requests of clients that wait for a task"),
        "ready": (len(pool.scheduler), "earlier name of fedbus_gateway_task_requests"),
        "spooled_bytes": (core.uploads.reserved_bytes, "announced bytes of unfinished uploads"),
        "watchers": (feed.watchers, "open event feeds"),
        "sequence": (driver.runs.sequence, "sequence of the latest event that the gateway has read"),
    }
    counters = {
        "granted": (pool.granted, "tasks assigned to clients"),
        "returned": (pool.returned, "leases that ended before their task was over"),
        "accepted": (updates.accepted, "updates accepted"),
        "rejected": (updates.rejected_count, "updates rejected as invalid"),
        "rejections_unrecorded": (
            updates.unrecorded,
            "rejections without an event, because the run is over or the task already has enough such events",
        ),
        "unwritten": (updates.unrecorded, "earlier name of fedbus_gateway_rejections_unrecorded_total"),
        "uploaded_bytes": (core.uploads.received_bytes + updates.whole_bytes, "bytes of updates received from clients"),
        "served_bytes": (objects.served_bytes, "bytes of objects sent to clients"),
    }
    return [
        *(MetricValue(f"gateway_{name}", text, value) for name, (value, text) in gauges.items()),
        *(MetricValue(f"gateway_{name}", text, value, counter=True) for name, (value, text) in counters.items()),
    ]


def _transport_security(settings: GatewaySettings) -> dict[str, str]:
    """Return the HSTS header if the operator requests one and the gateway serves TLS.

    Browsers apply it to every port of the host, so it would also break other services there that use plain HTTP. For
    the same reason the gateway does not send ``max-age=0`` by default: that would revoke the HSTS of another service.
    ``FEDBUS_GATEWAY_HSTS_S=0`` does so on request."""
    if settings.tls_cert is None or settings.hsts_s is None:
        return {}
    return {"Strict-Transport-Security": f"max-age={settings.hsts_s}"}


Routing = Callable[[CoreDriver, list[BaseRoute]], AbstractAsyncContextManager[list[BaseRoute]]]
"""How a feature adds or removes paths: it gets the gateway's own routes, and yields those to serve."""


@asynccontextmanager
async def application(driver: CoreDriver, stop: asyncio.Event, routing: Routing) -> AsyncIterator[ASGIApp]:
    """Yield the application; ``stop`` ends its event feeds, which would otherwise keep the server from stopping."""
    settings = driver.settings

    def is_open() -> bool:
        return driver.access.table.is_open

    origins = driver.access.origins
    package = ClientPaths(ClientPackage(settings.static_dir), origins)
    presence = SitePresence(driver)
    objects = ObjectPaths(driver, presence)
    feed = EventFeed(driver, stop)
    helpers = HelperPaths(driver, stop)
    sites = SitePaths(driver, presence, stop)
    source = MetricSource(lambda: _metric_values(driver, objects, feed), lambda: driver.core.is_caught_up)
    expose(source)

    async def runs(request: Request) -> Response:
        try:
            await driver.wait_for_recall()
        except TimeoutError:
            return PlainTextResponse("the gateway is still reading the runs\n", 503, {"Retry-After": "1"})
        return JSONResponse(driver.runs.as_json(request.scope[GRANT].run))

    # Clients that may see the examples may also see these two parts of the dataset. The rest is secret.
    async def standardisation(request: Request) -> Response:
        dataset = await driver.documents.dataset_of(request.path_params["run"])
        return JSONResponse(dataset and dataset.scaling and dataset.scaling.model_dump(mode="json"))

    async def schema(request: Request) -> Response:
        dataset = await driver.documents.dataset_of(request.path_params["run"])
        return JSONResponse(dataset and dataset.table and dataset.table.model_dump(mode="json"))

    async def clients(_: Request) -> Response:
        return JSONResponse(driver.client_list())

    async def me(request: Request) -> Response:
        grant: Grant = request.scope[GRANT]
        about = {
            "role": grant.role,
            "steers": settings.may_manage_runs(driver.bus.connection.settings),
            "version": version("fedbus"),
        }
        return JSONResponse(about | ({} if grant.run is None else {"run": grant.run}))

    async def not_upgraded(_: Request) -> Response:
        text = "this path needs a WebSocket: the proxy does not forward WebSocket upgrades\n"
        return PlainTextResponse(text, 426, {"Upgrade": "websocket"})

    async def not_built(_: Request) -> Response:
        return HTMLResponse(NOT_BUILT_PAGE.format(directory=settings.static_dir.name), 503)

    guard, endpoint = driver.access.guard, request_response
    dashboard: BaseRoute = Route("/", not_built)
    if (settings.static_dir / "index.html").is_file():
        dashboard = Mount("/", DashboardFiles(directory=settings.static_dir, html=True))

    def of_helper(path: str, handler: Handler, method: str = "POST") -> Route:
        return Route(f"/helpers/{{helper}}/{path}", guard("help", endpoint(for_helper(handler))), methods=[method])

    def of_site(path: str, handler: Handler, method: str = "POST") -> Route:
        served = for_first_process(driver, sites.served(handler))
        return Route(f"/site/{path}", guard("site", endpoint(served)), methods=[method])

    routes = [
        *Telemetry("gateway", [source], driver.bus).routes(guard=partial(guard, "watch")),
        Route("/me", guard("watch", endpoint(me), one_run=True)),
        Route("/runs", guard("watch", endpoint(runs), one_run=True), methods=["GET"]),
        Route("/runs/{run}/events", guard("any", feed, one_run=True)),
        Route("/runs/{run}/standardisation", guard("train", endpoint(standardisation), one_run=True)),
        Route("/runs/{run}/model", guard("train", endpoint(ModelPath(driver).get), one_run=True)),
        Route("/runs/{run}/receipts/{round:int}", guard("train", endpoint(ReceiptPath(driver).get), one_run=True)),
        Route("/runs/{run}/preview", guard("train", endpoint(PreviewPath(driver).get), one_run=True)),
        Route("/runs/{run}/schema", guard("train", endpoint(schema), one_run=True)),
        Route("/objects/{sha256}", guard("any", aborted_with_token(endpoint(objects.__call__)), one_run=True)),
        Route("/clients", guard("admin", endpoint(clients))),
        of_helper("runs", helpers.runs, "GET"),
        of_helper("statements", helpers.statement),
        of_helper("checks", helpers.check),
        of_helper("sums", helpers.sum),
        Route("/sites", guard("watch", endpoint(sites.states))),
        of_site("runs", sites.runs, "GET"),
        of_site("summary", sites.summary),
        of_site("status", sites.status),
        of_site("joined", sites.joined),
        of_site("evaluations", sites.evaluation),
        WebSocketRoute("/ws", ClientSocket(driver, origins).__call__),
        Route("/ws", not_upgraded),
        *package.routes(),
        # An earlier name of a path above, for dashboards that were opened before an upgrade.
        Route("/runs/{run}/scaling", guard("train", endpoint(standardisation), one_run=True)),
        dashboard,
    ]
    headers = SECURITY_HEADERS | (ISOLATION_HEADERS if settings.isolation else {}) | _transport_security(settings)
    names = own_names(settings.host, settings.hosts)
    async with (
        routing(driver, routes) as served,
        background(presence.serve()),
        background(follow_erasures(driver, objects, presence)),
    ):
        post_paths = [it.path_regex for it in served if isinstance(it, Route) and "POST" in (it.methods or ())]
        shared = CrossOrigin(Starlette(routes=served), origins, package.is_public)
        yield WithHeaders(HostGuard(shared, names, post_paths, is_open=is_open), headers, package.is_public)
