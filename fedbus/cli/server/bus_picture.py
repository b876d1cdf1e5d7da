"""Draw one frame of ``fedbus top``: a head with warnings, and tables of agents, queues, open runs and clients."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult

from fedbus.agents.core.views.metric import list_heading
from fedbus.agents.core.views.wording import DEFAULT_WORDING
from fedbus.agents.runtime.heartbeats import DELAY, UNUSABLE
from fedbus.cli.server.bus_view import BusView, role_order
from fedbus.cli.shared.console import one_line
from fedbus.cli.shared.terminal_layout import Listing, frame
from fedbus.cli.shared.terminal_text import clock, columns
from fedbus.data.wording import number_of
from fedbus.runs.views.round import seconds_between
from fedbus.status.advice import delays_of
from fedbus.system import AGENTS

WIDE = 130
"""Columns of a terminal from which tables are drawn side by side."""
LEFT_WIDTH = 64
"""Columns of the left tables in that case."""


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
        """Yield a line with the broker and its events, and a line for each warning."""
        view = self.view
        rate = view.events_per_s()
        count = ""
        if view.counts:
            _, events_so_far = view.counts[-1]
            count = number_of(events_so_far, "events", commas=False)
        speed = "" if rate is None else f"{rate:.3g}/s"
        yield one_line((view.broker, "bold"), *(f"  {text}" for text in (count, speed) if text))
        if not view.connected:
            yield one_line(("not connected to the broker; this is the last known state", "bold red"))
        if letters := view.measured.dead_letters:
            yield one_line((f"{number_of(letters, 'dead letters')}: fedbus dlq list", "yellow"))
        # Labellers report in their heartbeats why labelling is delayed.
        for delay in delays_of(beat for beat, _ in view.agents(self.now)):
            yield one_line((str(delay), "yellow"), wraps=True)

    def _listings(self) -> tuple[Listing, Listing, Listing, Listing]:
        """Return the tables of agents, queues, open runs and clients, in this order."""
        view = self.view
        now = self.now
        agents = [
            (beat.role, beat.id, clock(beat.uptime_s), f"{age:.0f} s ago", _state(beat.state))
            for beat, age in view.agents(now)
        ]
        missing = [
            (f"{role} is not running; start it with: fedbus agent {role}", "yellow") for role in view.missing(now)
        ]
        queues = [
            (name, str(backlog.waiting), str(backlog.unacknowledged), str(backlog.redelivered))
            for name, backlog in sorted(view.measured.backlogs.items(), key=lambda item: (role_order(item[0]), item[0]))
        ]
        return (
            _listing(("agents", "id", "uptime", "heartbeat", "state"), "<>>><", agents, missing, least=1 + len(AGENTS)),
            _listing(
                ("queues", "waiting", "unacked", "redelivered"), "<>>>", queues, _note_if_empty(queues, "no queue yet")
            ),
            self._runs(),
            self._clients(),
        )

    def _runs(self) -> Listing:
        runs = self.view.open_runs()
        has_epsilon = any(run.spent for run in runs)
        rows = []
        for run in runs:
            cells = [run.started.run, run.status, run.of_rounds(run.rounds_started), run.quality]
            if has_epsilon:
                cells.append(run.spent)
            age = clock(seconds_between(run.time, self.now) or 0)
            rows.append((*cells, age))
        notes = _note_if_empty(rows, "no open run; start one with: fedbus run start")
        figures = [list_heading(run.started.config.kind for run in runs)]
        if has_epsilon:
            figures.append("ε")
        headings = ("open runs", "status", "round", *figures, "age")
        sides = "<<".ljust(len(headings), ">")
        return _listing(headings, sides, rows, notes)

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
        # The advice without clients depends on the run: nobody can start the visitors of a website. Use that of the
        # open runs if they agree on one.
        notes_of_runs = {run.wording.no_client for run in self.view.open_runs()}
        none_connected = notes_of_runs.pop() if len(notes_of_runs) == 1 else DEFAULT_WORDING.no_client
        notes = _note_if_empty(
            rows, "clients unknown: the gateway does not answer" if clients is None else none_connected
        )
        return _listing(("clients", "tasks", "GFLOP/s", "engine"), "<>><", rows, notes)


def _note_if_empty(rows: Sequence[object], note: str) -> Sequence[tuple[str, str]]:
    return () if rows else [(note, "dim")]


def _state(state: Mapping[str, int | float | str]) -> str:
    """Format the non-zero values of a heartbeat, except a labeller's sentences. The head shows its delays."""
    # The name of such a reason begins with its kind.
    names = [name for name in state if name.partition(" ")[0] not in (DELAY, UNUSABLE)]
    return ", ".join(f"{name} {state[name]}" for name in names if state[name])


def _listing(
    headings: tuple[str, ...],
    sides: str,
    rows: Sequence[tuple[str, ...]],
    notes: Sequence[tuple[str, str]],
    *,
    least: int = 2,
) -> Listing:
    """Return a table with the number of rows in its first heading, and notes below it.

    Args:
        sides: ``<`` for each left-aligned column, and ``>`` for each right-aligned one.
        notes: lines below the table, each as its text and its style.
        least: the number of lines without which the table is useless.
    """
    counted = (number_of(len(rows), headings[0], commas=False), *headings[1:])

    def draw(height: int) -> RenderableType:
        # The heading and the notes get their lines first, and the rows get the rest.
        heading, *lines = columns([counted, *rows[: max(0, height - 1 - len(notes))]], sides)
        table = [(heading, "dim"), *((line, "") for line in lines)] if rows else []
        return Group(*map(one_line, [*table, *notes][:height]))

    table_lines = 1 + len(rows) if rows else 0
    wanted = table_lines + len(notes)
    return Listing(wanted, draw, least=min(least, wanted))
