"""Connect a Python program to a running fedbus.

``local`` and ``connect`` open a ``Fedbus``, which starts runs. Each ``Run`` follows its events in a background task
until the connection's block ends, so that its ``view`` is always current.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, Unpack

from fedbus.agents.core.schemas.events import RoundStarted, RunFinished, UserJoined
from fedbus.agents.core.schemas.obstacles import Obstacle
from fedbus.agents.runtime.connection import BrokerDiscovery, dashboard_url
from fedbus.agents.runtime.retention import expired_in
from fedbus.api.recordings import Recording, load_recording
from fedbus.api.results import Event, Report, public_event, report_of, study_html
from fedbus.api.run_failure import RunFailedError
from fedbus.api.run_settings import Settings, config_or_settings, prepared_run, warn_of, write_label_list
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import FedbusError, ObjectMissingError
from fedbus.bus.process.tasks import background, raise_first
from fedbus.bus.process.temporary_folders import temporary_folder
from fedbus.bus.recording.files import record
from fedbus.bus.schemas.envelope import Stored
from fedbus.bus.schemas.payload import OPERATOR
from fedbus.bus.schemas.subjects import events_of, events_of_type, valid_token
from fedbus.preparing.notices.start_notices import start_notices
from fedbus.preparing.sites.adapting import adapted_to_sites
from fedbus.reports.details import note_fit_result, read_details
from fedbus.reports.saved_report import save_report
from fedbus.reports.tables import TableName, TableUnknownError, table_of
from fedbus.requests.request import RunRequest, new_run_name
from fedbus.requests.resolving import PreparedRun
from fedbus.result_tables.typed import as_frame
from fedbus.runs.lookup import CONNECT_S, events_so_far, find_run
from fedbus.runs.steering import begin_round, cancel_run, round_to_request
from fedbus.runs.views.refusals import refusal_of
from fedbus.runs.views.run import RunView
from fedbus.starting.begin import begin_run
from fedbus.starting.from_run import successor_of
from fedbus.status.changes import ObstacleLog, report_changes
from fedbus.status.diagnosis import Diagnosis, diagnosing
from fedbus.system.chromium import check_clients
from fedbus.system.client_mix import parse_clients
from fedbus.system.local_system import GatewayNotReadyError, running_system
from fedbus.system.processes import ProcessFailedError

if TYPE_CHECKING:
    from pandas import DataFrame

    from fedbus.api.datasets import Dataset, SuggestedModel
    from fedbus.settings import StartSettings

log = logging.getLogger(__name__)


class DisconnectedError(FedbusError):
    """A program used a run after the `async with` block of its fedbus had ended.

    `run.view` and `run.table` still work. For new data, stay in the block or connect again.
    """

    code = "disconnected"


class Fedbus:
    """A connection to a running fedbus, which ``fedbus.local`` and ``fedbus.connect`` open.

    Attributes:
        dashboard: URL of the dashboard with a token. The token allows managing runs after ``connect`` with the
            operator's password, and otherwise watching and training. The URL is empty if this program knows no gateway.
    """

    def __init__(
        self, bus: Bus, group: asyncio.TaskGroup, dashboard: str = "", diagnosis: Diagnosis | None = None
    ) -> None:
        self._diagnosis = diagnosis
        self._bus = bus
        self._group = group
        self._followers: dict[Run, asyncio.Task[None]] = {}
        self.dashboard = dashboard

    async def start(
        self,
        config: Settings | None = None,
        /,
        *,
        name: str = "",
        go: bool = True,
        from_run: str | Run = "",
        from_round: int | Literal["best"] | None = None,
        data: Dataset | str | os.PathLike[str] | None = None,
        model: SuggestedModel | str | os.PathLike[str] | None = None,
        **settings: Unpack[StartSettings],
    ) -> Run:
        """Start a run and its first round.

        Settings have the names that ``fedbus run start --config`` knows: ``start(users=10, rounds=3)``. All are
        optional. ``start(sites="all", like="schema.json")`` trains at invited sites, and ``code=`` names their code.
        ``start(sites="all", classes=[…])`` needs only unlabelled photos at the sites.
        ``start(sites="all", plan="plan.toml")`` computes all analyses of a study.
        ``start(visitors=5, model=NAME, classes=[…])`` learns from the visitors of a page.

        Args:
            config: All settings at once instead of keyword arguments: the path of a TOML file, a mapping with the same
                structure, or a ``RunConfig`` for the data and model that come with fedbus.
            name: Name of the run. By default it is derived from the current time.
            go: Start the first round too. Otherwise call ``Run.start_round``.
            from_run: An earlier run to continue: its model, data and settings, except for settings given here.
            from_round: The round of ``from_run`` whose model to use, 0 for its base model, or ``"best"``. By default,
                its result is used.
            data: Photos, a table or texts, or the result of ``fedbus.prepare`` or its folder. By default, the run
                trains on the sample. Without the settings ``users`` and ``examples_per_user``, they fit the data.
            model: A pretrained model for photos or texts, as in the setting ``sources.model``, a folder that
                ``fedbus artifacts build`` has written, or the result of ``Dataset.suggest_model``, which is the
                default.

        Raises:
            RunFileError: A setting does not exist or has an invalid value.
            RunUnknownError: There is no run called ``from_run``.
            ModelUnknownError: ``from_run`` has no model of ``from_round``.
            RunNameTakenError: Another run has this name.
            RunRefusedError: The labeller cannot label this run.
            FedbusError: Data or model are missing or damaged, or they do not fit each other.
        """
        if from_run and (data is not None or model is not None):
            raise TypeError("start() takes data and model with single settings, not with a whole config or from_run")
        chosen = config_or_settings(config, settings)
        run = valid_token(name or new_run_name())
        # Temporary datasets and models must exist until ``begin_run`` has uploaded them.
        with contextlib.ExitStack() as files:
            if from_run:
                if not isinstance(chosen, Mapping):
                    raise TypeError("start() takes from_run with single settings, not with a whole config")
                prepared = await self._successor(run, from_run, from_round, chosen)
            elif from_round is not None:
                raise TypeError("start() takes from_round only with from_run")
            else:
                # Preparing is slow, so it runs in a thread. From there, ``find_sites`` looks up the invited sites on
                # this event loop, which the bus belongs to.
                loop = asyncio.get_running_loop()

                def find_sites(request: RunRequest) -> RunRequest:
                    return asyncio.run_coroutine_threadsafe(request.at_invited(self._bus), loop).result()

                preparing = prepared_run(chosen, {}, data, model, find_sites)
                prepared = await asyncio.to_thread(lambda: files.enter_context(preparing))
            # Sites with a privacy budget accept a run only if it adds enough noise.
            prepared, site_notices = await adapted_to_sites(self._bus, prepared)
            warn_of(site_notices + await start_notices(prepared, self._bus.objects))
            await begin_run(self._bus, run, prepared.config, prepared.sources, first_round=go)
        return await self.get_run(run)

    async def _successor(
        self, run: str, from_run: str | Run, from_round: int | Literal["best"] | None, changes: Mapping[str, Any]
    ) -> PreparedRun:
        """Prepare a run that starts from a model of an earlier one, and log what it does not take over."""
        earlier = await find_run(self._bus, from_run.name if isinstance(from_run, Run) else from_run)
        successor = await successor_of(self._bus, earlier, from_round, changes)
        for note in successor.notes:
            log.warning("%s: %s", run, note)
        return successor.prepared

    async def get_run(self, name: str) -> Run:
        """Return the run with this name, whether it is running or has ended.

        Raises:
            RunUnknownError: No run has this name.
        """
        await find_run(self._bus, name)
        run = Run(self._bus, name, self._diagnosis)
        self._followers[run] = self._group.create_task(run._follow())
        await run._until(lambda: run._is_current)
        return run

    def _stop_following(self) -> None:
        """Cancel the tasks that follow unfinished runs, so that the connection's block can end."""
        for run, following in self._followers.items():
            # At the end of a run its task unsubscribes by itself. nats-py logs an error if that is cancelled.
            if run.view.finished is None:
                following.cancel()


class Run:
    """One run. It is updated until the ``async with`` block of its ``Fedbus`` ends; ``view`` and ``table`` stay usable.

    A ``Run`` that you construct yourself has no background task. ``wait``, ``events``, ``report`` and ``obstacles``
    update its ``view``.

    Attributes:
        name: Name of the run.
        view: Status, rounds, tasks and clients, computed from all events so far.
    """

    def __init__(self, bus: Bus, name: str, diagnosis: Diagnosis | None = None) -> None:
        self.name = name
        self.view = RunView(name)
        self._bus = bus
        self._diagnosis = diagnosis
        self._changed = asyncio.Condition()
        self._last_read = 0
        """Stream sequence of the last event in ``view``."""
        self._has_follower = False
        """Whether ``_follow`` was started. Until then, methods read the events that they need."""
        self._is_current = False
        """Whether ``view`` has all events that existed when the run was opened."""
        self._is_disconnected = False
        """Whether ``_follow`` has ended, with the run or with the connection. ``view`` then no longer changes."""

    def __repr__(self) -> str:
        return f"<Run {self.name}: {self.view.status}>"

    async def events(self, since: int = 1) -> AsyncIterator[Event]:
        """Yield past and live events until the run ends, starting at this stream sequence.

        ``view`` already includes an event when it is yielded.
        """
        # Events up to ``after`` are skipped. A ``since`` beyond the end of the stream starts at the next new event.
        after = min(since - 1, await self._bus.last_sequence()) if since > 1 else 0
        end = await self._bus.find(events_of_type(RunFinished.TYPE, self.name)) if after else None
        if end is not None and end.sequence <= after:
            # The run ended before ``since``, so there is nothing to wait for.
            return
        await self._catch_up()
        async with self._bus.follow(events_of(self.name), after=after) as items:
            async for item in items:
                if isinstance(item, Stored):
                    if not self._has_follower:
                        await self._fold(item)
                    await self._until_read(item.sequence)
                    yield public_event(item)
                    if isinstance(item.event.data, RunFinished):
                        return

    async def obstacles(self) -> list[Obstacle]:
        """Return what keeps the run from going on, such as a missing agent, each with the command that mends it.

        The list is empty if all is well, or if the run has ended. In the first six seconds of a connection, this
        waits for the agents' heartbeats.
        """
        await self._catch_up()
        async with self._diagnosing() as diagnosis:
            return await self._obstacles_by(diagnosis)

    async def _obstacles_by(self, diagnosis: Diagnosis) -> list[Obstacle]:
        if self._is_disconnected:
            # This raises DisconnectedError unless the run has ended.
            await self._until(lambda: self.view.finished is not None)
        await diagnosis.hear_agents_of(self.view)
        return await diagnosis.obstacles(self.view)

    def _diagnosing(self) -> AbstractAsyncContextManager[Diagnosis]:
        """Open the connection's diagnosis, or else one that listens during the block."""
        return diagnosing(self._bus) if self._diagnosis is None else contextlib.nullcontext(self._diagnosis)

    async def wait(self) -> Literal["completed", "cancelled", "waiting"]:
        """Wait until the run ends, and return its final status. Meanwhile, log each obstacle as a warning.

        If a labeller has labelled photos, this then writes their list into the folder ``labels``, for a review.

        If sites label their own photos, the run stays open for further rounds. This then returns ``"waiting"`` once the
        newest model is scored.

        Raises:
            RunFailedError: The run failed.
        """
        warnings = ObstacleLog(partial(log.warning, "%s: %s", self.name))
        await self._catch_up()
        async with (
            contextlib.nullcontext() if self._has_follower else background(self._read_to_the_end()),
            self._diagnosing() as diagnosis,
            background(report_changes(partial(self._obstacles_by, diagnosis), warnings.report)),
        ):
            await self._until(lambda: self.view.finished is not None or self.view.is_idle)
        end = self.view.finished
        if end is None:
            if reason := self.view.why_no_new_model:
                log.warning("%s: %s", self.name, reason)
            return "waiting"
        if self.view.started:
            await write_label_list(self._bus, self.view.started)
        if end.status == "failed":
            raise RunFailedError(f"run {self.name} failed: {end.reason}", hint="its report shows how far it came")
        return end.status

    async def start_round(self, number: int | None = None) -> None:
        """Start the first round of a run that was started with ``go=False``. Later rounds start automatically.

        If sites label their own photos, each round comes on request, and this starts the next one.

        Raises:
            RoundRefusedError: The run has ended, has no round with this number, or an earlier round is missing.
        """
        if number is None:
            number = await round_to_request(self._bus, self.name)
        await begin_round(self._bus, RoundStarted(run=self.name, round=number))
        if self._has_follower and self.view.has.rounds_on_request:
            # Otherwise, ``wait`` could return the idle state from before the request.
            await self._until(lambda: number in self.view.rounds or self.view.finished is not None)

    async def cancel(self, reason: str = "") -> None:
        """Cancel the run. Its events and models are kept."""
        await cancel_run(self._bus, self.name, reason)

    async def report(self) -> Report:
        """Return a report on the run so far."""
        await self._catch_up()
        details = await read_details(self._bus, self.view)
        return report_of(self.view, details, await events_so_far(self._bus, self.name))

    async def save_report(self, folder: str | os.PathLike[str]) -> list[Path]:
        """Write the files of ``fedbus report`` into a folder, and return their paths.

        Raises:
            OutputTakenError: A foreign or an edited file is in the way.
        """
        saved = await save_report(self._bus, self.name, Path(folder))
        return list(saved.paths)

    def _repr_html_(self) -> str | None:
        return study_html(self.view)

    def table(self, name: TableName) -> DataFrame:
        """Return a table as a data frame of pandas: ``rounds``, ``users`` (one row per task) or ``clients``.

        A finished linear or additive model also has ``coefficients``, with its notes in ``attrs["notes"]``.
        A finished study has a table for each CSV file of its report.

        Raises:
            TableUnknownError: There is no table with this name.
        """
        if name == "classes":
            hint = 'use (await run.report()).per_class, or (await run.record("run.jsonl.gz")).table("classes")'
            raise TableUnknownError("the table of the classes needs the run's recording", hint=hint)
        return as_frame(table_of(self.view, name))

    async def record(self, path: str | os.PathLike[str]) -> Recording:
        """Write the run so far to a file ``NAME.jsonl`` or ``NAME.jsonl.gz``, and load it again.

        Raises:
            RecordingNameError: The file name has another extension.
        """
        # Endless runs delete the objects of old rounds. ``expired_in`` names them, so that they are not required.
        await record(self._bus, self.name, Path(path), expired=expired_in)
        return load_recording(path)

    async def _follow(self) -> None:
        """Keep ``view`` current until the run or the connection ends."""
        self._has_follower = True
        try:
            await self._read_to_the_end()
        finally:
            self._is_disconnected = True
            async with self._changed:
                self._changed.notify_all()

    async def _read_to_the_end(self) -> None:
        """Fold the run's events into ``view`` until it has ended."""
        async with self._bus.follow(events_of(self.name)) as items:
            async for item in items:
                if isinstance(item, Stored):
                    await self._fold(item)
                else:
                    # This item follows the last event that existed at the start.
                    async with self._changed:
                        self._is_current = True
                        self._changed.notify_all()
                # The last evaluation of a cancelled run can be stored after its end. So read all events that existed at
                # the start before returning.
                if self.view.finished is not None and self._is_current:
                    return

    async def _catch_up(self) -> None:
        """Fold the events so far, unless a task follows them. Raise RunUnknownError if the run does not exist."""
        if not self._has_follower:
            await find_run(self._bus, self.name)
            for stored in await events_so_far(self._bus, self.name):
                await self._fold(stored)

    async def _fold(self, stored: Stored) -> None:
        """Apply an event that is new to ``view``, and wake those who wait for a change."""
        async with self._changed:
            if stored.sequence > self._last_read:
                self.view.fold(stored)
                await self._note_fit(stored)
                self._last_read = stored.sequence
                self._changed.notify_all()

    async def _note_fit(self, stored: Stored) -> None:
        """Fetch a fit's result for ``table``. Log why a linear fit has stopped, because ``wait`` would stay silent."""
        with contextlib.suppress(ObjectMissingError):
            await note_fit_result(self._bus, self.view)
        have_all_replied = isinstance(stored.event.data, UserJoined) and all(
            site.joined for site in self.view.real_users.values()
        )
        if self._is_current and have_all_replied:
            for line in refusal_of(self.view):
                logging.getLogger(__name__).warning("%s", line)

    async def _until_read(self, sequence: int) -> None:
        await self._until(lambda: self._last_read >= sequence)

    async def _until(self, holds: Callable[[], bool]) -> None:
        """Wait for a condition on the view. Raise DisconnectedError if the run is no longer followed."""
        async with self._changed:
            await self._changed.wait_for(lambda: holds() or self._is_disconnected)
        if not holds():
            raise DisconnectedError(f"run {self.name} is disconnected", hint="use it inside the async with block")


@contextlib.asynccontextmanager
async def local(clients: str = "native:2", *, folder: str | os.PathLike[str] | None = None) -> AsyncIterator[Fedbus]:
    """Run a complete fedbus on this machine until the ``async with`` block ends: broker, agents and clients.

    Args:
        clients: Kind and number of clients that train: ``native:2``, ``browser:2``, ``browser:1,native:1`` or ``none``.
        folder: Folder that keeps runs and logs for the next time. By default they are deleted at the end.

    Raises:
        ClientMixError: ``clients`` is invalid.
        ChromiumMissingError, ChromiumUnusableError, PageMissingError: Browser clients cannot be started.
        ProcessFailedError: One of the processes keeps crashing.
        GatewayNotReadyError: The gateway did not start in time.
    """
    mix = parse_clients(clients)
    # This starts a browser and waits for it, which would block the event loop.
    await asyncio.to_thread(check_clients, mix)
    with contextlib.nullcontext(Path(folder)) if folder else temporary_folder("local") as store:
        try:
            async with running_system(store, store / "logs", gateway_port=0) as system:
                system.start_clients(mix)
                async with joined(system.connection.settings(), system.connection.env()) as session:
                    yield session
        except (GatewayNotReadyError, ProcessFailedError) as error:
            if not folder:
                error.hint = "its log was deleted; fedbus.local(folder=…) keeps logs"
            raise


@contextlib.asynccontextmanager
async def connect(url: str | None = None) -> AsyncIterator[Fedbus]:
    """Connect to a running fedbus: at ``url``, else at ``NATS_URL``, else the one started in this folder.

    Raises:
        BrokerUnavailableError: The broker does not answer or rejects the login.
    """
    broker = BrokerDiscovery(OPERATOR, url=url)
    async with joined(broker.settings, broker.known()) as session:
        yield session


@contextlib.asynccontextmanager
async def joined(
    settings: BusSettings | Callable[[], BusSettings], variables: Mapping[str, str]
) -> AsyncIterator[Fedbus]:
    """Open a session at this broker. ``variables`` holds environment variables that describe its gateway."""
    dashboard = dashboard_url(variables) if variables.get("FEDBUS_GATEWAY_URL") else ""
    async with Bus.connect(settings, name="program", wait_s=CONNECT_S) as bus, diagnosing(bus) as diagnosis:
        try:
            async with asyncio.TaskGroup() as group:
                session = Fedbus(bus, group, dashboard, diagnosis)
                try:
                    yield session
                finally:
                    session._stop_following()
        except BaseExceptionGroup as failures:
            raise_first(failures)
