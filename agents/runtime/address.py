"""Describe how a program reaches its gateway and identifies itself there."""

from __future__ import annotations

import functools
import os
import secrets
import ssl
from dataclasses import dataclass, field
from pathlib import Path

from fedbus.agents.runtime.network import keeps_secrets
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tls import client_context

PROCESS_HEADER = "Fedbus-Process"


class AuthorityUnusableError(FedbusError):
    """A native client cannot read the certificate authority. `FEDBUS_GATEWAY_CA` must name a PEM file."""

    code = "authority_unusable"


class GatewayUnreachableError(FedbusError):
    """The gateway does not answer.

    Check its address (`--gateway`, `FEDBUS_GATEWAY_URL`), and start `fedbus up` or `fedbus agent gateway`. `fedbus
    dashboard` still prints the address, and exits with 1.
    """

    code = "gateway_unreachable"


class TokenExposedError(FedbusError):
    """A token would travel over plain HTTP to another machine, so that others on the network could read it.

    Nothing was sent. Give the gateway [TLS](../operate/security.md#tls) or a proxy, and use its `https://` address. An
    SSH tunnel to `http://127.0.0.1` works too.
    """

    code = "token_exposed"


@dataclass(frozen=True)
class Address:
    """Address of a gateway: its URL, the join token, and for ``https`` a PEM file with the trusted authority.

    Without a file, the authorities of the system are trusted.

    Raises:
        TokenExposedError: the URL would not keep the token secret.
    """

    url: str
    token: str = field(default="", repr=False)
    authority: Path | None = None

    def __post_init__(self) -> None:
        if self.token and not keeps_secrets(self.url):
            raise TokenExposedError(
                "plain HTTP works only on this machine, because others on the network could read the token",
                hint="name the gateway as in https://fl.example, or reach it through an SSH tunnel",
            )

    @property
    def socket_url(self) -> str:
        """URL of the gateway's WebSocket."""
        return self.url.replace("http", "ws", 1).rstrip("/") + "/ws"

    @property
    def headers(self) -> dict[str, str]:
        """HTTP headers with the client's token."""
        return {"Authorization": f"Bearer {self.token}"} if self.token else {}

    def tls(self) -> ssl.SSLContext | None:
        """Return the TLS settings for the gateway, or None for an ``http`` URL.

        Raises:
            AuthorityUnusableError: the file of the authority is missing or is not PEM.
        """
        if not self.url.startswith("https:"):
            return None
        try:
            return client_context(self.authority)
        except OSError as error:
            raise AuthorityUnusableError(
                f"cannot trust {self.authority}: {error.strerror or error}",
                hint="FEDBUS_GATEWAY_CA names a PEM file with the authority's certificate",
            ) from None

    def http_tls(self) -> ssl.SSLContext:
        """Return the TLS settings for an HTTP client of the gateway.

        For an ``http`` URL, they trust no authority, because loading all of the system's takes 50 ms.
        """
        return self.tls() or ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def process_headers() -> dict[str, str]:
    """Return the header by which a gateway tells this process from another one with the same token."""
    return {PROCESS_HEADER: _random_id(os.getpid())}


@functools.cache
def _random_id(pid: int) -> str:
    """Return a random ID. It is cached by ``pid``, so that a forked process gets its own."""
    return secrets.token_hex(16)
