"""Let the parts of an agent offer metrics without importing a web server. ``metrics.py`` serves them to Prometheus."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import UTC, datetime


@dataclass(frozen=True)
class MetricValue:
    """The present value of a gauge or a counter. Prometheus adds ``_total`` to the name of a counter.

    Attributes:
        name: name of the metric without the prefix ``fedbus_``.
        text: help text of the metric.
    """

    name: str
    text: str
    value: float
    labels: Mapping[str, str] = field(default_factory=dict)
    counter: bool = False


@dataclass(frozen=True)
class MetricSource:
    """A part of an agent that has metrics. Both functions run in the agent's event loop and must not block."""

    figures: Callable[[], Iterable[MetricValue]]
    is_ready: Callable[[], bool] = lambda: True
    """Return whether this part has read all events that existed when the agent started."""


_sources: ContextVar[list[MetricSource] | None] = ContextVar("sources", default=None)


def collect_sources() -> list[MetricSource]:
    """Return a list to which ``expose`` adds sources from now on, in this context and in tasks started from it."""
    sources: list[MetricSource] = []
    _sources.set(sources)
    return sources


def expose(source: MetricSource) -> None:
    """Add ``source`` to the list that ``collect_sources`` returned.

    An agent without a metrics server does not call ``collect_sources``. Then this has no effect.
    """
    if (sources := _sources.get()) is not None:
        sources.append(source)


def age_s(since: datetime) -> float:
    """Return the seconds since a time, by this machine's clock. A time in the future gives 0."""
    return max(0.0, (datetime.now(UTC) - since).total_seconds())
