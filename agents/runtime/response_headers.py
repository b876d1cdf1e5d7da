"""Add the response headers that tell browsers what the pages of fedbus may load, and who may embed them."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from starlette.datastructures import MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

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
PUBLIC_HEADERS = {"Access-Control-Allow-Origin": "*", "Cross-Origin-Resource-Policy": "cross-origin"}
"""Headers that let every page load a file, also a page with cross-origin isolation.

The paths for clients need no such resource policy, because browsers apply it only to requests without CORS.
"""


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
