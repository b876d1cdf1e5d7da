"""``fedbus record``: write a run to a recording."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, get_args

import typer

from fedbus.agents.core.schemas.events import SiteWithdrawn
from fedbus.bus.recording.files import check_recording_name
from fedbus.bus.recording.lines import RECORDINGS
from fedbus.cli.shared.async_commands import asynchronous
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console
from fedbus.cli.shared.progress_bar import progress_bar
from fedbus.cli.shared.shared_options import RunArgument
from fedbus.replays.summary_recording import RecordedObjects, record_run
from fedbus.runs.lookup import events_so_far, find_run

CHOICES: tuple[RecordedObjects, ...] = get_args(RecordedObjects)


@asynchronous
async def record(
    run: RunArgument,
    out: Annotated[
        Path, typer.Option("-o", "--out", help="Recording to write: NAME.jsonl, or NAME.jsonl.gz for a compressed one.")
    ],
    include: Annotated[
        str,
        typer.Option(
            "--include",
            help="Objects to include: summary (no updates), replay (those that fedbus replay needs) or all (also "
            "examples and artifacts).",
        ),
    ] = "replay",
) -> None:
    """Write a run's events into one file, with the objects that a replay needs."""
    # Looking the text up gives it the literal type that ``record_run`` takes.
    chosen = next((choice for choice in CHOICES if choice == include), None)
    if chosen is None:
        raise typer.BadParameter(f"--include is {', '.join(CHOICES[:-1])} or {CHOICES[-1]}")
    check_recording_name(out)
    RECORDINGS.check(out)
    async with connected("record") as bus:
        # This only raises an error for an unknown run.
        await find_run(bus, run)
        # When a site withdraws its data, all updates of its runs are erased, so none are left to record.
        if chosen != "summary" and await events_so_far(bus, run, SiteWithdrawn):
            console.print("A site was withdrawn, so this is a summary without updates.")
        with progress_bar("recording") as progress:
            counts = await record_run(bus, run, out, include=chosen, progress=progress)
    console.print(f"{out}: {counts.events} events, {counts.objects} objects, {out.stat().st_size / 1e6:.1f} MB")
