"""Decide which web pages of other origins may use the gateway, and tell their browsers with CORS headers.

Such a page can do what a client does: open the WebSocket, and read runs and objects with its token. It cannot read any
other path that needs a token. The files of the JavaScript package ``fedbus-client`` are public.

The operator lists origins for all tokens, or a token names its own. Preflight requests and the opening of a WebSocket
have no token. So they succeed if any valid token names the origin, and ``Access`` checks the token when it arrives.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Collection
from datetime import UTC, datetime

from starlette.datastructures import Headers, MutableHeaders
from starlette.middleware.cors import CORSMiddleware
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fedbus.agents.gateway.origins import EVERY_ORIGIN
from fedbus.bus.process.logs import escaped
from fedbus.bus.schemas.tokens import TokenRecord

log = logging.getLogger(__name__)
METHODS = ("GET", "HEAD")
"""The methods that every path supports, and the only ones for other origins."""
CLIENT_PATHS = re.compile(
    r"/objects/[^/]+|/me|/runs|/runs/[^/]+/(events|model|preview|receipts/[0-9]+|schema|standardisation)|/ws"
)
"""The paths that pages of allowed origins may read."""
PREFLIGHT_S = 7_200
"""Seconds for which a browser may reuse the response to a preflight request. Chromium allows no more."""
SHOWN_ORIGIN = 100
"""Characters of a refused origin in the log: any client can send a long one."""
TOKEN_ORIGIN = "fedbus.token_origin"
"""Key in a request's ASGI scope of the origin that its token must name, if any."""


class OriginRule:
    """Decides whether a page may use the gateway, for HTTP requests and WebSockets alike.

    Args:
        listed: the origins that the operator allows.
        is_open: returns True while clients need no token. ``*`` then allows nothing, because every website that the
            operator visits could read the examples.
    """

    def __init__(self, listed: Collection[str], *, is_open: Callable[[], bool]) -> None:
        self._listed = listed
        self._is_open = is_open
        self._tokens: dict[str, dict[str, TokenRecord]] = {}
        """For each origin, the records of the tokens that name it. The inner keys are the tokens' IDs."""
        self._last_refused: str | None = None

    def learn(self, record: TokenRecord) -> None:
        """Take the newest record of a token."""
        for origin in record.origins:
            self._tokens.setdefault(origin, {})[record.id] = record

    def unlisted_origin(self, headers: Headers) -> str | None:
        """Return the origin of a request, unless it comes from the gateway's own page, a listed one, or no page."""
        origin = headers.get("origin")
        if not is_foreign(headers) or origin in self._listed:
            return None
        if EVERY_ORIGIN in self._listed and not self._is_open():
            return None
        return origin

    def is_named_by(self, origin: str, token_id: str) -> bool:
        """Return whether the token with this ID names an origin."""
        return token_id in self._tokens.get(origin, {})

    def allows(self, headers: Headers) -> bool:
        """Return whether a request may go on to the check of its token."""
        origin = self.unlisted_origin(headers)
        if origin is None:
            return True
        now = datetime.now(UTC)
        if any(not record.ended(now) for record in self._tokens.get(origin, {}).values()):
            return True
        # A refused page tries again and again, so log it only once in a row.
        if origin != self._last_refused:
            self._last_refused = origin
            log.warning("refused a page of %s: %s", escaped(origin[:SHOWN_ORIGIN]), self.reason)
        return False

    @property
    def reason(self) -> str:
        """Why the gateway refuses an origin, and what its operator can do."""
        if EVERY_ORIGIN in self._listed:
            return f"FEDBUS_GATEWAY_ORIGINS=* has no effect while clients need no token; {how_to_admit()}"
        return f"neither a valid token nor FEDBUS_GATEWAY_ORIGINS names its origin; {how_to_admit()}"


def is_foreign(headers: Headers) -> bool:
    """Return whether a request comes from a web page that is not the gateway's own."""
    host = headers.get("host")
    return headers.get("origin") not in (None, f"http://{host}", f"https://{host}")


def how_to_admit(origin: str = "ADDRESS", run: str | None = None) -> str:
    """Return the remedy for a refused origin. Pass only an origin that is safe to paste into a shell."""
    return f"create a token for it: fedbus token create --role train --run {run or 'NAME'} --origin {origin}"


def is_preflight(scope: Scope) -> bool:
    """Return whether a browser asks with this HTTP request if a page may read from a path."""
    headers = Headers(scope=scope)
    asked = headers.get("access-control-request-method")
    return scope["method"] == "OPTIONS" and "origin" in headers and asked in METHODS


class CrossOrigin:
    """Answers preflight requests, and adds CORS headers to the responses of ``app`` on ``CLIENT_PATHS``.

    Args:
        is_public: returns whether every page may read a path.
    """

    def __init__(self, app: ASGIApp, rule: OriginRule, is_public: Callable[[str], bool]) -> None:
        self._app = app
        self._rule = rule
        self._is_public = is_public
        # This allows every origin, because ``_app_for`` passes on only what is allowed. The middleware also adds
        # `Vary: Origin` to responses for requests without an origin, so that no cache gives such a response to a page.
        self._allowed = CORSMiddleware(
            app,
            allow_origin_regex=".*",
            allow_methods=METHODS,
            allow_headers=("Authorization", "Range", "If-Range", "If-None-Match", "Last-Event-ID"),
            allow_private_network=True,
            expose_headers=("Accept-Ranges", "Content-Range", "Date", "ETag", "Retry-After"),
            max_age=PREFLIGHT_S,
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        app = self._app_for(scope)
        await app(scope, receive, send)

    def _app_for(self, scope: Scope) -> ASGIApp:
        """Choose who serves a request: the app with CORS headers, a refusal, or the app without them."""
        if scope["type"] != "http" or scope["method"] == "POST":
            return self._app
        preflight = is_preflight(scope)
        # Outside ``CLIENT_PATHS``, only preflights are handled here, and only those for public files succeed.
        if not CLIENT_PATHS.fullmatch(scope["path"]):
            if not preflight:
                return self._app
            if self._is_public(scope["path"]):
                return self._allowed
            return _refusal("this path is not for other origins")
        headers = Headers(scope=scope)
        if self._rule.allows(headers):
            # If only tokens name this origin, the later check of the request's token must find the origin in it.
            scope[TOKEN_ORIGIN] = self._rule.unlisted_origin(headers)
            return self._allowed
        if preflight:
            return _refusal(f"this page is refused: {self._rule.reason}")
        return self._not_stored

    async def _not_stored(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a refused origin without CORS headers. A cached copy would still lack them once it is allowed."""

        async def not_stored(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message)["Cache-Control"] = "no-store"
            await send(message)

        await self._app(scope, receive, not_stored)


def _refusal(text: str) -> ASGIApp:
    return PlainTextResponse(f"{text}\n", 403)
