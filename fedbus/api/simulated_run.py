"""``Simulation``: the results of a run that ``fedbus.simulate`` has computed."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING

from fedbus.api.recordings import Recording
from fedbus.api.results import Event, Report, study_html
from fedbus.bus.process.blocking import run_to_end
from fedbus.bus.recording import files
from fedbus.bus.recording.lines import Include
from fedbus.replays.outcome import Replay
from fedbus.replays.summary_recording import RecordedObjects, record_run
from fedbus.reports.tables import TableName, results_table
from fedbus.result_tables.typed import as_frame
from fedbus.runs.views.run import RunView
from fedbus.simulation.simulate import SimulatedBus
from fedbus.simulation.user_accuracy import measure_users

if TYPE_CHECKING:
    from pandas import DataFrame


class Simulation:
    """A simulated run. It has the same events, view, report and tables as a live one.

    Attributes:
        name: Name of the run.
        time_shares: What the cores did during the rounds' ``seconds``: the shares ``arithmetic`` (inside the engine or
            the training function), ``tasks`` (other client work), ``server`` and ``idle`` add up to 1.
    """

    def __init__(self, simulated: SimulatedBus, *, has_updates: bool) -> None:
        self.name = simulated.started.run
        self.time_shares = simulated.time_shares
        self._bus = simulated.bus
        self._has_updates = has_updates

    def __repr__(self) -> str:
        return f"<Simulation {self.name}: {self.view.status}>"

    @cached_property
    def view(self) -> RunView:
        """The run's final state: status, rounds, tasks and clients."""
        # The view reads only the events' data, so it is faster to skip building their CloudEvents envelopes.
        return RunView.of(self._bus.log.without_envelopes())

    @cached_property
    def recording(self) -> Recording:
        """The run as a recording in memory."""
        include: Include = "all" if self._has_updates else "summary"
        return Recording(files.RecordingContent(self.name, include, list(self._bus.log), self._bus.objects.contents))

    def events(self, since: int = 1) -> Iterator[Event]:
        """Return the events in order, starting at this sequence."""
        return self.recording.events(since)

    def report(self) -> Report:
        """Return the run's report."""
        return self.recording.report()

    def save_report(self, folder: str | os.PathLike[str]) -> list[Path]:
        """Write the files of ``fedbus report`` into a folder, and return their paths.

        Raises:
            OutputTakenError: A foreign or an edited file is in the way.
        """
        return self.recording.save_report(folder)

    def _repr_html_(self) -> str | None:
        return study_html(self.recording.view) if self.view.has.study else None

    def table(self, name: TableName) -> DataFrame:
        """Return a table as a data frame of pandas.

        Args:
            name: ``rounds``, ``users`` (one row per task), ``clients``, ``classes`` (precision, recall, F1 and
                AUC for each round and class), ``user_results`` (the accuracy for each user before and after), or
                ``coefficients`` (the estimates of a linear or additive model, with its notes in ``attrs["notes"]``).
                A study has a table for each CSV file of its report, such as ``baseline``, ``curves`` or ``refusals``.

        Raises:
            NoUserResultsError: The accuracy for each user cannot be computed. The message has the reason.
            TableUnknownError: There is no table with this name.
        """
        if name != "user_results":
            return self.recording.table(name)
        # This table needs each user's predictions with the result, or with personal models. Events may lack them,
        # so they are computed now from the examples, which a simulation still has in memory.
        events = list(self._bus.log)
        results = run_to_end(measure_users(self._bus, events, alone=False, workers=1))
        return as_frame(results_table(results))

    def record(self, path: str | os.PathLike[str]) -> Recording:
        """Write the run to a file ``NAME.jsonl`` or ``NAME.jsonl.gz``.

        The dashboard, ``fedbus report`` and ``fedbus.load_recording`` open it. It includes the updates, which a replay
        needs, if the run was simulated with ``updates=True``.

        Raises:
            RecordingNameError: The file name has another extension.
        """
        include: RecordedObjects = "replay" if self._has_updates else "summary"
        run_to_end(record_run(self._bus, self.name, Path(path), include=include))
        return self.recording

    def replay(self) -> Replay:
        """Repeat the decisions of every agent, as ``fedbus.replay`` does."""
        return self.recording.replay()
