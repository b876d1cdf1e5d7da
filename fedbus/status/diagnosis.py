"""Compare a run's needs with the heartbeats, and return the obstacles."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection, Mapping
from pathlib import Path

from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.runtime.heartbeats import CRASHED, DECLINED, FAILING, LEFT_OUT, OWN, SILENT, STORAGE, reasons_in
from fedbus.agents.runtime.process import HEARTBEAT_S
from fedbus.bus.client import Bus
from fedbus.bus.schemas.payload import GATEWAY
from fedbus.coordinator.site_lookup import SiteDirectory
from fedbus.runs.views.run import RunView
from fedbus.status import advice
from fedbus.status.absent_sites import absent_users
from fedbus.status.letters import BlockingLetters
from fedbus.status.liveness import QUIET_S, Liveness, listening
from fedbus.status.needs import awaited_helpers, collecting_round, needed, waits_for_first_round
from fedbus.status.recent_view import RecentView
from fedbus.status.replacements import is_overdue, last_foreign_result, own_agent_of
from fedbus.system import AGENTS

POLL_S = 0.1
"""Seconds between two looks at the heartbeats during a wait."""
MAX_RUNS = 20
"""Number of the newest open runs that a list diagnoses, because each needs its recent events in memory."""


class Diagnosis:
    """Names the obstacles of any run on one bus. ``diagnosing`` opens it.

    Attributes:
        no_client: what to report if no client is connected.
        logs: the log of each agent that the caller itself runs and restarts. Nobody is advised to start these.
        checks_sites: whether absent sites are named, which takes two seconds.
        grace_s: seconds for which an agent may be unheard, or a run may wait for a client, before that is reported.
    """

    def __init__(self, bus: Bus, liveness: Liveness) -> None:
        self._bus = bus
        self._letters = BlockingLetters(bus)
        self.liveness = liveness
        self.no_client = advice.NO_CLIENT
        self.logs: Mapping[str, Path] = {}
        self.checks_sites = True
        self.grace_s = QUIET_S

    def supervise(self, logs: Path, *, without: Collection[str] = ()) -> None:
        """Take note that the caller runs all agents except ``without``, with their logs in this folder."""
        self.logs = {role: logs / f"{role}.log" for role in AGENTS if role not in without}

    def of_server(self) -> list[Obstacle]:
        """Return the faults that stop every run. They hide all others, because all agents would seem to be missing."""
        problems = {str(beat.state[STORAGE]) for beat in self.liveness.present() if STORAGE in beat.state}
        # A broker with a full disk may stop answering, but stays connected.
        if problems and self._bus.connection.is_up:
            return [advice.no_storage(problem) for problem in sorted(problems)]
        return [advice.NO_BROKER] if self.liveness.is_broker_gone else []

    async def obstacles(self, view: RunView | RecentView) -> list[Obstacle]:
        """Return what is known to keep a run from going on or from ending. This returns without a broker too."""
        if isinstance(view, RunView) and view.finished is not None:
            return []
        if faults := self.of_server():
            return faults
        examining = asyncio.create_task(self._examine(view))
        try:
            # Requests wait for the broker without a limit.
            while not examining.done() and not self.of_server():
                await asyncio.wait([examining], timeout=POLL_S)
            return self.of_server() or examining.result()
        finally:
            examining.cancel()
            await asyncio.gather(examining, return_exceptions=True)

    async def hear_agents_of(self, view: RunView) -> None:
        """Wait until each agent that a run needs has had the time to be heard, for up to ``grace_s`` seconds."""
        while not self._has_heard_enough(view):  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

    def _has_heard_enough(self, view: RunView) -> bool:
        if view.finished is not None or self.of_server():
            return True
        are_all_present = all(self.liveness.present(role) for role in needed(view))
        # Even then, a second process of a role may have more to report.
        return self.liveness.listened_s >= (HEARTBEAT_S if are_all_present else self.grace_s)

    async def _examine(self, source: RunView | RecentView) -> list[Obstacle]:
        view = source if isinstance(source, RunView) else await source.read()
        if view.started is None or view.finished is not None:
            return []
        faults = [fault for role in needed(view) for fault in await self._faults_of(role, view)]
        is_anybody_there = self.liveness.crashes or any(map(self.liveness.present, AGENTS))
        if faults and not is_anybody_there and not self.logs:
            return [advice.NO_AGENT]
        # A dead letter comes first, because it can be the reason why an agent has stopped.
        return [*await self._letters.obstacles(view), *faults, *await self._waits(view)]

    async def _faults_of(self, role: str, view: RunView) -> list[Obstacle]:
        if self.liveness.present(role):
            return self._crash_of(role) or self._failures_of(role, view)
        if result := await last_foreign_result(self._bus, role):
            last_beat = self.liveness.last_of_role.get(role)
            if last_beat is None or last_beat.time < result.time:
                is_late = self._has_listened and await is_overdue(self._bus, self.liveness, view, role, result)
                return [advice.silent_replacement(role)] if is_late else []
        return self._crash_of(role) or await self._absence_of(role, view)

    @property
    def _has_listened(self) -> bool:
        return self.liveness.listened_s >= self.grace_s

    def _crash_of(self, role: str) -> list[Obstacle]:
        beat = self.liveness.crashes.get(role)
        return [advice.failing_agent(beat, "has crashed", str(beat.state[CRASHED]))] if beat else []

    async def _absence_of(self, role: str, view: RunView) -> list[Obstacle]:
        if not self._has_listened:
            return []
        last_beat = self.liveness.last_of_role.get(role)
        if role in self.logs:
            return [advice.supervised_agent(role, self.logs[role], was_heard=last_beat is not None)]
        if agent := await own_agent_of(self._bus, view, role):
            return [advice.missing_own_agent(role, agent)]
        return [advice.missing_agent(role, last_beat)]

    def _failures_of(self, role: str, view: RunView) -> list[Obstacle]:
        """Return the errors that a running agent reports about this run."""
        delays = advice.delays_of(self.liveness.present(), view.run) if role == "labeller" else []
        for beat in self.liveness.present(role):
            reason = reasons_in(beat.state, FAILING).get(view.run)
            # The labeller of fedbus reports its API's outage as a delay, and a restart would not help.
            if reason and (OWN in beat.state or not delays):
                return [advice.failing_agent(beat, "fails", reason)]
        # Short waits for an API's rate limit are normal while labels keep coming.
        labelled_at = view.labels.last_at if view.labels else view.started_at
        return delays if self.liveness.seconds_since(labelled_at) >= self.grace_s else []

    async def _waits(self, view: RunView) -> list[Obstacle]:
        """Return whom the run waits for, apart from agents."""
        if view.is_idle:
            return [advice.no_next_round(view.run, view.why_no_new_model)]
        waits = self._lack_of_clients(view)
        if self.liveness.seconds_since(view.last_at) < self.grace_s:
            return waits
        if waits_for_first_round(view):
            return [advice.no_owner(view.run) if view.has.rounds_on_request else advice.no_round(view.run)]
        # Helpers and sites connect to a gateway. Without one, their absence is not their fault.
        if self.liveness.present(GATEWAY):
            waits += [advice.awaited_helper(name, line) for name, line in awaited_helpers(view).items()]
            if self.checks_sites:
                waits += await site_obstacles(self._bus, view)
        return waits

    def _lack_of_clients(self, view: RunView) -> list[Obstacle]:
        """Return an obstacle if no client is connected, if none takes the run's tasks, or if they fail."""
        round_ = collecting_round(view)
        # A run without labels on the server trains at sites or with visitors, so a local client would not help.
        if round_ is None or not view.has.labels:
            return []
        has_heard_all_gateways = self.liveness.listened_s >= min(HEARTBEAT_S, self.grace_s)
        waited_s = self.liveness.seconds_since(round_.counted_at or round_.planned_at)
        if not has_heard_all_gateways or waited_s < self.grace_s:
            return []
        clients = self.liveness.clients()
        if clients == 0:
            return [self.no_client]
        if clients and clients == self.liveness.count(SILENT):
            return [advice.NO_RESPONDING_CLIENT]
        if clients and clients == self.liveness.count(f"{LEFT_OUT} {view.run}"):
            return [advice.NO_MASKING_CLIENT if view.has.helpers else advice.NO_WILLING_CLIENT]
        # A tab that has stopped after its errors stays connected.
        for beat in self.liveness.present(GATEWAY):
            if reason := reasons_in(beat.state, DECLINED).get(view.run):
                return [advice.failing_client(reason)]
        return []


async def site_obstacles(bus: Bus | SiteDirectory, view: RunView) -> list[Obstacle]:
    """Return why awaited sites cannot answer. Each text contains its own advice."""
    return [Obstacle(kind="site", problem=line) for line in await absent_users(bus, view)]


@contextlib.asynccontextmanager
async def diagnosing(bus: Bus) -> AsyncIterator[Diagnosis]:
    """Yield a diagnosis that listens to agents and broker until the end of the block."""
    async with listening(bus) as liveness:
        yield Diagnosis(bus, liveness)
