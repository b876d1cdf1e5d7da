"""Open the run that a command's argument names, on the bus or in a recording."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated

import typer

from fedbus.bus.errors import MalformedRecordingError
from fedbus.bus.recording.files import bus_of, is_recording_name, load_recording
from fedbus.cli.shared.bus_commands import reached
from fedbus.runs.lookup import DATA_FOLDER, RECORDING, RunSource, find_run

RunOrRecording = Annotated[
    str, typer.Argument(metavar="RUN", help="Name of the run, path of a recording, or folder with one.")
]

NO_UPDATES = "This recording has no updates, so no model was computed again."
"""The notice that commands print if they would need the updates, and the recording omits them."""
KEPT_FROM = "The run keeps its updates from round {} on, so no earlier model was computed again."
"""The notice for an endless run, which deletes old updates. It takes the number of the first round that is kept."""


def recording_path(run: str) -> Path | None:
    """Return the path of a recording if ``run`` is one or a folder with one. Return None if it is the name of a run.

    Raises:
        MalformedRecordingError: ``run`` is a path, but does not lead to exactly one recording.
    """
    path = Path(run)
    if is_recording_name(path):
        return path
    files = path.iterdir() if path.is_dir() else ()
    found = [file for file in files if is_recording_name(file)]
    if path / RECORDING in found:
        return path / RECORDING
    if len(found) == 1:
        return found[0]
    is_bare_name = path.name == run
    if is_bare_name:
        return None
    problem = f"has {len(found) or 'no'} recordings" if path.is_dir() else "is neither a recording nor a folder"
    raise MalformedRecordingError(f"{run} {problem}", hint="give the path of a file that ends in .jsonl or .jsonl.gz")


def prepared_beside(run: str) -> list[Path]:
    """Return the datasets and artifacts that a demo has prepared. Its recording lacks their large files."""
    recording = recording_path(run)
    return sorted((recording.parent / DATA_FOLDER).glob("*/")) if recording else []


@contextlib.asynccontextmanager
async def opened_run(run: str, *, command: str) -> AsyncIterator[RunSource]:
    """Open a run until the end of the block.

    Args:
        run: name of a run on the bus, path of a recording, or folder with one.
        command: name of the command, for the broker's connection list.

    Raises:
        MalformedRecordingError: the recording is damaged.
        FedbusError: the broker cannot be reached, or has no such run.
    """
    if (path := recording_path(run)) is not None:
        recording = load_recording(path)
        bus = bus_of(recording)
        yield RunSource(bus, await find_run(bus, recording.run))
        return
    async with reached(command) as live:
        yield RunSource(live, await find_run(live, run))
