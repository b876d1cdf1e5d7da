"""Settings with which a native client finds its gateway, from the environment."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field, SecretStr
from pydantic_settings import BaseSettings, SettingsConfigDict

from fedbus.agents.runtime.connection import DEFAULT_GATEWAY_URL


class ClientSettings(BaseSettings):
    """Settings of a native client. Each field comes from ``FEDBUS_GATEWAY_<FIELD>``, unless the caller sets it."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_GATEWAY_", env_ignore_empty=True, frozen=True, extra="ignore")

    url: str = Field(default=DEFAULT_GATEWAY_URL, description="address of the gateway")
    join_token: SecretStr = Field(
        default=SecretStr(""),
        description="for the gateway: a [token](../security.md#tokens) that allows training. For a client: its token",
    )
    admin_token: SecretStr = Field(
        default=SecretStr(""), description="admin token for `fedbus clients` and `fedbus top`. Default: a new one"
    )
    ca: Path | None = Field(default=None, description="PEM file of the authority that signed the gateway's certificate")
