"""Serve the wheel that an invited site installs."""

from __future__ import annotations

from collections.abc import AsyncIterator

from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response, StreamingResponse
from starlette.routing import Route

from fedbus.agents.core.client_protocol.site_wheel_info import SITE_WHEEL_PATH
from fedbus.agents.gateway.site_wheel import WHEEL_NAME, OfferedWheel

_BLOCK_BYTES = 64 << 10
"""The wheel is sent in blocks, so that a slow download does not keep its own copy in the gateway's memory."""


class SiteWheelPaths:
    """The endpoints. They need no token, because pip would store it with the installed package."""

    def __init__(self, wheel: OfferedWheel) -> None:
        self._wheel = wheel

    def routes(self) -> list[Route]:
        """Return the routes."""
        return [Route(SITE_WHEEL_PATH, self._info), Route(f"/{WHEEL_NAME}", self._download)]

    async def _info(self, _: Request) -> Response:
        wheel = await self._wheel.packed()
        return JSONResponse(wheel.info.model_dump(), headers={"Cache-Control": "no-store"})

    async def _download(self, request: Request) -> Response:
        wheel = await self._wheel.packed()
        if request.path_params["version"] != wheel.version:
            text = f"this gateway now has {wheel.name}: ask the coordinator for a new invitation\n"
            return PlainTextResponse(text, 404)
        headers = {"Content-Length": str(len(wheel.content))}
        return StreamingResponse(_blocks(wheel.content), media_type="application/zip", headers=headers)


async def _blocks(content: bytes) -> AsyncIterator[bytes]:
    for start in range(0, len(content), _BLOCK_BYTES):
        yield content[start : start + _BLOCK_BYTES]
