"""Serve the modules that Python imports in the tab of a site."""

from __future__ import annotations

import asyncio
import hashlib

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from fedbus.agents.gateway.tab_modules import pack_tab_modules


class TabModulesPath:
    """The endpoint. It needs no token, because the public wheel for sites has the same modules."""

    def __init__(self) -> None:
        self._packing = asyncio.Lock()
        self._content = b""
        self._tag = ""

    def route(self) -> Route:
        """Return the route. Its first request packs the modules."""
        return Route("/fedbus-tab.zip", self._download)

    async def _download(self, request: Request) -> Response:
        async with self._packing:
            if not self._content:
                self._content = await asyncio.to_thread(pack_tab_modules)
                self._tag = f'"{hashlib.sha256(self._content).hexdigest()}"'
        headers = {"ETag": self._tag}
        if self._tag in request.headers.get("if-none-match", ""):
            return Response(status_code=304, headers=headers)
        return Response(self._content, media_type="application/zip", headers=headers)
