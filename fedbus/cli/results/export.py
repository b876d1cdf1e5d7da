"""``fedbus export``: export a run's metrics to an experiment tracker or to files."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Annotated

import typer

from fedbus.agents.runtime.connection import use_running_fedbus
from fedbus.bus.broker.settings import BusSettings
from fedbus.bus.client import Bus
from fedbus.bus.errors import NoStreamsError
from fedbus.bus.process.logs import configure
from fedbus.bus.process.throttled_log import ThrottledLog
from fedbus.bus.recording.files import bus_of, load_recording
from fedbus.bus.schemas.subjects import valid_token
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console
from fedbus.cli.shared.interruption import INTERRUPTED, until_interrupted
from fedbus.cli.shared.run_source import recording_path
from fedbus.data.wording import number_of
from fedbus.reports.exports.exporter import EXPORT_TARGETS, Exporter, export_run, export_runs, exporter, settled
from fedbus.runs.lookup import CONNECT_S
from fedbus.runs.views.run import RunView

STREAMS_PAUSE_S = 2.0
"""Seconds between two checks whether a new broker has its streams yet."""
log = logging.getLogger(__name__)


def export(
    to: Annotated[str, typer.Option("--to", help=f"Target of the export: {', '.join(EXPORT_TARGETS)}.")],
    run: Annotated[
        str | None,
        typer.Argument(help="Name of the run, or a recording. Default: all open and future runs, until Ctrl-C."),
    ] = None,
    out: Annotated[Path, typer.Option("-o", "--out", help="Folder for exported files.")] = Path("runs"),
) -> None:
    """Export the config and metrics of a run, from its start to its end. An interrupted export can be started again."""
    if run is None:
        configure("export")
        # Report a missing package now, and not when the first run starts.
        exporter(to, "none", out)
        asyncio.run(until_interrupted(_export_all(use_running_fedbus(), lambda name: exporter(to, name, out))))
        return
    configure("export", level=logging.WARNING)
    path = recording_path(run)
    recording = load_recording(path) if path else None
    run = recording.run if recording else valid_token(run)
    target = exporter(to, run, out)
    work = export_run(bus_of(recording), run, target, live=False) if recording else _export(run, target)
    view = asyncio.run(until_interrupted(work))
    if view is None:
        console.print(f"{run}: export stopped. Run the command again to complete it")
        raise typer.Exit(INTERRUPTED)
    rounds = number_of(sum(row.round > 0 for row in settled(view)), "rounds")
    console.print(f"{run}: {view.status}, {rounds} exported; see {target.hint}", soft_wrap=True)


async def _export(run: str, target: Exporter) -> RunView:
    async with connected("export") as bus:
        return await export_run(bus, run, target)


async def _export_all(load_settings: Callable[[], BusSettings], exporter_of: Callable[[str], Exporter]) -> None:
    """Export all open and future runs until cancelled. On a new broker, wait until an agent has created the streams."""
    reminder = ThrottledLog(log.warning)
    while True:
        try:
            async with Bus.connect(load_settings, name="export", wait_s=CONNECT_S, create_streams=False) as bus:
                await export_runs(bus, exporter_of)
        except NoStreamsError as error:
            reminder.waits(f"{error.message}; waiting for the first one")
            await asyncio.sleep(STREAMS_PAUSE_S)
