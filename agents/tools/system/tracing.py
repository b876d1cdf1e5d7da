"""Export every round as a trace in a separate process, if an OpenTelemetry collector is configured."""

from __future__ import annotations

from fedbus.bus.process.installation import package
from fedbus.agents.tools.system.settings import TRACE_EXTRA, TRACE_SENDER, TraceSettings


def check_tracing() -> bool:
    """Return whether to export rounds as traces.

    Raises:
        PackageMissingError: a collector is configured, but OpenTelemetry's exporter is not installed.
    """
    if not TraceSettings().wanted:
        return False
    package(TRACE_SENDER, TRACE_EXTRA)
    return True
