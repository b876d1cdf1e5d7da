"""Check the tokens of WebSocket clients and HTTP requests.

``AccessTable`` knows the tokens, and ``rights`` what they get. This module keeps that table up to date from the broker,
and puts both in front of the gateway's paths.

Most tokens are records at the broker. The join token comes from the gateway's settings. The operator's token is derived
from a password, and so is that of the operator's helper.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime

from pydantic import SecretStr
from starlette.datastructures import Headers, MutableHeaders, QueryParams
from starlette.responses import PlainTextResponse, Response
from starlette.routing import BaseRoute, Mount, Route, WebSocketRoute
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from fedbus.agents.core.client_protocol.access import AccessTable
from fedbus.agents.core.client_protocol.grants import AccessRefusedError, Grant
from fedbus.agents.core.client_protocol.rate_limits import TokenBucket, WrongTokens
from fedbus.agents.core.client_protocol.rights import Kind, RunScope, knows
from fedbus.agents.core.schemas.events import MAX_PROCESS_ID
from fedbus.agents.core.schemas.protocol_version import VERSION_PARAMETER
from fedbus.agents.gateway.settings import GatewaySettings
from fedbus.agents.gateway.transport.cross_origin import TOKEN_ORIGIN, OriginRule, how_to_admit
from fedbus.agents.gateway.transport.uvicorn_protocols import abort_connection
from fedbus.agents.gateway.versions import UNSTATED, VersionCheck
from fedbus.agents.runtime.address import PROCESS_HEADER
from fedbus.agents.runtime.network import is_loopback
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.process.logs import escaped
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.bus.schemas.tokens import POLL_S, id_of, operators_token, own_helpers_token

log = logging.getLogger(__name__)
GRANT = "fedbus.grant"
"""Key of the request's ``Grant`` in its ASGI scope."""
LOOKUPS_PER_S = 5.0
"""Tokens per second that are looked up at the broker immediately. Others are found at the next regular update, so that
wrong tokens cause little load."""
LOOKUP_S = 2.0
"""Timeout in seconds of such a look-up, because the client waits for its result."""
MAX_SITE_STREAMS = 24
"""Most downloads, event feeds and WebSockets of a site together. Each download buffers some megabytes."""
_CHALLENGE = {"WWW-Authenticate": 'Bearer realm="fedbus"'}
_STATUS = {
    "version": 400,
    **dict.fromkeys(("role", "one_run", "origin_refused"), 403),
    **dict.fromkeys(("too_many_failures", "too_many_feeds"), 429),
}
_MAX_VERSION_DIGITS = 9


class Access:
    """The gateway's access control. Tokens are up to date within the block of ``following``.

    Args:
        scope_of: returns the facts that decide for whom a run exists.
        login: the gateway's login at the broker, from which the token of the operator's helper follows.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        scope_of: Callable[[str], Awaitable[RunScope | None]],
        login: BusSettings | None = None,
    ) -> None:
        self._scope_of = scope_of
        broker_password = ""
        if login and login.user == GATEWAY:
            broker_password = _text_of(login.password)
        join_token = _text_of(settings.join_token)
        operator_password = _text_of(settings.operator_password)
        self.table = AccessTable(
            join_token,
            open_without=is_loopback(settings.host),
            operators_token=operators_token(operator_password) if operator_password else "",
            helpers_token=own_helpers_token(broker_password) if broker_password else "",
        )
        self.origins = OriginRule(set(settings.origins), is_open=lambda: self.table.is_open)
        self.versions = VersionCheck()
        self._has_no_join_token = not join_token
        self._failures = WrongTokens(settings.max_failures)
        self._lookups = TokenBucket(LOOKUPS_PER_S)
        self._bus: Bus | None = None

    @contextlib.asynccontextmanager
    async def following(self, bus: Bus) -> AsyncIterator[None]:
        """Follow the token records within the block."""
        tokens_read = asyncio.Event()
        self._bus = bus
        async with background(self._follow(bus, tokens_read)), background(self._expire()):
            await tokens_read.wait()
            if self.table.is_open:
                log.warning("no join token is set: every user of this machine has full access")
            elif self._has_no_join_token and not await bus.tokens.all():
                log.warning("no client can join yet: create a token with `fedbus token create --role train`")
            yield

    async def check(self, token: str, kind: Kind, address: str) -> Grant:
        """Return the grant of a token.

        After many wrong tokens, an address is *blocked* for a while. Long tokens that the gateway has already read
        still work from there, because nobody can guess them. A short token is refused even if it is right, so that
        further guesses reveal nothing.

        Raises:
            AccessRefusedError: the token does not get this kind of thing, or there were too many wrong ones from
                ``address`` (code ``too_many_failures``).
        """
        wait_s = self._failures.wait_s(address, time.monotonic())
        blocked = wait_s > 0
        if not blocked and self.table.is_unknown(token):
            await self._look_up(token)
        try:
            return self.table.check(token, kind, datetime.now(UTC), after_failures=blocked)
        except AccessRefusedError as error:
            # Only the code "token" means a wrong token. Other refusals, such as too low a role, are not guesses.
            if error.code != "token":
                raise
            if blocked:
                raise AccessRefusedError(
                    "too_many_failures", f"too many wrong tokens; try again in {math.ceil(wait_s)} seconds"
                ) from None
            # A request without a token is not an attempt to guess one.
            if token:
                self._failures.count(address, time.monotonic())
                log.info("refused %s: %s", escaped(address), error.message)
            raise

    def check_origin(self, grant: Grant, origin: str | None, *, is_socket: bool = False) -> None:
        """Raise AccessRefusedError if a web page uses a token that was not created for the page's origin.

        ``origin`` is None if there is nothing to check: the request is not from a page, or all tokens allow that page.
        """
        if origin is None or self.origins.is_named_by(origin, grant.token_id):
            return
        message = f"this token is not for {origin}; {how_to_admit(origin, grant.run)}"
        if is_socket:
            # A client stops after this code.
            raise AccessRefusedError("token", message)
        raise AccessRefusedError("origin_refused", message)

    async def _look_up(self, token: str) -> None:
        """Ask the broker for a token that may have been created after the latest update."""
        now = time.monotonic()
        if self._bus is None or self.table.is_open:
            return
        # The cost 0 only queries the rate limiter, so that a skipped look-up uses up nothing.
        is_over_rate = self._lookups.delay(0, now) > 0
        if is_over_rate:
            return
        self._lookups.delay(1, now)
        try:
            async with asyncio.timeout(LOOKUP_S):
                record = await self._bus.tokens.find(id_of(token))
        except TimeoutError:
            return
        if record is not None:
            self.table.learn(record, datetime.now(UTC))
            self.origins.learn(record)

    def guard(self, kind: Kind, app: ASGIApp, *, without_run: ASGIApp | None = None) -> ASGIApp:
        """Wrap ``app`` so that it only serves requests whose ``Authorization: Bearer`` token gets this kind of thing.

        Args:
            without_run: serves the request if the path's parameter ``run`` does not exist for the token. By default,
                the status is 404.
        """
        return Guarded(self, kind, app, without_run or _no_such_run)

    def guard_the_rest(self, routes: Iterable[BaseRoute]) -> None:
        """Leave each route to administrators that has no ``guard``, and that is not ``public``."""
        for route in routes:
            assert isinstance(route, Route | WebSocketRoute | Mount)
            if not isinstance(route.app, Guarded | Public):
                route.app = self.guard("administration", route.app)

    async def knows(self, grant: Grant, run: str) -> bool:
        """Return whether a run exists for a token."""
        return knows(grant, None) or knows(grant, await self._scope_of(run))

    async def _follow(self, bus: Bus, tokens_read: asyncio.Event) -> None:
        """Apply each change of the token records, and set ``tokens_read`` after the first."""
        async for records in bus.tokens.changes():
            self.table.update(records, datetime.now(UTC))
            for record in records:
                self.origins.learn(record)
            tokens_read.set()

    async def _expire(self) -> None:
        while True:
            await asyncio.sleep(POLL_S)
            self.table.expire(datetime.now(UTC))


@dataclass
class Public:
    """An application that needs no token."""

    app: ASGIApp

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        await self.app(scope, receive, send)


def public(route: BaseRoute) -> BaseRoute:
    """Declare that a route needs no token, and return it. A route with a guard keeps that."""
    assert isinstance(route, Route | WebSocketRoute | Mount)
    if not isinstance(route.app, Guarded):
        route.app = Public(route.app)
    return route


@dataclass
class Guarded:
    """An application behind the check of tokens. ``Access.guard`` describes the attributes."""

    access: Access
    kind: Kind
    app: ASGIApp
    without_run: ASGIApp

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve or refuse one request."""

        async def send_private(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                headers.setdefault("Cache-Control", "private, no-cache")
                headers.add_vary_header("Authorization")
            await send(message)

        run = scope["path_params"].get("run")
        try:
            scope[GRANT] = grant = await self.access.check(_bearer(scope), self.kind, address_of(scope))
            self.access.check_origin(grant, scope.get(TOKEN_ORIGIN))
            if (stated := _version_of(scope, self.kind)) is not None:
                helper = scope["path_params"].get("helper", "")
                await self.access.versions.check(stated, grant, host_of(scope), helper=helper)
            if run is not None and not grant.opens(run):
                # This does not reveal whether the run exists.
                raise AccessRefusedError("one_run", f"this token opens only the run {grant.run}")
        except AccessRefusedError as error:
            await refusal(error)(scope, receive, send_private)
            return
        exists = run is None or await self.access.knows(grant, run)
        app = self.app if exists else self.without_run
        await app(scope, receive, send_private)


async def _no_such_run(scope: Scope, receive: Receive, send: Send) -> None:
    await PlainTextResponse("there is no such run [run_unknown]\n", 404)(scope, receive, send)


def aborted_with_token(app: ASGIApp) -> ASGIApp:
    """Wrap a guarded ``app`` so that the connection is aborted when the token ends during a response.

    A response with a ``Content-Length`` cannot end properly before its last byte. The wrapper also refuses a site that
    already has ``MAX_SITE_STREAMS`` responses open.
    """

    async def served(scope: Scope, receive: Receive, send: Send) -> None:
        grant: Grant = scope[GRANT]
        # Each open download, feed and WebSocket has one callback in ``on_end``.
        if grant.site is not None and len(grant.on_end) >= MAX_SITE_STREAMS:
            too_many = PlainTextResponse("the site has too many downloads\n", 429, {"Retry-After": "1"})
            await too_many(scope, receive, send)
            return
        with grant.notifying(lambda _: abort_connection(scope)):
            await app(scope, receive, send)

    return served


def address_of(scope: Scope) -> str:
    """Return the IP address of a request's peer."""
    client = scope.get("client")
    return str(client[0]) if client else "unknown"


def process_of(scope: Scope) -> str:
    """Return the ID of the process that has sent a request, or an empty text.

    A site in a browser names it in the query, because it cannot add a header to a WebSocket.
    """
    in_query = QueryParams(scope.get("query_string", b"")).get("process", "")
    return Headers(scope=scope).get(PROCESS_HEADER, in_query)[:MAX_PROCESS_ID]


def host_of(scope: Scope) -> str:
    """Return the host and port under which a request has addressed the gateway."""
    return Headers(scope=scope).get("host", "")


def _version_of(scope: Scope, kind: Kind) -> int | None:
    """Return the version that a request states, or None if it needs none.

    Sites, helpers and researchers' commands need one, and name their process. Pages and people's own programs do not.
    """
    stated = QueryParams(scope.get("query_string", b"")).get(VERSION_PARAMETER, "")
    if stated.isdecimal() and len(stated) <= _MAX_VERSION_DIGITS:
        return int(stated)
    return UNSTATED if process_of(scope) or kind in ("site paths", "helper paths") else None


def _text_of(secret: SecretStr | None) -> str:
    return secret.get_secret_value() if secret else ""


def _bearer(scope: Scope) -> str:
    scheme, _, token = Headers(scope=scope).get("authorization", "").partition(" ")
    return token.strip() if scheme.lower() == "bearer" else ""


def refusal(error: AccessRefusedError) -> Response:
    """Return the HTTP response for a refused request. Its text ends with the error's code."""
    status = _STATUS.get(error.code, 401)
    headers = {401: _CHALLENGE, 429: {"Retry-After": "60"}}.get(status)
    return PlainTextResponse(f"{error.message} [{error.code}]\n", status, headers)
