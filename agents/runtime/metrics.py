"""Serve ``/healthz``, ``/readyz`` and ``/metrics`` of an agent."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import platform
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence

from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import BaseRoute, Route, request_response
from starlette.types import ASGIApp

from fedbus.agents.runtime.metric_values import MetricSource, MetricValue
from fedbus.agents.runtime.settings import MetricsSettings
from fedbus.agents.runtime.storage import storage_problem
from fedbus.agents.runtime.web import listening, serving
from fedbus.bus.client import Bus
from fedbus.bus.process.installation import installed_version
from fedbus.bus.workers.measuring import BusFigures
from fedbus.data.wording import and_more

SHOWN_UNREADABLE_EVENTS = 20
"""Maximum number of unreadable events that ``/readyz`` lists, so that its response stays short."""
BROKER_S = 1.0
"""Seconds to wait for the broker's metrics. If it does not answer in time, the response lacks them."""
FRESH_S = 1.0
"""Seconds for which the broker's metrics are cached, so that frequent requests do not load the broker."""
_CONNECTED = "1 while the agent is connected to the broker"
log = logging.getLogger(__name__)


class Telemetry:
    """Metrics of one agent: those that all agents have, and those that its parts add as a ``MetricSource``.

    Attributes:
        bus: the agent's connection, or None while it waits for its broker.
    """

    def __init__(self, role: str, sources: Sequence[MetricSource], bus: Bus | None = None) -> None:
        self._role = role
        self._sources = sources
        self.bus = bus
        self._measuring = asyncio.Lock()
        self._cached: tuple[float, BusFigures] | None = None
        """The monotonic time of the latest request for the broker's metrics, and its result."""

    def is_ready(self) -> bool:
        """Return whether the agent is connected, can store, and has read all events that existed at its start."""
        return not self.why_not_ready()

    def why_not_ready(self) -> str:
        """Return the reason why the agent is not ready, or an empty string."""
        if self.bus is None or not self.bus.statistics().connected:
            return "no broker"
        if problem := storage_problem(self.bus):
            return problem
        return "" if all(source.is_ready() for source in self._sources) else "the stream is still being read"

    async def exposition(self) -> bytes:
        """Return all metrics in the text format of Prometheus. The broker gets ``BROKER_S`` seconds to answer."""
        registry = CollectorRegistry()
        registry.register(_Families(await self._values()))
        return generate_latest(registry)

    def routes(self, guard: Callable[[ASGIApp], ASGIApp] | None = None) -> list[BaseRoute]:
        """Return the routes ``/healthz``, ``/readyz`` and ``/metrics``.

        An optional ``guard`` wraps the application behind ``/metrics``, to check the access to it.
        """

        async def healthz(_: Request) -> Response:
            return PlainTextResponse("ok\n")

        async def readyz(_: Request) -> Response:
            why = self.why_not_ready()
            # Lost events are listed for the operator, but do not make the agent unready.
            lost = self.bus.unreadable if self.bus else ()
            gaps = [
                f"event {sequence} of the stream cannot be read: the broker's store is damaged"
                for sequence in lost[:SHOWN_UNREADABLE_EVENTS]
            ]
            if rest := and_more(lost, SHOWN_UNREADABLE_EVENTS):
                gaps.append(rest)
            text = "\n".join([f"not ready: {why}" if why else "ready", *gaps])
            return PlainTextResponse(f"{text}\n", 503 if why else 200)

        async def metrics(_: Request) -> Response:
            return Response(await self.exposition(), headers={"Content-Type": CONTENT_TYPE_LATEST})

        metrics_route = Route("/metrics", metrics if guard is None else guard(request_response(metrics)))
        return [Route("/healthz", healthz), Route("/readyz", readyz), metrics_route]

    async def _values(self) -> list[MetricValue]:
        """Return all current metrics. Without a connection to the broker, only three basic ones exist."""
        build = {
            "role": self._role,
            "version": installed_version(),
            "python": platform.python_version(),
        }
        values = [
            MetricValue("build_info", "role and versions of the agent, as labels; always 1", 1, build),
            MetricValue("ready", "1 if /readyz answers with 200, else 0", self.is_ready()),
        ]
        if (bus := self.bus) is None:
            return [*values, MetricValue("bus_connected", _CONNECTED, 0)]
        # The agent goes on working while the broker answers, so its own counters are read afterwards.
        measured = await self._measured(bus)
        for source in self._sources:
            values += source.figures()
        return values + _bus_metrics(bus) + _broker_metrics(measured)

    async def _measured(self, bus: Bus) -> BusFigures:
        """Return the broker's metrics, from the cache if they are fresh."""
        async with self._measuring:
            if self._cached is None or time.monotonic() - self._cached[0] > FRESH_S:
                self._cached = time.monotonic(), await bus.measure(within_s=BROKER_S)
            return self._cached[1]


def _bus_metrics(bus: Bus) -> list[MetricValue]:
    """Return what this agent has counted about its own connection and consumers."""
    totals = bus.statistics()
    counters = {
        "events_published": (totals.published, "events that this agent published"),
        "events_repeated": (totals.repeated, "events that existed already with the same data"),
        "events_conflicting": (totals.conflicts, "events that existed already with different data"),
        "bus_losses": (totals.losses, "lost connections to the broker"),
        "bus_retries": (totals.retries, "repeated requests to the broker"),
        "bus_received_bytes": (totals.bytes_in, "bytes received from the broker"),
        "bus_sent_bytes": (totals.bytes_out, "bytes sent to the broker"),
    }
    values = [MetricValue("bus_connected", _CONNECTED, totals.connected)]
    values += [MetricValue(name, text, value, counter=True) for name, (value, text) in counters.items()]
    for consumer in bus.consumers:
        labels = {"consumer": consumer.name}
        values += [
            MetricValue(
                "redeliveries", "events that were delivered again", consumer.redeliveries, labels, counter=True
            ),
            MetricValue(
                "given_up", "events that were moved to the dead letter queue", consumer.buried, labels, counter=True
            ),
        ]
    return values


def _broker_metrics(measured: BusFigures) -> list[MetricValue]:
    """Return what the broker reports: the backlog of each consumer, and the number of dead letters."""
    values = []
    for name, backlog in measured.backlogs.items():
        labels = {"consumer": name}
        values += [
            MetricValue("queue_depth", "events that wait for their delivery", backlog.waiting, labels),
            MetricValue("unacknowledged", "events delivered but not acknowledged", backlog.unacknowledged, labels),
            MetricValue(
                "redelivered", "unacknowledged events that were delivered more than once", backlog.redelivered, labels
            ),
        ]
    if measured.dead_letters is not None:
        values.append(MetricValue("dead_letters", "messages in the dead letter queue", measured.dead_letters))
    return values


class _Families(Collector):
    """Metrics grouped by name, as the Prometheus client needs them."""

    def __init__(self, values: Iterable[MetricValue]) -> None:
        self._families: dict[str, Metric] = {}
        for metric in values:
            name = f"fedbus_{metric.name}"
            if name not in self._families:
                family_type = CounterMetricFamily if metric.counter else GaugeMetricFamily
                self._families[name] = family_type(name, metric.text, labels=list(metric.labels))
            family = self._families[name]
            assert isinstance(family, CounterMetricFamily | GaugeMetricFamily)
            family.add_metric(list(metric.labels.values()), float(metric.value))

    def collect(self) -> Iterable[Metric]:
        """Return all families, as ``CollectorRegistry`` expects."""
        return self._families.values()


@contextlib.asynccontextmanager
async def telemetry(role: str, settings: MetricsSettings, sources: Sequence[MetricSource]) -> AsyncIterator[Telemetry]:
    """Serve the metrics of an agent until the block ends, even without a broker.

    Raises:
        PortTakenError: another program listens on the port.
        HostUnusableError: the host is not an address of this machine.
    """
    agent_metrics = Telemetry(role, sources)
    hint = "set FEDBUS_METRICS_PORT to a free port, or to 0 to get one"
    with listening(settings.host, settings.port or 0, hint=hint) as listener:
        async with serving(Starlette(routes=agent_metrics.routes()), listener, stop=asyncio.Event()):
            log.info("metrics on %s/metrics", listener.url)
            yield agent_metrics
