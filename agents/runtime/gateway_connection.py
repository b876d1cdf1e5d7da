"""Send the HTTP requests of a site or a helper, and tell the gateway's responses from those of a proxy.

Sites and helpers run unattended for months. While a gateway restarts, the proxy in front of it can answer with any
status: 404, a redirection to a login, or a maintenance page with 200. So a response counts only if it has the form in
which the gateway writes it. Every other one means that the gateway is away, and the caller tries again.

Each request states the protocol's version, because the coordinator can upgrade at any time.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import logging
import re
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Any, NamedTuple

import httpx2
from pydantic import BaseModel, ValidationError

from fedbus.agents.core.schemas.protocol_version import PROTOCOL_VERSION, VERSION_PARAMETER
from fedbus.agents.runtime.address import Address, GatewayUnreachableError, process_headers
from fedbus.agents.runtime.connection_failures import PROXY_LOGIN, why_unreachable
from fedbus.agents.runtime.proxy_rule import proxy_for
from fedbus.bus.errors import FedbusError, MalformedEventError
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES, Stored, parse_event

SILENCE_S = 45.0
"""Seconds without data after which a connection counts as lost. The gateway sends something every 15 seconds."""
FIRST_PAUSE_S = 0.1
"""Seconds before the second attempt. The pause doubles with each failure in a row."""
LONGEST_PAUSE_S = 10.0
"""Longest pause in seconds, so that a site returns soon after a long outage."""
MAX_RUNS = 16
"""Most runs that a site or helper follows at once. By default, a gateway allows a token that many feeds of events."""
MAX_DOCUMENT_BYTES = 1 << 20
"""Largest task specification, and largest list of runs."""
MAX_REFUSAL_BYTES = 1 << 16
"""Most bytes to read of a refusal. Its code is at the end."""
SHOWN_CHARACTERS = 400
"""Characters of a refusal that an error quotes."""
_MAX_MESSAGE_BYTES = 2 * MAX_EVENT_BYTES
_EVENT = re.compile(rb"id: (\d{1,15})\ndata: (.*)")
"""An event in the feed. The groups are its sequence and its JSON."""
_RECEIPT = re.compile(rb'published\n|stored\n|\{"round":\d+\}')
"""The bodies with which the gateway confirms a message."""
_REFUSALS: dict[int, str] = {
    HTTPStatus.BAD_REQUEST: r".* \[[a-z_]+\]",
    HTTPStatus.UNAUTHORIZED: r".* \[token\]",
    HTTPStatus.FORBIDDEN: r".* \[(role|one_run)\]",
    HTTPStatus.NOT_FOUND: r".* \[run_unknown\]|no such object",
    HTTPStatus.CONFLICT: r".* \[(conflicting_event|round_refused)\]",
    HTTPStatus.TOO_MANY_REQUESTS: r".* \[round_refused\]",
    HTTPStatus.GONE: r"the run \S+ is over",
}
"""The bodies of the refusals that the gateway itself writes. A proxy could keep a header, and replace the body."""
log = logging.getLogger(__name__)


class RequestRefusedError(FedbusError):
    """The gateway refuses a request of a helper or a site. The message quotes its reason.

    A helper needs a token for its name: `fedbus token create --role help --name NAME`.

    Attributes:
        status: the HTTP status of the response.
        reason: its body.
    """

    code = "helper_request_refused"

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"the gateway answers with status {status}: {text}")
        self.status = status
        self.reason = text

    @property
    def concerns_token(self) -> bool:
        """Whether the token is wrong, has ended, or has another role or name."""
        return self.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)


class SiteTakenError(FedbusError):
    """Another process is connected with this site's token, and keeps its place. The coordinator's audit shows this.

    Stop that process first. If it is not yours, ask for a new invitation at once. Each data set needs its own name.
    """

    code = "site_taken"


class OtherVersionError(FedbusError):
    """A site, helper or command has another version of fedbus than its gateway. The message says who must upgrade.

    Tokens and folders stay valid. Upgrade [the site or helper](../sites/join.md#upgrade), or
    [the coordinator](../operate/upgrading.md).
    """

    code = "other_version"


class ForeignResponseError(GatewayUnreachableError):
    """Something else than a gateway has answered. At a first connection, the address is probably wrong.

    Attributes:
        status: the HTTP status of the response.
    """

    def __init__(self, status: int, what: str) -> None:
        super().__init__(f"no fedbus gateway answers at this address (status {status}: {what})")
        self.status = status


class FeedEvent(NamedTuple):
    """An event of a run, and the bytes that it took in the feed."""

    stored: Stored
    size: int


class Retries:
    """Waits after failures, with an exponential backoff. A reason that repeats is logged only now and then."""

    def __init__(self, run: str | None = None) -> None:
        self._log = ThrottledLog(lambda line: log.warning("%s; trying again", line, extra={"run": run}))
        self._pause_s = FIRST_PAUSE_S
        self._began = time.monotonic()

    async def pause(self, reason: str) -> None:
        """Wait before the next attempt. An attempt that lasted long was connected, so it resets the backoff."""
        if time.monotonic() - self._began > LONGEST_PAUSE_S:
            self._pause_s = FIRST_PAUSE_S
            self._log.over()
        self._log.waits(reason)
        await asyncio.sleep(self._pause_s)
        self._pause_s = min(LONGEST_PAUSE_S, 2 * self._pause_s)
        self._began = time.monotonic()


async def patiently[T](request: Callable[[], Awaitable[T]]) -> T:
    """Repeat a request until the gateway itself has answered or refused it."""
    retries = Retries()
    while True:
        try:
            return await request()
        except GatewayUnreachableError as error:
            await retries.pause(f"cannot reach the coordinator: {error.message}")


class GatewayConnection:
    """The requests that sites and helpers have in common. The size of everything that comes back is limited.

    Each method raises ``RequestRefusedError`` if the gateway itself refuses, and ``GatewayUnreachableError`` if another
    attempt may succeed. ``OtherVersionError`` ends the program.

    Attributes:
        failures: number of requests for a list of runs that did not reach the gateway.
    """

    def __init__(self, http: httpx2.AsyncClient) -> None:
        self._http = http
        self._list_digest = ""
        self.failures = 0

    async def list_runs[M: BaseModel](self, path: str, kind: type[M], *, waits: bool) -> M:
        """Return a list of runs. With ``waits``, the gateway waits some seconds for a change from the previous one."""
        try:
            known = {"known": self._list_digest} if waits else {}
            body = await self.get(path, known)
            listed = _parse_list(kind, body)
        except GatewayUnreachableError:
            self.failures += 1
            # The next response then comes at once, and shows that the gateway is back.
            self._list_digest = ""
            raise
        self._list_digest = hashlib.sha256(body).hexdigest()
        return listed

    async def events(self, run: str, *, since: int = 0) -> AsyncGenerator[FeedEvent | None]:
        """Yield a run's events after the stream position ``since``, until an error ends the feed.

        A single None marks the end of the stored events. Those after it are new.
        """
        skipped = ThrottledLog(lambda line: log.warning("%s: %s", run, line, extra={"run": run}))
        async with self._request("GET", f"/runs/{run}/events", {"wait": "0", "since": str(since)}) as response:
            async for message in _feed_messages(response):
                if message.startswith(b"event: caught-up\n"):
                    yield None
                elif (parts := _EVENT.fullmatch(message)) is not None:
                    sequence, body = parts.groups()
                    try:
                        event = parse_event(body)
                    except MalformedEventError as error:
                        skipped.waits(f"skipped an unreadable event: {error.message[:SHOWN_CHARACTERS]}")
                        continue
                    if event.data.run == run:
                        # The feed does not have the broker's time, and no rule of a site or helper uses it.
                        yield FeedEvent(Stored(int(sequence), datetime.now(UTC), event), len(message))
        raise GatewayUnreachableError("the gateway has closed the feed of events")

    async def get(self, path: str, query: Mapping[str, str]) -> bytes:
        """Return the body of a document. The caller has to check that it comes from the gateway."""
        async with self._request("GET", path, query) as response:
            body = await _beginning(response, MAX_DOCUMENT_BYTES + 1)
        if len(body) > MAX_DOCUMENT_BYTES:
            raise ForeignResponseError(response.status_code, f"it has more than {MAX_DOCUMENT_BYTES} bytes")
        return body

    async def post(self, path: str, body: bytes, media_type: str, query: Mapping[str, str]) -> None:
        """Send a message, and raise an error unless the gateway confirms it."""
        async with self._request("POST", path, query, content=body, headers={"Content-Type": media_type}) as response:
            if not _RECEIPT.fullmatch(await _beginning(response, MAX_REFUSAL_BYTES)):
                raise ForeignResponseError(response.status_code, "it does not confirm the message")

    @contextlib.asynccontextmanager
    async def _request(
        self, method: str, path: str, query: Mapping[str, str], **options: Any
    ) -> AsyncIterator[httpx2.Response]:
        params = {**query, VERSION_PARAMETER: str(PROTOCOL_VERSION)}
        try:
            async with self._http.stream(method, path, params=params, **options) as response:
                await check_status(response)
                yield response
        except httpx2.HTTPError as error:
            raise GatewayUnreachableError(why_unreachable(error)) from error


async def check_status(response: httpx2.Response) -> None:
    """Raise the fitting error unless a streamed response has a status of success.

    Raises:
        RequestRefusedError: the gateway itself refuses the request.
        OtherVersionError: it refuses this program's version.
        SiteTakenError: another process uses the token of this site.
        ForeignResponseError: something else refuses or redirects it.
        GatewayUnreachableError: the gateway or its proxy is busy or has a fault.
    """
    if response.is_success:
        return
    status = response.status_code
    text = (await _beginning(response, MAX_REFUSAL_BYTES)).decode(errors="replace").strip()
    is_text = response.headers.get("content-type", "").startswith("text/plain")
    shown = text[:SHOWN_CHARACTERS] if is_text else response.reason_phrase
    code = f" [{SiteTakenError.code}]"
    if is_text and status == HTTPStatus.FORBIDDEN and text.endswith(code):
        hint = "stop it first; if it is not yours, ask the coordinator for a new token: fedbus site invite NAME"
        raise SiteTakenError(shown.removesuffix(code), hint=hint)
    if is_text and status == HTTPStatus.BAD_REQUEST and text.endswith(" [version]"):
        raise OtherVersionError(shown.removesuffix(" [version]"))
    if is_text and status in _REFUSALS and re.fullmatch(_REFUSALS[status], text, re.DOTALL):
        raise RequestRefusedError(status, shown)
    if response.is_server_error or status in (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS):
        raise GatewayUnreachableError(f"the answer has the status {status}: {shown}")
    if status == HTTPStatus.PROXY_AUTHENTICATION_REQUIRED:
        raise ForeignResponseError(status, PROXY_LOGIN)
    raise ForeignResponseError(status, shown)


def http_client(address: Address) -> httpx2.AsyncClient:
    """Return the HTTP client of a helper or a site. Redirections are not followed.

    Raises:
        AuthorityUnusableError: the file of the certificate authority cannot be read.
    """
    return httpx2.AsyncClient(
        base_url=address.url,
        # Responses are never unpacked, because a small compressed one can fill the memory.
        headers=address.headers | process_headers() | {"Accept-Encoding": "identity"},
        verify=address.http_tls(),
        proxy=proxy_for(address.url),
        trust_env=False,
        timeout=SILENCE_S,
    )


def check_gateway_version(protocol: int) -> None:
    """Raise OtherVersionError if the gateway is older. One from before the check of versions would not refuse."""
    if protocol < PROTOCOL_VERSION:
        raise OtherVersionError("this program has a newer fedbus than its gateway: the coordinator must upgrade")


class _AnyList(BaseModel):
    """What a list of runs has in every version."""

    runs: list[str]
    protocol: int = 0


def _parse_list[M: BaseModel](kind: type[M], body: bytes) -> M:
    try:
        check_gateway_version(_AnyList.model_validate_json(body).protocol)
        return kind.model_validate_json(body)
    except ValidationError:
        raise ForeignResponseError(HTTPStatus.OK, "it is not a list of runs") from None


async def _feed_messages(response: httpx2.Response) -> AsyncIterator[bytes]:
    """Yield the messages of a stream of Server-Sent Events."""
    rest = b""
    async for block in response.aiter_raw():
        *messages, rest = (rest + block).split(b"\n\n")
        if len(rest) > _MAX_MESSAGE_BYTES:
            raise GatewayUnreachableError(f"an event has more than {_MAX_MESSAGE_BYTES} bytes")
        for message in messages:
            yield message


async def _beginning(response: httpx2.Response, size: int) -> bytes:
    """Return the body of a response, or its first ``size`` bytes."""
    body = bytearray()
    async for block in response.aiter_raw():
        body += block
        if len(body) >= size:
            break
    return bytes(body[:size])
