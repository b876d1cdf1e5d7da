"""The state of a bus as ``fedbus top`` has collected it, and its form in JSON."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.bus.workers.measuring import BusFigures
from fedbus.cli.server.client_list import ConnectedClient
from fedbus.cli.shared.listed_runs import ListedRun
from fedbus.status.liveness import QUIET_S
from fedbus.system import AGENTS


@dataclass
class BusView:
    """The latest known state of a bus.

    Attributes:
        broker: the broker's address without a login.
        connected: whether the broker can be reached.
        since: start of the observation. In the first ``QUIET_S`` seconds, no agent counts as missing.
        beats: the newest heartbeat of each agent by role and process, and when it arrived.
        measured: the lengths of the agents' queues and the number of dead letters.
        clients: the clients that the gateway lists, or ``None`` while it does not answer or refuses the token.
        runs: all runs by name, oldest first.
        counts: the latest measurements for the event rate. Each is a time, and the number of events until then.
    """

    broker: str
    since: datetime
    connected: bool = True
    beats: dict[tuple[str, str], tuple[Heartbeat, datetime]] = field(default_factory=dict)
    measured: BusFigures = field(default_factory=lambda: BusFigures({}, None))
    clients: Sequence[ConnectedClient] | None = None
    runs: dict[str, ListedRun] = field(default_factory=dict)
    counts: deque[tuple[datetime, int]] = field(default_factory=lambda: deque(maxlen=6))

    def agents(self, now: datetime) -> list[tuple[Heartbeat, float]]:
        """Return the running agents in the order of ``AGENTS``, each with the seconds since its last heartbeat."""
        heard = [(beat, max(0.0, (now - arrived).total_seconds())) for beat, arrived in self.beats.values()]
        running = [(beat, age) for beat, age in heard if age < QUIET_S]
        return sorted(running, key=lambda agent: (role_order(agent[0].role), agent[0].role, agent[0].id))

    def missing(self, now: datetime) -> list[str]:
        """Return the roles without a running agent, or an empty list in the first ``QUIET_S`` seconds."""
        running = {beat.role for beat, _ in self.agents(now)}
        if (now - self.since).total_seconds() < QUIET_S:
            return []
        return [role for role in AGENTS if role not in running]

    def open_runs(self) -> list[ListedRun]:
        """Return the unfinished runs, newest first."""
        return [run for run in reversed(self.runs.values()) if run.finished is None]

    def events_per_s(self) -> float | None:
        """Return the rate of new events over the last seconds, or ``None`` before the second measurement."""
        if len(self.counts) < 2:
            return None
        start, before = self.counts[0]
        end, after = self.counts[-1]
        return (after - before) / max(0.001, (end - start).total_seconds())


def role_order(role: str) -> int:
    """Return the sort key of an agent's role. Unknown roles come last."""
    return AGENTS.index(role) if role in AGENTS else len(AGENTS)


def bus_json(view: BusView, now: datetime) -> dict[str, Any]:
    """Return the state as JSON: times in ISO 8601, durations in seconds, and null for unknown values."""
    rate = view.events_per_s()
    return {
        "time": now.isoformat(),
        "broker": view.broker,
        "events": view.counts[-1][1] if view.counts else None,
        "events_per_s": None if rate is None else round(rate, 3),
        "agents": [
            {
                "role": beat.role,
                "id": beat.id,
                "uptime_s": round(beat.uptime_s, 3),
                "heard_s": round(age, 3),
                "state": beat.state,
            }
            for beat, age in view.agents(now)
        ],
        "missing": view.missing(now),
        "queues": [{"consumer": name, **vars(backlog)} for name, backlog in sorted(view.measured.backlogs.items())],
        "dead_letters": view.measured.dead_letters,
        "clients": view.clients,
        "runs": [
            {
                "run": run.started.run,
                "status": run.status,
                "started": run.time.isoformat(),
                "round": run.rounds_started,
                "rounds": run.started.config.planned_rounds,
                "models": run.models,
                "accuracy": run.accuracy,
                # Only a run with masked updates accounts for a privacy budget.
                **({"epsilon": run.epsilon} if run.has.masks else {}),
            }
            for run in view.open_runs()
        ],
    }
