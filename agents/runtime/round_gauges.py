"""Describe the rounds of unfinished runs as gauges for Prometheus, so that an operator can notice a stuck round."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime

from fedbus.agents.runtime.metric_values import MetricValue, age_s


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
