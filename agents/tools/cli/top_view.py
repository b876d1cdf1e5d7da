"""Render the state of a bus at one moment, for a terminal of any size and as JSON."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.core.views.metric import list_heading
from fedbus.agents.core.views.round import seconds_between
from fedbus.agents.runtime.heartbeats import DELAY
from fedbus.agents.tools.cli.clients import ConnectedClient
from fedbus.agents.tools.cli.console import one_line
from fedbus.agents.tools.cli.run_list import ListedRun
from fedbus.agents.tools.cli.stall_diagnosis import QUIET_S, delays_of
from fedbus.agents.tools.cli.terminal_layout import (
    Listing,
    clock,
    columns,
    frame,
)
from fedbus.agents.tools.system import AGENTS
from fedbus.bus.workers.backlogs import Measured

WIDE, LEFT_WIDTH = 130, 64
"""Terminal width from which tables are drawn side by side, and width of the left tables, both in columns."""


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
        counts: the last stream sequence at several times, to compute the event rate.
    """

    broker: str
    since: datetime
    connected: bool = True
    beats: dict[tuple[str, str], tuple[Heartbeat, datetime]] = field(default_factory=dict)
    measured: Measured = field(default_factory=lambda: Measured({}, None))
    clients: Sequence[ConnectedClient] | None = None
    runs: dict[str, ListedRun] = field(default_factory=dict)
    counts: deque[tuple[datetime, int]] = field(default_factory=lambda: deque(maxlen=6))

    def agents(self, now: datetime) -> list[tuple[Heartbeat, float]]:
        """Return the running agents in the order of ``AGENTS``, each with the seconds since its last heartbeat."""
        known = [(beat, max(0.0, (now - at).total_seconds())) for beat, at in self.beats.values()]
        running = [(beat, age) for beat, age in known if age < QUIET_S]
        return sorted(running, key=lambda agent: (_order(agent[0].role), agent[0].role, agent[0].id))

    def missing(self, now: datetime) -> list[str]:
        """Return the roles without a running agent, or an empty list in the first ``QUIET_S`` seconds."""
        running = {beat.role for beat, _ in self.agents(now)}
        is_early = (now - self.since).total_seconds() < QUIET_S
        return [] if is_early else [role for role in AGENTS if role not in running]

    def open_runs(self) -> list[ListedRun]:
        """Return the unfinished runs, newest first."""
        return [run for run in reversed(self.runs.values()) if run.finished is None]

    def events_per_s(self) -> float | None:
        """Return the rate of new events over the last seconds, or ``None`` before the second measurement."""
        if len(self.counts) < 2:
            return None
        (start, before), (end, after) = self.counts[0], self.counts[-1]
        return (after - before) / max(0.001, (end - start).total_seconds())


def _order(role: str) -> int:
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
                "rounds": run.started.config.rounds,
                "models": run.models,
                "accuracy": run.accuracy,
            }
            for run in view.open_runs()
        ],
    }


@dataclass(frozen=True)
class BusPicture:
    """A drawing of ``view`` at the time ``now``. It has at most ``height`` lines and fits any terminal width."""

    view: BusView
    now: datetime
    height: int

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Render the lines for this console."""
        agents, queues, runs, clients = self._listings()
        if options.max_width >= WIDE:
            return frame(console, options, self.height, self._head(), [agents, queues], [runs, clients], LEFT_WIDTH)
        return frame(console, options, self.height, self._head(), [agents, runs, queues, clients])

    def _head(self) -> Iterator[RenderableType]:
        view, rate = self.view, self.view.events_per_s()
        count = number_of(view.counts[-1][1], "events") if view.counts else ""
        speed = "" if rate is None else f"{rate:.3g}/s"
        yield one_line((view.broker, "bold"), *(f"  {text}" for text in (count, speed) if text))
        if not view.connected:
            yield one_line(("not connected to the broker; this is the last known state", "bold red"))
        if letters := view.measured.dead_letters:
            yield one_line((f"{number_of(letters, 'dead letters')}: fedbus dlq list", "yellow"))
        for line in delays_of(beat for beat, _ in view.agents(self.now)):
            yield one_line((line, "yellow"), wraps=True)

    def _listings(self) -> tuple[Listing, Listing, Listing, Listing]:
        view, now = self.view, self.now
        agents = [
            (beat.role, beat.id, clock(beat.uptime_s), f"{age:.0f} s ago", _state(beat.state))
            for beat, age in view.agents(now)
        ]
        missing = [
            (f"{role} is not running; start it with: fedbus agent {role}", "yellow") for role in view.missing(now)
        ]
        queues = [
            (name, str(backlog.waiting), str(backlog.unacknowledged), str(backlog.redelivered))
            for name, backlog in sorted(view.measured.backlogs.items(), key=lambda item: (_order(item[0]), item[0]))
        ]
        return (
            _listing(("agents", "id", "uptime", "heartbeat", "state"), "<>>><", agents, missing, least=1 + len(AGENTS)),
            _listing(("queues", "waiting", "unacked", "redelivered"), "<>>>", queues, _unless(queues, "no queue yet")),
            self._runs(),
            self._clients(),
        )

    def _runs(self) -> Listing:
        rows = [
            (
                run.started.run,
                run.status,
                f"{run.rounds_started}/{run.started.config.rounds}",
                run.quality,
                clock(seconds_between(run.time, self.now) or 0),
            )
            for run in self.view.open_runs()
        ]
        notes = _unless(rows, "no open run; start one with: fedbus run start")
        heading = list_heading(run.started.config.kind for run in self.view.open_runs())
        return _listing(("open runs", "status", "round", heading, "age"), "<<>>>", rows, notes)

    def _clients(self) -> Listing:
        clients = self.view.clients
        rows = [
            (
                str(client["client"]),
                str(client["leases"]),
                "" if client["speed"] is None else f"{client['speed']:.3g}",
                str(client["engine"]),
            )
            for client in clients or ()
        ]
        none_connected = "no client; start one with: fedbus client --native 1"
        notes = _unless(rows, "clients unknown: the gateway does not answer" if clients is None else none_connected)
        return _listing(("clients", "tasks", "GFLOP/s", "engine"), "<>><", rows, notes)


def _unless(rows: Sequence[object], note: str) -> Sequence[tuple[str, str]]:
    """Return the note if there are no rows."""
    return () if rows else [(note, "dim")]


def _state(state: Mapping[str, int | float | str]) -> str:
    """Format the non-zero values of a heartbeat, except reasons for delayed labelling, which the head shows."""
    delays = {name for name in state if name.partition(" ")[0] == DELAY}
    return ", ".join(f"{name} {value}" for name, value in state.items() if value and name not in delays)


def _listing(
    headings: tuple[str, ...],
    sides: str,
    rows: Sequence[tuple[str, ...]],
    notes: Sequence[tuple[str, str]],
    *,
    least: int = 2,
) -> Listing:
    """Return a table with the number of rows in its heading and notes below it."""
    counted = (number_of(len(rows), headings[0]), *headings[1:])

    def draw(height: int) -> RenderableType:
        heading, *lines = columns([counted, *rows[: max(0, height - 1 - len(notes))]], sides)
        table = [(heading, "dim"), *((line, "") for line in lines)] if rows else []
        return Group(*map(one_line, [*table, *notes][:height]))

    wanted = bool(rows) + len(rows) + len(notes)
    return Listing(wanted, draw, least=min(least, wanted))
