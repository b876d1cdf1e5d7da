"""Read the gateway's settings from the environment. The base class ``Limits`` adds those of the client protocol.

The descriptions appear in ``docs/reference/settings.md``, and their links are relative to that page.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, Field, SecretStr
from pydantic_settings import BaseSettings, SettingsConfigDict

from fedbus.agents.core.client_protocol.limits import BAN_S, Limits
from fedbus.agents.gateway.origins import as_origin
from fedbus.agents.runtime.bundled_files import PAGE
from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_PORT
from fedbus.agents.runtime.settings import TextList
from fedbus.bus.broker.consumer_slots import MAX_WATCHERS
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.schemas.payload import OPERATOR


class GatewaySettings(BaseSettings, Limits):
    """Each field comes from ``FEDBUS_GATEWAY_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_GATEWAY_", env_ignore_empty=True, frozen=True, extra="ignore")

    host: str = Field(default="127.0.0.1", description="address to listen on. `fedbus up` uses `--host` instead")
    port: int = Field(
        default=DEFAULT_GATEWAY_PORT,
        ge=0,
        le=65535,
        description="port to listen on, unless `--port` is given; 0: a free port",
    )
    join_token: SecretStr | None = Field(
        default=None,
        description="for the gateway: a [token](../operate/tokens.md) that allows training. For a client: its token",
    )
    operator_password: SecretStr | None = Field(
        default=None,
        description="password of the role `cli` on the broker, which lets administrators manage runs on the "
        "dashboard. Leave it unset if [third parties](../operate/security.md#gateways-for-third-party-clients) "
        "reach the gateway",
    )
    origins: Annotated[TextList, AfterValidator(lambda entries: tuple(map(as_origin, entries)))] = Field(
        default=(),
        description="[other sites](../browsers/publish.md#pages-of-other-sites) whose pages may take part with any "
        "token, separated by commas, such as `https://shop.example`; `*`: all, but only while clients need a token",
    )
    hosts: TextList = Field(
        default=(),
        description="names under which the gateway is reached, for example behind a proxy, separated by commas or as "
        "a JSON list. Addresses, `localhost` and the machine's own name always work. Requests to other "
        "names are rejected ([`host`](errors.md#host)) if clients need no token",
    )
    static_dir: Path = Field(default=PAGE, description="folder with the built dashboard")
    isolation: bool = Field(
        default=True, description="cross-origin isolation, which browsers require for several threads"
    )
    spool_dir: Path = Field(
        default=Path(".fedbus/spool"),
        description="folder for unfinished uploads. Keep it across restarts. If several gateways share it, clients "
        "can resume an upload at any of them",
    )
    data_dir: Path = Field(
        default=Path(".fedbus/data"),
        description="folder for [data from the dashboard](../use/dashboard.md#use-your-own-data). Several gateways"
        " behind one address each have their own, so the load balancer has to send a visitor always to "
        "the same one",
    )
    max_data_bytes: int = Field(
        default=20_000_000_000,
        ge=1,
        description="size of all uploaded data together. Prepared datasets and models need further space",
    )
    max_data_files: int = Field(default=50_000, ge=1, description="files in one upload. A ZIP file counts as one")
    data_days: float = Field(
        default=30.0,
        gt=0,
        le=36_500,
        description="days after which uploaded data that no run uses are deleted. An unfinished upload is deleted "
        "after one day",
    )
    url_file: Path | None = Field(
        default=None, description="file to which the gateway writes its address when it listens"
    )
    max_watchers: int = Field(default=64, ge=0, le=MAX_WATCHERS, description="open event feeds")
    max_token_watchers: int = Field(
        default=16,
        ge=1,
        le=MAX_WATCHERS,
        description="open event feeds for each token; without tokens, for all together",
    )
    max_failures: int = Field(
        default=30,
        ge=1,
        le=100_000,
        description="wrong tokens per minute from one address. After that, only valid tokens work "
        "([`too_many_failures`](errors.md#too_many_failures))",
    )
    max_connections: int = Field(
        default=4_096,
        ge=16,
        le=1_000_000,
        description="open sockets. A new one replaces one without a request, of the address with the most sockets",
    )
    request_s: float = Field(
        default=10.0,
        gt=0,
        le=300,
        description="seconds for the head of a request to arrive, with TLS including the handshake",
    )
    stall_s: float = Field(
        default=60.0, gt=0, le=3_600, description="seconds for a reader to accept the next part of a response"
    )
    tls_cert: Path | None = Field(
        default=None,
        description="PEM file with the certificate chain. With it, the gateway serves only `https` and `wss`",
    )
    tls_key: Path | None = Field(default=None, description="PEM file with the private key")
    hsts_s: int | None = Field(
        default=None,
        ge=0,
        description="with TLS, seconds for which browsers refuse plain HTTP on [every port of this "
        "host](../operate/security.md#tls); 0 removes that from browsers",
    )
    ban_s: float = Field(
        default=BAN_S,
        ge=0,
        le=86_400,
        description="seconds for which a client is banned",
    )

    def may_manage_runs(self, broker: BusSettings) -> bool:
        """Return whether the gateway may start and end runs, which needs the operator's rights at the broker."""
        if self.operator_password is not None:
            return True
        # Otherwise, the gateway's own login must suffice: it is the operator's, or the broker has no users with roles.
        return broker.user in (None, OPERATOR) and broker.creds is None
