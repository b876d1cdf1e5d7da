"""Assemble the gateway's ASGI application. Its routes show every path with the kind of thing that it serves."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import FileResponse, PlainTextResponse, Response
from starlette.routing import BaseRoute, Route, WebSocketRoute, request_response
from starlette.types import ASGIApp

from fedbus.agents.core.extensions import extension_modules
from fedbus.agents.gateway.driver.core_driver import CoreDriver
from fedbus.agents.gateway.routes.client_package import ClientPackage
from fedbus.agents.gateway.routes.client_paths import ClientPaths
from fedbus.agents.gateway.routes.erasures import follow_erasures
from fedbus.agents.gateway.routes.event_feed import EventFeed
from fedbus.agents.gateway.routes.helpers import HelperPaths, for_helper
from fedbus.agents.gateway.routes.info_paths import InfoPaths
from fedbus.agents.gateway.routes.objects import ObjectPaths
from fedbus.agents.gateway.routes.second_process import for_first_process
from fedbus.agents.gateway.routes.site_presence import SitePresence
from fedbus.agents.gateway.routes.site_wheel_paths import SiteWheelPaths
from fedbus.agents.gateway.routes.sites import SitePaths
from fedbus.agents.gateway.routes.tab_modules_path import TabModulesPath
from fedbus.agents.gateway.routes.websocket import ClientSocket
from fedbus.agents.gateway.transport.access import aborted_with_token, public
from fedbus.agents.gateway.transport.cross_origin import CrossOrigin
from fedbus.agents.gateway.transport.host_guard import HostGuard, own_names
from fedbus.agents.gateway.transport.security_headers import headers_for
from fedbus.agents.runtime.metric_values import MetricSource, MetricValue, expose
from fedbus.agents.runtime.metrics import Telemetry
from fedbus.agents.runtime.request_body import Handler
from fedbus.agents.runtime.response_headers import WithHeaders
from fedbus.agents.runtime.static_files import dashboard_route
from fedbus.bus.errors import BrokerUnavailableError
from fedbus.bus.manual import manual_pages
from fedbus.bus.process.tasks import background


def _metric_values(driver: CoreDriver, objects: ObjectPaths, feed: EventFeed) -> list[MetricValue]:
    core = driver.core
    pool = driver.core.pool
    updates = driver.core.updates
    gauges = {
        "clients": (len(core.clients), "connected clients"),
        "leases": (len(pool.leases), "tasks that clients work on"),
        "task_requests": (len(pool.scheduler), "requests of clients that wait for a task"),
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
        # A small update arrives whole in one frame, and a large one as an upload in chunks.
        "uploaded_bytes": (core.uploads.received_bytes + updates.whole_bytes, "bytes of updates received from clients"),
        "served_bytes": (objects.served_bytes, "bytes of objects sent to clients"),
    }
    return [
        *(MetricValue(f"gateway_{name}", text, value) for name, (value, text) in gauges.items()),
        *(MetricValue(f"gateway_{name}", text, value, counter=True) for name, (value, text) in counters.items()),
    ]


Routing = Callable[[CoreDriver, list[BaseRoute]], AbstractAsyncContextManager[list[BaseRoute]]]
"""How a feature such as the dashboard changes the paths: it gets the gateway's routes, and yields those to serve."""


@asynccontextmanager
async def application(driver: CoreDriver, stop: asyncio.Event, routing: Routing) -> AsyncIterator[ASGIApp]:
    """Yield the application; ``stop`` ends its event feeds, which would otherwise keep the server from stopping."""
    settings = driver.settings

    def is_open() -> bool:
        """Return whether the gateway currently admits requests without a token."""
        return driver.access.table.is_open

    origins = driver.access.origins
    package = ClientPaths(ClientPackage(settings.static_dir), origins)
    presence = SitePresence(driver)
    objects = ObjectPaths(driver, presence)
    feed = EventFeed(driver, stop)
    helpers = HelperPaths(driver, stop)
    sites = SitePaths(driver, presence, stop)
    info = InfoPaths(driver)
    wheel = SiteWheelPaths(driver.access.versions.wheel)
    source = MetricSource(lambda: _metric_values(driver, objects, feed), lambda: driver.core.is_caught_up)
    expose(source)

    async def not_upgraded(_: Request) -> Response:
        text = "this path needs a WebSocket: the proxy does not forward WebSocket upgrades\n"
        return PlainTextResponse(text, 426, {"Upgrade": "websocket"})

    guard = driver.access.guard
    endpoint = request_response

    def of_helper(path: str, handler: Handler, method: str = "POST") -> Route:
        """Return a route that needs the token of the helper in its path."""
        return Route(
            f"/helpers/{{helper}}/{path}", guard("helper paths", endpoint(for_helper(handler))), methods=[method]
        )

    def of_site(path: str, handler: Handler, method: str = "POST") -> Route:
        """Return a route that serves only one process for each site, even if a second one has the same token."""
        served = for_first_process(driver, sites.served(handler))
        return Route(f"/site/{path}", guard("site paths", endpoint(served)), methods=[method])

    def of_dataset(path: str, handler: Handler) -> Route:
        """Return a route for a part of a run's dataset. Its response is null for an unknown run."""
        return Route(f"/runs/{{run}}/{path}", guard("inputs", endpoint(handler), without_run=endpoint(info.nothing)))

    routes = [
        *map(public, Telemetry("gateway", [source], driver.bus).routes(guard=partial(guard, "monitoring"))),
        Route("/me", guard("list", endpoint(info.me))),
        Route("/runs", guard("list", endpoint(info.runs)), methods=["GET"]),
        # A feed can wait for its run, and checks the rights for each event.
        Route("/runs/{run}/events", guard("outline", feed, without_run=feed)),
        of_dataset("standardisation", info.standardisation),
        *(route for extension in extension_modules("routes") for route in extension.routes(driver)),
        of_dataset("schema", info.schema),
        # ``ObjectPaths`` checks the rights for each object.
        Route("/objects/{sha256}", guard("outline", aborted_with_token(endpoint(objects.__call__)))),
        Route("/clients", guard("administration", endpoint(info.clients))),
        of_helper("runs", helpers.runs, "GET"),
        of_helper("statements", helpers.statement),
        of_helper("checks", helpers.check),
        of_helper("sums", helpers.sum),
        Route("/sites", guard("administration", endpoint(sites.states))),
        of_site("runs", sites.runs, "GET"),
        of_site("summary", sites.summary),
        of_site("status", sites.status),
        of_site("joined", sites.joined),
        of_site("rounds", sites.round),
        of_site("evaluations", sites.evaluation),
        # The token of a WebSocket comes with its first message.
        public(WebSocketRoute("/ws", ClientSocket(driver, origins).__call__)),
        public(Route("/ws", not_upgraded)),
        *map(public, [*package.routes(), _manual_route(), *wheel.routes(), TabModulesPath().route()]),
        public(dashboard_route(settings.static_dir)),
    ]
    names = own_names(settings.host, settings.hosts)
    async with (
        routing(driver, routes) as served,
        background(presence.serve()),
        background(follow_erasures(driver, objects, presence)),
    ):
        driver.access.guard_the_rest(served)
        http_routes = [route for route in served if isinstance(route, Route)]
        post_paths = [route.path_regex for route in http_routes if _takes_post(route)]
        app: ASGIApp = Starlette(routes=served, exception_handlers={BrokerUnavailableError: _without_broker})
        # A request passes these in reverse order.
        app = CrossOrigin(app, origins, package.is_public)
        app = HostGuard(app, names, post_paths, is_open=is_open)
        yield WithHeaders(app, headers_for(settings), package.is_public)


async def _without_broker(_request: Request, _error: Exception) -> Response:
    # The error's own text has the broker's address.
    return PlainTextResponse("the gateway cannot reach its broker [broker_unavailable]\n", 503, {"Retry-After": "1"})


def _takes_post(route: Route) -> bool:
    return route.methods is not None and "POST" in route.methods


def _manual_route() -> Route:
    """Return the route of the manual, to which messages link. It needs no token, because every wheel has the pages."""
    pages = manual_pages()

    async def page(request: Request) -> Response:
        name = f"docs/{request.path_params['page']}"
        if name not in pages:
            return PlainTextResponse("the manual has no such page; see docs/README.md\n", 404)
        # Some browsers would download text/markdown instead of showing it.
        return FileResponse(pages[name], media_type="text/plain")

    return Route("/docs/{page:path}", page)
