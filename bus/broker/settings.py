"""Read the address and login of the broker from environment variables."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pydantic import Field, SecretStr, field_validator
from pydantic_settings import BaseSettings, SettingsConfigDict

from fedbus.bus.process.logs import without_login
from fedbus.bus.process.tls import client_context
from fedbus.bus.schemas.payload import OPERATOR

DEFAULT_BROKER_PORT = 4222
DEFAULT_URL = f"nats://127.0.0.1:{DEFAULT_BROKER_PORT}"
SCHEMES = ("nats", "tls", "ws", "wss")
"""URL schemes that nats-py supports. The last two need the package aiohttp."""
CREDENTIAL_MARKS = (b"BEGIN NATS USER JWT", b"BEGIN USER NKEY SEED")
"""Marks of the two parts of a credentials file."""
REPLICAS = (1, 3, 5)
"""Valid numbers of replicas for a stream. An even number tolerates no more failures than the odd number below it."""


class BusSettings(BaseSettings):
    """Settings of the connection to the broker. Each field is read from ``NATS_<FIELD>`` unless it is given.

    Attributes:
        url: address of the broker, or several addresses of one cluster, separated by commas.
        replicas: number of brokers that store each stream, from ``FEDBUS_REPLICAS``. By default, existing streams keep
            their number.
        token: secret for a broker without separate logins.
        user: user name, which is the role on a broker with a login for each role.
        password: password of ``user``.
        creds: path of a NATS credentials file.
        ca: path of a PEM file with the authority that signed the broker's certificate.
        cert: path of a PEM file with a client certificate, if the broker requires one.
        key: path of a PEM file with the key of ``cert``.
        inbox_prefix: prefix of the subjects for replies. By default, the one that the role may subscribe to.
    """

    model_config = SettingsConfigDict(
        env_prefix="NATS_", env_ignore_empty=True, frozen=True, extra="ignore", populate_by_name=True
    )

    url: str = Field(
        default=DEFAULT_URL,
        min_length=1,
        description="address of the broker, or of several of one cluster, separated by commas. If one begins with "
        "`tls://`, logins are sent only to servers with TLS",
    )
    replicas: int | None = Field(
        default=None,
        validation_alias="FEDBUS_REPLICAS",
        description="copies of each stream in a cluster: 1, 3 or 5. Only commands of the operator use it. Default: as"
        " before; all brokers with `--cluster`",
    )
    token: SecretStr | None = Field(default=None, description="token, if the broker has one token for all")
    user: str | None = Field(default=None, description="user name of the login")
    password: SecretStr | None = Field(default=None, description="password of the login")
    creds: Path | None = Field(default=None, description="credentials file, instead of a login")
    ca: Path | None = Field(default=None, description="PEM file of the authority that signed the broker's certificate")
    cert: Path | None = Field(
        default=None, description="PEM file with a client certificate, if the broker requires one"
    )
    key: Path | None = Field(default=None, description="PEM file with the private key of `NATS_CERT`")
    inbox_prefix: str = Field(
        default_factory=lambda fields: inbox_prefix(fields["user"]),
        min_length=1,
        description="prefix for replies, if the [login's role](../operate/security.md#logins-of-agents) allows "
        "only one",
    )

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        addresses = _addresses(url)
        for address in addresses:
            scheme, separator, _ = address.partition("://")
            if separator and scheme not in SCHEMES:
                raise ValueError(f"NATS_URL must begin with nats:// or tls://, not with {scheme[:10]}://")
        if not addresses or not all(map(_is_valid_address, addresses)):
            # The message does not quote the address, which may contain a login.
            raise ValueError("NATS_URL must be like nats://HOST:PORT, with a port up to 65535")
        return url

    @field_validator("replicas")
    @classmethod
    def _check_replicas(cls, replicas: int | None) -> int | None:
        if replicas not in (None, *REPLICAS):
            raise ValueError("FEDBUS_REPLICAS must be 1, 3 or 5")
        return replicas

    @property
    def servers(self) -> list[str]:
        """The addresses in ``url``, in the same order."""
        return _addresses(self.url)

    @property
    def shown_address(self) -> str:
        """The address without login, for logs and messages."""
        return without_login(self.url)

    @property
    def login(self) -> dict[str, str | None]:
        """The login, as options of nats-py."""
        return {
            "token": self.token.get_secret_value() if self.token else None,
            "user": self.user,
            "password": self.password.get_secret_value() if self.password else None,
        }

    def options(self, tls: ssl.SSLContext | None) -> dict[str, Any]:
        """Return the options of nats-py that are set."""
        options = {
            **self.login,
            "tls": tls,
            "user_credentials": str(self.creds) if self.creds else None,
            "inbox_prefix": self.inbox_prefix,
        }
        return {key: value for key, value in options.items() if value is not None}

    def check_credentials(self) -> None:
        """Check that ``creds`` can be used. With an invalid file, nats-py 2.17 would never return.

        The file is not checked if there is also a token, user or password.

        Raises:
            OSError: the file cannot be read.
            ValueError: the file does not contain credentials.
        """
        if self.creds is not None and not any(self.login.values()):
            content = self.creds.read_bytes()
            if not all(part in content for part in CREDENTIAL_MARKS):
                raise ValueError("it does not contain user credentials of NATS")

    def tls(self) -> ssl.SSLContext | None:
        """Return a TLS context for the certificate files, or ``None`` without files.

        Without a context, ``tls://`` trusts the system's authorities.

        Raises:
            OSError: a file is missing or is not PEM.
        """
        if self.ca is None and self.cert is None:
            return None
        context = client_context(self.ca)
        if self.cert is not None:
            context.load_cert_chain(self.cert, self.key)
        return context


def _addresses(url: str) -> list[str]:
    """Return the addresses in ``NATS_URL``.

    Schemes are converted to lower case, because nats-py 2.17 takes a scheme in capitals for a host.
    """
    parts = [address.strip().partition("://") for address in url.split(",") if address.strip()]
    return [f"{first.lower()}://{rest}" if separator else first for first, separator, rest in parts]


def _is_valid_address(address: str) -> bool:
    """Return whether the address has a host, and either a valid port or none.

    Without a scheme, a path is not allowed.
    """
    try:
        parts = urlsplit(address if "://" in address else f"nats://{address}")
        # Reading ``port`` raises ValueError if it is invalid.
        return bool(parts.hostname) and parts.port != 0 and ("://" in address or parts.path in ("", "/"))
    except ValueError:
        return False


def inbox_prefix(role: str | None) -> str:
    """Return the first token of the subjects for replies to a role.

    Each role has its own prefix, so that the broker can keep it from reading the replies to other roles. Without a
    login, and for the operator, it is the NATS default, so that the operator can use any NATS client.
    """
    return "_INBOX" if role in (None, OPERATOR) else f"_INBOX_{role}"
