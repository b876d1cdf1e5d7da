"""List the routes of the gateway's application, for the reference and for the test of the tokens' rights."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock, MagicMock, patch

from starlette.routing import Mount, Route, WebSocketRoute

from fedbus.agents.gateway import web
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.access import Access, Guarded
from fedbus.dashboard.routes import with_dashboard


def routes() -> Iterator[tuple[str, str]]:
    """Yield each method and path of the gateway's application, and its kind. A public path has none."""
    settings = GatewaySettings(static_dir=Path())
    driver = MagicMock(settings=settings, access=Access(settings, AsyncMock()))

    async def start() -> None:
        async with web.application(driver, asyncio.Event(), with_dashboard):
            pass

    with patch.object(web, "Starlette") as made, patch.object(web, "expose"):
        asyncio.run(start())
    for route in made.call_args.kwargs["routes"]:
        kind = route.app.kind if isinstance(route.app, Guarded) else ""
        if isinstance(route, WebSocketRoute):
            yield f"WS {route.path}", "tasks"
        elif isinstance(route, Route):
            yield f"{'POST' if route.methods and 'POST' in route.methods else 'GET'} {route.path}", kind
        elif isinstance(route, Mount):
            yield f"GET {route.path}/", ""
