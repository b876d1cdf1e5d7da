"""Declare the environment variables that several kinds of process read."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Annotated

from pydantic import BeforeValidator, Field, SecretStr
from pydantic_settings import BaseSettings, NoDecode, SettingsConfigDict

from fedbus.bus.errors import FedbusError

PREFIX = "FEDBUS_"


class SettingsError(FedbusError):
    """An environment variable has an invalid value; the message names it. See [settings](settings.md)."""

    code = "settings_invalid"


def _split(value: object) -> object:
    """Parse a variable's text as a list: JSON if it begins with a bracket, and otherwise items between commas."""
    if not isinstance(value, str):
        return value
    if not value.lstrip().startswith("["):
        return [item.strip() for item in value.split(",") if item.strip()]
    try:
        return json.loads(value)
    except ValueError:
        raise ValueError('it is not valid JSON; write one,two or ["one", "two"]') from None


TextList = Annotated[tuple[str, ...], NoDecode, BeforeValidator(_split)]
"""Type of a setting that is a list of strings. The variable separates them by commas, or is a JSON list."""


# fedbus warns of a variable that resembles a field but is none. So even variables that are read elsewhere need a field.
class ProcessSettings(BaseSettings):
    """Settings of every process. Each field comes from ``FEDBUS_<FIELD>``.

    Three modules read their variables directly, and the fields exist only so that the variables count as known:
    ``fedbus.bus.process.crash_points`` reads ``crash_at`` and ``crash_once``, ``network`` reads ``local_host``, and
    ``fedbus.agents.core.strategies.registry`` reads ``strategies``.
    """

    model_config = SettingsConfigDict(env_prefix=PREFIX, env_ignore_empty=True, frozen=True, extra="ignore")

    log_json: bool = Field(default=False, description="`1` writes logs as JSON lines")
    local_host: str = Field(
        default="",
        description="in a container: the gateway's name in the containers' own network, which gets tokens over HTTP",
    )
    crash_at: str = ""
    crash_once: Path | None = None
    strategies: str = Field(
        default="",
        description="your own [strategies](../research/strategies.md#write-a-strategy) that dispatcher, aggregator and "
        "commands may import: modules or `module:Class`, separated by commas",
    )


class MetricsSettings(BaseSettings):
    """Settings of the metrics server. Each field comes from ``FEDBUS_METRICS_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_METRICS_", env_ignore_empty=True, frozen=True, extra="ignore")

    host: str = Field(default="127.0.0.1", description="address for metrics, which anyone who reaches it can read")
    port: int | None = Field(
        default=None,
        ge=0,
        le=65_535,
        description="port for [metrics](../operate/monitoring.md#metrics); 0: a free port, which the log names. "
        "Default: no metrics",
    )


class SiteSettings(BaseSettings):
    """Settings of processes at a site. Each field comes from ``FEDBUS_SITE_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_SITE_", env_ignore_empty=True, frozen=True, extra="ignore")

    token: SecretStr | None = Field(default=None, description="token for `fedbus site join`, in place of `--token`")


def variable(settings: type[BaseSettings], field: str) -> str:
    """Return the environment variable that sets a field."""
    alias = settings.model_fields[field].validation_alias
    return alias if isinstance(alias, str) else f"{settings.model_config.get('env_prefix', '')}{field}".upper()


def variables(settings: type[BaseSettings]) -> set[str]:
    """Return the environment variables that a settings class reads."""
    return {variable(settings, field) for field in settings.model_fields}
