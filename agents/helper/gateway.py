"""Send a helper's requests to the gateway, and limit the size of everything that comes back."""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from http import HTTPStatus
from typing import Any, NamedTuple

import httpx
from pydantic import ValidationError

from fedbus.agents.core.rounds.helper_rules import AnsweredRound
from fedbus.agents.core.schemas.events import HelperJoined, SealsChecked
from fedbus.agents.core.schemas.protection import HelpedRuns
from fedbus.agents.runtime.address import Address, GatewayUnreachableError, why_unreachable
from fedbus.agents.runtime.machine import uses_proxy
from fedbus.bus.errors import FedbusError
from fedbus.bus.interface import DEFAULT_TYPE, JSON_TYPE
from fedbus.bus.schemas.envelope import MAX_EVENT_BYTES
from fedbus.bus.schemas.values import Ref

SILENCE_S = 45.0
"""Seconds without data after which a connection counts as lost. The gateway sends something every 15 seconds."""
MAX_DOCUMENT_BYTES = 1 << 20
"""Largest task specification, and largest list of runs."""
SHOWN_BYTES = 400
"""Bytes of the gateway's explanation that an error quotes."""
_MAX_MESSAGE_BYTES = 2 * MAX_EVENT_BYTES
_EVENT = re.compile(rb"id: (\d{1,15})\ndata: (.*)")


class HelperRefusedError(FedbusError):
    """The gateway refuses a request of a helper. The message quotes its reason.

    A helper needs a token for its name: `fedbus token create --role help --name NAME`.

    Attributes:
        status: the HTTP status of the response.
    """

    code = "helper_request_refused"

    def __init__(self, status: int, text: str) -> None:
        super().__init__(f"the gateway answers with status {status}: {text}")
        self.status = status

    @property
    def concerns_token(self) -> bool:
        """Whether the token is wrong, has ended, or is for somebody else."""
        return self.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)


class FeedEvent(NamedTuple):
    """An event as JSON, with its stream sequence."""

    sequence: int
    body: bytes


class Gateway:
    """The requests of the helper ``name``. Create it with ``connected``.

    Each method raises ``HelperRefusedError`` after a status other than 2xx, and ``GatewayUnreachableError`` if the
    connection fails or a response is malformed.
    """

    def __init__(self, http: httpx.AsyncClient, name: str) -> None:
        self._http, self._path = http, f"/helpers/{name}"

    async def runs(self, known: HelpedRuns | None) -> HelpedRuns:
        """Return the open runs that name this helper. The gateway waits some seconds for a change from ``known``."""
        body = await self._get(f"{self._path}/runs", {"known": known.digest} if known else {})
        try:
            return HelpedRuns.model_validate_json(body)
        except ValidationError:
            raise GatewayUnreachableError("the response is not a list of runs") from None

    async def spec(self, ref: Ref) -> bytes:
        """Return a task specification. One that is too large is returned empty, and so counts as invalid."""
        if ref.size > MAX_DOCUMENT_BYTES:
            return b""
        content = await self._get(f"/objects/{ref.sha256}", {})
        if hashlib.sha256(content).hexdigest() != ref.sha256:
            raise GatewayUnreachableError(f"the gateway sent bytes with another digest than {ref.sha256}")
        return content

    async def events(self, run: str) -> AsyncGenerator[FeedEvent | None, None]:
        """Yield all events of a run: the stored ones, then None, then new ones. This ends only with an error."""
        async with self._request("GET", f"/runs/{run}/events", params={"wait": "0"}) as response:
            rest = b""
            async for block in response.aiter_raw():
                *messages, rest = (rest + block).split(b"\n\n")
                if len(rest) > _MAX_MESSAGE_BYTES:
                    raise GatewayUnreachableError(f"an event has more than {_MAX_MESSAGE_BYTES} bytes")
                for message in messages:
                    if event := _EVENT.fullmatch(message):
                        yield FeedEvent(int(event[1]), event[2])
                    elif message.startswith(b"event: caught-up\n"):
                        yield None
        raise GatewayUnreachableError("the gateway has closed the feed of events")

    async def send(self, event: HelperJoined | SealsChecked) -> None:
        """Let the gateway publish an event."""
        kind = "statements" if isinstance(event, HelperJoined) else "checks"
        await self._post(kind, event.model_dump_json().encode(), JSON_TYPE, {})

    async def send_sum(self, run: str, record: AnsweredRound, total: bytes) -> None:
        """Let the gateway store a sum of masks and publish ``masks.summed``."""
        await self._post("sums", total, DEFAULT_TYPE, {"run": run, "round": str(record.round), "inputs": record.inputs})

    async def _get(self, path: str, query: Mapping[str, str]) -> bytes:
        async with self._request("GET", path, params=query) as response:
            body = await _beginning(response, MAX_DOCUMENT_BYTES + 1)
        if len(body) > MAX_DOCUMENT_BYTES:
            raise GatewayUnreachableError(f"a response has more than {MAX_DOCUMENT_BYTES} bytes")
        return body

    async def _post(self, kind: str, body: bytes, media_type: str, query: Mapping[str, str]) -> None:
        headers = {"Content-Type": media_type}
        async with self._request("POST", f"{self._path}/{kind}", content=body, headers=headers, params=query) as answer:
            # Only a connection whose response was read can be used again.
            await _beginning(answer, SHOWN_BYTES)

    @contextlib.asynccontextmanager
    async def _request(self, method: str, path: str, **options: Any) -> AsyncIterator[httpx.Response]:
        try:
            async with self._http.stream(method, path, **options) as response:
                if not response.is_success:
                    text = (await _beginning(response, SHOWN_BYTES)).decode(errors="replace").strip()
                    raise HelperRefusedError(response.status_code, text)
                yield response
        except httpx.HTTPError as error:
            raise GatewayUnreachableError(why_unreachable(error)) from error


@contextlib.asynccontextmanager
async def connected(address: Address, name: str) -> AsyncIterator[Gateway]:
    """Yield the gateway for the helper ``name``. Raises as ``http_client`` does."""
    async with http_client(address) as http:
        yield Gateway(http, name)


def http_client(address: Address) -> httpx.AsyncClient:
    """Return the HTTP client of a helper or a site. Redirections are not followed.

    Raises:
        AuthorityUnusableError: the file of the certificate authority cannot be read.
    """
    return httpx.AsyncClient(
        base_url=address.url,
        # Responses are never unpacked, because a small compressed one can fill the memory.
        headers=address.headers | {"Accept-Encoding": "identity"},
        verify=address.http_tls(),
        trust_env=uses_proxy(address.url),
        timeout=SILENCE_S,
    )


async def _beginning(response: httpx.Response, size: int) -> bytes:
    """Return the body of a response, or its first ``size`` bytes."""
    body = bytearray()
    async for block in response.aiter_raw():
        body += block
        if len(body) >= size:
            break
    return bytes(body[:size])
