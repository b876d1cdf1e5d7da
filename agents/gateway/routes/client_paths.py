"""The public HTTP paths for the npm package ``fedbus-client``."""

from __future__ import annotations

import asyncio
import re
from importlib.metadata import version

from pydantic import Field
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, RedirectResponse, Response
from starlette.routing import Route

from fedbus.agents.core.client_protocol.messages import Hello
from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION
from fedbus.agents.gateway.routes.client_package import NAME, ClientNotBuiltError, ClientPackage
from fedbus.agents.gateway.transport.cross_origin import OriginRule
from fedbus.bus.schemas.values import Frozen

_TARBALL = re.compile(rf"/{NAME}(-[^/]+)?\.tgz")
INFO_PATH = "/client.json"


class ClientInfo(Frozen):
    """The response to ``GET /client.json``. A page reads it first, because a refused WebSocket gives no reason."""

    version: str = Field(description="version of fedbus")
    protocols: tuple[int, ...] = Field(description="versions of the client protocol that the gateway accepts")
    # Without this field, an outdated package would report an invalid response instead of its version.
    hello: tuple[str, ...] = Field(description="fields that the gateway accepts in `hello`; it rejects others")
    origin_allowed: bool = Field(description="the page that asks may connect")
    package: str = Field(description="file name of the tarball for npm")


class ClientPaths:
    """The endpoints. They need no token."""

    def __init__(self, package: ClientPackage, origins: OriginRule) -> None:
        self._package = package
        self._origins = origins
        self._version = version("fedbus")
        self._public = {INFO_PATH}
        for name in package.files:
            self._public.update((f"/{name}", f"/{name}.gz"))
        self._packing = asyncio.Lock()
        self._packed: bytes | None = None

    def routes(self) -> list[Route]:
        """Return the routes. The package's unpacked files need none, because the dashboard's route serves them."""
        return [
            Route(INFO_PATH, self._info),
            Route(f"/{NAME}.tgz", self._redirect),
            Route(f"/{NAME}-{{version}}.tgz", self._tarball),
        ]

    def is_public(self, path: str) -> bool:
        """Return whether pages of every origin may read this path."""
        return path in self._public or _TARBALL.fullmatch(path) is not None

    async def _info(self, request: Request) -> Response:
        info = ClientInfo(
            version=self._version,
            protocols=(PROTOCOL_VERSION,),
            hello=tuple(Hello.model_fields),
            origin_allowed=self._origins.allows(request.headers),
            package=self._package.tarball_name,
        )
        return JSONResponse(info.model_dump(mode="json"), headers={"Cache-Control": "no-store"})

    async def _redirect(self, _: Request) -> Response:
        # The address is relative, so it is also right behind a proxy with TLS or a path prefix.
        return RedirectResponse(self._package.tarball_name, 302)

    async def _tarball(self, request: Request) -> Response:
        """Serve the package for ``npm install``. The first request packs it, and later ones reuse the bytes."""
        if request.path_params["version"] != self._package.version:
            return PlainTextResponse(f"this gateway has only {self._package.tarball_name}\n", 404)
        try:
            async with self._packing:
                if self._packed is None:
                    self._packed = await asyncio.to_thread(self._package.tarball)
        except ClientNotBuiltError as error:
            return PlainTextResponse(f"{error.with_hint} [{error.code}]\n", 503)
        return Response(self._packed, media_type="application/gzip")
