"""Export a run's rounds as traces to an OpenTelemetry collector, by OTLP over HTTP.

The spans are derived from events in a separate process, so agents never wait for a collector. Their ids follow from the
run, the round and the event, so a repeated export creates the same spans.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import islice
from pathlib import Path
from typing import Any

from fedbus.bus.errors import FedbusError
from fedbus.bus.process.installation import import_package
from fedbus.bus.process.logs import without_login
from fedbus.reports.content import RoundReport
from fedbus.reports.exports.trackers import connect_directly
from fedbus.runs.views.run import RunView
from fedbus.runs.views.spans import Span, spans_of
from fedbus.system.settings import TRACE_EXTRA, TRACE_SENDER, TraceSettings

BATCH_SIZE = 512
"""Maximum number of spans in a request. OpenTelemetry's own span processors have the same default."""


class CollectorError(FedbusError):
    """The trace collector does not answer or rejects traces.

    It must accept OTLP over HTTP at the URL in the message, usually port 4318 (4317 is for gRPC). Then export the run
    again; nothing is lost.
    """

    code = "collector"


class Export:
    """Sends one trace for each finished round.

    All exporters get a run's name and a folder, but this one needs neither.

    After a failure, and in a later export of the run, spans may be sent again, with the same ids.
    """

    def __init__(self, run: str, folder: Path) -> None:
        self._sdk = import_package("opentelemetry.sdk.trace", TRACE_EXTRA)
        self._api = import_package("opentelemetry.trace", TRACE_EXTRA)
        resources = import_package("opentelemetry.sdk.resources", TRACE_EXTRA)
        self._resource = resources.Resource.create({"service.name": "fedbus"})
        url = TraceSettings().url
        # A collector on this machine must not be reached through a proxy.
        connect_directly(url)
        self._sender = import_package(TRACE_SENDER, TRACE_EXTRA).OTLPSpanExporter(endpoint=url)
        self._sent: set[int] = set()
        """The numbers of the rounds whose traces the collector has accepted."""
        self._sending = threading.Lock()
        self._url = without_login(url)
        self.hint = f"the traces of fedbus at {self._url}"

    def begin(self, view: RunView) -> None:
        """Do nothing, because a trace is sent only when its round has finished."""

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Send the traces of those rounds that were not sent yet.

        Raises:
            CollectorError: the collector does not answer, or rejects the spans.
        """
        with self._sending:
            for row in rounds:
                # The base model has no trace.
                if row.round and row.round not in self._sent:
                    self._send(spans_of(view.rounds[row.round]), row.round)
                    self._sent.add(row.round)

    def end(self, view: RunView) -> None:
        """Wait until a request in progress has finished."""
        with self._sending:
            pass

    def _send(self, spans: Iterator[Span], number: int) -> None:
        while batch := [self._otel_span(span) for span in islice(spans, BATCH_SIZE)]:
            if self._sender.export(batch).name != "SUCCESS":
                raise CollectorError(
                    f"no collector accepted the trace of round {number} at {self._url}",
                    hint="start a collector that accepts OTLP over HTTP at this URL, or configure another one",
                )

    def _otel_span(self, span: Span) -> Any:
        """Convert a span to the SDK's type. It is built directly, because a tracer would choose random ids."""

        def context(span_id: str) -> Any:
            flags = self._api.TraceFlags(self._api.TraceFlags.SAMPLED)
            return self._api.SpanContext(int(span.trace, 16), int(span_id, 16), is_remote=False, trace_flags=flags)

        code = self._api.StatusCode
        return self._sdk.ReadableSpan(
            name=span.name,
            context=context(span.id),
            parent=context(span.parent) if span.parent else None,
            resource=self._resource,
            attributes=span.attributes,
            status=self._api.Status(code.ERROR if span.failed else code.UNSET, span.failed or None),
            start_time=_nanoseconds(span.began),
            end_time=_nanoseconds(span.ended),
        )


def _nanoseconds(time: datetime) -> int:
    """Return the nanoseconds since 1970. A float timestamp is exact only to microseconds, so it is rounded to these."""
    return round(time.timestamp() * 1_000_000) * 1_000
