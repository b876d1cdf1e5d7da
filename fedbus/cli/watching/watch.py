"""``fedbus watch``: follow a run as a live display in a terminal, and elsewhere as lines of text or JSON."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.live import Live

from fedbus.agents.core.schemas.events import Progress, RunFinished
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.runtime.heartbeats import SEEN
from fedbus.bus.client import Bus, CaughtUp
from fedbus.bus.errors import ObjectCorruptError, ObjectMissingError
from fedbus.bus.interface import EventBus
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.subjects import events_of
from fedbus.cli.results.report import (
    doubts_before_result,
    print_estimates,
    print_rare_classes,
    print_sites,
    print_study,
)
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import reached
from fedbus.cli.shared.console import console, print_notice, print_warnings
from fedbus.cli.shared.listed_labels import listed_labels
from fedbus.cli.shared.shared_options import RunArgument
from fedbus.cli.shared.terminal_layout import keep_drawing
from fedbus.cli.shared.token_options import for_researchers
from fedbus.cli.watching.event_lines import detailed_line, log_line
from fedbus.cli.watching.run_phrases import steps_after_a_round
from fedbus.cli.watching.stall_diagnosis import NO_CLIENT, obstacles_at_gateway
from fedbus.cli.watching.waiting_lines import progress_line, waiting_line
from fedbus.cli.watching.watch_view import RunPicture
from fedbus.reports.build import build_report
from fedbus.reports.details import read_details
from fedbus.runs.lookup import find_run
from fedbus.runs.views.comparison import comparison_of, gains_in_words
from fedbus.runs.views.doubts import run_doubts
from fedbus.runs.views.run import RunView
from fedbus.status.advice import no_next_round
from fedbus.status.changes import ObstacleLog, report_changes
from fedbus.status.diagnosis import diagnosing

if TYPE_CHECKING:
    from fedbus.runs.gateway_bus import GatewayBus

LATEST_LINES = 50
"""Maximum number of lines about the latest events that a live display keeps. Few terminals have space for more."""
FINAL_LINES = 60
"""Lines that the last frame of a finished run may have even if the terminal has fewer. This frame may scroll,
because it is not redrawn."""
LOG_CHECK_S = 0.5
"""Seconds between two checks whether a log needs a line about the progress."""
SHORTEST_SILENCE_S, LONGEST_SILENCE_S = 8.0, 60.0
"""Seconds without a line after which a log gets one about the progress: while the run goes on, and once it
has stood still for minutes."""
_Diagnose = Callable[[], Awaitable[list[Obstacle]]]


@for_researchers
@asynchronous
async def watch(
    run: RunArgument,
    since: Annotated[int, typer.Option("--since", min=0, help="Show only events after this stream sequence.")] = 0,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print each event as one line of JSON: sequence, time and event.")
    ] = False,
) -> None:
    """Show a run from its first event and follow it live to its end. Exit with 0 if the run completed.

    You can start watching at any time, also after the run has ended. If sites label their own photos, the run stays
    open for further rounds. Watching then ends with 0 once the newest model is scored.
    """
    async with reached("watch") as bus:
        await find_run(bus, run)
        # This logs which events of the run the broker has lost. Do it before the first output.
        await bus.unreadable_subjects(events_of(run))
        if as_json:
            is_success = await _watch_as_json(bus, run, since)
        else:
            with run_display(run, since=since) as display:
                await follow_to_the_end(bus, display)
            is_success = _is_success(display.view)
            details = None
            # After the end, print reasons to doubt the scores, and the results of rare classes.
            # This loads the results by class, and also stores them in the view. The broker may have lost them.
            with contextlib.suppress(ObjectMissingError, ObjectCorruptError):
                details = await read_details(bus, display.view)
            print_warnings(doubts_before_result(display.view, run_doubts(display.view, details)))
            if display.view.study_result:
                print_study(display.view.study_result)
                console.print(f"for all tables and figures: fedbus report {run}", soft_wrap=True)
            elif display.view.fit_result:
                print_estimates(display.view.fit_result)
            elif display.view.has.side_by_side:
                print_sites(build_report(display.view, None), display.view)
            else:
                print_rare_classes(display.view)
            if comparison := comparison_of(display.view):
                console.print(*gains_in_words(comparison), soft_wrap=True)
            if display.view.started:
                for line in await listed_labels(bus, display.view.started):
                    console.print(line, soft_wrap=True)
            if display.view.why_no_new_model:
                print_notice(str(no_next_round(run, display.view.why_no_new_model)))
            elif display.view.is_idle and not display.view.newest_model_round:
                console.print(f"{run} has no model yet, and waits for owners", soft_wrap=True)
            elif display.view.is_idle:
                ready = f"the model of round {display.view.newest_model_round} is ready, and {run} stays open"
                console.print(ready, *steps_after_a_round(run), sep="\n", soft_wrap=True)
    raise typer.Exit(0 if is_success else 1)


def _is_success(view: RunView) -> bool:
    return view.status == "completed" or (view.is_idle and not view.why_no_new_model)


async def _watch_as_json(bus: EventBus, run: str, since: int) -> bool:
    # Whether a run is idle is known only after all its events are read.
    can_be_idle = (await find_run(bus, run)).config.rounds_on_request
    view = RunView(run)
    is_current = False
    async with bus.follow(events_of(run), after=0 if can_be_idle else since) as items:
        async for item in items:
            if isinstance(item, CaughtUp):
                is_current = True
            elif can_be_idle:
                view.fold(item)
            if isinstance(item, Stored) and item.sequence > since:
                line = {
                    "sequence": item.sequence,
                    "time": item.time.isoformat(),
                    "event": json.loads(item.event.to_json()),
                }
                typer.echo(json.dumps(line, separators=(",", ":")))
                if isinstance(item.event.data, RunFinished):
                    return item.event.data.status == "completed"
            if is_current and (view.is_idle or view.finished):
                return _is_success(view)
    raise AssertionError("a live subscription has no end")


async def follow_to_the_end(
    bus: Bus | GatewayBus, display: RunDisplay, no_client: str = NO_CLIENT, logs: Path | None = None
) -> None:
    """Show a run's events, its live progress, and what it is waiting for, until it has finished or is idle.

    If it finished earlier, all its events are shown: the last evaluation can follow the end of a cancelled run.

    Args:
        no_client: the line to show if no client is connected.
        logs: the folder of the agents' logs, if the caller runs the agents itself.
    """
    run = display.view.run
    caught_up = asyncio.Event()

    async def draw(diagnose: _Diagnose) -> None:
        # Start to draw once all stored events are read, so that past states do not flicker by.
        await caught_up.wait()
        async with background(report_changes(diagnose, display.show_obstacles)):
            await display.refresh()

    async with (
        _live_news(bus, display, no_client, logs) as diagnose,
        background(draw(diagnose)),
        bus.follow(events_of(run)) as items,
    ):
        async for item in items:
            if isinstance(item, CaughtUp):
                caught_up.set()
            else:
                display.add_event(item)
            if caught_up.is_set() and (display.view.finished or display.view.is_idle):
                return
    raise AssertionError("a live subscription has no end")


@contextlib.asynccontextmanager
async def _live_news(
    bus: Bus | GatewayBus, display: RunDisplay, no_client: str, logs: Path | None
) -> AsyncIterator[_Diagnose]:
    """Show the progress of clients within the block, and yield a function that diagnoses the run."""
    if not isinstance(bus, Bus):
        # The gateway passes neither heartbeats nor progress on to a researcher.
        yield partial(obstacles_at_gateway, bus, display.view)
        return

    async def show_progress() -> None:
        async with bus.subscribe_live(Progress, run=display.view.run) as messages:
            async for progress in messages:
                display.add_progress(progress)

    async with diagnosing(bus) as diagnosis, background(show_progress()):
        diagnosis.no_client = Obstacle(kind="client", problem=no_client)
        if logs is not None:
            diagnosis.supervise(logs)

        async def diagnose() -> list[Obstacle]:
            display.count_photos(diagnosis.liveness.count(f"{SEEN} {display.view.run}", role=None))
            return await diagnosis.obstacles(display.view)

        yield diagnose


class RunDisplay:
    """Show one run from its events, which the caller adds in order.

    Without ``live``, lines are printed. Events up to the stream sequence ``since`` get no line.
    """

    def __init__(self, run: str, *, since: int = 0, live: Live | None = None) -> None:
        self.view = RunView(run)
        self._since = since
        self._live = live
        self._latest = deque[str](maxlen=LATEST_LINES)
        self._obstacles: Sequence[Obstacle] = ()
        self._obstacle_log = ObstacleLog(print_notice)
        self._printed_at = self._news_at = time.monotonic()
        """When the log got its latest line, and when the latest event or progress of a client arrived."""

    def add_event(self, stored: Stored) -> None:
        """Apply the run's next event, and show its line."""
        self._news_at = time.monotonic()
        if not self.view.fold(stored) or stored.sequence <= self._since:
            return
        line = log_line(stored, self.view) if self._live is None else detailed_line(stored, self.view)
        if line is None:
            return
        self._print(stored.time, line)

    def _print(self, moment: datetime, line: str) -> None:
        """Print a line to the log, or keep it for the next frame of a live display."""
        timed = f"{moment.astimezone():%H:%M:%S}  {line}"
        if self._live is None:
            console.print(timed, soft_wrap=True)
            self._printed_at = time.monotonic()
        else:
            self._latest.append(timed)

    def add_progress(self, progress: Progress) -> None:
        """Apply a client's progress. A log mentions it before the first update of a round."""
        self._news_at = time.monotonic()
        self.view.note(progress)

    def count_photos(self, seen: int) -> None:
        """Take note of how many photos the labellers have seen."""
        if seen > self.view.photos_seen:
            self._news_at = time.monotonic()
            self.view.photos_seen = seen

    def show_obstacles(self, obstacles: Sequence[Obstacle]) -> None:
        """Show these obstacles until the next call. A log gets the new ones, and a line when the last fault ends."""
        was_held_up = bool(self._faults())
        self._obstacles = obstacles
        if self._live is None:
            self._obstacle_log.report(obstacles)
            if was_held_up and not self._faults() and self.view.finished is None:
                self._print(datetime.now(UTC), "no longer held up")

    def _faults(self) -> list[str]:
        return [obstacle.problem for obstacle in self._obstacles if obstacle.is_fault]

    def _status_line(self) -> str:
        """Return the line that a log gets after a silence. It has an estimate only if nothing is in the way."""
        if faults := self._faults():
            return f"held up: {'; '.join(faults)}"
        if self._obstacles:
            return waiting_line(self.view)
        return progress_line(self.view, datetime.now(UTC))

    async def refresh(self) -> None:
        """Redraw a live display until cancelled. Without one, print the progress whenever no line came for a while."""
        if self._live is not None:
            await keep_drawing(self._live, self.picture)
        # Only a log gets here, because the drawing never returns. ``progress_at`` is the time of its last such line.
        progress_at = 0.0
        while True:
            await asyncio.sleep(LOG_CHECK_S)
            now = time.monotonic()
            # A run with the visitors of a website has no pace, and can wait for months. So its progress is not
            # printed again until something has happened.
            would_repeat = not self.view.has.pace and progress_at > self._news_at
            if not would_repeat and now - self._printed_at >= longest_silence(now - self._news_at):
                progress_at = now
                self._print(datetime.now(UTC), self._status_line())

    def picture(self, height: int) -> RunPicture:
        """Return the frame to draw now, with at most ``height`` lines."""
        if self.view.finished is not None or self.view.is_idle:
            return RunPicture(self.view, datetime.now(UTC), height)
        return RunPicture(self.view, datetime.now(UTC), height, tuple(self._latest), self._obstacles)


def longest_silence(still_s: float) -> float:
    """Return after how many seconds a log needs another line if the run has had no news for ``still_s`` seconds."""
    # The pause grows with the standstill, so that a stalled run does not fill its log.
    return min(LONGEST_SILENCE_S, max(SHORTEST_SILENCE_S, still_s / 5))


@contextlib.contextmanager
def run_display(run: str, *, since: int = 0, stays: bool = True) -> Iterator[RunDisplay]:
    """Display a run on standard output. The last frame is erased at the end of the block unless it ``stays``."""
    if not console.is_interactive:
        yield RunDisplay(run, since=since)
        return
    with Live(console=console, auto_refresh=False, transient=not stays) as live:
        display = RunDisplay(run, since=since, live=live)
        try:
            yield display
        finally:
            lines = console.height - 1
            if stays and (display.view.finished or display.view.is_idle):
                lines = max(lines, FINAL_LINES)
            live.update(display.picture(lines))
