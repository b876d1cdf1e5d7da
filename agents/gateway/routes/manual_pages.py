"""Serve the pages of the manual, to which messages in the dashboard and in other websites point."""

from __future__ import annotations

from starlette.requests import Request
from starlette.responses import FileResponse, PlainTextResponse, Response
from starlette.routing import Route

from fedbus.bus.manual import manual_pages


def manual_route() -> Route:
    """Return the route at which a pointer is a relative URL. It needs no token, because every wheel has the pages."""
    pages = manual_pages()

    async def page(request: Request) -> Response:
        file = pages.get(f"docs/{request.path_params['page']}")
        if file is None:
            return PlainTextResponse("the manual has no such page; see docs/README.md\n", 404)
        # Some browsers would download text/markdown instead of showing it.
        return FileResponse(file, media_type="text/plain")

    return Route("/docs/{page:path}", page)
