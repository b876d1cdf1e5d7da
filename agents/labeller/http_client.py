"""Limit the size of the label API's responses, so that a faulty server cannot fill the memory."""

from __future__ import annotations

from collections.abc import AsyncIterator

import httpx2
from openai import DefaultAsyncHttpxClient

from fedbus.agents.runtime.network import is_this_machine
from fedbus.agents.runtime.proxy_rule import bypasses_proxy

MOST_RESPONSE_BYTES = 8 << 20
"""Maximum bytes of an uncompressed response, far more than a reply about labels has."""
MOST_COMPRESSED_BYTES = 128 << 10
"""Maximum bytes of a compressed response, because decompression can make it a thousand times larger."""


class ReplyTooLongError(Exception):
    """The response is larger than the limit."""


class _LimitedStream(httpx2.AsyncByteStream):
    """Body of a response that raises an error after ``most`` bytes."""

    def __init__(self, stream: httpx2.AsyncByteStream, most: int) -> None:
        self._stream = stream
        self._most = most

    async def __aiter__(self) -> AsyncIterator[bytes]:
        left = self._most
        async for part in self._stream:
            left -= len(part)
            if left < 0:
                raise ReplyTooLongError(f"the answer has more than {self._most} bytes")
            yield part

    async def aclose(self) -> None:
        await self._stream.aclose()


async def _limit_size(response: httpx2.Response) -> None:
    """Wrap a response's body in the limit. httpx2 calls this hook before it reads or decompresses the body."""
    assert isinstance(response.stream, httpx2.AsyncByteStream)
    encoded = response.headers.get("content-encoding", "identity") != "identity"
    response.stream = _LimitedStream(response.stream, MOST_COMPRESSED_BYTES if encoded else MOST_RESPONSE_BYTES)


def size_limited_client(timeout_s: float, base_url: str | None = None) -> httpx2.AsyncClient:
    """Return an HTTP client for ``AsyncOpenAI``, which closes it. It uses no proxy for a server on this machine."""
    is_local = base_url is not None and is_this_machine(base_url)
    is_direct = base_url is not None and bypasses_proxy(base_url)
    # Without `trust_env`, httpx2 would also ignore SSL_CERT_FILE. These mounts switch off only the proxies.
    mounts = dict.fromkeys(("http://", "https://", "all://")) if is_direct else None
    return DefaultAsyncHttpxClient(
        timeout=timeout_s, event_hooks={"response": [_limit_size]}, mounts=mounts, trust_env=not is_local
    )
