"""Find out why a run does not advance: a missing agent or client, delayed labels, or a first round not started."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import Heartbeat, Progress
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.heartbeats import CLIENTS, OUTDATED, delays_in
from fedbus.agents.runtime.process import HEARTBEAT_S, site_of
from fedbus.agents.tools.cli.console import print_notice
from fedbus.agents.tools.system import AGENTS
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import GATEWAY, SITE
from fedbus.bus.schemas.subjects import events_of
from fedbus.bus.stream.live_reader import LiveReader

QUIET_S = 3 * HEARTBEAT_S
"""Seconds without a heartbeat after which an agent counts as missing. One or two may get lost or be late."""
POLL_S = 0.1
"""Seconds between two checks whether the run advances."""
REPORT_S = 20.0
"""Seconds between two reports while a run does not advance."""
WORK = {
    "labeller": "label the examples",
    "dispatcher": "plan the rounds",
    "gateway": "assign tasks to clients",
    "aggregator": "aggregate the updates",
    "evaluator": "evaluate the model",
}
"""The job of each agent, for the message that it is missing."""
NO_CLIENT = "no client is connected; start one: fedbus client --native 1, or open the dashboard: fedbus dashboard"


def awaited(view: RunView) -> tuple[str, ...]:
    """Return the roles that may publish the run's next event.

    The result is empty if the run is unknown or finished, or if an operator must start its first round.
    """
    if view.started is None or view.finished is not None:
        return ()
    labeller = ("labeller",) if len(view.labelled) < view.users else ()
    if not view.rounds:
        return labeller
    match view.rounds[max(view.rounds)].phase:
        case "asked":
            return (*labeller, "dispatcher")
        case "open":
            return ("gateway", "aggregator")
        case "closed":
            return ("aggregator",)
        case "published":
            return ("dispatcher", "evaluator")
        case _:
            return ("dispatcher",)


def waits_for_its_first_round(view: RunView) -> bool:
    """Return whether all examples are labelled and no round has been requested yet."""
    return view.started is not None and view.finished is None and not view.rounds and not awaited(view)


class Heartbeats:
    """Keep the newest heartbeat of each agent process."""

    def __init__(self) -> None:
        self._newest: dict[tuple[str, str], tuple[Heartbeat, float]] = {}

    async def read(self, beats: LiveReader[Heartbeat]) -> None:
        """Read heartbeats until cancelled."""
        async for beat in beats:
            self._newest[beat.role, beat.id] = beat, time.monotonic()

    def present(self) -> list[Heartbeat]:
        """Return the newest heartbeat of each process that still sends them."""
        since = time.monotonic() - QUIET_S
        return [beat for beat, at in self._newest.values() if at >= since]

    def has_seen(self, role: str) -> bool:
        """Return whether an agent of this role has ever sent a heartbeat."""
        return any(known == role for known, _ in self._newest)

    def clients(self) -> int | None:
        """Return how many clients are connected to the gateways, or ``None`` if that is unknown."""
        counts = [beat.state.get(CLIENTS) for beat in self.present() if beat.role == GATEWAY]
        known = [count for count in counts if isinstance(count, int)]
        return sum(known) if counts and len(known) == len(counts) else None

    def outdated_clients(self) -> int:
        """Return how many clients the gateways refused because of their outdated version."""
        counts = [beat.state.get(OUTDATED) for beat in self.present() if beat.role == GATEWAY]
        return sum(count for count in counts if isinstance(count, int))

    def delays(self, run: str | None = None) -> list[str]:
        """Return why labelling does not advance, one reason a line: for all runs, or only for ``run``."""
        return delays_of(self.present(), run)


def delays_of(beats: Iterable[Heartbeat], run: str | None = None) -> list[str]:
    """Return the reasons for delayed labelling that labellers report in their heartbeats, one a line.

    Args:
        beats: the newest heartbeat of each agent.
        run: return only reasons that concern this run. Without it, each line begins with the name of its run.
    """
    # Older labellers do not name the run. Their reasons have an empty name and may concern any run.
    delays = {(name, reason) for beat in beats for name, reason in delays_in(beat.state).items()}
    return [
        f"{f'{name}: ' if name and run is None else ''}labelling does not advance: {reason}"
        for name, reason in sorted(delays)
        if run is None or name in (run, "")
    ]


class StallDiagnosis:
    """Find out why a run does not advance.

    While the connection to the broker is lost, no heartbeats arrive, and all agents seem to be missing. Therefore,
    ``report_when_quiet`` reports nothing until ``QUIET_S`` seconds after the connection is restored, and
    ``report_if_not_started`` reports nothing at all.

    Args:
        view: the run. The caller applies the run's events to it.
        no_client: the line to report if no client is connected.
        logs: folder of the agents' logs if the caller itself runs the agents and restarts them when they end. The
            operator is then not advised to start agents.
    """

    def __init__(self, bus: Bus, view: RunView, no_client: str = NO_CLIENT, logs: Path | None = None) -> None:
        self._bus = bus
        self.view = view
        self.heartbeats = Heartbeats()
        self._no_client = no_client
        self._logs = logs
        self._seen = (0, 0)
        self._moved_at = time.monotonic()

    async def read_progress(self, progress: LiveReader[Progress]) -> None:
        """Count the progress of clients as activity, until cancelled."""
        async for _ in progress:
            self._moved_at = time.monotonic()

    def present(self, role: str) -> int:
        """Return how many agents of this role are running."""
        return sum(beat.role == role for beat in self.heartbeats.present())

    async def _missing_sites(self) -> list[str]:
        """Return the edge sites that have users without labels and send no heartbeats."""
        assert self.view.started is not None
        with contextlib.suppress(FedbusError, ValidationError):
            dataset = RunDataset.model_validate_json(await self._bus.objects.get(self.view.started.dataset))
            waiting = {user.shard.site for user in dataset.users if user.user not in self.view.labelled} - {""}
            running = {site_of(beat.id) for beat in self.heartbeats.present() if beat.role == SITE}
            return sorted(waiting - running)
        return []

    def quiet_s(self, sequence: int | None = None) -> float:
        """Return the seconds since the last event or progress, or since the broker was last unreachable.

        Args:
            sequence: stream sequence of the last event that counts. Default: that of the run's last event.
        """
        now = self._bus.statistics()
        seen = (self.view.sequence if sequence is None else sequence, now.losses)
        if seen != self._seen or not now.connected:
            self._seen, self._moved_at = seen, time.monotonic()
        return time.monotonic() - self._moved_at

    async def missing(self) -> list[str]:
        """Return what the run is waiting for, a line for each agent or reason, with a command if one helps."""
        if waits_for_its_first_round(self.view):
            return [f"no round was started; start the first: fedbus round start {self.view.run}"]
        roles = awaited(self.view)
        missing = [role for role in roles if not self.present(role)]
        if missing and self._logs is not None:
            return [self._restarting(role, self._logs) for role in missing]
        if missing and not any(self.present(role) for role in AGENTS):
            return [f"no agent is running; start each in its own terminal: fedbus agent {' | '.join(AGENTS)}"]
        if missing:
            return [f"no {role} is running to {WORK[role]}; start one: fedbus agent {role}" for role in missing]
        if "labeller" in roles:
            sites = [
                f"edge site {site}, which has users of this run, is not connected; start it there: fedbus site up"
                for site in await self._missing_sites()
            ]
            return [*sites, *self.heartbeats.delays(self.view.run)]
        # Clients may be connected to the gateway of an edge site. ``heartbeats.clients`` does not count them.
        if "gateway" in roles and not self.present(SITE) and self.heartbeats.clients() == 0:
            if outdated := self.heartbeats.outdated_clients():
                refused = (
                    f"{number_of(outdated, 'clients')} with an outdated version {'was' if outdated == 1 else 'were'}"
                )
                return [f"{self._no_client} ({refused} refused: upgrade fedbus there)"]
            return [self._no_client]
        return []

    def _restarting(self, role: str, logs: Path) -> str:
        state = "has stopped sending heartbeats" if self.heartbeats.has_seen(role) else "has not sent a heartbeat yet"
        return f"waiting for the {role}, which {state}; its log is {logs / role}.log"

    async def report_when_quiet(self, report: Callable[[Sequence[str]], None]) -> None:
        """Report what is missing while the run does not advance, and an empty list once it does, until cancelled."""
        next_report: float | None = None
        is_delayed = False
        while True:
            await asyncio.sleep(POLL_S)
            was_delayed, is_delayed = is_delayed, bool(self.heartbeats.delays(self.view.run))
            if self.quiet_s() < QUIET_S:
                if next_report is not None:
                    report(())
                next_report = None
            elif next_report is None or time.monotonic() >= next_report or is_delayed != was_delayed:
                report(await self.missing())
                next_report = time.monotonic() + REPORT_S

    async def report_if_not_started(self) -> None:
        """Print what is missing unless an agent or client works on the run within ``QUIET_S`` seconds."""
        until = time.monotonic() + QUIET_S
        while time.monotonic() < until:
            if self._has_started():
                return
            await asyncio.sleep(POLL_S)
        if self._bus.statistics().losses == 0:
            for line in await self.missing():
                print_notice(line)

    def _has_started(self) -> bool:
        view = self.view
        if view.started is None:
            return False
        if not view.rounds:
            return bool(view.labelled) or self.present("labeller") > 0
        if "gateway" not in awaited(view):
            return view.finished is not None or any(round_.submitted for round_ in view.rounds.values())
        return bool(self.heartbeats.clients()) or any(round_.submitted for round_ in view.rounds.values())


@contextlib.asynccontextmanager
async def stall_diagnosis(
    bus: Bus, view: RunView, no_client: str = NO_CLIENT, logs: Path | None = None
) -> AsyncIterator[StallDiagnosis]:
    """Yield a diagnosis that receives heartbeats and progress until the end of the block.

    If ``view`` has no name, the progress of every run counts.
    """
    diagnosis = StallDiagnosis(bus, view, no_client, logs)
    async with (
        bus.subscribe_live(Heartbeat) as beats,
        bus.subscribe_live(Progress, **({"run": view.run} if view.run else {})) as progress,
        background(diagnosis.heartbeats.read(beats)),
        background(diagnosis.read_progress(progress)),
    ):
        yield diagnosis


async def report_if_not_started(bus: Bus, run: str) -> None:
    """Print what a run is waiting for unless it starts to advance. Call this after starting a run or a round."""
    view = RunView(run)

    async def fold(items: AsyncIterator[object]) -> None:
        async for item in items:
            if isinstance(item, Stored):
                view.fold(item)

    async with stall_diagnosis(bus, view) as diagnosis, bus.follow(events_of(run)) as items, background(fold(items)):
        await diagnosis.report_if_not_started()
