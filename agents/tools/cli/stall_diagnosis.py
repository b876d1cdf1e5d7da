"""Find out why a run does not advance: a missing agent, helper or client, a full disk, late labels or no round.

Each agent sends *heartbeats*, which also tell how many clients are connected. ``StallDiagnosis`` compares them with
what the run's *view*, its state after all events so far, is waiting for. The result is lines for the operator, each
with a command if one helps. ``fedbus watch`` and the commands that start runs print them.

A *helper* is a party of secure aggregation, which must respond in each round. *Real users* are sites, such as
hospitals, which keep their examples and labels. An *edge site* hosts some users of a run, and has its own gateway.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from pathlib import Path

from pydantic import ValidationError

from fedbus.agents.core.rounds.stopping import StopRule
from fedbus.agents.core.schemas.counting import number_of
from fedbus.agents.core.schemas.events import Heartbeat, Progress
from fedbus.agents.core.schemas.protection import OWN_HELPER
from fedbus.agents.core.schemas.run_dataset import RunDataset
from fedbus.agents.core.views.run import RunView
from fedbus.agents.runtime.heartbeats import CLIENTS, LEFT_OUT, OUTDATED, STORAGE, delays_in
from fedbus.agents.runtime.process import HEARTBEAT_S, edge_of
from fedbus.agents.runtime.run_control.run_lookup import events_so_far
from fedbus.agents.tools.cli.absent_sites import absent_users
from fedbus.agents.tools.cli.console import print_notice
from fedbus.agents.tools.cli.waiting_lines import awaited_helpers
from fedbus.agents.tools.system import AGENTS
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError
from fedbus.bus.process.tasks import background
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import EDGE, GATEWAY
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
NO_DEVICE_STATUS = "waiting for a device"
NO_CLIENT = "no client is connected; start one: fedbus client --native 1, or open the dashboard: fedbus dashboard"
NO_MASKING_CLIENT_LINE = (
    "every connected client has refused this run, or cannot mask updates, or has a token for another run; "
    "read why in the clients' logs or tabs, upgrade fedbus there, or start another client: "
    "fedbus client --native 1"
)
NO_WILLING_CLIENT_LINE = (
    "every connected client has refused this run, which does not mask updates, or has a token for another run; "
    "start a run with --protect, or another client: fedbus client --native 1"
)
FREE_SPACE = "the run goes on once there is free space (restart your own nats-server then, if you use one)"


def awaited(view: RunView) -> tuple[str, ...]:
    """Return the roles that may publish the run's next event.

    The result is empty if the run is unknown or finished, or if an operator must start its first round.
    """
    if view.started is None or view.finished is not None:
        return ()
    labeller = ("labeller",) if view.unlabelled_users > 0 else ()
    if not view.rounds:
        return labeller
    # A round passes through these phases in order.
    match view.rounds[max(view.rounds)].phase:
        case "asked":
            # The round is requested, but not planned yet.
            evaluator = ("evaluator",) if _waits_for_scores(view, max(view.rounds) - 1) else ()
            return (*labeller, "dispatcher", *evaluator)
        case "open" if labeller and view.rounds[max(view.rounds)].rules.while_labelling:
            # Further tasks follow as their users are labelled.
            return (*labeller, "dispatcher", "gateway", "aggregator")
        case "open":
            # The gateway publishes the clients' updates, and the aggregator closes the round.
            return ("gateway", "aggregator")
        case "closed":
            # The aggregator has to compute the model.
            return ("aggregator",)
        case "published" if view.has.evaluations:
            # The evaluator scores the new model, while the dispatcher continues or ends the run.
            return ("dispatcher", "evaluator")
        case _:
            return ("dispatcher",)


def _waits_for_scores(view: RunView, number: int) -> bool:
    """Return whether early stopping needs the scores of this round, and they are still missing."""
    assert view.started is not None
    return StopRule(view.started.config).waits_for(number) and number not in view.scored


def _waits_for_its_first_round(view: RunView) -> bool:
    """Return whether all examples are labelled and no round has been requested yet."""
    return view.started is not None and view.finished is None and not view.rounds and not awaited(view)


def _how_to_start(helper: str) -> str:
    """Return a clause with the command that starts a helper. The operator runs ``OWN_HELPER``, and others the rest."""
    if helper == OWN_HELPER:
        return f"start it: fedbus helper --name {helper}"
    return f"its owner starts it: fedbus helper --name {helper} --gateway URL --token TOKEN"


class Heartbeats:
    """Keep the newest heartbeat of each agent process.

    A heartbeat has a dictionary ``state``. There, a gateway counts its connected clients under the key ``CLIENTS``, and
    those refused for their version under ``OUTDATED``. ``STORAGE`` is the reason why an agent cannot store data.
    """

    def __init__(self) -> None:
        self._newest: dict[tuple[str, str], tuple[Heartbeat, float]] = {}
        """By role and process id: the heartbeat, and the monotonic time of its arrival."""

    async def read(self, beats: LiveReader[Heartbeat]) -> None:
        """Read heartbeats until cancelled."""
        async for beat in beats:
            self._newest[beat.role, beat.id] = beat, time.monotonic()

    def present(self) -> list[Heartbeat]:
        """Return the newest heartbeat of each process that still sends them."""
        since = time.monotonic() - QUIET_S
        return [beat for beat, arrived in self._newest.values() if arrived >= since]

    def has_seen(self, role: str) -> bool:
        """Return whether an agent of this role has ever sent a heartbeat."""
        return any(seen_role == role for seen_role, _ in self._newest)

    def clients(self) -> int | None:
        """Return how many clients are connected to the gateways, or ``None`` if that is unknown."""
        counts = [beat.state.get(CLIENTS) for beat in self.present() if beat.role == GATEWAY]
        numbers = [count for count in counts if isinstance(count, int)]
        return sum(numbers) if counts and len(numbers) == len(counts) else None

    def count(self, key: str) -> int:
        """Return the sum of a number in the heartbeats of the gateways, such as ``OUTDATED``."""
        counts = [beat.state.get(key) for beat in self.present() if beat.role == GATEWAY]
        return sum(count for count in counts if isinstance(count, int))

    def storage_problems(self) -> list[str]:
        """Return why agents cannot store anything, one reason a line."""
        problems = {str(beat.state[STORAGE]) for beat in self.present() if STORAGE in beat.state}
        return [f"{problem}; {FREE_SPACE}" for problem in sorted(problems)]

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
    lines = []
    for name, reason in sorted(delays):
        if run is None or name in (run, ""):
            prefix = f"{name}: " if name and run is None else ""
            lines.append(f"{prefix}labelling does not advance: {reason}")
    return lines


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
        """The last event's sequence and the number of lost connections, as ``quiet_s`` last saw them."""
        self._moved_at = time.monotonic()
        """The monotonic time of the last activity."""

    async def read_progress(self, progress: LiveReader[Progress]) -> None:
        """Count the progress of clients as activity, until cancelled."""
        async for _ in progress:
            self._moved_at = time.monotonic()

    def present(self, role: str) -> int:
        """Return how many agents of this role are running."""
        return sum(beat.role == role for beat in self.heartbeats.present())

    async def _missing_edges(self) -> list[str]:
        """Return the edge sites that have users without labels and send no heartbeats."""
        assert self.view.started is not None
        with contextlib.suppress(FedbusError, ValidationError):
            dataset = RunDataset.model_validate_json(await self._bus.objects.get(self.view.started.dataset))
            # The edge's name is empty for a user whose examples are on the main server.
            waiting = {user.examples.edge for user in dataset.users if user.user not in self.view.labelled} - {""}
            running = {edge_of(beat.id) for beat in self.heartbeats.present() if beat.role == EDGE}
            return sorted(waiting - running)
        return []

    def quiet_s(self, sequence: int | None = None) -> float:
        """Return the seconds since the last event or progress, or since the broker was last unreachable.

        Call this regularly, because it dates a new event or a lost connection by the call that notices it.

        Args:
            sequence: stream sequence of the last event that counts. Default: that of the run's last event.
        """
        connection = self._bus.statistics()
        seen = (self.view.sequence if sequence is None else sequence, connection.losses)
        if seen != self._seen or not connection.connected:
            self._seen = seen
            self._moved_at = time.monotonic()
        return time.monotonic() - self._moved_at

    async def missing(self) -> list[str]:
        """Return what the run is waiting for, a line for each agent or reason, with a command if one helps.

        The first of these causes hides the later ones: storage, no first round, missing agents, labelling, helpers or
        sites, and clients. Awaited helpers are also listed during the labelling.
        """
        # Without storage, no answer of a site or client gets through, and they would seem to be missing.
        if problems := self.heartbeats.storage_problems():
            return problems
        if _waits_for_its_first_round(self.view):
            return [f"no round was started; start the first: fedbus round start {self.view.run}"]
        roles = list(awaited(self.view))
        # ``awaited_users`` are the sites that owe the run a message. They need a gateway in any phase, because they
        # also join and send scores through it.
        if self.view.awaited_users and GATEWAY not in roles:
            roles.append(GATEWAY)
        missing = [role for role in roles if not self.present(role)]
        if missing:
            return self._agent_lines(missing)
        helpers = [f"{line}; {_how_to_start(name)}" for name, line in awaited_helpers(self.view).items()]
        if "labeller" in roles:
            edges = [
                f"edge site {edge}, which has users of this run, is not connected; start it there: fedbus site up"
                for edge in await self._missing_edges()
            ]
            return [*edges, *self.heartbeats.delays(self.view.run), *helpers]
        # A run without labels on the server trains at sites or with website visitors, so a local client would not help.
        if helpers or not self.view.has.labels:
            return [*helpers, *await absent_users(self._bus, self.view)]
        return self._client_lines() if GATEWAY in roles else []

    def _agent_lines(self, missing: Sequence[str]) -> list[str]:
        """Return what to do about these roles, of which no agent is running."""
        if self._logs is not None:
            return [self._restarting(role, self._logs) for role in missing]
        if not any(self.present(role) for role in AGENTS):
            return [f"no agent is running; start each in its own terminal: fedbus agent {' | '.join(AGENTS)}"]
        return [f"no {role} is running to {WORK[role]}; start one: fedbus agent {role}" for role in missing]

    def _client_lines(self) -> list[str]:
        """Return a line if no client is connected, or if none takes the run's tasks."""
        # Clients may be connected to the gateway of an edge site. ``heartbeats.clients`` does not count them.
        if not self.present(EDGE) and self.heartbeats.clients() == 0:
            if outdated := self.heartbeats.count(OUTDATED):
                verb = "was" if outdated == 1 else "were"
                refused = f"{number_of(outdated, 'clients')} with an outdated version {verb} refused"
                return [f"{self._no_client} ({refused}: upgrade fedbus there)"]
            return [self._no_client]
        # Gateways count, for each run, the connected clients that get none of its tasks.
        left_out = self.heartbeats.count(f"{LEFT_OUT} {self.view.run}")
        if left_out and left_out == self.heartbeats.clients():
            return [NO_MASKING_CLIENT_LINE if self.view.has.helpers else NO_WILLING_CLIENT_LINE]
        return []

    def _restarting(self, role: str, logs: Path) -> str:
        state = "has stopped sending heartbeats" if self.heartbeats.has_seen(role) else "has not sent a heartbeat yet"
        return f"waiting for the {role}, which {state}; its log is {logs / role}.log"

    async def report_when_quiet(self, report: Callable[[Sequence[str]], None]) -> None:
        """Report what is missing while the run does not advance, and an empty list once it does, until cancelled."""
        # ``next_report`` is None while the run advances. A stall is reported at once, and then every ``REPORT_S``.
        next_report: float | None = None
        problems = (False, False)
        while True:
            await asyncio.sleep(POLL_S)
            # Report at once when a delay of labelling or a storage problem begins or ends.
            problems_before = problems
            problems = (bool(self.heartbeats.delays(self.view.run)), bool(self.heartbeats.storage_problems()))
            if self.quiet_s() < QUIET_S:
                if next_report is not None:
                    report(())
                next_report = None
            elif next_report is None or time.monotonic() >= next_report or problems != problems_before:
                report(await self.missing())
                next_report = time.monotonic() + REPORT_S

    async def report_if_not_started(self) -> None:
        """Print what is missing unless an agent or client works on the run within ``QUIET_S`` seconds."""
        until = time.monotonic() + QUIET_S
        while time.monotonic() < until:
            if self._has_started():
                return
            await asyncio.sleep(POLL_S)
        # The command has already said how to start the first round.
        if _waits_for_its_first_round(self.view) and not self.heartbeats.storage_problems():
            return
        # After a lost connection, missing heartbeats prove nothing.
        if self._bus.statistics().losses == 0:
            for line in await self.missing():
                print_notice(line)

    def _has_started(self) -> bool:
        """Return whether there is a sign that everything which the run needs first is at work."""
        view = self.view
        if view.started is None:
            return False
        if view.real_users:
            # A run at sites has started unless a site has a problem, or a helper has not joined.
            has_joined = not any(user.problem for user in view.real_users.values()) and not view.absent_helpers
            return has_joined or view.finished is not None
        if view.has.places:
            # This run offers its tasks (places) to a website's visitors. They come when they like, so the offer is
            # enough.
            return view.finished is not None or any(round_.tasks for round_ in view.rounds.values())
        if not view.rounds:
            # Before the first round, the run needs only its labels.
            return bool(view.labelled) or self.present("labeller") > 0
        if "gateway" not in awaited(view):
            # No round is open, so only an earlier update shows that clients work.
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


async def lacks_client(bus: Bus, run: str) -> bool:
    """Return whether a run waits only for a client. Without any client, this listens for ``QUIET_S`` seconds."""
    async with stall_diagnosis(bus, RunView(run)) as diagnosis:
        until = time.monotonic() + QUIET_S
        while time.monotonic() < until:
            if diagnosis.heartbeats.clients():
                return False
            await asyncio.sleep(POLL_S)
        diagnosis.view = RunView.of(await events_so_far(bus, run))
        # The diagnosis consists only of display lines, so the cause is recognised by its exact text.
        return NO_CLIENT in await diagnosis.missing()
