"""Export every round as a trace in a separate process, if an OpenTelemetry collector is configured."""

from __future__ import annotations

import sys
from pathlib import Path

from fedbus.agents.runtime.connection import InstanceInfo
from fedbus.agents.tools.system.processes import Command
from fedbus.agents.tools.system.settings import TraceSettings
from fedbus.bus.process.installation import package
from fedbus.bus.schemas.payload import OPERATOR

EXTRA, SENDER = "fedbus[otel]", "opentelemetry.exporter.otlp.proto.http.trace_exporter"
"""Requirement that installs OpenTelemetry, and its module that sends traces."""


def check_tracing() -> bool:
    """Return whether to export rounds as traces.

    Raises:
        PackageMissingError: a collector is configured, but OpenTelemetry's exporter is not installed.
    """
    if not TraceSettings().wanted:
        return False
    package(SENDER, EXTRA)
    return True


def tracing(connection: InstanceInfo, logs: Path) -> Command:
    """Return the command that exports traces of all runs until it is stopped."""
    argv = (sys.executable, "-P", "-m", "fedbus.agents.tools.cli", "export", "--to", "otel")
    return Command("traces", argv, logs / "traces.log", connection.env(OPERATOR))
