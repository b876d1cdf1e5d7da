"""Export a run to TensorBoard: each metric as a scalar, each round as a step, and the config as text."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from itertools import islice
from pathlib import Path
from typing import Any

from fedbus.bus.process.installation import import_package
from fedbus.bus.process.outputs import OutputTakenError
from fedbus.reports.content import RoundReport
from fedbus.reports.exports.tracked_values import round_metrics, settings, time_of
from fedbus.runs.views.run import RunView

EXTRA = "fedbus[tensorboard]"
CONFIG_TAG = "config"
_SUFFIX = ".fedbus"
"""Marks the file of an export that was stopped before it had written the config."""


class Export:
    """Writes an event file into ``FOLDER/RUN``. It replaces the file of an earlier export of this run."""

    def __init__(self, run: str, folder: Path) -> None:
        self._folder = folder / run
        self._events = import_package("tensorboard.compat.proto.event_pb2", EXTRA)
        self._loaders = import_package("tensorboard.backend.event_processing.event_file_loader", EXTRA)
        self._scalars = import_package("tensorboard.plugins.scalar.summary_v2", EXTRA)
        self._texts = import_package("tensorboard.plugins.text.summary_v2", EXTRA)
        self._writers = import_package("tensorboard.summary.writer.event_file_writer", EXTRA)
        self.hint = f"tensorboard --logdir {shlex.quote(str(folder))}"

    def begin(self, view: RunView) -> None:
        """Remove the file of an earlier export, and write the config."""
        earlier = sorted(self._folder.glob("events.out.tfevents.*"))
        for file in earlier:
            if not self._is_of_run(file, view):
                raise OutputTakenError(f"TensorBoard would mix this run with {file}, which no export of it wrote")
        for file in earlier:
            file.unlink()
        self._writer = self._writers.EventFileWriter(str(self._folder), filename_suffix=_SUFFIX)
        rows = [f"| {name} | {value} |" for name, value in settings(view).items()]
        text = "\n".join(["| setting | value |", "| --- | --- |", *rows])
        self._add(self._texts.text_pb(CONFIG_TAG, text), 0, view.started_at)
        # Flush now, so that the next export recognises this file by its config even if this process is killed.
        self._writer.flush()

    def take(self, rounds: Sequence[RoundReport], view: RunView) -> None:
        """Write each round's metrics as a step."""
        for row in rounds:
            for name, value in round_metrics(row, view).items():
                self._add(self._scalars.scalar_pb(name, value), row.round, time_of(row, view))
        self._writer.flush()

    def end(self, view: RunView) -> None:
        """Close the file."""
        self._writer.close()

    def _is_of_run(self, file: Path, view: RunView) -> bool:
        """Return whether an export wrote the file, with a config that has the run's start time or with none yet."""
        assert view.started_at is not None
        if not file.is_file():
            return False
        damaged = import_package("google.protobuf.message", EXTRA).DecodeError
        try:
            # The first event is the version of the format, the second the config.
            first = list(islice(self._loaders.LegacyEventFileLoader(str(file)).Load(), 2))
        except damaged:
            return False
        if len(first) < 2:
            return file.name.endswith(_SUFFIX)
        start = view.started_at.timestamp()
        at_start = [event for event in first if event.wall_time == start]
        tags = [value.tag for event in at_start for value in event.summary.value]
        return CONFIG_TAG in tags

    def _add(self, summary: Any, step: int, time: Any) -> None:
        self._writer.add_event(self._events.Event(wall_time=time.timestamp(), step=step, summary=summary))
