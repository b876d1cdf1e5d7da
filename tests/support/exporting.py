"""The recorded run under other names and at other times, for tests of exports."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from pydantic._internal import _fields

from fedbus.bus.recording.files import RecordingContent
from fedbus.reports.exports.exporter import Exporter, exporter, settled
from fedbus.runs.views.run import RunView

foreign = pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::ResourceWarning")
"""Ignores warnings of trackers' own code."""

# For the docstrings of each of wandb's classes, pydantic searches all imported modules. Beside torch and transformers,
# importing wandb would take 20 seconds. No class of fedbus asks pydantic for its docstrings.
_fields.extract_docstrings_from_cls = lambda *_, **__: {}


def view_of(recording: RecordingContent, run: str, later: timedelta = timedelta()) -> RunView:
    """The finished run as ``run``, begun ``later`` than it was."""
    view = RunView(run)
    for stored in recording.events:
        data = stored.event.data.model_copy(update={"run": run})
        event = stored.event.model_copy(update={"data": data})
        view.fold(replace(stored, time=stored.time + later, event=event))
    return view


def export(place: str, view: RunView, folder: Path) -> Exporter:
    """Exports a finished run."""
    one = exporter(place, view.run, folder)
    one.begin(view)
    one.take(settled(view), view)
    one.end(view)
    return one
