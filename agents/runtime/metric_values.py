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


@dataclass(frozen=True)
class RoundStatus:
    """State of one round of an open run. ``since`` is the time of the round's first event."""

    run: str
    round: int
    since: datetime
    closed: bool
    published: bool
    failed: bool

    @property
    def state(self) -> str:
        """``failed``, ``published`` (it has a model), ``closed`` (it takes no more updates) or ``open``."""
        if self.failed:
            return "failed"
        if self.published:
            return "published"
        return "closed" if self.closed else "open"


def round_metrics(rounds: Iterable[RoundStatus]) -> list[MetricValue]:
    """Return the number of rounds in each state, and the age of each open round."""
    states = dict.fromkeys(("open", "closed", "published", "failed"), 0)
    ages: list[MetricValue] = []
    for status in rounds:
        states[status.state] += 1
        if status.state == "open":
            labels = {"run": status.run, "round": str(status.round)}
            ages.append(
                MetricValue("round_age_seconds", "seconds since an open round began", age_s(status.since), labels)
            )
    text = "rounds of open runs by state"
    return ages + [MetricValue("rounds", text, count, {"state": state}) for state, count in states.items()]
