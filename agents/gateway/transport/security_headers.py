"""Add the headers to the gateway's responses that tell browsers what its pages may load, and who may embed them."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from starlette.datastructures import MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.cross_origin import PUBLIC_HEADERS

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


def headers_for(settings: GatewaySettings) -> dict[str, str]:
    """Return the headers of every response."""
    isolation = ISOLATION_HEADERS if settings.isolation else {}
    return SECURITY_HEADERS | isolation | _transport_security(settings)


def _transport_security(settings: GatewaySettings) -> dict[str, str]:
    """Return the HSTS header if the operator requests one and the gateway serves TLS.

    Browsers apply it to every port of the host, so it would also break other services there that use plain HTTP. For
    the same reason the gateway does not send ``max-age=0`` by default: that would revoke the HSTS of another service.
    ``FEDBUS_GATEWAY_HSTS_S=0`` does so on request."""
    if settings.tls_cert is None or settings.hsts_s is None:
        return {}
    return {"Strict-Transport-Security": f"max-age={settings.hsts_s}"}


class WithHeaders:
    """Adds headers to every HTTP response of ``app``.

    Browsers must revalidate a response before each reuse, unless it has its own ``Cache-Control`` header.

    Args:
        is_public: returns whether pages of every origin may read a path. All responses on such a path get the CORS
            headers, even errors, so that the page can show them.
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
