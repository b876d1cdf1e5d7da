"""``fedbus verify``: check a run on the bus or in a recording, and print the problems that it has."""

from __future__ import annotations

import asyncio

import typer

from fedbus.bus.recording.files import load_recording
from fedbus.cli.shared.bus_commands import connected
from fedbus.cli.shared.console import console, errors
from fedbus.cli.shared.run_source import KEPT_FROM, NO_UPDATES, RunOrRecording, recording_path
from fedbus.replays.verify import Verification, verify_recording, verify_run
from fedbus.runs.lookup import find_run


def verify(run: RunOrRecording) -> None:
    """Verify a run: no duplicate events, no missing updates, and every model matches its updates.

    Exit with 1 if there are problems.
    """
    name, verdict = asyncio.run(_verify(run))
    examples = f"{verdict.examples} images, " if verdict.examples else ""
    console.print(
        f"{name}: {verdict.events} events, {verdict.updates} accepted updates, {examples}"
        f"{verdict.models} models recomputed"
    )
    for problem in verdict.problems:
        errors.print(str(problem), soft_wrap=True)
    if verdict.problems:
        errors.print(f"{len(verdict.problems)} problems")
        raise typer.Exit(1)
    # Say which models could not be recomputed. A recording can omit all updates, and an endless run deletes old ones.
    if not verdict.has_updates:
        console.print(NO_UPDATES, soft_wrap=True)
    elif verdict.first_round > 1:
        console.print(KEPT_FROM.format(verdict.first_round), soft_wrap=True)
    if verdict.privacy:
        console.print(verdict.privacy, soft_wrap=True)
    console.print("No problems found.")


async def _verify(run: str) -> tuple[str, Verification]:
    """Return the run's name and the result."""
    if (path := recording_path(run)) is not None:
        recording = load_recording(path)
        return recording.run, await verify_recording(recording)
    async with connected("verify") as bus:
        # This raises an error for an unknown run.
        await find_run(bus, run)
        return run, await verify_run(bus, run)
