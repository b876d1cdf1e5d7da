"""Declare the environment variables that commands such as ``fedbus up`` read before they start their processes."""

from __future__ import annotations

from pathlib import Path

from pydantic import Field
from pydantic_settings import BaseSettings, SettingsConfigDict

from fedbus.bus.broker.settings import DEFAULT_BROKER_PORT

TRACE_EXTRA = "fedbus[otel]"
"""Requirement that installs OpenTelemetry."""
TRACE_SENDER = "opentelemetry.exporter.otlp.proto.http.trace_exporter"
"""OpenTelemetry's module that sends traces."""


class SystemSettings(BaseSettings):
    """Settings of the supervisor, the broker and headless browsers, from the variables ``FEDBUS_<FIELD>``."""

    model_config = SettingsConfigDict(env_prefix="FEDBUS_", env_ignore_empty=True, frozen=True, extra="ignore")

    log_bytes: int = Field(
        default=16 << 20,
        ge=1 << 12,
        description="size at which a log file is moved to `.1`, replacing the one there. The embedded broker's limit "
        "is 10 MB",
    )
    broker_port: int = Field(
        default=DEFAULT_BROKER_PORT,
        ge=0,
        le=65_535,
        description="port of the broker, unless `--nats-port` is given; 0: a free port",
    )
    chromium: Path | None = Field(default=None, description="path of the browser for headless clients")


class TraceSettings(BaseSettings):
    """OpenTelemetry's variables that set the collector's URL and switch tracing off.

    As OpenTelemetry's specification requires, an empty value counts as unset. OpenTelemetry's own library reads the
    other variables with this prefix.
    """

    model_config = SettingsConfigDict(env_prefix="OTEL_", env_ignore_empty=True, frozen=True, extra="ignore")

    exporter_otlp_endpoint: str = Field(
        default="", description="base URL of a collector for [traces](../operate/monitoring.md#traces)"
    )
    exporter_otlp_traces_endpoint: str = Field(default="", description="full URL of the collector; takes precedence")
    sdk_disabled: str = Field(default="", description="`true` exports no traces automatically")
    traces_exporter: str = Field(default="", description="`none` exports no traces automatically")

    @property
    def wanted(self) -> bool:
        """Whether to export traces: a collector is configured, and tracing is not switched off."""
        is_off = self.sdk_disabled.strip().lower() == "true" or self.traces_exporter.strip().lower() == "none"
        return bool(self.exporter_otlp_traces_endpoint or self.exporter_otlp_endpoint) and not is_off

    @property
    def url(self) -> str:
        """URL for traces. The path ``/v1/traces`` is appended only to a base URL."""
        # This default is OpenTelemetry's own, for a collector on the same machine.
        base = self.exporter_otlp_endpoint or "http://localhost:4318"
        return self.exporter_otlp_traces_endpoint or f"{base.removesuffix('/')}/v1/traces"
