"""``fedbus top``: show the agents, queues, clients and open runs of a bus, in a terminal of any size or as JSON."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Annotated, Any

import typer
from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
from rich.live import Live

from fedbus.agents.client.handshake import GatewayRefusedError
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import Heartbeat
from fedbus.agents.core.views.metric import list_heading
from fedbus.agents.core.views.round import seconds_between
from fedbus.agents.core.views.status import BEFORE_TRAINING
from fedbus.agents.runtime.address import GatewayUnreachableError
from fedbus.agents.runtime.heartbeats import DELAY
from fedbus.agents.runtime.process import HEARTBEAT_S
from fedbus.agents.tools.cli.bus_commands import connected
from fedbus.agents.tools.cli.clients import (
    AdminToken,
    ConnectedClient,
    Gateway,
    administrators_token,
    ask_for_clients,
    find_gateway,
)
from fedbus.agents.tools.cli.console import console, one_line
from fedbus.agents.tools.cli.interruption import until_interrupted
from fedbus.agents.tools.cli.run_list import SUMMARISED_EVENTS, ListedRun, update_summaries
from fedbus.agents.tools.cli.stall_diagnosis import QUIET_S, delays_of
from fedbus.agents.tools.cli.terminal_layout import Listing, clock, columns, frame, keep_drawing
from fedbus.agents.tools.system import AGENTS
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import BrokerUnavailableError, PermissionDeniedError
from fedbus.bus.process.tasks import background, gather_or_cancel
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of_type
from fedbus.bus.workers.consumer import Measured

POLL_S, ANSWER_S = 2.0, 1.0
"""Seconds between two requests to broker and gateway, and to wait for an answer of the broker."""
TOKEN_S = 600.0
"""Seconds until the token for the gateway is replaced. Each token leaves a record on the bus, so tokens
are not replaced more often."""
LISTEN_S = HEARTBEAT_S + 0.5
"""Seconds in which every running agent sends at least one heartbeat."""
CHECK_S = 0.1
"""Seconds between two checks whether all answers have arrived."""
PLAIN_LINES = 1_000
"""Maximum number of lines that are printed without a terminal. This is enough for almost every bus."""
WIDE, LEFT_WIDTH = 130, 64
"""Terminal width from which tables are drawn side by side, and width of the left tables, both in columns."""


def top(
    gateway: Gateway = "",
    token: AdminToken = "",
    as_json: Annotated[bool, typer.Option("--json", help="Print one snapshot as a JSON object.")] = False,
) -> None:
    """Show agents, queues, dead letters, clients and open runs of a bus, live.

    Without a terminal, one snapshot is printed.
    """
    asyncio.run(until_interrupted(_top(gateway, token, as_json)))


async def _top(gateway: str, token: str, as_json: bool) -> None:
    async with connected("top") as bus, background((monitor := _BusMonitor(bus, gateway, token)).collect()):
        view = monitor.view
        if console.is_interactive and not as_json:
            await monitor.first_answers()
            with Live(console=console, auto_refresh=False) as live:
                await keep_drawing(live, lambda height: BusPicture(view, datetime.now(UTC), height))
        await monitor.complete()
        if as_json:
            typer.echo(json.dumps(bus_json(view, datetime.now(UTC))))
        else:
            console.print(BusPicture(view, datetime.now(UTC), PLAIN_LINES))


async def _until(condition: Callable[[], bool], *, within_s: float) -> None:
    """Wait until the condition holds, at most ``within_s`` seconds."""
    end = time.monotonic() + within_s
    while time.monotonic() < end:
        if condition():
            return
        await asyncio.sleep(CHECK_S)


class _BusMonitor:
    """Collects the state of a bus in ``view``, from heartbeats, events, the broker and the gateway."""

    def __init__(self, bus: Bus, gateway: str, token: str) -> None:
        address = bus.connection.settings.place
        self.view = BusView(address, datetime.now(UTC))
        self._bus = bus
        self._gateway, self._token = gateway, token
        self._pending = {"runs", "clients", "queues"}

    async def complete(self) -> None:
        """Wait for the first answers of broker and gateway, and for heartbeats of all agents.

        If an agent is not running, this ends after ``QUIET_S`` seconds, when the agent counts as missing.
        """
        listened_at = time.monotonic() + LISTEN_S

        def has_all() -> bool:
            roles = {role for role, _ in self.view.beats}
            return time.monotonic() > listened_at and not self._pending and roles.issuperset(AGENTS)

        await _until(has_all, within_s=QUIET_S + CHECK_S)

    async def first_answers(self) -> None:
        """Wait for the first answers of broker and gateway, so that the first frame does not show missing data."""
        await _until(lambda: not self._pending, within_s=2 * ANSWER_S)

    async def collect(self) -> None:
        """Keep ``view`` up to date until cancelled."""
        await gather_or_cancel([self._read_heartbeats(), self._follow(), self._poll_broker(), self._poll_gateway()])

    async def _read_heartbeats(self) -> None:
        async with self._bus.subscribe_live(Heartbeat) as beats:
            async for beat in beats:
                self.view.beats[beat.role, beat.id] = beat, datetime.now(UTC)

    async def _follow(self) -> None:
        async with self._bus.follow(
            [events_of_type(event.TYPE) for event in (*SUMMARISED_EVENTS, *BEFORE_TRAINING)]
        ) as items:
            async for item in items:
                if isinstance(item, Stored):
                    update_summaries(self.view.runs, item)
                elif isinstance(item, CaughtUp):
                    self._pending.discard("runs")

    async def _poll_broker(self) -> None:
        """Request the queue lengths and the number of events every ``POLL_S`` seconds until cancelled."""
        while True:
            self.view.connected = self._bus.statistics().connected
            if self.view.connected:
                self.view.measured = await self._bus.measure_all(within_s=ANSWER_S)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(ANSWER_S):
                        self.view.counts.append((datetime.now(UTC), await self._bus.last_sequence()))
                self._pending.discard("queues")
            await asyncio.sleep(POLL_S)

    async def _poll_gateway(self) -> None:
        """Request the connected clients every ``POLL_S`` seconds until cancelled."""
        while True:
            with contextlib.suppress(
                GatewayRefusedError, GatewayUnreachableError, BrokerUnavailableError, PermissionDeniedError
            ):
                async with administrators_token(self._token, lasts_s=2 * TOKEN_S) as token:
                    renew = time.monotonic() + TOKEN_S
                    while time.monotonic() < renew:
                        gateway = find_gateway(self._gateway, self._token)
                        self.view.clients = await ask_for_clients(gateway, token, is_fresh=not self._token)
                        self._pending.discard("clients")
                        await asyncio.sleep(POLL_S)
                continue
            self.view.clients = None
            self._pending.discard("clients")
            await asyncio.sleep(POLL_S)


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
                "rounds": run.started.config.planned_rounds,
                "models": run.models,
                "accuracy": run.accuracy,
                **({"epsilon": run.epsilon} if run.has.budget else {}),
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
        has_epsilon = any(run.spent for run in self.view.open_runs())
        rows = [
            (
                run.started.run,
                run.status,
                run.of_rounds(run.rounds_started),
                run.quality,
                *[run.spent] * has_epsilon,
                clock(seconds_between(run.time, self.now) or 0),
            )
            for run in self.view.open_runs()
        ]
        notes = _unless(rows, "no open run; start one with: fedbus run start")
        heading = list_heading(run.started.config.kind for run in self.view.open_runs())
        headings = ("open runs", "status", "round", heading, *["ε"] * has_epsilon, "age")
        return _listing(headings, "<<".ljust(len(headings), ">"), rows, notes)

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
        if {run.has.visitors for run in self.view.open_runs()} == {True}:
            none_connected = "no visitor is connected"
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
