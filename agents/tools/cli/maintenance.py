"""``fedbus verify`` checks a run's events. ``fedbus gc`` deletes unused objects."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Annotated

import typer

from fedbus.agents.runtime.retention import Retention
from fedbus.agents.runtime.run_control.run_lookup import find_run
from fedbus.agents.tools.analysis.verify import Verification, verify_recording, verify_run
from fedbus.agents.tools.cli.bus_commands import asynchronous, connected
from fedbus.agents.tools.cli.console import console, errors
from fedbus.agents.tools.cli.run_source import KEPT_FROM, NO_UPDATES, RunOrRecording, recording_path
from fedbus.bus.objects.store import FRESH_S
from fedbus.bus.recording.files import load_recording
from fedbus.bus.schemas.payload import GC


def verify(run: RunOrRecording) -> None:
    """Verify a run: no duplicate events, no missing updates, and every model matches its updates.

    Exit with 1 if there are problems.
    """
    name, verdict = asyncio.run(_verify(run))
    images = f"{verdict.images} images, " if verdict.images else ""
    console.print(
        f"{name}: {verdict.events} events, {verdict.updates} accepted updates, {images}"
        f"{verdict.models} models recomputed"
    )
    for problem in verdict.problems:
        errors.print(str(problem), soft_wrap=True)
    if verdict.problems:
        errors.print(f"{len(verdict.problems)} problems")
        raise typer.Exit(1)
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
        await find_run(bus, run)
        return run, await verify_run(bus, run)


@asynchronous
async def gc(
    # An object that is put again within FRESH_S seconds keeps its old age. With this minimum, at least FRESH_S seconds
    # remain to publish the event that refers to the object.
    older_than: Annotated[
        float, typer.Option("--older-than", min=2 * FRESH_S, help="Delete only objects older than this many seconds.")
    ] = 3_600,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only print what would be deleted.")] = False,
) -> None:
    """Delete old objects that no event refers to, and the remains of interrupted uploads.

    Of a run without a last round, also delete the updates and most models of old rounds.
    """
    async with connected("gc", writes=not dry_run, role=GC) as bus:
        writes = await bus.objects.collect_orphans(older_than, dry_run=dry_run)
        objects = size = 0
        async with contextlib.aclosing(
            bus.delete_expired_objects(older_than, dry_run=dry_run, rule=Retention())
        ) as refs:
            async for ref in refs:
                objects, size = objects + 1, size + ref.size
                if dry_run:
                    console.print(f"{ref.sha256}  {ref.size:>12,}  {ref.media_type}", soft_wrap=True)
        would = "would be deleted" if dry_run else "deleted"
        console.print(f"{objects} objects of {size:,} bytes and {writes} interrupted uploads {would}")
